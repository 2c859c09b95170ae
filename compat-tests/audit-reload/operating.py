"""What an operator does to a server: edits its file, signals it, calls its AdminServer, reads its audit log."""
import json
import os
import re
import signal

from testkit import digest, fetch, mntr, servers, wait_for, zk

SECONDS = 60
SUPER = "super:xyzzy"
LINE = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3} (INFO|ERROR) (\S+): (.*)")


AUDITED = {"audit.enable": "true", "extendedTypesEnabled": "true", "DigestAuthenticationProvider.superDigest": digest(SUPER)}


def with_http():
    return {"admin.enableServer": "true", "admin.serverPort": servers.free_port()}


def paddock(folder, settings=None):
    return servers.Server("paddock", folder, {**AUDITED, **with_http(), **(settings or {})})


def connect(server, **options):
    return zk.Client(server.host, server.port, **options)


def until(question, what):
    return wait_for(question, what, SECONDS)


def refused(call, *arguments, **named):
    """The error code that the call ends with, or "closed"."""
    try:
        call(*arguments, **named)
    except zk.Refused as error:
        return error.code
    except (zk.Closed, zk.Expired, ConnectionError):
        return "closed"
    raise AssertionError(f"{call.__name__}{arguments} was not refused")


def edit(server, settings):
    server.settings.update(settings)
    server.config_path.write_text(server.config_text())


def hang_up(server, settings):
    before = server.log_text().count("configuration reloaded")
    edit(server, settings)
    os.kill(server.pid, signal.SIGHUP)
    until(lambda: server.log_text().count("configuration reloaded") > before, "the reload")


def request(server, method, path, login=SUPER, body=None):
    return fetch(server.settings["admin.serverPort"], path, f"digest {login}" if login else None, method, body, SECONDS)


def command(server, name, status=200):
    got, body = request(server, "POST", f"/commands/{name}")
    assert got == status, (name, got, body)
    return json.loads(body)


def metric(server, name):
    """None while the server does not serve."""
    value = mntr(server).get(name)
    return value and int(value)


def audit_file(server):
    return server.data_dir / "zookeeper_audit.log"


def parse(line):
    if line.startswith("{"):
        return json.loads(line)
    level, logger, message = LINE.fullmatch(line).groups()
    pairs = [pair.split("=", 1) for pair in message.split("\t")]
    assert len(pairs) == len(dict(pairs)), line
    return {"level": level, "logger": logger, **dict(pairs)}


def read(file):
    """The events of the whole lines. Python ends a line at more characters than any other reader."""
    return [parse(line) for line in file.read_bytes().rpartition(b"\n")[0].decode().splitlines()]


def events(server, **wanted):
    return [event for event in read(audit_file(server)) if wanted.items() <= event.items()]
