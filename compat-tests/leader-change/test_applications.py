"""Clients of other projects, which suffer from a closed connection: Curator's LeaderLatch and ClickHouse."""
import re
import time
import types

import pytest
from testkit import servers, stage, wait_for, zk
from testkit.chaos import HostMesh, network
from testkit.products import clickhouse, faults, isolation, jvm, keeper_map

from . import rig
from .rig import WAYS, cut_off

SPARE, CHANGES = 1, 20


def survivors(ensemble):
    return types.SimpleNamespace(servers={sid: server for sid, server in ensemble.servers.items() if sid != SPARE})


def connections(ensemble):
    """The client's port and the session of each connection."""
    listed = "".join(servers.four_letter(server, "cons") for server in survivors(ensemble).servers.values())
    return set(re.findall(r":(\d+)\[.*sid=(0x\w+)", listed))


def changes(ensemble):
    """Yields after each change."""
    for number in range(CHANGES):
        rig.give_back(ensemble, SPARE)
        rig.change_leader(ensemble, WAYS[number % len(WAYS)], SPARE)
        yield


@pytest.mark.long
def test_a_curator_latch_is_never_lost(tmp_path):
    ensemble = rig.new_ensemble(tmp_path / "ensemble").start()
    curator = jvm.Product("curator", tmp_path / "curator", survivors(ensemble))
    user = curator.start_user("CuratorUser", curator.quorum)
    user.lead()
    for _ in changes(ensemble):
        user.write()
    assert user.history() == "CONNECTED leader"
    # The control: the loss of its own server costs the latch.
    for server in survivors(ensemble).servers.values():
        server.kill()
    wait_for(lambda: "follower" in user.history(), "the loss of the latch")


@pytest.mark.long
@pytest.mark.parametrize("product", [pytest.param(one, marks=pytest.mark.isolated(prepare=[one.install]))
                                     for one in (clickhouse, keeper_map)])
def test_clickhouse_keeps_its_sessions(tmp_path, product):
    isolation.enter()
    ensemble = rig.new_ensemble(tmp_path / "ensemble").start()
    house = product.START(tmp_path / "product", survivors(ensemble))
    with faults.load(house) as proceed:
        proceed()
        before = connections(ensemble)
        for _ in changes(ensemble):
            proceed()
        assert before and connections(ensemble) == before, f"{before} became {connections(ensemble)}"


def on_hosts(folder, case, settings):
    if why := network.why_not():
        raise stage.Missing(why)
    ensemble = HostMesh(["paddock"] * 3, folder / "ensemble", rig.SETTINGS | settings | {"paddock.admin.openControl": "true"})
    try:
        case(rig.with_admin_servers(ensemble).start())
    finally:
        ensemble.end()


@pytest.mark.long
def test_a_partitioned_leader_disconnects_its_clients(tmp_path):
    """Measures the timing of paddock.holdConnections=false. The case ends long before syncLimit, and the client reconnects at once."""
    def case(ensemble):
        leader, follower = rig.settle(ensemble), ensemble.followers()[0]
        client = ensemble.client(leader, 10**6, seconds=30)
        began = cut_off(ensemble, leader)
        try:
            raise AssertionError(f"a write without a quorum: {client.set_data('/', b'lost')}")
        except (zk.Closed, ConnectionResetError):
            closed = time.monotonic()
        ensemble.servers[follower].wait_serving()
        ensemble.client(follower, 10**6, client.session).set_data("/", b"new")
        print(f"       closed after {closed - began:.2f} s, next write acknowledged after {time.monotonic() - began:.2f} s")

    on_hosts(tmp_path, case, {"syncLimit": 1000, "maxSessionTimeout": 10**6, "paddock.holdConnections": "false"})


@pytest.mark.long
def test_a_java_client_leaves_a_partitioned_leader(tmp_path):
    """With default settings. The Java client pauses for up to a second before it connects again."""
    def case(ensemble):
        curator = jvm.Product("curator", tmp_path / "curator", ensemble)
        user = curator.start_user("CuratorUser", curator.quorum)
        waits = []
        for _ in range(10):
            user.write()
            own = next(sid for sid, server in ensemble.servers.items() if "sid=0x" in servers.four_letter(server, "cons"))
            rig.transfer(ensemble, own)
            began = cut_off(ensemble, own)
            user.writeAtLast()
            waits.append((time.monotonic() - began) * 1000)
            # Links that were cut take long to notice that they work again.
            ensemble.servers[own].kill()
            ensemble.heal()
            ensemble.servers[own].start()
            rig.settle(ensemble)
        print(f"       until the next acknowledged write: {rig.figures(waits)}")

    on_hosts(tmp_path, case, {})
