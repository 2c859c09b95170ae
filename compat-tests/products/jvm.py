"""What the products have in common: they are JVMs with jars from Maven, somebody uses them, and their ZooKeeper is an ensemble."""
import contextlib
import pathlib
import shutil
import subprocess

import deps
import installs
import servers

HERE = pathlib.Path(__file__).resolve().parent
# Kafka and HBase bring loggers of their own, which would stand in the way of the one in pom.xml.
OTHER_LOGGERS = "reload4j,slf4j-reload4j,logback-classic,logback-core"
# What the start scripts of Hadoop and HBase open for them since Java 17 closed it.
OPENED = ("java.lang", "java.lang.reflect", "java.nio", "java.util", "java.util.concurrent", "jdk.internal.ref", "sun.nio.ch")
FLAGS = [*deps.SMALL_JVM, "-Dorg.apache.logging.log4j.level=INFO", "--add-exports=java.base/jdk.internal.misc=ALL-UNNAMED"]
FLAGS += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED]
SUPERUSER = b"super:secret"


def superuser(ensemble):
    """A client that may change the znodes of a product with Kerberos. It may also use the whole reserve above the tree's ceiling."""
    client = ensemble.client(1, 40000, seconds=120)
    client.auth("digest", SUPERUSER)
    return client


def java_home(product):
    """Hadoop, HBase and Kafka 3.9 call `Subject.getSubject`, which fails since Java 24. All the servers support Java 17."""
    if product == "curator":
        return pathlib.Path(shutil.which("java")).resolve().parents[1]
    return installs.conda("openjdk=17.0.18") / "lib/jvm"


def jars(product):
    """The folder with the jars of one profile of pom.xml. It also installs the product's JDK, before a test loses its network."""
    java_home(product)
    copy = ["-f", str(HERE / "pom.xml"), "-P", product, "dependency:copy-dependencies", f"-DexcludeArtifactIds={OTHER_LOGGERS}"]
    return deps.fetched(product, lambda folder: deps.maven(*copy, f"-DoutputDirectory={folder}"))


class Product:
    """Where the processes of one product run, and with what."""

    def __init__(self, name, folder, ensemble):
        """Files of settings lie in `folder`, which is the first of the class path."""
        self.folder = folder
        self.ensemble = ensemble
        self.quorum = ",".join(server.address for server in ensemble.servers.values())
        self.jars = jars(name)
        self.java_home = java_home(name)
        folder.mkdir(parents=True)

    def launch(self, name, *arguments, **streams):
        """Starts a main class with its arguments; NAME.log has what it says."""
        command = [self.java_home / "bin/java", *FLAGS, "-cp", f"{self.folder}:{self.jars}/*", *arguments]
        return servers.launch(command, self.folder, self.folder / f"{name}.log", **streams)

    def write_settings(self, names, settings):
        """Files of settings as Hadoop and its relatives read them; {folder} and {quorum} stand for those of this product."""
        values = {name: value.format(folder=self.folder, quorum=self.quorum) for name, value in settings.items()}
        lines = [f"<property><name>{name}</name><value>{value}</value></property>\n" for name, value in values.items()]
        for name in names:
            (self.folder / name).write_text(f"<configuration>\n{''.join(lines)}</configuration>\n")

    def start_user(self, name, *arguments):
        """Compiles java/NAME.java, and starts it as a `User`."""
        sources = HERE / "java"
        compiler = [self.java_home / "bin/javac", "-proc:none", "-d", self.folder, "-cp", f"{self.jars}/*", "-sourcepath", sources]
        subprocess.run([*compiler, sources / f"{name}.java", sources / "Hand.java"], check=True)
        return User(self.launch("user", "Hand", name, *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))


class Failed(AssertionError):
    """The product refused what the user asked for; the text says why."""


class User:
    """An object of Java; its methods take and return text."""

    def __init__(self, process):
        self.process = process

    def __getattr__(self, method):
        def call(*arguments):
            print(method, *arguments, file=self.process.stdin, flush=True)
            outcome, _, text = self.process.stdout.readline().rstrip("\n").partition(" ")
            if outcome != "ok":
                raise Failed(f"{method}{arguments}: {text or 'the user ended'}")
            return text

        return call


@contextlib.contextmanager
def load(user, name):
    """Somebody writes to the topic or table all the time. Whatever was acknowledged has to be there at the end."""
    user.beginLoad(name)
    yield
    acknowledged, missing = map(int, user.endLoad(name).split())
    if missing or not acknowledged:
        raise AssertionError(f"of {acknowledged} that were acknowledged {missing} are missing")


@contextlib.contextmanager
def without_leader(ensemble):
    """The server that leads is killed, and comes back at the end."""
    leader = ensemble.leader()
    ensemble.servers[leader].kill()
    ensemble.leader()
    yield
    ensemble.servers[leader].start()
