"""The fixtures of the SASL tests. A test that uses `name_server` runs in its own network, so no query reaches this machine's resolver."""
import os
import socket
import struct
import subprocess

import pytest
from testkit import debian, kdc, mock_dns, stage
from testkit.script_helpers import NAMESPACE

from .logins import Site

OUTER_NAMESPACE = os.environ.get("SASL_OUTER_NAMESPACE")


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
    if not OUTER_NAMESPACE:
        return None
    assert os.readlink("/proc/self/ns/mnt") != OUTER_NAMESPACE
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # A name service other than DNS could forward a query through a Unix socket.
    for path, text in (("/etc/resolv.conf", "nameserver 127.0.0.1\n"), ("/etc/nsswitch.conf", "hosts: files dns\n")):
        subprocess.run(["mount", "--bind", site.file(text), path], check=True)
    server = NameServer()
    server.start()
    return server


def pytest_pyfunc_call(pyfuncitem):
    """Delegates a test that uses `name_server` to a second pytest process in new namespaces."""
    if OUTER_NAMESPACE or "name_server" not in pyfuncitem.fixturenames:
        return None
    stage.need("unshare", "ip", "mount")
    if subprocess.run([*NAMESPACE, "true"], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        pytest.skip("this user cannot create a network namespace")
    # Nothing can be downloaded inside.
    debian.unpacked("kerberos", *kdc.PACKAGES)
    command = [*NAMESPACE, stage.TESTS / "pytest", pyfuncitem.nodeid, f"--basetemp={pyfuncitem.funcargs['tmp_path']}/isolated"]
    environment = os.environ | {"SASL_OUTER_NAMESPACE": os.readlink("/proc/self/ns/mnt"), "CI": "true"}
    done = subprocess.run(command, cwd=stage.ROOT, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        pytest.fail(done.stdout, pytrace=False)
    return True
