"""The server, agents and commands of one case, all on loopback and ended with the case."""
import contextlib
import fcntl
import functools
import itertools
import json
import logging
import os
import signal
import socket
import subprocess

import testkit
from kazoo.client import KazooClient
from testkit import code_blocks, debian, servers, stage
from testkit.command_testbed import CommandTestbed
from testkit.profile_clients import Kazoo
from testkit.script_helpers import Proxy
from testkit.testbed import SESSION_SECONDS, STEP_SECONDS

PADDOCK = str(stage.paddock_binary())
SECONDS = 60
# It outlives TERM and has a descendant in another session. All its processes share a file lock, which the kernel frees with the last.
STUBBORN = """exec 9>>"$0"; flock -n 9 || echo "$PADDOCK_TOKEN" >>overlaps; trap 'echo TERM' TERM; (setsid sleep 300 &)
echo "$PADDOCK_TOKEN $PPID $$ $1" >>"$0"; for _ in 1 2 3; do sleep 100 & wait; done"""

wait_for = functools.partial(testkit.wait_for, seconds=SECONDS)
logging.getLogger("kazoo").setLevel(logging.CRITICAL)


def packages():
    libraries = ("libboost-program-options1.74.0", "libluajit-5.1-2", "libsodium23")
    return debian.unpacked("hosts", "nginx", "pdns-server", "pdns-backend-pipe", *libraries)


def read(path):
    try:
        return path.read_text()
    except FileNotFoundError:
        return ""


def is_alive(file):
    with open(file) as handle:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def lines(path):
    """The complete lines of JSON in a file."""
    return [json.loads(line) for line in read(path).split("\n")[:-1]]


def blocks(page, language):
    return code_blocks((stage.ROOT / page).read_text(), language)


class Link:
    """A way to a port that can be broken; see proxy.py for the commands."""

    def __init__(self, port, retries=0):
        self.proxy = Proxy(servers.HOST, port, retries)
        self.address = self.tell("open")

    def tell(self, command):
        with socket.create_connection(tuple(self.proxy.address.split(":")), SECONDS) as control:
            control.sendall(f"{command} link\n".encode())
            return control.makefile().readline().strip()


def end(process):
    process.terminate()
    process.send_signal(signal.SIGCONT)
    try:
        process.wait(10)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


class Scene(contextlib.ExitStack):
    # The time limit of a command or a wait.
    seconds = SECONDS

    def __init__(self, folder, kind):
        super().__init__()
        self.folder = folder
        self.kind = kind
        self.numbers = itertools.count()
        self.settings = {}
        (folder / "bin").mkdir(parents=True)
        (folder / "bin" / "paddock").symlink_to(PADDOCK)

    @functools.cached_property
    def server(self):
        settings = {"tickTime": "500", "maxSessionTimeout": str(SESSION_SECONDS * 1000), "forceSync": "no", **self.settings}
        return self.enter_context(servers.Server(self.kind, self.folder / "server", settings))

    @functools.cached_property
    def address(self):
        return self.server.address

    @functools.cached_property
    def zk(self):
        client = KazooClient(self.address, timeout=30)
        client.start(SECONDS)
        self.callback(client.stop)
        return client

    def start_ensemble(self, build=testkit.Ensemble):
        """Replaces the standalone server with three members that have the default tick."""
        ensemble = build(self.kind, self.folder, settings={"tickTime": "2000", "syncLimit": "5"}).start()
        self.address = ",".join(server.address for server in ensemble.servers.values())
        return ensemble

    def put(self, path, data=""):
        data = data.encode() if isinstance(data, str) else data
        self.zk.set(path, data) if self.zk.exists(path) else self.zk.create(path, data, makepath=True)

    def environment(self):
        # The first use of the address starts the servers, which may export credentials.
        address = self.address
        return {**os.environ, "PADDOCK_SERVER": address, "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}

    def start(self, *command, **options):
        """The process has `out` and `log`, the files of its standard output and error."""
        log = self.folder / f"{next(self.numbers)}.log"
        with open(log.with_suffix(".out"), "w") as out:
            process = servers.launch(list(map(str, command)), self.folder, log, **{"stdout": out, "env": self.environment(), **options})
        process.log, process.out = log, log.with_suffix(".out")
        self.callback(end, process)
        return process

    def run(self, *command, code=0, says="", text="", seconds=None):
        seconds = seconds or self.seconds
        done = subprocess.run(command, cwd=self.folder, env=self.environment(), input=text, capture_output=True, text=True, timeout=seconds)
        assert done.returncode == code and says in done.stderr, done
        return done.stdout

    def configure(self, name, text, address=None):
        head = f'servers = "{address or self.address}"\nname = "{name}"\ndir = "{name}"\nlisten = "127.0.0.1:{servers.free_port()}"\n'
        (self.folder / f"{name}.toml").write_text(head + text)
        return self.folder / f"{name}.toml"

    def agent(self, name, text, address=None):
        return self.start(PADDOCK, "agent", "--config", self.configure(name, text, address))

    def wait_text(self, file, text, seconds=None):
        wait_for(lambda: text in read(self.folder / file), f"{text!r} in {file}", seconds=seconds or self.seconds)


class ProfileScene(Scene):
    """A scene whose commands and kazoo client use the current profile. Install everything before the first use of a server."""

    seconds = STEP_SECONDS

    @functools.cached_property
    def testbed(self):
        return self.enter_context(CommandTestbed(self.kind, self.folder, {"forceSync": "no"}))

    @property
    def server(self):
        return self.testbed.server

    @property
    def address(self):
        return self.testbed.address

    @functools.cached_property
    def zk(self):
        client = Kazoo(self.server)
        client.start(self.seconds)
        self.callback(client.stop)
        self.callback(lambda: testkit.same(client.problems, []))
        return client

    def breakable_link(self):
        self.testbed.expects_reconnects = True
        return Link(self.testbed.port)
