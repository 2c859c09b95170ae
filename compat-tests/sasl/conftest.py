"""The fixtures of the SASL tests. A test that uses `name_server` runs in its own network, so no query reaches this machine's resolver."""
import os
import socket
import struct
import subprocess

import pytest
from testkit import debian, kdc, mock_dns, stage
from testkit.namespaces import INSIDE
from testkit.script_helpers import NAMESPACE

from .logins import Site


def encoded(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


class NameServer(mock_dns.MockDns):
    """Knows the names that it was given, and no other."""

    def __init__(self):
        super().__init__()
        self.records = {}

    def add_kdc(self, realm, priority, host, port):
        self.records.setdefault(encoded(f"_kerberos._udp.{realm.lower()}"), []).append(
            (mock_dns.SRV, struct.pack(">HHH", priority, 100, port) + encoded(host)))
        self.records[encoded(host)] = [(mock_dns.A, socket.inet_aton("127.0.0.1"))]

    def look_up(self, name):
        records = self.records.get(name.lower(), [])
        return mock_dns.NOERROR if records else mock_dns.NXDOMAIN, records


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


@pytest.fixture
def name_server(site):
    assert os.environ.get(INSIDE)
    stage.need("ip", "mount")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # A name service other than DNS could forward a query through a Unix socket.
    for path, text in (("/etc/resolv.conf", "nameserver 127.0.0.1\n"), ("/etc/nsswitch.conf", "hosts: files dns\n")):
        subprocess.run(["mount", "--bind", site.file(text), path], check=True)
    server = NameServer()
    server.start()
    return server


def pytest_itemcollected(item):
    if "name_server" in item.fixturenames:
        item.add_marker(pytest.mark.isolated(*NAMESPACE, prepare=[lambda: debian.unpacked("kerberos", *kdc.PACKAGES)]))
