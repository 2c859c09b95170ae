"""The SASL settings for clients. With --long, ZooKeeper must behave the same."""
import base64
import hashlib
import http.client

import pytest
from testkit import servers, zk
from testkit.secured import PATIENCE, error_of, number, wait_for, wait_for_log

from .logins import AUTH_FAILED, CREATOR, INVALID_ACL, JAAS, NO_AUTH, PASSWORD, REQUIRED, SASL_REQUIRED, Client, password, users


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_sasl_acls_apply_except_to_super_users(site, kind):
    settings = {"superUser.ops": "root", "SASLAuthenticationProvider.superPassword": "other", "letAnySaslUserDoX": "anybody"}
    server = site.server(users("jörg", "bob", "root", "super"), settings, kind).start(PATIENCE)
    logins = [("jörg",), ("bob", PASSWORD, "root"), ("root",), ("super", "other")]
    clients = [*(Client(server).log_in(*login) for login in logins), Client(server)]
    for acl, readers in [(CREATOR, "x-xx-"), ([(1, "sasl", "anybody")], "xxxx-"), ([(1, "digest", "a:b"), (2, "sasl", "a/b@C")], "--x--")]:
        path = clients[0].create("/n", acl=acl, flags=zk.SEQUENTIAL)
        assert "".join({0: "x", NO_AUTH: "-"}[error_of(client.get_data, path)] for client in clients) == readers, acl
    for name in ("a@B@C", "a/b/c@D"):
        assert error_of(clients[0].create, "/n", acl=[(1, "sasl", name)]) == INVALID_ACL
    assert error_of(Client(server).log_in, "super") == AUTH_FAILED
    assert error_of(Client(server).auth, "sasl", "root") == AUTH_FAILED
    assert error_of(clients[1].step, b"") == AUTH_FAILED
    assert "sasl" not in Client(server, session=clients[2].session).identities(), "a login belongs to its connection"


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_super_password_needs_its_user(site, kind):
    server = site.server(users("bob"), {"SASLAuthenticationProvider.superPassword": "other"}, kind).start(PATIENCE)
    assert error_of(Client(server).log_in, "super", "other") == AUTH_FAILED
    if kind != "java":
        wait_for_log(server, "has no effect without the option user_super")


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_principal_rules_apply_to_digest_user_names(site, kind):
    """The rules for principals also apply to user names that look like one."""
    ids = {"bob@EXAMPLE.COM": "bob", "bob/host@EXAMPLE.COM": "bob/host", "bob@B": "other", "bob@C": "bob@C", "bob/host": "bob/host"}
    settings = {"kerberos.removeRealmFromPrincipal": "true", "security.auth_to_local": "RULE:[1:$1@$0](.*@B)s/.*/other/ DEFAULT"}
    site.krb5_conf = site.file("[libdefaults]\ndefault_realm = EXAMPLE.COM\ndns_lookup_kdc = false\n")
    server = site.server(users() + "".join(f' "user_{name}"="{PASSWORD}"' for name in ids), settings, kind).start(PATIENCE)
    assert {name: Client(server).log_in(name).identities()["sasl"] for name in ids} == ids


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_settings_decide_whether_a_failed_client_is_served(site, kind):
    allowed = {"allowSaslFailedClients": "true"}
    server = site.server(users("bob"), allowed, kind).start(PATIENCE)
    assert Client(server).log_in("bob", "wrong").identities() == {"ip": servers.HOST}
    server = site.server(users("bob"), allowed | {"enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl"}, kind).start(PATIENCE)
    assert error_of(Client(server).log_in, "bob", "wrong") == SASL_REQUIRED
    halfway = Client(server)
    halfway.step(b"")
    halfway.auth("digest", f"bob:{PASSWORD}")
    assert error_of(halfway.children, "/") == SASL_REQUIRED
    assert Client(server).log_in("bob").children("/") == ["zookeeper"]


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_fips_mode_refuses_digest_authentication(site, kind):
    client = Client(site.server(users("bob"), {"fips-mode": "true"}, kind).start(PATIENCE))
    assert error_of(client.step, b"") == AUTH_FAILED


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_principals_are_mapped_to_acl_ids(site, kind):
    host, realm = ({f"kerberos.remove{part}FromPrincipal": "true"} for part in ("Host", "Realm"))
    rules = {"security.auth_to_local": "RULE:[2:$1@$0](hbase@EXAMPLE.COM)s/.*/store/ DEFAULT"}
    module, client = site.keytab("zookeeper/localhost"), site.jaas(Client=site.keytab("hbase/host"))
    for settings, name in [(host, "hbase@EXAMPLE.COM"), (realm, "hbase/host"), (host | realm | rules, "store")]:
        with site.server(module, settings | {"fips-mode": "true"}, kind) as server:
            site.paddock("cli", "--server", server.address, "--sasl-jaas", client, "whoami", says=f"sasl: {name}\n")


