"""Shared by the TLS and SASL tests: a certificate authority, servers that use it, clients over TLS, and leader changes."""
import functools
import socket
import ssl
import struct

import waiting

from . import Ensemble, certificates, mntr, servers, zk
from .script_helpers import fast_failover

PATIENCE = 120
WHO_AM_I = 107
NETTY = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
KINDS = {"J": "java", "P": "paddock"}

wait_for = functools.partial(waiting.wait_for, seconds=PATIENCE)


class Client(zk.Client):
    """A session over TLS, or a plain one without `context`."""

    def __init__(self, port, context, **options):
        self.context = context
        super().__init__(servers.HOST, port, timeout_ms=PATIENCE * 1000, **{"seconds": PATIENCE, **options})

    def _open_session(self, *arguments):
        if self.context:
            self.incoming.close()
            self.socket = self.context.wrap_socket(self.socket, server_hostname=servers.HOST)
            self.incoming = self.socket.makefile("rb")
        super()._open_session(*arguments)

    def identities(self):
        body = self.call(WHO_AM_I).body
        return {body.text(): body.text() for _ in range(body.integer())}


class Site:
    """The folder of a case, with an authority, a certificate for all servers and one for the client alice."""

    def __init__(self, folder):
        self.folder = folder
        self.ca = certificates.Authority(folder)
        self.leaf = self.ca.issue("server")
        self.alice = self.context("alice")
        self.anonymous = certificates.context(self.ca)
        self.settings = {
            **NETTY,
            **certificates.settings(self.leaf, self.ca),
            **certificates.settings(self.leaf, self.ca, "ssl.quorum."),
            "maxSessionTimeout": str(PATIENCE * 1000),
            "preAllocSize": "1024",
        }

    def context(self, name, **options):
        """The context of a client with a new certificate."""
        return certificates.context(self.ca, self.ca.issue(name, **options))

    def server(self, settings=None, kind="paddock"):
        """A standalone server with a plain port and `secure_port`, not started."""
        port = servers.free_port()
        secure = {"secureClientPort": str(port), "secureClientPortAddress": servers.HOST}
        server = servers.Server(kind, self.folder / f"{kind}-{port}", {**self.settings, **secure, **(settings or {})})
        server.secure_port = port
        return server

    def member_settings(self, settings=None):
        return {**self.settings, "sslQuorum": "true", "initLimit": "60", "syncLimit": "40", **(settings or {})}

    def ensemble(self, letters, settings=None, **options):
        """Members with sslQuorum, not started: J is ZooKeeper, P is Paddock."""
        return Ensemble([KINDS[letter] for letter in letters], self.folder, settings=self.member_settings(settings), **options)


def connect(port, context=None, source=servers.HOST):
    link = socket.create_connection((servers.HOST, port), timeout=PATIENCE, source_address=(source, 0))
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(link, server_hostname=servers.HOST, suppress_ragged_eofs=False) if context else link


def answer(port, context, request=b"ruok", source=servers.HOST):
    """The first bytes of the answer; none if the server refuses the connection. A timeout is a failure."""
    try:
        with connect(port, context, source) as link:
            link.sendall(request)
            return link.recv(4096)
    except (ssl.SSLError, ConnectionError):
        return b""


def read_to_end(link):
    received = b""
    try:
        while chunk := link.recv(65536):
            received += chunk
    except ConnectionResetError:
        pass
    return received


def error_of(request, *arguments, **named):
    """The error code of a request, 0 for none."""
    try:
        request(*arguments, **named)
    except zk.Refused as refused:
        return refused.code
    return 0


def number(server, name):
    """A value of `mntr`."""
    return int(mntr(server)[name])


def wait_for_log(server, text):
    wait_for(lambda: text in server.log_text(), f"{text!r} in {server.log_path}")


def takes_server(ensemble, context, source=servers.HOST):
    """Whether the leader's quorum port, and its election port, answer a server that is no member."""
    quorum_port, election_port = ensemble.ports[ensemble.leader(PATIENCE)]
    sid = 99
    observer_info = struct.pack(">iq", 16, 0) + zk.buffer(struct.pack(">qiq", sid, 0x10000, 0)) + struct.pack(">i", -1)
    greeting_and_vote = struct.pack(">q", sid) + zk.buffer(struct.pack(">iqqqqi", 0, sid, 0, 1, 0, 1))
    return [bool(answer(quorum_port, context, observer_info, source)), bool(answer(election_port, context, greeting_and_vote, source))]


def wait_for_write(server):
    def write():
        try:
            with Client(server.port, None, seconds=15) as client:
                return client.create("/mark", flags=zk.SEQUENTIAL)
        except (OSError, zk.Closed):
            return None

    wait_for(write, "a write")


def make_leader(ensemble, sid):
    """Of two running servers the one with the newer txn must lead."""
    behind, other = (server for key, server in ensemble.servers.items() if key != sid)
    behind.kill()
    wait_for_write(ensemble.servers[sid])
    other.kill()
    behind.start(PATIENCE)
    other.start(PATIENCE)
    assert ensemble.leader(PATIENCE) == sid


def replace_silent_leader(ensemble):
    """Fast failover among Paddock members. An election after syncLimit would not be counted."""
    leader, followers = ensemble.leader(PATIENCE), ensemble.followers()
    before = fast_failover.count(ensemble, followers, "suspicions_confirmed")
    fast_failover.stop(ensemble, [leader])
    wait_for(lambda: fast_failover.count(ensemble, followers, "suspicions_confirmed") > before, "a confirmed suspicion")
    for sid in followers:
        wait_for_write(ensemble.servers[sid])
