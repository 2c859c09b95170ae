"""All sessions of a nearly full ensemble end at once."""
import contextlib
import itertools

import pytest
from memory_limit import memory_limit
from testkit import Ensemble, Writer, mntr, stage, sync, wait_for, zk

MEMORY_BYTES = 256 << 20
EPHEMERALS_PER_SESSION = 1000
LONG_SESSION_MS = 900_000
SHORT_SESSION_MS = 4000
SETTINGS = {"tickTime": "2000", "initLimit": "30", "syncLimit": "5", "maxClientCnxns": "0", "maxSessionTimeout": str(LONG_SESSION_MS)}


@contextlib.contextmanager
def limited_ensemble(directory, store, first_kind):
    """Server 1 starts last, so it follows. Each Paddock server has its own cgroup."""
    ensemble = Ensemble([first_kind, "paddock", "paddock"], directory, settings=SETTINGS, jvm=("-Xmx1g", "-XX:+UseSerialGC"))
    with contextlib.ExitStack() as cleanup:
        for sid, server in ensemble.servers.items():
            if server.kind == "paddock":
                server.prefix = cleanup.enter_context(memory_limit(MEMORY_BYTES, f"-{sid}"))
                if not server.prefix:
                    raise stage.Missing("this user cannot create a memory cgroup")
                server.settings["paddock.store"] = store
                server.program = stage.disk_store_binary() if store == "disk" else None
        cleanup.callback(ensemble.stop)
        ensemble.servers[3].launch()
        ensemble.servers[2].start()
        ensemble.servers[1].start()
        yield ensemble


def fill_with_ephemerals(ensemble):
    """Fills 90 % of the tree's limit, and returns the clients that own the znodes.

    The servers lower the limit to what their memory holds, which is about 90 % for these znodes. They may therefore refuse the last ones.
    """
    leader = ensemble.servers[ensemble.leader()]
    limit = int(mntr(leader)["paddock_tree_bytes_max"])
    services = [f"/service-{index}" for index in range(EPHEMERALS_PER_SESSION)]
    with ensemble.client(2) as client:
        assert not client.multi([(zk.CREATE, zk.create_body(service)) for service in services])
    creates = [(zk.CREATE, zk.create_body(f"{service}/{'i' * 30}", bytes(50), flags=zk.EPHEMERAL_SEQUENTIAL)) for service in services]
    clients = []
    sids = itertools.cycle(ensemble.servers)
    while (share := int(mntr(leader)["paddock_tree_bytes"]) / limit) < 0.9:
        clients.append(ensemble.client(next(sids), LONG_SESSION_MS, seconds=120))
        if clients[-1].multi(creates):
            assert share > 0.85
            break
    return clients


def expire(ensemble, clients):
    for client in clients:
        client.abandon()
        ensemble.client(3, SHORT_SESSION_MS, client.session, seconds=120).abandon()


def close(_ensemble, clients):
    for client in clients:
        client.submit(zk.CLOSE_SESSION)
    for client in clients:
        assert client.receive().error == 0
        client.abandon()


def epoch(ensemble):
    with ensemble.client(2) as client:
        return client.set_data("/", b"").mzxid >> 32


@pytest.mark.slow
@pytest.mark.parametrize("end", [expire, close])
@pytest.mark.parametrize(("store", "follower"), [("memory", "paddock"), ("disk", "paddock"), ("memory", "java")])
def test_ending_all_sessions_causes_no_oom_kill_and_no_election(tmp_path, store, follower, end):
    with limited_ensemble(tmp_path, store, follower) as ensemble:
        clients = fill_with_ephemerals(ensemble)
        before = epoch(ensemble)
        with Writer([ensemble.servers[ensemble.leader()]]) as writer:
            end(ensemble, clients)
            for sid, server in ensemble.servers.items():
                wait_for(lambda server=server: int(mntr(server)["ephemerals_count"]) == 0, "the deletion of all ephemerals", 120)
                with ensemble.client(sid) as client:
                    sync(client)
        writer.verify()
        assert writer.connections_lost == 0
        assert epoch(ensemble) == before
