"""What the cases share: an authority with its certificates, servers that use them, and clients over TLS."""
import socket
import ssl
import struct

import certificates
import members
import servers
import zkwire as zk
from monitoring import mntr

PATIENCE = 120
WHO_AM_I = 107
NETTY = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
KINDS = {"J": "java", "P": "paddock"}


def wait_for(question, what):
    return members.wait_for(question, what, PATIENCE)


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
        return members.Ensemble([KINDS[letter] for letter in letters], self.folder, settings=self.member_settings(settings), **options)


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
