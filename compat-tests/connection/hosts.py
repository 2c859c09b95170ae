"""Three server hosts and a workstation, and the users who run commands on them.

Each server host has its own network namespace and host name. The test's own namespace holds the bridge, and is the workstation.
"""
import dataclasses
import os
import pathlib
import re
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Callable, Mapping

import failures
from testkit import servers, stage, wait_for

SECONDS = 120
IN_GATE = os.environ.get("QUICK") == "true"
# Unprivileged users may be unable to reach the repository, so their files and the binaries are on a private tmpfs.
FILES = pathlib.Path("/run/site")
PADDOCK = FILES / "bin/paddock"
NAMES = {number: f"zk{number}.example.test" for number in (1, 2, 3)}
# Second addresses of the same hosts, which no certificate or principal names.
WRONG_NAMES = {number: f"other{number}.example.test" for number in NAMES}
WORKSTATION = "desk.example.test"
USERS = {"root": 0, "zookeeper": 4001, "alice": 4002, "guest": 4003}
# These commands log a refused connection and keep trying.
KEEP_TRYING = ("agent", "archive", "elect", "lock", "watch")
LOGGED_REFUSAL = re.compile(r"(certificate|SASL|[Aa]uthenticat|[Aa]uthoriz|permission|Connection refused|=true).*\n")


def sh(script: str, *prefix: str) -> None:
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


def install(source: pathlib.Path, target: pathlib.Path) -> pathlib.Path:
    """Makes a binary, and the disk store's libraries beside it, available to all users."""
    target.parent.mkdir()
    libraries = {path: target.with_name(path.name) for path in source.parent.glob("lib*.so*")}
    for original, mount_point in {source: target, **libraries}.items():
        mount_point.touch()
        subprocess.run(["mount", "--bind", original, mount_point], check=True)
    return target


def new_directory(user: str) -> pathlib.Path:
    path = pathlib.Path(tempfile.mkdtemp(dir=FILES))
    os.chown(path, USERS[user], USERS[user])
    return path


def private_copy(source: pathlib.Path, user: str) -> str:
    path = new_directory(user) / source.name
    path.write_bytes(source.read_bytes())
    path.chmod(0o600)
    os.chown(path, USERS[user], USERS[user])
    return str(path)


def as_user(user: str) -> list[str]:
    return ["setpriv", f"--reuid={USERS[user]}", f"--regid={USERS[user]}", "--clear-groups"]


def create_workstation() -> None:
    assert os.getpid() == 1, "the test changes the network and the mounts, so it must have its own namespaces"
    stage.need("ip", "nsenter", "openssl")
    os.umask(0o022)
    socket.sethostname(WORKSTATION)
    # A tmpfs also makes the servers' findings independent of the speed and the free space of the machine's disk.
    sh(f"mount -t tmpfs -o size=8g,mode=755 tmpfs {FILES.parent}; mkdir {FILES}")
    addresses = {"127.0.0.1": "localhost", "192.0.2.99": WORKSTATION}
    for number, name in NAMES.items():
        addresses |= {f"192.0.2.{number}": name, f"192.0.2.1{number}": WRONG_NAMES[number]}
    files = {
        "hosts": [f"{address} {name}" for address, name in addresses.items()],
        "nsswitch.conf": ["hosts: files", "passwd: files", "group: files"],
        "passwd": [f"{user}:x:{number}:{number}::/:/bin/sh" for user, number in USERS.items()],
        "group": [f"{user}:x:{number}:" for user, number in USERS.items()],
    }
    for name, lines in files.items():
        (FILES / name).write_text("\n".join([*lines, ""]))
        sh(f"mount --bind {FILES / name} /etc/{name}")
    install(stage.paddock_binary(), PADDOCK)
    sh("ip link set lo up; ip link add name switch up type bridge; ip address add 192.0.2.99/24 dev switch")


def create_host(number: int) -> tuple[str, ...]:
    """Returns the words that run a command on the new host."""
    command = ["unshare", "--net", "--uts", "sh", "-ec", f"hostname {NAMES[number]}; echo; exec sleep infinity"]
    holder = servers.launch(command, FILES, FILES / "hosts.log", stdout=subprocess.PIPE)
    assert holder.stdout.readline()
    prefix = ("nsenter", f"--target={holder.pid}", "--net", "--uts")
    sh(f"ip link add name zk{number} up master switch type veth peer name eth0 netns {holder.pid}")
    sh(f"ip address add 192.0.2.{number}/24 dev eth0; ip address add 192.0.2.1{number}/24 dev eth0", *prefix)
    sh("ip link set lo up; ip link set eth0 up", *prefix)
    return prefix


class CommandFailed(Exception):
    def __init__(self, line: str, status: int | None, output: str) -> None:
        super().__init__(f"{line}\n{output}[exit status {status}]")
        self.output = output


@dataclasses.dataclass(frozen=True)
class Shell:
    """A user's shell on one host. Every command gets `options`, such as `--config FILE`."""

    user: str
    variables: Mapping[str, str]
    host: tuple[str, ...] = ()
    options: str = ""
    # Some commands report a refusal only after a timeout, which is shortened if the test expects the refusal.
    expects_refusal: bool = False

    def exporting(self, **variables: str) -> Shell:
        return dataclasses.replace(self, variables={**self.variables, **variables})

    def with_options(self, options: str) -> Shell:
        return dataclasses.replace(self, options=options)

    def start(self, line: str, **streams: int) -> tuple[subprocess.Popen, pathlib.Path]:
        """Starts `paddock LINE`, and returns the process and its output file."""
        folder = new_directory(self.user)
        inherited = {name: os.environ[name] for name in ("PATH", "KRB5_CONFIG", "LLVM_PROFILE_FILE") if name in os.environ}
        command = [*self.host, *as_user(self.user), str(PADDOCK), *shlex.split(line)]
        variables = {**inherited, "TMPDIR": str(folder), **self.variables}
        return servers.launch(command, folder, folder / "output", env=variables, **streams), folder / "output"

    def run(self, command: str, arguments: str = "", statuses: tuple[int, ...] = (0,), until: Callable[[str], object] | None = None) -> str:
        """Returns the output, or raises CommandFailed. A command that never exits has succeeded when `until` accepts its output."""
        line = f"{command} {self.options} {arguments}"
        process, output = self.start(line)

        def has_result() -> bool:
            if command in KEEP_TRYING:
                text = output.read_text()
                if LOGGED_REFUSAL.search(text) or (until and until(text)):
                    return True
            return process.poll() is not None

        try:
            wait_for(has_result, "the result", SECONDS, 0.1)
        except AssertionError:
            raise AssertionError(f"`paddock {line}` hangs:\n{output.read_text()}") from None
        finally:
            status = process.poll()
            process.kill()
            process.wait()
            # The failure report should show the servers' logs instead.
            failures.forget_logs(output.parent)
        text = output.read_text()
        if not (until(text) if until else status in statuses):
            variables = " ".join(f"{name}={shlex.quote(value)}" for name, value in self.variables.items())
            raise CommandFailed(f"{self.user}$ {variables} paddock {line}", status, text)
        return text