def test_sasl_is_enforced_over_http_and_no_secret_is_logged(site):
    port, audit = servers.free_port(), site.folder / "audit.log"
    settings = {"admin.enableServer": "true", "admin.serverPort": port, "admin.data.enabled": "true", "audit.enable": "true"}
    settings["DigestAuthenticationProvider.superDigest"] = f"ops:{base64.b64encode(hashlib.sha1(b'ops:right').digest()).decode()}"
    settings |= {"paddock.audit.file": audit, "SASLAuthenticationProvider.superPassword": PASSWORD}
    server = site.server(users("bob"), REQUIRED | settings)
    server.prefix = ["env", f"JVMFLAGS=-Dfor.jaas={PASSWORD}"]
    Client(server.start(PATIENCE)).log_in("bob").create("/open", PASSWORD.encode())

    def status(path, method="GET", **headers):
        link = http.client.HTTPConnection(servers.HOST, port, timeout=PATIENCE)
        link.request(method, path, headers=headers)
        response = link.getresponse()
        assert PASSWORD.encode() not in response.read(), path
        return response.status

    for user in ("bob", "eve\nforged"):
        assert error_of(Client(server).log_in, user, f"{PASSWORD}!") == SASL_REQUIRED
    assert number(server, "auth_failed_count") == 2
    wait_for_log(server, "unknown user")
    wait_for(lambda: "unknown user" in audit.read_text(), "the audit event")
    for text in (server.log_text(), audit.read_text()):
        assert any("bob" in line and "wrong password" in line for line in text.splitlines()), text
        assert PASSWORD not in text and "\nforged" not in text
    basic = f"Basic {base64.b64encode(b'bob:made-up').decode()}"
    for headers in ({}, *({"Authorization": login} for login in (basic, "sasl bob", "ip"))):
        for path in ("data/open", "znode/open", "acl/open", "children?path=/", "find?text=o", "sessions", "connections", "watches"):
            assert status(f"/page/{path}", **headers) == 401, path
        assert [status("/v1/data/open", method, **headers) for method in ("GET", "PUT", "DELETE")] == [401] * 3
        assert status("/commands/snapshot", **headers) == status("/commands/reload", "POST", **headers) == 401
    assert [status("/commands/reload", "POST", Authorization=f"digest ops:{word}") for word in ("right", "wrong")] == [200, 401]
    for path in ("/page/status", "/commands/configuration", "/commands/system_properties", "/commands/environment"):
        assert status(path) == 200
    assert all(PASSWORD not in servers.four_letter(server, word) for word in ("conf", "envi"))


def test_jaas_files_are_read_as_editors_save_them(site):
    """The file comes by a JVM flag, as with Kafka's scripts."""
    jaas = site.file("")
    text = '\ufeffZk {\r\n org.apache.kafka.common.security.plain.PlainLoginModule required\r\n user_jörg="${word}";\r\n};'
    for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
        jaas.write_bytes(text.encode(encoding))
        server = site.server(users("overridden"), REQUIRED)
        server.prefix = ["env", f"KAFKA_OPTS=-D{JAAS}={jaas} -Dword={PASSWORD} -Dzookeeper.sasl.serverconfig=Zk"]
        assert Client(server.start(PATIENCE)).log_in("jörg").identities()["sasl"] == "jörg"


def test_mistakes_stop_the_start(site):
    (site.folder / "myid").write_text("1")
    member = "initLimit=5\nsyncLimit=5\nstandaloneEnabled=false\n"
    member += f"server.1={servers.HOST}:{servers.free_port()}:{servers.free_port()}\n"
    member += "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n"
    for lines, message in [
        (f"{JAAS}={site.folder}/absent", "cannot read the JAAS file"),
        (f"{JAAS}={site.jaas(Server=users('a')[:-1])}", ":3: a quote is not closed"),
        ("sessionRequireClientSASLAuth=true", f"{JAAS} is not"),
        ("quorum.auth.serverRequireSasl=true", "quorum.auth.learnerRequireSasl=true is not"),
        (f"{member}{JAAS}={site.jaas(QuorumServer=users('a'))}", 'no section "QuorumLearner"'),
        (f"{member}fips-mode=true\n{JAAS}={site.jaas(QuorumServer=users('a'), QuorumLearner=password('a'))}", "forbids DIGEST-MD5"),
    ]:
        config = site.file(f"dataDir={site.folder}\nclientPortAddress={servers.HOST}\nclientPort={servers.free_port()}\n{lines}\n")
        for command in ("config", "server"):
            site.paddock(command, config, says=message, fails=True)


@pytest.mark.slow
def test_a_server_without_sasl_grants_no_identity_and_a_null_token_closes_the_connection(tmp_path):
    client = Client(servers.Server("paddock", tmp_path).start(PATIENCE))
    assert client.step(b"") is None
    assert client.identities() == {"ip": servers.HOST}
    with pytest.raises(zk.Closed):
        client.step(None)
