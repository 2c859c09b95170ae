"""Pytest plugin that makes every client of the suite connect over mutual TLS.

The suite learns only the secure port of its server. That port refuses plaintext, so a client that lacks the TLS options fails its test.

Two tests then fail with any server. `test_zookeeper_version` fails because kazoo cannot send a four-letter word over TLS.
`test_create_makepath_incompatible_acls` fails because its two clients share the identity of the certificate.
"""
import functools

import one_server
import pytest
from kazoo.client import KazooClient


@pytest.fixture(autouse=True, scope="session")
def connect_over_tls():
    ca, _, client = one_server.stores()
    # These are only defaults, because the suite's own TLS tests pass their files.
    options = {"use_ssl": True, "ca": str(ca.pem), "certfile": str(client.certificate), "keyfile": str(client.key)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(KazooClient, "__init__", functools.partialmethod(KazooClient.__init__, **options))
        patch.setattr(one_server.ManagedServer, "address", property(lambda server: server.secure_address))
        # kazoo also loads the system's CAs for every attempt to connect, which takes 80 ms of CPU time.
        patch.setenv("SSL_CERT_FILE", str(ca.pem))
        yield
