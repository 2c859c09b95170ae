"""Builds what the node runs: the images of this commit and of the last release, and Java with ZooKeeper for the stand-in of Bitnami's."""
import os
import pathlib
import re
import shutil

from testkit import deps, installs, released_debug, stage
from testkit.deployment import engine
from testkit.deployment.commands import run
from testkit.released_debug import COMMIT

from . import node

REGISTRY = "registry.example.com"
# One that allows a rolling takeover, the last one in Bitnami's free chart, and one that needs its files adapted for the way back.
ZOOKEEPERS = ("3.9.6", "3.9.3", "3.8.0")
STAND_IN = "localhost/stand-in/zookeeper"
JAVA_MODULES = "java.base,java.desktop,java.management,java.naming,java.security.jgss,java.security.sasl,jdk.crypto.ec,jdk.unsupported"


def own_mounts(*command: object, **options: object) -> str:
    """Podman mounts its storage."""
    return run("unshare", "--mount", *command, **options)


def build_image(source: pathlib.Path, binary: pathlib.Path, folder: pathlib.Path, suffix: str = "") -> str:
    """Builds the image as that commit's `make packages` does, and returns its name in the registry of the manual."""
    tag = f"paddock:{run(binary, '--version').split()[1]}"
    environment = {name: value for name, value in os.environ.items() if name != "DISK_STORE"}
    own_mounts(source / "packaging/build", binary, folder, "image", env=environment)
    shutil.rmtree(folder)
    own_mounts("podman", "tag", tag, f"{REGISTRY}/{tag}{suffix}")
    return f"{REGISTRY}/{tag}{suffix}"


def build(folder: pathlib.Path) -> None:
    """Leaves `images.tar` in the folder, and the files of the last release in `released`."""
    engine.set_up(folder)
    released = folder / "released"
    released.mkdir()
    run("git", "archive", "--output", folder / "released.tar.gz", COMMIT, cwd=stage.ROOT)
    run("tar", "-xf", folder / "released.tar.gz", cwd=released)
    # This commit may still have the version number of the last release, whose image therefore gets a tag of its own.
    chart = released / "packaging/helm/paddock/Chart.yaml"
    chart.write_text(re.sub(r"(?m)^appVersion: .*", r"\g<0>-released", chart.read_text()))
    binary = pathlib.Path(os.environ.get("RELEASED") or released_debug.program()).resolve()
    old = build_image(released, binary, folder / "packages", "-released")
    new = build_image(stage.ROOT, stage.paddock_binary(), folder / "packages")
    (folder / "sandbox").mkdir()
    (folder / "sandbox/Dockerfile").write_text(f'FROM {old}\nUSER 65534\nENTRYPOINT ["sh", "-c", "trap exit TERM; sleep inf & wait"]\n')
    # The stand-in needs only a shell of its image.
    names = [node.SANDBOX_IMAGE, *(f"{STAND_IN}:{release}" for release in ZOOKEEPERS)]
    own_mounts("podman", "build", *(f"--tag={name}" for name in names), folder / "sandbox")
    own_mounts("podman", "save", "--multi-image-archive", "--output", folder / "images.tar", old, new, *names)


def java() -> pathlib.Path:
    """A folder with a Java runtime, the libraries that it needs beyond the C library, and the jars of each ZooKeeper."""
    def fill(folder: pathlib.Path) -> None:
        stage.need("jlink")
        run("jlink", "--add-modules", JAVA_MODULES, "--output", folder)
        run(folder / "bin/java", "-Xshare:dump", "-XX:+UseSerialGC")
        needed = run("ldd", folder / "lib/libzip.so", folder / "lib/server/libjvm.so")
        for library in re.findall(r"=> (\S+/lib(?:z|stdc\+\+)\.so\S*)", needed):
            shutil.copy(library, folder / "lib")
        for release in ZOOKEEPERS:
            shutil.copytree(deps.java_server(release), folder / "zookeeper" / release)
        shutil.copy(deps.HERE / "logback.xml", folder / "zookeeper")

    return installs.cached(f"kubernetes-java-{'-'.join(ZOOKEEPERS)}", fill)
