"""Separate certificates for each direction: one CA issues the server certificates, and another the client certificates."""
import re
import ssl
import urllib.error
import urllib.request

import pytest
from testkit import HOST, admin_settings, certificates, deps, free_port, run_paddock, stage
from testkit.secured import PATIENCE, Client, answer

from .sessions_at_work import Load

VERSION = "3.10.0"
X509 = {"authProvider.x509": "org.apache.zookeeper.server.auth.X509AuthenticationProvider"}


class Stores:
    """`site.ca` is the public CA. It has also issued the client certificate of `site.alice`, whom the servers must refuse."""

    def __init__(self, site):
        private = certificates.Authority(site.folder, "private")
        self.outgoing = private.issue("member", usage="clientAuth")
        self.client = certificates.context(site.ca, private.issue("application", usage="clientAuth"))
        keys = {
            "keyStore.location": site.ca.issue("incoming", usage="serverAuth").pem,
            "client.keyStore.location": self.outgoing.pkcs12(),
            "client.keyStore.password": certificates.PASSWORD,
            "server.trustStore.location": private.pem,
        }
        self.settings = {prefix + key: str(value) for prefix in ("ssl.", "ssl.quorum.") for key, value in keys.items()}


def add_netty(server):
    """The secure client port needs Netty, which is an optional dependency of this release."""
    netty = sorted(deps.java_server().glob("netty-*.jar"))
    plain = server.command

    def command():
        words = plain()
        if server.kind == "java":
            words[words.index("-cp") + 1] += "".join(f":{jar}" for jar in netty)
        return words

    server.command = command


@pytest.mark.long
def test_an_ensemble_migrates_from_zookeeper_3_10_and_rolls_back(site):
    stage.need("java", "mvn")
    stores = Stores(site)
    ensemble = site.ensemble("JJJ", {**stores.settings, **X509, "client.portUnification": "true"}, version=VERSION)
    members = list(ensemble.servers.values())
    for server in members:
        add_netty(server)
        server.launch()
    ensemble.wait_all_serving(PATIENCE)
    addresses = ",".join(server.address for server in members)

    def assert_admits_only_the_private_ca(server):
        with Client(server.port, stores.client) as client:
            assert client.identities()["x509"] == "CN=application,O=Paddock"
        assert not answer(server.port, site.alice)

    with Load(ensemble, stores.client).running() as load:
        for server in members:
            assert_admits_only_the_private_ca(server)
        for kind in ("paddock", "java"):
            for server in members:
                checked = ["--config", server.config_path] if kind == "paddock" else ["--to", "java", "--release", VERSION]
                run_paddock("migrate", "check", addresses, *checked, "--timeout", "60")
                server.stop()
                server.kind = kind
                server.start(PATIENCE)
                ensemble.wait_all_serving(PATIENCE)
                load.wait_for_writes()
                assert_admits_only_the_private_ca(server)
                run_paddock("migrate", "verify", addresses, "--member", server.address, "--to", kind, "--timeout", "60")


@pytest.mark.slow
def test_the_checks_refuse_a_member_without_a_client_certificate(site):
    stores = Stores(site)
    server = site.ensemble("PPP", stores.settings).servers[1]
    server.config_path.write_text(server.config_text())
    run_paddock("config", server.config_path)
    server.settings["ssl.quorum.client.keyStore.location"] = ""
    server.config_path.write_text(server.config_text())
    assert "the other members would refuse" in run_paddock("config", server.config_path, code=2).stderr


@pytest.mark.slow
def test_the_checks_warn_about_a_client_certificate_for_another_host(site):
    server = site.ensemble("PPP", Stores(site).settings).servers[1]
    other = site.ca.issue("elsewhere", usage="clientAuth", names="DNS:elsewhere.invalid")
    wrong = {"client.keyStore.location": other.pkcs12(), "server.trustStore.location": site.ca.pem}
    for keys, warns in (({}, False), (wrong, True), ({"clientHostnameVerification": "false"}, False)):
        server.settings |= {f"ssl.quorum.{key}": str(value) for key, value in keys.items()}
        server.config_path.write_text(server.config_text())
        assert ("is not for" in run_paddock("config", server.config_path).stderr) == warns, keys


@pytest.mark.slow
def test_a_member_logs_the_certificate_of_each_direction(site):
    server = site.ensemble("PPP", Stores(site).settings).start().servers[1]
    assert re.findall(r'certificates loaded ports="quorum".* subject="CN=(\w+)', server.log_text()) == ["incoming", "member"]


@pytest.mark.slow
def test_commands_and_the_admin_server_use_the_stores_of_their_direction(site):
    stores = Stores(site)
    port = free_port()
    https = {**admin_settings(), "admin.serverPort": str(port), "admin.forceHttps": "true", "admin.needClientAuth": "true"}
    server = site.server({**stores.settings, **https, "X509AuthenticationProvider.superUser": "CN=application,O=Paddock"}).start()
    secure = f"{HOST}:{server.secure_port}"
    assert "Client SSL: true" in run_paddock("status", server.config_path, "--tls").stdout
    properties = site.folder / "client.properties"
    keys = {"client.secure": "true", **server.settings}
    properties.write_text("".join(f"zookeeper.{key}={value}\n" for key, value in keys.items() if key.startswith(("ssl.", "client."))))
    shell = ("cli", "--server", secure, "--client-configuration", properties)
    assert "CN=member" in run_paddock(*shell, input="whoami\nexit\nno-such-command\n").stdout
    # The handshake accepts this certificate, because the quorum's trust store has its CA. It must get no identity.
    namesake = site.context("application")

    def snapshot_status(context: ssl.SSLContext):
        request = urllib.request.Request(f"https://{HOST}:{port}/commands/snapshot?streaming=false", headers={"Authorization": "x509"})
        try:
            with urllib.request.urlopen(request, context=context, timeout=PATIENCE) as reply:
                return reply.status
        except urllib.error.HTTPError as error:
            return error.code

    assert [snapshot_status(context) for context in (namesake, stores.client)] == [401, 200]
