"""Servers, clients and commands for the cases of the history."""
import json
import os
import pathlib
import re
import shlex
import subprocess
from collections.abc import Iterable
from typing import Any

from testkit import Ensemble, admin_settings, digest, fetch, run_paddock, servers, zk

SECONDS = 120
DEPLOY, SUPER = "deploy:secret", "super:open sesame"
AUTH = ("--auth", f"digest:{DEPLOY}")
Request = tuple[int, bytes]
Tree = dict[str, tuple[Any, ...]]


PRIVATE = ((31, "digest", digest(DEPLOY)),)
READABLE = (*PRIVATE, (1, "world", "anyone"))
PATIENT = {"initLimit": "60", "syncLimit": "30", "maxSessionTimeout": "600000"}
FEED = {"admin.changes.enabled": "true", "DigestAuthenticationProvider.superDigest": digest(SUPER)}


def standalone(folder: pathlib.Path, settings: dict[str, str] | None = None, kind: str = "paddock") -> servers.Server:
    admin = admin_settings() if kind == "paddock" else {}
    server = servers.Server(kind, folder, {**admin, **PATIENT, **(settings or {})}, ["zookeeper.extendedTypesEnabled=true"])
    server.start()
    return server


def ensemble(folder: pathlib.Path, settings: dict[str, str] | None = None) -> Ensemble:
    members = Ensemble("paddock", folder, settings={**PATIENT, **(settings or {})})
    for server in members.servers.values():
        server.settings.update(admin_settings())
    members.start()
    return members


def connect(server: servers.Server, login: str | None = DEPLOY, timeout_ms: int = 600000) -> zk.Client:
    client = zk.Client(server.host, server.port, timeout_ms, seconds=SECONDS)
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


def paddock(folder: pathlib.Path, *words: object, code: int = 0, says: str = "", login: str = SUPER,
            stdin: int = subprocess.DEVNULL) -> str:
    """Runs a command, checks its exit code and a part of its messages, and returns its standard output."""
    done = run_paddock(*words, code=code, cwd=folder, env=environment(login), stdin=stdin)
    assert says in done.stdout + done.stderr, f"{words} did not print {says!r}:\n{done.stdout}{done.stderr}"
    return done.stdout


def undo_commands(shown: str) -> list[list[str]]:
    """The arguments of the commands that `paddock history` has printed, in its order."""
    return [shlex.split(line) for line in re.findall(r"undo: paddock (.*)", shown)]


def get(server: servers.Server, target: str, authorization: str | None = f"digest {SUPER}") -> tuple[int, Any]:
    status, body = fetch(server.settings["admin.serverPort"], target, authorization)
    return status, json.loads(body)
