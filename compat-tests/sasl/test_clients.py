"""Clients with good and bad credentials, each against ZooKeeper and Paddock; and kazoo's own tests of SASL."""
import contextlib
import os
import pathlib
import re
import runpy
import select
import socket
import struct
import threading
import time
from typing import NamedTuple

import pytest
from testkit import Kdc, commands, deps, languages, python_sasl, servers, stage, zk
from testkit.secured import PATIENCE, error_of, wait_for_log

from .logins import JAAS, KERBEROS_MODULE, KRB5, PASSWORD, REQUIRED, SASL, SASL_REQUIRED, Client, password, shifted_clock, users

HERE = pathlib.Path(__file__).resolve().parent
KINDS = ("java", "paddock")
# kazoo names the service by the address that it has connected to.
HOST = servers.HOST
SERVICE = f"zookeeper/{HOST}"
SIGNS_OF_REFUSAL = "refused|SASL|RequireSasl|AuthFailed|failed to authenticate|authentication|ticket"
REFUSED = "refused"


class Login(NamedTuple):
    """A user with a password file, or a ticket cache with the KDC of the service's realm."""

    file: pathlib.Path
    user: str | None = None
    kdc: Kdc | None = None

    def words(self):
        return [self.user, self.file] if self.user else []

    def env(self):
        return self.kdc.env | {"KRB5CCNAME": str(self.file)} if self.kdc else dict(os.environ)

    def properties(self, site):
        if self.user:
            return [f"{JAAS}={site.jaas(Client=password(self.user, self.file.read_text()))}", "zookeeper.fips-mode=false"]
        jaas = site.jaas(Client=f'{KERBEROS_MODULE} useTicketCache=true ticketCache="{self.file}"')
        return [f"{JAAS}={jaas}", f"{KRB5}={self.kdc.conf}", f"zookeeper.server.principal={SERVICE}@{self.kdc.realm}"]


def java(site, address, login):
    arguments = ("org.apache.zookeeper.ZooKeeperMain", "-server", address, "whoami")
    return commands.run(*deps.java_command(deps.DEFAULT_VERSION, *arguments, properties=login.properties(site), log_level="OFF"))


def paddock(site, address, login):
    flags = " ".join(f"-D{item}" for item in login.properties(site))
    return commands.run(stage.paddock_binary(), "cli", "--server", address, "whoami", env=os.environ | {"CLIENT_JVMFLAGS": flags})


def python_path():
    return {"PYTHONPATH": str(python_sasl.folder())}


def kazoo(_, address, login):
    (python, _), _ = languages.python(stage.TESTS / "clients" / "python")
    return commands.run(python, HERE / "attempt.py", address, *login.words(), env=login.env() | python_path())


def c(_, address, login):
    source = HERE / "attempt.c"
    folder = languages.once("c-sasl", commands.C_SOURCE + source.read_text(), lambda folder: commands.build_c(folder, source))
    return commands.run(folder / "attempt", address, *login.words(), env=login.env() | commands.c_sasl_environment())


def recording_proxy(server):
    """An address that leads one connection to the server, and the bytes that the client sends."""
    listener, sent = socket.create_server((HOST, 0)), bytearray()

    def forward():
        with listener, listener.accept()[0] as near, socket.create_connection((HOST, server.port)) as far, contextlib.suppress(OSError):
            while chunk := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                sent.extend(chunk if source is near else b"")
                (far if source is near else near).sendall(chunk)

    threading.Thread(target=forward, daemon=True).start()
    return f"{HOST}:{listener.getsockname()[1]}", sent


def replay(server, sent):
    client, frames = Client(server), zk.Reader(bytes(sent))
    while frames.at < len(frames.raw):
        frame = frames.buffer()
        if frame[4:8] == struct.pack(">i", SASL):
            client.call(SASL, frame[8:])


def compare(site, extent, rows):
    """A row has a title, both servers, a login, the outcome, and a text for Paddock's log. Each login that succeeds is replayed."""
    for title, pair, login, expected, logged in rows:
        clients = [kazoo, paddock] + ([java, c] if extent == "all" else [java] if title == "right" else [])
        for client, server in ((client, server) for client in clients for server in pair):
            address, sent = (server.address, None) if expected == REFUSED else recording_proxy(server)
            done = client(site, address, login)
            outcome = re.search(r"(?<=^sasl: ).*", done.stdout, re.M)
            is_refused = re.search(SIGNS_OF_REFUSAL, done.stdout + done.stderr)
            assert (outcome[0] if outcome else is_refused and REFUSED) == expected, (title, server.kind, done)
            assert sent is None or error_of(replay, server, sent) == SASL_REQUIRED, (title, client.__name__, server.kind)
        wait_for_log(pair[1], logged)
        print(f"       {title}: {expected} on both servers for {', '.join(client.__name__ for client in clients)}", flush=True)


