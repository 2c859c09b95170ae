"""The secure and the unified client port, and the x509 scheme."""
import json
import os
import socket
import ssl
import subprocess

import pytest
from testkit import certificates, servers, stage, zk
from testkit.secured import PATIENCE, Client, answer, connect, error_of, number, read_to_end, wait_for, wait_for_log

ALICE = "CN=alice,O=Paddock"
INVALID_ACL, AUTH_FAILED, SESSION_CLOSED_REQUIRE_AUTH = -114, -115, -124


def test_each_port_accepts_only_its_protocols(site):
    for unified in (False, True):
        with site.server({"client.portUnification": str(unified)}) as server:
            answers = [answer(port, context) for port in (server.port, server.secure_port) for context in (None, site.alice)]
            assert answers == [b"imok", b"imok" if unified else b"", b"", b"imok"], answers
            wait_for_log(server, "plain text on a port for TLS")
            assert number(server, "unsuccessful_handshake") == 1
            with connect(server.secure_port, site.alice) as link:
                link.sendall(b"conf")
                # An end without close_notify raises an error here.
                assert f"secureClientPort={server.secure_port}\n".encode() in read_to_end(link)


def test_open_plaintext_connections_are_counted_and_listed(site):
    with site.server({"client.portUnification": "true"}) as server:
        with Client(server.port, None), Client(server.port, site.alice), Client(server.secure_port, site.alice):
            assert number(server, "paddock_plaintext_connections") == 1, "the connection of `mntr` does not count"
            command = [stage.paddock_binary(), "sessions", "--json", "--config", server.config_path]
            sessions = map(json.loads, subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.splitlines())
            assert [session["is_tls"] for session in sessions] == [False, True, True]
        wait_for(lambda: number(server, "paddock_plaintext_connections") == 0, "no plaintext connection")


def test_a_secure_port_alone_works_with_stores_from_jvm_flags(site):
    stores = certificates.settings(site.leaf, site.ca)
    server = site.server(dict.fromkeys(stores))
    server.settings.update(clientPort=None, clientPortAddress=None)
    server.prefix = ["env", "SERVER_JVMFLAGS=" + " ".join(f"'-Dzookeeper.{key}={value}'" for key, value in stores.items())]
    server.launch()
    wait_for_log(server, "serving clients with TLS")
    assert answer(server.secure_port, site.alice, b"conf").startswith(b"clientPort=-1\n")
    with Client(server.secure_port, site.alice) as client:
        assert client.create("/a") == "/a"


def test_an_unusable_store_stops_the_start(site):
    keyless = site.leaf.certificate
    server = site.server({"ssl.keyStore.location": str(keyless)})
    server.launch()
    assert server.wait_end(PATIENCE) == 2
    assert all(part in server.log_tail(1) for part in ("ssl.keyStore.location", str(keyless), "no private key")), server.log_tail()
    assert not list(server.data_dir.iterdir()), "the data is not touched"
    checked = subprocess.run([stage.paddock_binary(), "config", server.config_path], capture_output=True, text=True, check=False)
    assert checked.returncode == 2 and str(keyless) in checked.stderr, checked


def test_large_replies_reach_a_client_that_reads_late(site):
    """20 MB do not fit into the socket, so records are written in parts. Sizes lie around those of a record and of a batch."""
    server = site.server().start()
    for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        site.alice.maximum_version = version
        with Client(server.secure_port, site.alice) as client:
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
            values = {f"/{version.name}-{size}": os.urandom(size) for size in (0, 1, 16_292, 16_293, 65_444, 65_445, 1_000_000)}
            for path, value in values.items():
                client.create(path, value)
            paths = list(values) * 18
            for path in paths:
                client.submit(zk.GET_DATA, zk.buffer(path) + b"\0")
            wait_for(lambda: number(server, "packets_sent") + 1 == number(server, "packets_sent"), "a full socket")
            assert all(client.receive().body.buffer() == values[path] for path in paths)


