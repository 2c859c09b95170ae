"""SASL between servers, with ZooKeeper (J) and Paddock (P) as members."""
import struct

import pytest
from testkit import secured, servers
from testkit.secured import (
    PATIENCE,
    error_of,
    make_leader,
    replace_silent_leader,
    takes_server,
    wait_for,
    wait_for_log,
    wait_for_write,
)

from .logins import CREATOR, NO_AUTH, STEPS, Client, new_ensemble, password

MAGIC = 0x5F2435013501EDCC


@pytest.mark.parametrize(("mechanism", "letters", "tls"), [
    pytest.param("digest", "PJP", False, marks=pytest.mark.slow),
    ("kerberos", "PJP", False),
    ("kerberos", "PPP", True),
    pytest.param("digest", "JPJ", True, marks=pytest.mark.long),
    pytest.param("kerberos", "JPJ", False, marks=pytest.mark.long),
])
def test_a_mixed_ensemble_replicates_with_sasl(site, mechanism, letters, tls):
    """Each kind leads once, and checks a SASL identity that a follower forwards."""
    ensemble = new_ensemble(site, letters, mechanism, secured.Site(site.folder).member_settings() if tls else None).start()
    Client(ensemble.servers[1]).log_in("alice").create("/own", acl=CREATOR)
    first = letters[ensemble.leader(PATIENCE) - 1]
    for kind in sorted(set(letters), key=lambda kind: kind != first):
        if kind != first:
            make_leader(ensemble, letters.index(kind) + 1)
        ensemble.wait_all_serving(PATIENCE)
        for server in ensemble.servers.values():
            assert [error_of(Client(server).log_in(user).set_data, "/own", b"") for user in ("alice", "bob")] == [0, NO_AUTH]
    if "J" not in letters:
        replace_silent_leader(ensemble)


def backup(site, ensemble, module, **outcome):
    """A backup joins the leader as an observer."""
    port, _ = ensemble.ports[ensemble.leader(PATIENCE)]
    login = ("--sasl-jaas", site.jaas(QuorumLearner=module), "--sasl-section", "QuorumLearner", "--sasl-service", "zk/_HOST")
    site.paddock("backup", "--quorum", f"{servers.HOST}:{port}", *login, site.folder / "backups", **outcome)


def test_servers_without_valid_credentials_are_refused(site):
    ensemble = new_ensemble(site, "PPP", "digest", {"audit.enable": "true", "paddock.audit.file": "audit.log"}).start()
    sid = ensemble.leader(PATIENCE)
    leader, (quorum_port, election_port) = ensemble.servers[sid], ensemble.ports[sid]
    assert takes_server(ensemble, None) == [False, False]
    wait_for_log(leader, "the peer does not authenticate")
    claimed_success = struct.pack(">qii", MAGIC, 1, 0) * 2
    for port, greeting in ((quorum_port, b""), (election_port, struct.pack(">q", 99))):
        for packets in (claimed_success, struct.pack(">qii", MAGIC, 0, 2**31 - 1), struct.pack(">qii", MAGIC, 0, -2)):
            with secured.connect(port) as link:
                link.sendall(greeting + packets)
                assert secured.read_to_end(link).endswith(struct.pack(">qii", MAGIC, -1, 0))
    backup(site, ensemble, password("alice"), fails=True, says="rejected the authentication")
    wait_for(lambda: "alice" in (leader.folder / "audit.log").read_text(), "the audit event")
    backup(site, ensemble, password("zk"))


def test_cve_2023_44981_a_principal_must_name_a_members_host(site):
    """A principal without a host passed the check of hosts. Here it tries both ports, and so does one of another host."""
    ensemble = new_ensemble(site, "PPP", "kerberos")
    first, second, third = ensemble.servers.values()
    first.launch()
    second.start(PATIENCE)
    leader, usual = ensemble.servers[ensemble.leader(PATIENCE)], third.properties
    for principal in ("eve", "zk/elsewhere"):
        third.properties = site.properties(QuorumServer=site.keytab(f"zk/{servers.HOST}"), QuorumLearner=site.keytab(principal))
        third.launch()
        wait_for_log(leader, f'{principal}@EXAMPLE.COM" failed: the principal is not that of a member')
        backup(site, ensemble, site.keytab(principal), fails=True, says="rejected the authentication")
        assert not third.serves()
        third.kill()
    third.properties = usual
    third.start(PATIENCE)
    backup(site, ensemble, site.keytab(f"zk/{servers.HOST}"))


@pytest.mark.usefixtures("name_server")
def test_an_observer_on_its_own_host_joins(site):
    """ZOOKEEPER-4886. It joins through a follower; the voters have their principal by the canonical name of their address."""
    settings = {"kerberos.canonicalizeHostNames": "true", "observerMasterPort": servers.free_port()}
    ensemble = new_ensemble(site, "PPP", "kerberos", settings)
    for sid, server in ensemble.servers.items():
        server.settings["server.3"] = server.settings["server.3"].replace(servers.HOST, "127.0.0.3") + ":observer"
        module = site.keytab("zk/127.0.0.3" if sid == 3 else "zk/localhost")
        server.properties = site.properties(QuorumServer=module, QuorumLearner=module)
    wait_for_write(ensemble.start().servers[3])
    assert ensemble.modes()[3] == "observer"


@pytest.mark.parametrize("letters", ["PPP", pytest.param("PJP", marks=pytest.mark.long)])
def test_rolling_restarts_enable_sasl(site, letters):
    """SASL is turned on in three rounds, and every member serves after every restart."""
    ensemble = new_ensemble(site, letters, "digest", dict.fromkeys(STEPS, "false")).start()
    for key in STEPS:
        assert "J" in letters or takes_server(ensemble, None) == [True, True]
        for server in ensemble.servers.values():
            server.settings[key] = "true"
            wait_for_write(server.restart(seconds=PATIENCE))
            ensemble.wait_all_serving(PATIENCE)
    assert takes_server(ensemble, None) == [False, False]
    if "J" not in letters:
        replace_silent_leader(ensemble)


@pytest.mark.slow
def test_a_peer_that_stalls_during_authentication_is_refused(site):
    ensemble = new_ensemble(site, "PPP", "digest", {"tickTime": "500", "initLimit": "10", "syncLimit": "10"}).start()
    _, election_port = ensemble.ports[1]
    with secured.connect(election_port) as link:
        link.sendall(struct.pack(">qqii", 99, MAGIC, 0, 0))
        assert secured.read_to_end(link).endswith(struct.pack(">qii", MAGIC, -1, 0))
    wait_for_log(ensemble.servers[1], "the other server did not answer in time")
