"""TLS between servers, with ZooKeeper (J) and Paddock (P) as members."""
import os

import pytest
from testkit import certificates, deps, sync, zk
from testkit.script_helpers import ADDRESS, FIRST_OBSERVER, Observed
from testkit.secured import KINDS, PATIENCE, Client, error_of, make_leader, replace_silent_leader, takes_server, wait_for

from .sessions_at_work import Load

# A ZooKeeper member loads its providers before it opens a unified port, so it has the x509 scheme only by this key.
UNIFIED_CLIENT_PORT = {"client.portUnification": "true", "authProvider.x509": "org.apache.zookeeper.server.auth.X509AuthenticationProvider"}


@pytest.mark.parametrize(("letters", "version"), [
    ("PPJ", deps.DEFAULT_VERSION),
    *(pytest.param(letters, deps.DEFAULT_VERSION, marks=pytest.mark.long)
      for letters in ("PPP", "PJP", "PJJ", "JPP", "JPJ", "JJP", "JJJ")),
    pytest.param("JPP", "3.8.7", marks=pytest.mark.long),
])
def test_a_mixed_ensemble_replicates_over_tls(site, letters, version):
    """Each kind leads once, sends snapshots of 3 MB, and checks an x509 identity that a follower forwards."""
    ensemble = site.ensemble(letters, {**UNIFIED_CLIENT_PORT, "forceSnapshotSync": "true"}, version=version).start()
    values = {f"/large-{number}": os.urandom(1_000_000) for number in range(3)}
    bob = site.context("bob")
    with Client(ensemble.servers[1].port, site.alice) as client:
        client.create("/own", acl=[(31, "auth", "")])
        for path, value in values.items():
            client.create(path, value)
    for kind in sorted(set(letters)):
        make_leader(ensemble, letters.index(kind) + 1)
        for server in ensemble.servers.values():
            with Client(server.port, site.alice) as owner, Client(server.port, bob) as other:
                assert [error_of(client.set_data, "/own", b"") for client in (owner, other)] == [0, zk.NO_AUTH]
                assert all(owner.get_data(path)[0] == value for path, value in values.items())


@pytest.mark.parametrize("letters", ["PPP", pytest.param("PJP", marks=pytest.mark.long), pytest.param("JPJ", marks=pytest.mark.long)])
def test_rolling_restarts_enable_tls_without_losing_a_write_or_session(site, letters):
    """The three rounds of docs/operating/tls-setup.md. Clients change to TLS after the first."""
    ensemble = site.ensemble(letters, {"sslQuorum": "false"}).start()
    rounds = [{"portUnification": "true", **UNIFIED_CLIENT_PORT}, {"sslQuorum": "true"}, {"portUnification": "false"}]
    with Load(ensemble, None).running() as load:
        for changes in rounds:
            for server in ensemble.servers.values():
                server.settings.update(changes)
                server.restart(seconds=PATIENCE)
                ensemble.wait_all_serving(PATIENCE)
                load.wait_for_writes()
            load.context = site.alice
    if "J" not in letters:
        assert takes_server(ensemble, None) == [False, False]
        replace_silent_leader(ensemble)
    print(f"       9 restarts, {len(load.paths)} acknowledged writes, none lost, no session lost")


@pytest.mark.parametrize(("voter", "observer"), [
    ("P", "P"),
    pytest.param("P", "J", marks=pytest.mark.long),
    pytest.param("J", "P", marks=pytest.mark.long),
])
def test_an_observer_connects_to_a_follower_over_tls(site, voter, observer):
    addresses = [f"IP:{ADDRESS.format(last)}" for last in range(11, 15)]
    leaf = site.ca.issue("member", names=",".join([certificates.LOOPBACK, *addresses]))
    settings = site.member_settings(certificates.settings(leaf, site.ca, "ssl.quorum."))
    ensemble = Observed([KINDS[voter]] * 3, [KINDS[observer]], site.folder, settings).start()
    wait_for(lambda: any(ensemble.numbers(sid).get("zk_synced_observers") == "1" for sid in ensemble.followers()), "a follower's observer")
    with ensemble.client(FIRST_OBSERVER) as writer, ensemble.client(1) as reader:
        writer.create("/a", b"x")
        sync(reader)
        assert reader.get_data("/a")[0] == b"x"
