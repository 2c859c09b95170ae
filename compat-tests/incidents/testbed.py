"""Three hosts, zk-a to zk-c, with the server ids 171 to 173 and ZooKeeper's usual ports.

Each host has its own network namespace, /etc/hosts and data disk. The test's own namespace holds the bridge, and is the client's host.
"""
import contextlib
import functools
import pathlib
import re
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping

from testkit import certificates, eventually, servers, stage, wait_for, zk

CLIENT = "10.7.0.99"
HOSTS = "127.0.0.1 localhost\n10.7.0.1 zk-a\n10.7.0.2 zk-b\n10.7.0.3 zk-c\n"
SERVER_LINES = {"server.171": "zk-a:2888:3888", "server.172": "zk-b:2888:3888", "server.173": "zk-c:2888:3888"}
CLIENT_ERRORS = (OSError, zk.Closed, zk.Refused)
SETUP_SECONDS = 120

Settings = Mapping[str, str | None]


def sh(script: str, *prefix: str) -> None:
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


class Host(servers.Server):
    def __init__(self, folder: pathlib.Path, name: str, number: int) -> None:
        defaults = dict.fromkeys(("clientPortAddress", "maxClientCnxns", "admin.enableServer"))
        super().__init__("paddock", folder / name, {"clientPort": "2181", "initLimit": "10", "syncLimit": "5"} | defaults | SERVER_LINES)
        self.name = name
        self.host = f"10.7.0.{number}"
        self.log_start = 0
        self.etc_hosts = self.folder / "hosts"
        self.etc_hosts.write_text(HOSTS)
        # A tmpfs makes the findings independent of the speed and the free space of the machine's disk.
        sh(f"mkdir {name}/data; mount -t tmpfs -o size=8g,mode=755 tmpfs {name}/data")
        self.myid = self.data_dir / "myid"
        self.myid.write_text(f"{170 + number}\n")
        script = f"mount --bind hosts /etc/hosts; hostname {name}; echo; exec sleep infinity"
        command = ["unshare", "--net", "--mount", "--uts", "sh", "-ec", script]
        holder = servers.launch(command, self.folder, self.log_path, stdout=subprocess.PIPE)
        assert holder.stdout.readline(), self.log_text()
        self.prefix = ["nsenter", f"--target={holder.pid}", "--net", "--mount", "--uts"]
        sh(f"ip link add name {name} up master switch type veth peer name eth0 netns {holder.pid}")
        self.sh(f"ip link set lo up; ip address add {self.host}/24 dev eth0; ip link set eth0 up")

    def sh(self, script: str) -> None:
        sh(script, *self.prefix)

    def paddock(self, command: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        words = [*self.prefix, stage.paddock_binary(), command, "--config", self.config_path, *arguments]
        return subprocess.run(words, capture_output=True, text=True, timeout=SETUP_SECONDS, check=False)

    def relaunch(self) -> None:
        self.stop(SETUP_SECONDS)
        self.launch()

    def session(self, timeout_ms: int = 30000) -> zk.Client:
        return eventually(lambda: zk.Client(self.host, self.port, timeout_ms), SETUP_SECONDS, 0.5, CLIENT_ERRORS)

    def leads(self) -> bool:
        return "Mode: leader" in servers.four_letter(self, "srvr", SETUP_SECONDS)

    def warnings(self) -> list[str]:
        """The warnings and errors since `log_start`, without their timestamps. A start error has no log level."""
        lines = self.log_text()[self.log_start:].splitlines()
        return [re.sub(r"^.*?\b(WARN|ERROR)\b", "", line) for line in lines if line and not re.search(r"\b(INFO|DEBUG)\b", line)]


class Testbed:
    def __init__(self, folder: pathlib.Path, busy: bool) -> None:
        self.folder = folder
        self.busy = busy
        self.seconds = 120 if busy else 30
        sh("echo 'hosts: files' > nsswitch.conf; mount --bind nsswitch.conf /etc/nsswitch.conf")
        sh(f"ip link set lo up; ip link add name switch up type bridge; ip address add {CLIENT}/24 dev switch")
        self.hosts = [Host(folder, f"zk-{letter}", number) for number, letter in enumerate("abc", 1)]
        self.a, self.b, self.c = self.hosts

    @functools.cached_property
    def authority(self) -> certificates.Authority:
        stage.need("openssl")
        return certificates.Authority(self.folder)

    def configure(self, settings: Settings) -> None:
        for host in self.hosts:
            host.settings.update(settings)

    def start(self) -> None:
        """Starts zk-a last, so that it is a follower."""
        for group in (self.hosts[1:], self.hosts[:1]):
            for host in group:
                host.launch()
            self.wait_serving(*group)

    def wait_serving(self, *hosts: Host) -> None:
        for host in hosts:
            wait_for(host.serves, f"the service on {host.name}", SETUP_SECONDS, 0.3)


@contextlib.contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    """Runs a client that tries again every second, whether or not the server rejects it."""
    done = threading.Event()

    def repeat() -> None:
        while not done.wait(1):
            with contextlib.suppress(*CLIENT_ERRORS):
                action()

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    yield
    assert thread.is_alive(), "the client has crashed"
    done.set()
    thread.join()
