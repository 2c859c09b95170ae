"""Servers, clients and commands for the cases of the history."""
import json
import os
import pathlib
import re
import shlex
import subprocess
from collections.abc import Iterable, Sequence
from typing import Any

from testkit import admin_settings, digest, run_paddock, servers, zk
from testkit.command_testbed import PATIENT as PATIENT_COMMAND
from testkit.command_testbed import CommandTestbed
from testkit.profile_clients import WireClient, fetch
from testkit.testbed import STEP_SECONDS

SECONDS = 120
DEPLOY, SUPER = "deploy:secret", "super:open sesame"
AUTH = ("--auth", f"digest:{DEPLOY}")
Request = tuple[int, bytes]
Tree = dict[str, tuple[Any, ...]]


PRIVATE = ((31, "digest", digest(DEPLOY)),)
READABLE = (*PRIVATE, (1, "world", "anyone"))
PATIENT = {"initLimit": "60", "syncLimit": "30", "maxSessionTimeout": "600000"}
PROPERTIES = ["zookeeper.extendedTypesEnabled=true"]
FEED = {"admin.changes.enabled": "true", "DigestAuthenticationProvider.superDigest": digest(SUPER)}


def standalone(folder: pathlib.Path, settings: dict[str, str] | None = None) -> servers.Server:
    """A server without the profile's transport, authentication and link."""
    server = servers.Server("paddock", folder, {**admin_settings(), **PATIENT, **(settings or {})}, PROPERTIES)
    server.start()
    return server


def connect(server: servers.Server, login: str | None = DEPLOY, **options: Any) -> zk.Client:
    client = WireClient(server, **options)
    if login:
        client.auth("digest", login.encode())
    return client


def send_all(client: zk.Client, requests: Iterable[Request]) -> None:
    """Sends writes that must succeed, many at a time."""
    listed = list(requests)
    for start in range(0, len(listed), 200):
        for _ in [client.submit(*request) for request in listed[start:start + 200]]:
            assert client.receive().error == 0


def tree(client: zk.Client, root: str) -> Tree:
    """Data, ACL and the number of the next sequential child, by the paths below the root. Ephemerals are left out."""
    client.call(zk.SYNC, zk.buffer("/"))
    entries = zk.dump(client, root).items()
    return {path.removeprefix(root): (entry.data, entry.acl, (entry.stat.cversion + len(entry.children)) // 2)
            for path, entry in entries if not entry.stat.ephemeralOwner}


def environment(login: str = SUPER) -> dict[str, str]:
    return {**os.environ, "TZ": "UTC", "PADDOCK_ADMIN_AUTHORIZATION": f"digest {login}"}


def patient(words: Sequence[object]) -> list[str]:
    """Adds a long session timeout to a command that opens a session."""
    name, *rest = map(str, words)
    return [name, *(PATIENT_COMMAND if name in ("cli", "undo") or "--path" in rest else ()), *rest]


def paddock(folder: pathlib.Path, *words: object, code: int = 0, says: str = "", login: str = SUPER,
            stdin: int = subprocess.DEVNULL, seconds: float = STEP_SECONDS) -> str:
    """Runs a command, checks its exit code and a part of its messages, and returns its standard output."""
    done = run_paddock(*patient(words), code=code, seconds=seconds, cwd=folder, env=environment(login), stdin=stdin)
    assert says in done.stdout + done.stderr, f"{words} did not print {says!r}:\n{done.stdout}{done.stderr}"
    return done.stdout


def run(testbed: CommandTestbed, *words: object, **options: Any) -> str:
    """Like `paddock`, once the log of the testbed's server has all that its clients have written."""
    testbed.wait_logged()
    return paddock(testbed.folder, *words, **options)


def log_start(testbed: CommandTestbed) -> str:
    """How a command says where the history of the testbed's server begins."""
    first = min(int(path.suffix[1:], 16) for path in testbed.server.data_dir.glob("version-2/log.*"))
    return f"the log has transactions from {first:#x} ("


def undo_commands(shown: str) -> list[list[str]]:
    """The arguments of the commands that `paddock history` has printed, in its order."""
    return [shlex.split(line) for line in re.findall(r"undo: paddock (.*)", shown)]


def get(server: servers.Server, target: str, authorization: str | None = f"digest {SUPER}") -> tuple[int, Any]:
    status, body = fetch(server, target, authorization)
    return status, json.loads(body)
