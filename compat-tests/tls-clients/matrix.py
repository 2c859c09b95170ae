"""Certificates, pairs of a Java and a Paddock server with the same settings, and what each client must get from both."""
import functools
import http.server
import threading
from typing import NamedTuple

from testkit import HOST, Server, certificates, free_port

from . import foreign

KINDS = ("java", "paddock")
USUAL = "right missing expired revoked foreign wrong-name"
UNUSUAL = "version-1 ca-leaf self-signed"


class Setup(NamedTuple):
    """Settings, the client certificates that are served and refused, and the server's certificate."""
    settings: dict
    served: str
    refused: str
    own: str = "server"


SETUPS = {
    "mutual": Setup({"ssl.crl": "true"}, "right wrong-name", "missing expired revoked foreign"),
    "one-way": Setup({"ssl.clientAuth": "none"}, USUAL, ""),
}
LONG_SETUPS = {
    "unusual": Setup({}, UNUSUAL, ""),
    "want": Setup({"ssl.clientAuth": "want"}, "right missing", "expired"),
    "1.2": Setup({"ssl.enabledProtocols": "TLSv1.2"}, f"right {UNUSUAL}", "missing expired foreign"),
    "1.3": Setup({"ssl.enabledProtocols": "TLSv1.3", "ssl.protocol": "TLSv1.3"}, "right", "missing expired foreign"),
    # In fips-mode Java refuses every client: "Endpoint Identification Algorithm HTTPS is not supported on the server side".
    "client names": Setup({"fips-mode": "false", "ssl.clientHostnameVerification": "true"}, "right", "wrong-name"),
    "foreign server": Setup({"ssl.clientAuth": "none"}, "", "right", "foreign"),
    "wrong-name server": Setup({"ssl.clientAuth": "none"}, "", "right", "wrong-name"),
}
SUBJECTS = [
    "/DC=org/DC=example/C=DE/ST=a/L=b/street=c/O=d/OU=e/UID=f/CN=g",
    '/O=Müller, Inc./OU= a=b#<>;" /CN=#x\\+y\\\\z',
    "/emailAddress=a@example.org/serialNumber=7/title=t/CN=日本",
    "/O=a/CN=b+OU=c+UID=d",
]
ACL_IDS = [
    "", " ", "alice", "CN=a", "cn = a , o = b", "CN=a;O=b", "CN=a+OU=b", "CN=a,", ",CN=a", "CN=", "=a", "X=a", "1.2.3=a", "OID.1.2.3=a",
    "EMAILADDRESS=a@b", "E=a@b", 'CN="a,b"', 'CN="a', 'CN="a"b', "CN=a\\,b", "CN=a\\", "CN=a\\2Cb", "CN=a\\x", "CN=#0c0161", "CN=#0c",
    "CN=a=b", "CN=a#b", "CN=a<b", 'CN=a"b', "CN=\\ a", "CN=a+", "CN=ä", "7.1=a", "CN=#zz",
]


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Matrix:
    def __init__(self, folder, setups):
        self.folder, self.setups, self.servers = folder, setups, {}
        self.ca, other = certificates.Authority(folder), certificates.Authority(folder, "other")
        # Java downloads the revocation list that a certificate names.
        published = folder / "published"
        published.mkdir()
        lists = http.server.ThreadingHTTPServer((HOST, 0), functools.partial(QuietFiles, directory=published))
        threading.Thread(target=lists.serve_forever, daemon=True).start()
        self.issue = functools.partial(self.ca.issue, extensions=f"crlDistributionPoints=URI:http://{HOST}:{lists.server_port}/crl\n")
        self.leaves = {
            **{name: self.issue(name) for name in ("server", "right", "revoked")},
            "expired": self.issue("expired", expired=True),
            "wrong-name": self.issue("wrong-name", names="DNS:elsewhere.invalid"),
            "foreign": other.issue("foreign"),
            "ca-leaf": self.issue("ca-leaf", extensions="basicConstraints=CA:TRUE\n"),
            "version-1": self.signed_again("version-1", "-CA", self.ca.pem, "-CAkey", self.ca.key, "-CAcreateserial"),
            "self-signed": self.signed_again("self-signed", "-signkey", self.ca.folder / "self-signed.key"),
        }
        self.ca.revoke(self.leaves["revoked"])
        self.crl = self.ca.crl().rename(published / "crl")
        self.trust_store = folder / "trust.pem"
        self.trust_store.write_text(self.ca.pem.read_text() + self.leaves["self-signed"].certificate.read_text())

    def signed_again(self, name, *signer):
        leaf = self.issue(name)
        certificates.openssl("x509", "-req", "-in", leaf.key.with_suffix(".csr"), *signer, "-out", leaf.certificate)
        leaf.pem.write_text(leaf.key.read_text() + leaf.certificate.read_text())
        return leaf

    def start(self):
        for name, setup in self.setups.items():
            for kind in KINDS:
                settings = {
                    "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
                    "secureClientPort": free_port(),
                    "secureClientPortAddress": HOST,
                    "ssl.keyStore.location": self.leaves[setup.own].pem,
                    "ssl.trustStore.location": self.trust_store,
                    "ssl.crl.location": self.crl if "ssl.crl" in setup.settings else None,
                }
                self.servers[name, kind] = Server(kind, self.folder / name / kind, settings | setup.settings).start()
        return self

    def attempt(self, setup, kind, certificate="right"):
        address = f"{HOST}:{self.servers[setup, kind].settings['secureClientPort']}"
        return foreign.Attempt(address, self.ca.pem, None if certificate == "missing" else self.leaves[certificate].pem)
