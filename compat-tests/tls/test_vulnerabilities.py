"""ZooKeeper's published vulnerabilities that concern TLS, its stores, or the hosts of servers. Each case has an accepted counterpart."""
import signal
import socket
import ssl

from testkit import certificates, servers
from testkit.secured import PATIENCE, answer, takes_server, wait_for_log

BOTH, NEITHER = [True, True], [False, False]


def test_cve_2018_8012_a_server_without_credentials_cannot_join(site):
    revoked = site.ca.issue("revoked")
    site.ca.revoke(revoked)
    ensemble = site.ensemble("PPP", {"ssl.quorum.crl.location": str(site.ca.crl())}).start()
    leaves = [revoked, site.ca.issue("expired", expired=True), certificates.Authority(site.folder, "foreign").issue("server")]
    for context in [None, site.anonymous, *(certificates.context(site.ca, leaf) for leaf in leaves)]:
        assert takes_server(ensemble, context) == NEITHER
    assert takes_server(ensemble, site.alice) == BOTH


def test_cve_2023_44981_credentials_without_a_host_do_not_skip_the_check(site):
    """Published for SASL principals without a host. The same mistake with certificates would pass one that names none."""
    ensemble = site.ensemble("PPP").start()
    assert takes_server(ensemble, site.context("nameless", subject="/O=Paddock", names=None)) == NEITHER
    assert takes_server(ensemble, site.context("named", subject="/O=Paddock")) == BOTH


def greets(site, host, leaf, settings):
    """Whether a member greets a server that is `host` in its configuration and presents `leaf`."""
    ensemble = site.ensemble("PP", settings)
    member, (quorum_port, election_port) = ensemble.servers[2], ensemble.ports[1]
    member.settings["server.1"] = f"{host}:{quorum_port}:{election_port}"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(leaf.pem)
    with socket.create_server((servers.HOST, election_port)) as listener:
        listener.settimeout(PATIENCE)
        member.launch()
        accepted = listener.accept()[0]
        accepted.settimeout(PATIENCE)
        try:
            with context.wrap_socket(accepted, server_side=True) as link:
                return bool(link.recv(100))
        except (ssl.SSLError, ConnectionError):
            wait_for_log(member, f"not for {host}")
            return False
        finally:
            member.kill()


def test_cve_2026_24281_a_name_from_reverse_dns_proves_nothing(site):
    reverse_name = socket.gethostbyaddr(servers.HOST)[0]
    leaf = site.ca.issue("reverse", names=f"DNS:{reverse_name}")
    assert not greets(site, servers.HOST, leaf, {"ssl.quorum.allowReverseDnsLookup": "true", "fips-mode": "false"})
    assert greets(site, reverse_name, leaf, {})
    assert greets(site, servers.HOST, leaf, {"ssl.quorum.hostnameVerification": "false"})


def test_cve_2026_24308_passwords_of_stores_are_not_shown(site):
    store = {"ssl.keyStore.location": str(site.leaf.pkcs12())}
    for password in (certificates.PASSWORD, "another-secret"):
        server = site.server({**store, "ssl.keyStore.password": password})
        server.prefix = ["env", "RUST_LOG=trace", f"SERVER_JVMFLAGS=-Dzookeeper.ssl.trustStore.password={password}"]
        if password == certificates.PASSWORD:
            assert answer(server.start().secure_port, site.alice)
            server.process.send_signal(signal.SIGHUP)
            assert not any(password in servers.four_letter(server, word) for word in ("conf", "envi", "mntr"))
            server.stop()
        else:
            server.launch()
            assert server.wait_end(PATIENCE) == 2
        assert "server.p12" in server.log_text() and password not in server.log_text()


def test_hosts_of_servers_are_checked_in_fips_mode_too(site):
    """ZooKeeper 3.9.0 to 3.9.5 checks none on these ports in that mode, its default."""
    named = site.context("named", names="DNS:localhost")
    for check, from_elsewhere in ((None, NEITHER), ("false", BOTH)):
        ensemble = site.ensemble("PPP", {"fips-mode": "true", "ssl.quorum.clientHostnameVerification": check}).start()
        assert takes_server(ensemble, named, "127.0.0.2") == from_elsewhere
        assert takes_server(ensemble, named) == BOTH
        ensemble.stop()
