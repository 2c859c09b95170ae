"""Busy clients through changes of the leader: among Paddock members, with keeping off, and beside other servers."""
import os

import pytest
from testkit import released

from . import rig
from .rig import Load

# The member that is killed and stopped. It has no clients, and gets the leadership back by a transfer.
SPARE = 1
CHANGES = int(os.environ.get("CHANGES", "100"))
CLIENTS = int(os.environ.get("CLIENTS", "1000"))

pytestmark = pytest.mark.usefixtures("patient")


@pytest.mark.parametrize(("way", "members", "count", "clients"), [
    ("killed", 3, 4, 60), pytest.param("killed", 5, 4, 60, marks=pytest.mark.slow), ("stopped", 3, 4, 60), ("transferred", 5, 4, 60),
    *(pytest.param(way, members, CHANGES, CLIENTS, marks=pytest.mark.long) for members in (3, 5) for way in rig.WAYS),
])
def test_busy_clients_keep_their_connections(tmp_path, way, members, count, clients):
    ensemble = rig.new_ensemble(tmp_path, ["paddock"] * members).start()
    rig.transfer(ensemble, SPARE)
    # A transfer closes no connection of the old leader either.
    with_clients = [sid for sid in ensemble.servers if sid != SPARE or way == "transferred"]
    load = Load(ensemble, with_clients, clients)
    waits, calm, control = [], [], []
    for number in range(count):
        load.longest_wait_ms()
        calm.append(load.longest_wait_ms())
        if way == "transferred":
            rig.transfer(ensemble, (number + 1) % members + 1, asked=number // 2 % members + 1)
        else:
            rig.change_leader(ensemble, way, SPARE)
        waits.append(load.longest_wait_ms())
        control.append(rig.epoch_fsyncs_ms(tmp_path))
        if way != "transferred":
            rig.give_back(ensemble, SPARE)
    kept, closed = (rig.metric_sum(ensemble, with_clients, f"connections_{name}") for name in ("kept", "closed"))
    result = load.end()
    print(f"       {members} members, leader {way} {count} times, {clients} clients, {result['requests']} requests: 0 connections closed, "
          f"0 errors, 0 writes doubled or lost, 0 events missed or doubled\n"
          f"       longest wait: {rig.figures(waits)}; without a change: {rig.figures(calm)}; bare fsyncs: {rig.figures(control)}")
    assert kept >= count * clients and closed == 0, f"the metrics say {kept} kept and {closed} closed"
    if way == "stopped":
        assert ensemble.servers[SPARE].log_text().count("leadership was transferred") > count, "the leader hands over before it stops"


def test_with_the_key_off_connections_close(tmp_path):
    ensemble = rig.new_ensemble(tmp_path, settings={"paddock.keepConnections": "false"}).start()
    rig.transfer(ensemble, SPARE)
    for way in ("transferred", "killed"):
        load = Load(ensemble, [2, 3], 6, name=way, pause="20ms")
        rig.change_leader(ensemble, way, SPARE)
        load.longest_wait_ms()
        load.end_closed()
        rig.give_back(ensemble, SPARE)


def start_under(ensemble, leader):
    """Of the first two members the one with the higher id is elected."""
    first = [ensemble.servers[sid] for sid in (leader - 1, leader)]
    for server in first:
        server.launch()
    for server in first:
        server.wait_serving()
    for server in ensemble.servers.values():
        if not server.running():
            server.start()
    assert rig.settle(ensemble) == leader


def test_a_mixed_ensemble_keeps_connections_unless_java_leads(tmp_path):
    """It is member 3. It leads first, and then follows."""
    ensemble = rig.new_ensemble(tmp_path, ["paddock", "paddock", "java"])
    ensemble.servers[3].settings["admin.enableServer"] = "false"
    refusal_as_leader = "the leader is a ZooKeeper server"
    start_under(ensemble, 3)
    rig.expect_refusal(ensemble.servers[1], refusal_as_leader, 1)
    # Such a leader does not tell which sessions have moved.
    load = Load(ensemble, [1, 2], 6, name="under", pause="20ms")
    rig.change_leader(ensemble, "killed", 3)
    load.longest_wait_ms()
    load.end_closed()
    ensemble.servers[3].start()
    rig.settle(ensemble)
    rig.expect_refusal(ensemble.servers[1], "server 3 is ZooKeeper", 3)
    load = Load(ensemble, [1, 2], 20, name="beside", pause="20ms")
    for to in (1, 2, 1):
        rig.transfer(ensemble, to)
        load.longest_wait_ms()
    load.end()
    # The next leader may be of either kind.
    load = Load(ensemble, [2], 20, name="stopped", pause="20ms")
    rig.change_leader(ensemble, "stopped", 1)
    load.longest_wait_ms()
    load.end()
    rig.expect_refusal(ensemble.servers[2], "no follower can take over" if rig.settle(ensemble) == 2 else refusal_as_leader)


@pytest.mark.long
def test_a_released_member_keeps_connections(tmp_path):
    """A leader of either version ends in each way, and no connection of another member closes."""
    ensemble = rig.new_ensemble(tmp_path)
    ensemble.servers[3].program = released.program()
    ensemble.start()
    for spare in (3, 1):
        rig.transfer(ensemble, spare)
        load = Load(ensemble, [sid for sid in ensemble.servers if sid != spare], 20, name=f"spare-{spare}", pause="20ms")
        for way in ("transferred", "stopped", "killed"):
            rig.change_leader(ensemble, way, spare)
            load.longest_wait_ms()
            rig.give_back(ensemble, spare)
        load.end()
