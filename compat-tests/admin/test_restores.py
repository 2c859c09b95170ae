"""`snapshot` and `restore`: under load, with crashes, and with files that are no snapshots."""
import concurrent.futures
import contextlib
import gzip
import http.client
import itertools
import shutil
import signal
import time

import pytest
from testkit import HOST, memory_limit, same, sync, wait_for, zk

from .rig import BY_IP, SECONDS, ask, expect_expired, peak_mib, snapshot


@pytest.fixture
def rig(rig):
    """The trees of these tests have ACLs."""
    rig.settings = {"paddock.admin.identities": f"ip:{HOST}"}
    return rig


def tree(server):
    with zk.Client(server.host, server.port) as client:
        sync(client)
        return zk.dump(client, "/app")


def fill(rig, server, value):
    client = rig.client(server)
    client.create("/app", value)
    client.create("/app/guarded", value, acl=((17, "world", "anyone"),))
    return client


def backup_of_epoch(rig, epoch):
    """Snapshot, tree and lock holder of another ensemble, which has seen many elections."""
    server = rig.ensemble(count=1, settings={"standaloneEnabled": "false", "reconfigEnabled": "true"}).servers[1]
    server.stop()
    (server.data_dir / "version-2/acceptedEpoch").write_text(str(epoch - 1))
    holder = fill(rig, server.start(), b"backup")
    holder.create("/lock", flags=zk.EPHEMERAL)
    return snapshot(server), tree(server), holder


def write_until_closed(client, name, acknowledged):
    with contextlib.suppress(OSError, zk.Closed):
        for number in itertools.count():
            client.create(f"/app/{name}-{number}")
            acknowledged.append(f"/app/{name}-{number}")


def restore_under_load(rig, target, serving, backup):
    """Checks too that every acknowledged write is in the data that was kept."""
    acknowledged, pool = [], concurrent.futures.ThreadPoolExecutor()
    writers = [pool.submit(write_until_closed, rig.client(server), name, acknowledged) for name, server in enumerate(serving * 2)]
    wait_for(lambda: len(acknowledged) > 50, "writes", SECONDS)
    kept = ask(target, "restore", BY_IP, backup).expect(200).headers["previous_data"]
    for writer in writers:
        writer.result(SECONDS)
    same(set(acknowledged) - set(tree(rig.server({"dataDir": kept}))), set())


def next_zxid(rig, server):
    client = rig.client(server)
    client.set_data("/", b"")
    return client.get_data("/")[1].mzxid


def test_a_restored_standalone_server_reuses_no_zxid(rig):
    server = rig.server()
    holder = fill(rig, server, b"backup")
    holder.create("/lock", flags=zk.EPHEMERAL)
    backup, expected = snapshot(server), tree(server)
    restore_under_load(rig, server, [server], backup)
    assert "lock" in rig.client(server).children("/"), "the holder may rely on its lock until it reconnects"
    expect_expired(rig, server, holder)
    same((tree(server), sorted(rig.client(server).children("/"))), (expected, ["app", "zookeeper"]))
    seen = next_zxid(rig, server)
    ask(server, "rest", BY_IP, iter([gzip.compress(backup)])).expect(200)
    same(tree(server.restart(kill=True)), expected)
    assert next_zxid(rig, server) > seen


def test_the_leader_restores_every_member(rig):
    backup, expected, former_holder = backup_of_epoch(rig, 40)
    ensemble = rig.ensemble(count=4, observer=4, settings={"reconfigEnabled": "true"})
    leader, (follower, away, observer) = ensemble.servers[ensemble.leader()], (ensemble.servers[sid] for sid in ensemble.followers())
    holder = fill(rig, follower, b"old")
    members = holder.get_data("/zookeeper/config")[0]
    ask(follower, "restore", BY_IP, backup).expect(409, f"The leader is server {ensemble.leader()}")
    away.kill()
    restore_under_load(rig, leader, [leader, follower, observer], backup)
    # The member that was away must get the snapshot from one that only received it.
    leader.kill()
    away.start()
    leader.start()
    ensemble.wait_all_serving(SECONDS)
    expect_expired(rig, follower, holder)
    expect_expired(rig, follower, former_holder)
    for server in ensemble.servers.values():
        client = rig.client(server)
        same((tree(server), sorted(client.children("/"))), (expected, ["app", "zookeeper"]))
        assert client.get_data("/zookeeper/config")[0] == members
        assert next_zxid(rig, server) >> 32 > 40 and "digest mismatch" not in server.log_text().lower()


def test_no_session_resumes_under_an_older_leader_after_a_restore(rig, old_program):
    ensemble = rig.ensemble()
    leader = ensemble.servers[ensemble.leader()]
    followers = [ensemble.servers[sid] for sid in ensemble.followers()]
    for follower in followers:
        follower.stop()
        shutil.rmtree(follower.data_dir / "version-2")
        follower.remove_store()
        follower.program = old_program
        follower.settings["paddock.store"] = "memory"
        follower.start()
    holder = rig.client(leader)
    holder.create("/lock", flags=zk.EPHEMERAL)
    ask(leader, "restore", BY_IP, snapshot(leader)).expect(200)
    ensemble.wait_all_serving(SECONDS)
    leader.kill()
    expect_expired(rig, ensemble.servers[ensemble.leader(SECONDS)], holder)


