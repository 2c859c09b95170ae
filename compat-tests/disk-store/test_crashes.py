"""Servers that are killed: under load, and before each step of a build, an installation and a truncation."""
import itertools
import pathlib
import random
import signal
import subprocess
import time

import pytest
from testkit import four_letter, stage, wait_for, zk
from testkit.script_helpers import histories

from . import stores
from .ledger import SIZES, Ledger


def test_kills_under_load_lose_no_write(tmp_path, options):
    dice, server = random.Random(options.seed), stores.standalone(tmp_path).start()
    # Large values fill the write buffer of the engine, so it flushes and compacts at moments of its own.
    ledger = Ledger(server, options.seed, sizes=(*SIZES, 30_000))
    built, kills, flushed, behind = stores.generations(server), options.count(20, 300), 0, 0
    server.restart()
    for _ in range(kills):
        began = stores.last_zxid(server)
        ledger.write_until_end(server, dice.randrange(40, 700), lambda: (time.sleep(dice.random() / 500), server.kill()))
        zxid, digest = stores.verify(server)
        assert digest == stores.logged_digest(server, zxid), f"the store at {zxid:#x} has not the digest of that txn"
        stores.purge(server)
        flushed += zxid > began + 10
        behind += stores.last_zxid(server.start()) > zxid
        ledger.check(server)
        assert stores.figure(server, "digest_mismatches_count") == 0
    assert stores.generations(server) == built and not stores.files(server, "snapshot"), "the store alone has carried the tree"
    print(f"       {kills} kills, {ledger.acknowledged} writes; {flushed} came after a flush under load, {behind} needed a replay")
    assert min(flushed, behind) >= kills // 4


def at_every_step(server, check):
    """Kills the start of a stopped server before its first step, then its second, until it serves. Each next start must pass `check`."""
    stage.need("cc")
    library, saved = server.folder / "interrupt.so", server.folder / "saved"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("interrupt.c"), "-ldl"], check=True)
    stores.copy(server.data_dir, saved)
    for step in itertools.count(1):
        stores.copy(saved, server.data_dir)
        server.prefix = ["env", f"LD_PRELOAD={library}", f"KILL_AT_STEP={step}"]
        has_served, server.prefix = stores.comes_up(server), []
        assert server.kill() == -signal.SIGKILL, f"step {step}\n{server.log_tail()}"
        check(server.start())
        assert stores.figure(server, "digest_mismatches_count") == 0
        wait_for(lambda: len(stores.generations(server)) == 1, f"the removal of what step {step} left", stores.SECONDS)
        server.kill()
        if has_served:
            break
    print(f"       {step} steps")
    assert step > 15, "the library does not see the steps"


@pytest.mark.slow
def test_an_interrupted_first_build_loses_no_write(tmp_path, options):
    server = stores.standalone(tmp_path, {"paddock.store": "memory"}).start()
    ledger = Ledger(server, options.seed, names=10)
    ledger.write(server, 100)
    ledger.write(server.restart(), 100)
    server.stop()
    server.settings["paddock.store"] = "disk"
    at_every_step(server, ledger.check)


@pytest.mark.slow
def test_an_interrupted_snapshot_transfer_loses_no_write(tmp_path, options):
    # After repeated interruptions, the leader pauses for initLimit before each further attempt.
    members = stores.ensemble(tmp_path, settings={"forceSnapshotSync": "true", "initLimit": "2"}).start()
    leader, follower = members.servers[members.leader()], members.servers[members.followers()[0]]
    ledger = Ledger(follower, options.seed, names=10)
    ledger.write(follower, 100)
    follower.stop()
    ledger.write(leader, 100)
    old = stores.generations(follower)
    at_every_step(follower, ledger.check)
    assert stores.generations(follower)[0] not in old


@pytest.mark.slow
def test_an_interrupted_truncation_is_completed(tmp_path, options):
    members = stores.ensemble(tmp_path).start()
    old, others = members.servers[members.leader()], [members.servers[sid] for sid in members.followers()]
    ledger, client = Ledger(old, options.seed, names=10), zk.Client(old.host, old.port)
    ledger.write(old, 100)
    for server in others:
        ledger.check(server)
    for server in others:
        server.process.send_signal(signal.SIGSTOP)
        wait_for(lambda server=server: histories.stands_still(server), "the stop of its threads")
    client.submit(zk.CREATE, zk.create_body("/uncommitted"))
    wait_for(lambda: histories.holds(old, b"/uncommitted"), "the txn in the leader's log")
    for server in (old, *others):
        server.kill()
    # Alone, it replays the txn, and flushes its store when it stops.
    old.launch()
    wait_for(lambda: answers(old), "the end of its start", stores.SECONDS)
    assert old.stop() == 0
    for server in others:
        server.launch()
    for server in others:
        server.wait_serving()
    built = stores.generations(old)

    def check(server):
        ledger.check(server)
        with zk.Client(server.host, server.port) as reader:
            assert "uncommitted" not in reader.children("/") and not histories.holds(server, b"/uncommitted")
        assert stores.generations(server) == built, "it needed a snapshot"

    at_every_step(old, check)


def answers(server):
    try:
        return four_letter(server, "ruok") == "imok"
    except OSError:
        return False
