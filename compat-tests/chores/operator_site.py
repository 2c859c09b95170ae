"""An ensemble in the manual's layout, and an operator who runs the commands under test on it.

Server N has the address 127.0.0.N, and all servers use the same ports. The server lines have no client address, and only `srvr` is
allowed, so the commands must find the members from one address.
"""
import contextlib
import itertools
import json
import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from testkit import Server, four_letter, free_port, servers, stage, wait_for

SECONDS = 180
POLL_SECONDS = 0.02
SUPER = ("--auth", "digest:super:secret")
SUPER_DIGEST = "super:lK75jTNcA+U9vtVEw5vB51mj/w4="
# The test owns the server processes, so the command of `--each` hands each restart to the test, and exits with the status that it gets.
EACH = 'echo "$PADDOCK_ID $PADDOCK_HOST $PADDOCK_ADDRESS $PADDOCK_ROLE" > turns; read status < statuses; exit "$status"'


@dataclass
class Finished:
    """A command that has exited. `turns` are the IDs and roles for which `restart` ran its command."""

    code: int
    stdout: str
    stderr: str
    turns: list[tuple[int, str]]

    def json(self) -> Any:
        return json.loads(self.stdout)


class Site:
    """`commands` counts the commands of the operator that change something."""

    def __init__(self, folder: pathlib.Path, count: int, settings: dict[str, str] | None = None, kind: str = "paddock",
                 observers: tuple[int, ...] = ()) -> None:
        self.folder = folder
        self.commands = 0
        self._numbers = itertools.count(1)
        self.process: subprocess.Popen[bytes] | None = None
        self.client_port = free_port()
        self._peer_ports = f"{free_port()}:{free_port()}"
        self._settings = {
            "initLimit": "15", "syncLimit": "10", "preAllocSize": "1024", "4lw.commands.whitelist": None,
            "clientPort": str(self.client_port), **(settings or {}),
        }
        self.servers: dict[int, Server] = {}
        lines = [self.line(sid) + (":observer" if sid in observers else "") for sid in range(1, count + 1)]
        for sid in range(1, count + 1):
            self.prepare(sid, lines, kind)
        for name in ("turns", "statuses"):
            os.mkfifo(folder / name)

    def line(self, sid: int) -> str:
        return f"server.{sid}={host(sid)}:{self._peer_ports}"

    def prepare(self, sid: int, lines: list[str], kind: str = "paddock") -> Server:
        server = Server(kind, self.folder / str(sid), settings={**self._settings, "clientPortAddress": host(sid)})
        set_lines(server, lines)
        server.data_dir.mkdir()
        (server.data_dir / "myid").write_text(f"{sid}\n")
        self.servers[sid] = server
        return server

    def start(self) -> Site:
        """Starts the servers that do not run, and waits until all serve."""
        for server in self.servers.values():
            if not server.running():
                server.launch()
        for server in self.servers.values():
            server.wait_serving(SECONDS)
        return self

    def hosts(self, port: int | None = None) -> str:
        return ",".join(f"{server.host}:{port or server.port}" for server in self.servers.values())

    def with_mode(self, mode: str) -> list[int]:
        return [sid for sid, server in self.servers.items() if server.running() and f"Mode: {mode}" in four_letter(server, "srvr")]

    def pids(self) -> dict[int, int | None]:
        return {sid: server.pid for sid, server in self.servers.items()}

    def members(self, *words: object) -> dict[int, dict[str, Any]]:
        return {member["id"]: member for member in self.run("member", "list", "--json", *words).json()["members"]}

    def restart(self, each: Callable[[Server], int | None], *words: object, code: int = 0) -> Finished:
        """Runs `paddock restart`. `each` does the work of its command, and may return an exit status."""
        return self.run("restart", "--each", EACH, *words, code=code, each=each)

    def run(self, *words: object, code: int = 0, each: Callable[[Server], int | None] | None = None,
            meanwhile: Callable[[pathlib.Path], None] | None = None) -> Finished:
        """Runs a command, by default against the first running server. `meanwhile` receives the file with its standard output."""
        arguments = [str(word) for word in words]
        if not {"--server", "--config"} & set(arguments):
            arguments += ["--server", next(server.address for server in self.servers.values() if server.running())]
        self.commands += not {"list", "ok-to-stop", "--dry-run"} & set(arguments)
        output = self.folder / f"command-{next(self._numbers)}.out"
        errors = output.with_suffix(".err")
        # Python's handler is reset in the child, whereas the ignored SIGINT of a background job would be inherited.
        previous = signal.signal(signal.SIGINT, signal.default_int_handler)
        with output.open("wb") as stream:
            process = servers.launch([str(stage.paddock_binary()), *arguments], self.folder, errors, stdout=stream)
        signal.signal(signal.SIGINT, previous)
        self.process = process
        if meanwhile:
            meanwhile(output)
        turns = self._serve_turns(process, each)
        finished = Finished(process.wait(), output.read_text(), errors.read_text(), turns)
        assert finished.code == code, f"{arguments}:\n{finished.stdout}{finished.stderr}"
        return finished

    def press_ctrl_c(self) -> None:
        """Signals the command and its children, as a terminal does."""
        assert self.process
        os.killpg(self.process.pid, signal.SIGINT)

    def _serve_turns(self, process: subprocess.Popen[bytes], each: Callable[[Server], int | None] | None) -> list[tuple[int, str]]:
        turns = []
        with contextlib.ExitStack() as stack:
            requests, statuses = (stack.enter_context((self.folder / name).open("r+b", buffering=0)) for name in ("turns", "statuses"))
            os.set_blocking(requests.fileno(), False)
            while process.poll() is None:
                if request := requests.read(1000):
                    sid, name, address, role = request.decode().split()
                    assert each
                    assert name == address.partition(":")[0] == host(int(sid))
                    turns.append((int(sid), role))
                    statuses.write(f"{each(self.servers[int(sid)]) or 0}\n".encode())
                time.sleep(POLL_SECONDS)
        return turns


def host(sid: int) -> str:
    return f"127.0.0.{sid}"


def set_lines(server: Server, lines: list[str]) -> None:
    others = {key: value for key, value in server.settings.items() if not key.startswith("server.")}
    server.settings = others | dict(line.split("=", 1) for line in lines)


def relaunch(server: Server) -> None:
    """Like `systemctl restart`, returns before the server serves."""
    server.stop(SECONDS)
    server.launch()


def printed_json(output: pathlib.Path) -> Any:
    """Waits until a running command has printed its JSON document."""
    return wait_for(lambda: json.loads(output.read_text()), "the JSON document", SECONDS, errors=(json.JSONDecodeError,))