def test_a_snapshot_after_a_restore_is_newer_than_its_znodes(rig):
    backup, expected, holder = backup_of_epoch(rig, 40)
    standalone = rig.server()
    ask(standalone, "restore", BY_IP, backup).expect(200)
    same(tree(standalone), expected)
    expect_expired(rig, standalone, holder)
    # This one has no ephemeral, whose removal would be a txn anyway.
    backup, ensemble = snapshot(standalone), rig.ensemble(count=2)
    leader = ensemble.servers[ensemble.leader()]
    restored = ask(leader, "restore", BY_IP, backup).expect(200).json["last_zxid"]
    assert int(ask(leader, "snapshot", BY_IP).expect(200).headers["last_zxid"], 16) > restored > 41 << 32


def test_a_restore_that_no_quorum_took_does_not_come_back(rig):
    backup, *_ = backup_of_epoch(rig, 40)
    ensemble = rig.ensemble()
    leader, followers = ensemble.servers[ensemble.leader()], [ensemble.servers[sid] for sid in ensemble.followers()]
    fill(rig, leader, b"old")
    for server in followers:
        server.process.send_signal(signal.SIGSTOP)
    answer = concurrent.futures.ThreadPoolExecutor().submit(ask, leader, "restore", BY_IP, backup)
    wait_for(lambda: "a snapshot has replaced" in leader.log_text(), "the installation", SECONDS)
    leader.process.send_signal(signal.SIGSTOP)
    for server in followers:
        server.kill()
        server.launch()
    for server in followers:
        server.wait_serving()
    rig.client(followers[0]).create("/app/later")
    expected = tree(followers[0])
    leader.process.send_signal(signal.SIGCONT)
    answer.result(SECONDS).expect(503, "no quorum has confirmed")
    ensemble.wait_all_serving(SECONDS)
    same([tree(server) for server in ensemble.servers.values()], [expected] * 3)


def test_a_kill_during_a_restore_leaves_the_old_tree_or_the_new(rig):
    server, rounds = rig.server(), 20
    fill(rig, server, b"backup")
    backup, new, began = snapshot(server), tree(server), time.monotonic()
    ask(server, "restore", BY_IP, backup).expect(200)
    took, pool = time.monotonic() - began, concurrent.futures.ThreadPoolExecutor()
    for step in range(rounds):
        rig.client(server).create(f"/app/{step}")
        allowed = [tree(server), new]
        answer = pool.submit(ask, server, "restore", BY_IP, backup)
        time.sleep(1.5 * took * step / rounds)
        server.kill()
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer.result(SECONDS).expect(200)
            allowed = [new]
        assert tree(server.start()) in allowed, f"after kill {step}"
        assert list(server.data_dir.glob("version-2/*upload*")) == []


def test_wrong_files_change_nothing_and_limits_hold(rig):
    server = rig.server({"admin.rateLimiterIntervalInMS": 2_000_000_000})
    client = fill(rig, server, b"value" * 2000)
    backup = snapshot(server)
    assert ask(server, "snapshot", BY_IP).expect(429).json == {"command": "snapshot", "error": None}
    ask(server, "restore", BY_IP, b"").expect(400, "--data-binary")
    for wrong in (b"{}", backup[:200], backup.replace(b"value", b"valve", 1), backup.replace(b"\0", b""), gzip.compress(backup)[:90]):
        ask(server, "restore", BY_IP, wrong).expect(500, "nothing was changed")
    ask(server, "restore", {**BY_IP, "Content-Length": str(1 << 60)}, b"x").expect(413)
    client.create("/app/still-connected")
    ask(server, "restore", BY_IP, backup).expect(200)
    assert int(ask(server, "restore", BY_IP, backup).expect(429).headers["Retry-After"]) > 1000
    assert [ask(server, "monitor").json[f"{name}_count"] for name in ("restore_rate_limited", "restore_error")] == [1, 5]
    off = rig.server({"admin.snapshot.enabled": "false", "admin.restore.enabled": "false"})
    ask(off, "snapshot", BY_IP).expect(503, "admin.snapshot.enabled")
    ask(off, "restore", BY_IP, backup).expect(503, "admin.restore.enabled")


@pytest.mark.slow
def test_a_snapshot_is_restored_only_if_both_trees_fit_into_memory(rig):
    server = rig.server({"paddock.memory": "192MiB", "paddock.store": "memory", "admin.rateLimiterIntervalInMS": 0})
    client = rig.client(server)
    backups = []
    for numbers in (range(10), range(10, 105)):
        for number in numbers:
            client.create(f"/{number}", bytes(1_000_000))
        backups.append(snapshot(server))
    small, large = backups
    # paddock.memory alone does not get the server killed.
    ask(server, "restore", BY_IP, large).expect(200)
    server.stop()
    with memory_limit(192 << 20) as prefix, contextlib.ExitStack() as cleanup:
        if not prefix:
            pytest.skip("this user cannot create a cgroup")
        server.prefix = prefix
        cleanup.callback(server.stop)
        server.start()
        ask(server, "restore", BY_IP, large).expect(500, "nothing was changed: the snapshot needs at least 100")
        ask(server, "restore", BY_IP, small).expect(200)


def test_transfers_take_constant_memory(rig):
    server = rig.server()
    client = rig.client(server)
    for number in range(100):
        client.create(f"/{number}", bytes(1_000_000))
    before = peak_mib(server)
    backup = snapshot(server)
    ask(server, "restore", BY_IP, backup[:-5000]).expect(500, "not a complete snapshot")
    assert len(backup) > 100e6 and peak_mib(server) - before < 50, (before, peak_mib(server))