def both_servers(site, module, variables=None):
    pair = [site.server(module, REQUIRED, kind) for kind in KINDS]
    for server in pair:
        server.prefix = ["env", *(f"{name}={value}" for name, value in (variables or {}).items())]
    return [server.start(PATIENCE) for server in pair]


@pytest.mark.parametrize("extent", ["quick", pytest.param("all", marks=pytest.mark.long)])
def test_both_servers_accept_and_refuse_the_same_passwords(site, extent):
    pair = both_servers(site, users("alice"))
    compare(site, extent, [
        ("right", pair, Login(site.file(PASSWORD), "alice"), "alice", "replay"),
        ("wrong password", pair, Login(site.file("wrong"), "alice"), REFUSED, "wrong password"),
        ("unknown user", pair, Login(site.file(PASSWORD), "eve"), REFUSED, "unknown user"),
    ])


def cache_with_service_ticket(kdc, principal):
    cache = kdc.ticket_cache(principal)
    kdc.run("kvno", "-c", cache, SERVICE)
    return cache


def expired_cache(kdc):
    """Tickets of last week. The cache calls them valid, or no client would send them."""
    usual = kdc.env
    kdc.stop()
    kdc.env = usual | shifted_clock("-7d")
    with kdc:
        cache = cache_with_service_ticket(kdc, "late")
    kdc.env = usual
    kdc.start()
    content, now = bytearray(cache.read_bytes()), int(time.time())
    for at in range(len(content) - 12):
        if all(abs(now - 7 * 86400 - moment) < 2 * 86400 for moment in struct.unpack_from(">III", content, at)):
            struct.pack_into(">I", content, at + 8, now + 86400)
    cache.write_bytes(content)
    return cache


@pytest.mark.parametrize("extent", ["quick", pytest.param("all", marks=pytest.mark.long)])
def test_both_servers_accept_and_refuse_the_same_tickets(site, extent):
    kdc, other = site.kdc, Kdc(site.folder / "other", "OTHER.COM").start()
    kdc.trust(other)
    untrusted = Kdc(site.folder / "untrusted", "THIRD.COM").start()
    untrusted.keytab("unused.keytab", SERVICE)
    module = f"{site.keytab(SERVICE)} isInitiator=false"
    pair, ahead = both_servers(site, module), both_servers(site, module, shifted_clock("+1h"))
    right, guest = Login(kdc.ticket_cache("hbase/host"), kdc=kdc), other.ticket_cache("guest")
    compare(site, extent, [
        ("right", pair, right, "hbase/host@EXAMPLE.COM", "replay"),
        ("trusted realm", pair, Login(guest, kdc=kdc), "guest@OTHER.COM", "replay"),
        ("other realm", pair, Login(untrusted.ticket_cache("stranger"), kdc=untrusted), REFUSED, "THIRD.COM"),
        ("expired ticket", pair, Login(expired_cache(kdc), kdc=kdc), REFUSED, "expired"),
        ("clock skew", ahead, right, REFUSED, "skew"),
        ("password instead", pair, Login(site.file(PASSWORD), "alice"), REFUSED, "uses DIGEST-MD5"),
    ])
    kdc.admin("cpw", "-randkey", SERVICE)
    compare(site, extent, [("wrong key", pair, Login(kdc.ticket_cache("new"), kdc=kdc), REFUSED, "version")])


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_kazoos_sasl_tests_pass(site, kind):
    """Its tests of SASL, unchanged, in the realm that they expect."""
    suite = runpy.run_path(str(stage.TESTS / "kazoo-suite" / "run"))
    suite["install"]()
    kdc, outcomes = Kdc(site.folder / "kdc", "KAZOOTEST.ORG").start(), site.file("")
    kdc.keytab("server.keytab", SERVICE)
    kdc.keytab("client.keytab", "client")
    env = suite["environment"](kind, "") | {key: value for key, value in kdc.env.items() if value != os.environ.get(key)}
    env["PYTHONPATH"] += os.pathsep + python_path()["PYTHONPATH"]
    env |= {"KRB5_TEST_ENV": kdc.folder, "KAZOO_SUITE_DIR": site.folder}
    env |= {"KAZOO_SUITE_OUTCOMES": outcomes, "KAZOO_SUITE_SET_APART": os.devnull}
    options = ("-p", "suite_plugin", "-p", "no:cacheprovider", "-o", "addopts=", "-o", "log_cli=false", "-q")
    tests = suite["suite"]() / "kazoo/tests/test_sasl.py"
    done = commands.run(suite["HOME"] / "venv/bin/python", "-P", "-m", "pytest", *options, tests, env=env)
    assert outcomes.read_text().split()[::3] == ["passed"] * 6, done.stdout[-4000:] + done.stderr