def x509_outcomes(site, kind):
    settings = {"ssl.clientAuth": "want", "X509AuthenticationProvider.superUser": "CN=root,O=Paddock"}
    contexts = {"alice": site.alice, "bob": site.context("bob"), "root": site.context("root"), "anonymous": site.anonymous}
    with site.server(settings, kind) as server:
        wait_for(lambda: answer(server.secure_port, site.alice), "the secure port")
        clients = {name: Client(server.secure_port, context) for name, context in contexts.items()}
        clients["plain"] = Client(server.port, None)
        alice = clients["alice"]
        alice.create("/own", acl=[(31, "auth", "")])
        alice.create("/digest", acl=[(31, "digest", "u:h")])
        alice.create("/spaced", acl=[(31, "x509", "CN=alice, O=Paddock")])
        seen = {"acl": alice.call(zk.GET_ACL, zk.buffer("/own")).body.acl()}
        for name in ("", "alice", "CN=", "CN=a,", "cn=a;o=b", "X=1", "1.2.3=a", 'CN="a,b"', "CN=a\\,b+OU=c", "spiffe://a/b"):
            seen[f"id {name}"] = error_of(alice.create, "/n", acl=[(31, "x509", name)], flags=zk.SEQUENTIAL)
        for name, client in clients.items():
            seen[f"{name} reads"] = [error_of(client.get_data, path) for path in ("/own", "/digest", "/spaced")]
            seen[f"{name} writes"] = error_of(client.set_data, "/own", b"")
            seen[f"{name} is"] = client.identities()
            seen[f"{name} claims"] = error_of(client.auth, "x509", ALICE) or error_of(client.get_data, "/own")
        return seen


def test_x509_acls_work_as_in_zookeeper(site):
    ours, theirs = x509_outcomes(site, "paddock"), x509_outcomes(site, "java")
    assert (ours.pop("id spiffe://a/b"), theirs.pop("id spiffe://a/b")) == (0, INVALID_ACL), "an id may be an alternative name"
    assert ours == theirs, {key: (ours[key], theirs[key]) for key in ours if ours[key] != theirs[key]}
    assert ours["acl"] == [(31, "x509", ALICE)] and ours["id alice"] == INVALID_ACL
    assert [ours[f"{name} claims"] for name in ("alice", "root", "bob", "plain")] == [0, 0, zk.NO_AUTH, AUTH_FAILED]


def test_an_identity_can_come_from_an_alternative_name(site):
    name = "spiffe://example.org/billing"
    enforced = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "x509"}
    server = site.server({"X509AuthenticationProvider.identity": "uri", **enforced}).start()
    with Client(server.secure_port, site.context("billing", names=f"DNS:localhost,URI:{name}")) as client:
        client.create("/own", b"x", acl=[(31, "x509", name)])
        assert client.get_data("/own")[0] == b"x" and client.identities()["x509"] == name
    with Client(server.secure_port, site.context("other", names=f"URI:{name}2")) as client:
        assert error_of(client.get_data, "/own") == zk.NO_AUTH
    assert not answer(server.secure_port, site.alice), "her certificate has no URI"
    assert error_of(Client(server.port, None).get_data, "/") == SESSION_CLOSED_REQUIRE_AUTH


def test_certificates_with_empty_subjects_have_their_own_identities(site):
    server = site.server().start()

    def client(name, names):
        return Client(server.secure_port, site.context(name, subject="/", names=f"critical,{names}"))

    stranger = client("web", "URI:spiffe://example.org/web")
    for index, name in enumerate(("URI:spiffe://example.org/billing", "DNS:billing", "email:a@example.org", "IP:10.0.0.1")):
        with client(f"owner{index}", f"{name},DNS:second.example.org") as owner:
            path = owner.create(f"/own{index}", b"x", acl=[(31, "auth", "")])
            acl = owner.call(zk.GET_ACL, zk.buffer(path)).body.acl()
            assert acl == [(31, "x509", name.partition(":")[2])]
            owner.set_acl(path, acl)
            assert (owner.get_data(path)[0], error_of(stranger.get_data, path)) == (b"x", zk.NO_AUTH)
    stranger.create("/stored", acl=[(31, "x509", "")])
    stranger.set_data("/stored", b"an entry that ZooKeeper has created still matches")
    stranger.create("/alice", acl=[(31, "x509", "CN=alice")])
    with client("misnamed", "DNS:CN=alice") as misnamed:
        assert error_of(misnamed.get_data, "/alice") == zk.NO_AUTH
        assert error_of(misnamed.create, "/nobody", acl=[(31, "auth", "")]) == INVALID_ACL


def test_host_names_of_clients_are_checked_on_request(site):
    named = site.context("named", names="DNS:localhost")
    for value, from_elsewhere in ((None, b"imok"), ("true", b"")):
        with site.server({"ssl.clientHostnameVerification": value}) as server:
            assert [answer(server.secure_port, named, source=source) for source in (servers.HOST, "127.0.0.2")] == [b"imok", from_elsewhere]


@pytest.mark.slow
def test_a_missing_key_store_that_no_port_uses_yet_only_causes_a_warning(site):
    ensemble = site.ensemble("PPP", {"reconfigEnabled": "true", "ssl.keyStore.location": str(site.folder / "absent")})
    leader = ensemble.servers[ensemble.start().leader(PATIENCE)]
    wait_for_log(leader, "a reconfiguration cannot open a secure client port")
    with Client(leader.port, None) as client:
        client.create("/served")
