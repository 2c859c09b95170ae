"""The commands for operators on a directory with a disk store, and snapshots by a schedule."""
import json
import subprocess

from testkit import debian, stage, wait_for

from . import stores
from .ledger import Ledger


def refused(*arguments):
    done = subprocess.run([stage.paddock_binary(), *arguments], capture_output=True, text=True, timeout=stores.SECONDS)
    assert done.returncode != 0, f"{arguments} is not refused: {done.stdout}"
    return done.stdout + done.stderr


def without_snapshot(folder, options):
    server = stores.standalone(folder).start()
    ledger = Ledger(server, options.seed, sizes=(0, 20, 1025))
    stores.purge_all_snapshots(server, ledger)
    return server, ledger


def test_backup_and_snapshot_of_a_running_server_are_complete(tmp_path, options):
    (server, ledger), target = without_snapshot(tmp_path / "source", options), stores.standalone(tmp_path / "target")
    stores.paddock("backup", "--config", server.config_path, tmp_path / "backups")
    stores.paddock("restore", "--data-dir", target.data_dir, tmp_path / "backups")
    ledger.check(target.start())
    assert "running server" in refused("restore", "--data-dir", server.data_dir, tmp_path / "backups")
    taken = json.loads(stores.paddock("snapshot", "take", "--json", server.data_dir))
    assert "the digest matches" in stores.paddock("snapshot", "verify", taken["file"])
    ledger.write(server, 5)
    server.kill()
    assert stores.comes_up(server) and "building" not in server.log_text(), "its own snapshot does not outdate the store"
    server.stop()
    assert "disk store" in refused("restore", "--data-dir", server.data_dir, tmp_path / "backups")
    server.remove_store()
    ledger.check(server.start())


def test_repair_and_initialize_handle_the_store(tmp_path, options):
    server, ledger = without_snapshot(tmp_path, options)
    server.kill()
    (server.data_dir / "version-2" / "paddock-log.ffff.tmp").touch()
    assert "A server can start" in stores.paddock("repair", "--config", server.config_path, "--yes")
    ledger.check(server.start())
    assert "in use" in refused("initialize", "--force", server.config_path)
    server.stop()
    server.store_dir.rename(tmp_path / "unmounted")
    assert "found no store" in refused("repair", "--config", server.config_path)
    assert "found no store" in refused("backup", "--config", server.config_path, tmp_path / "backups")
    stores.expect_refusal(server, "found no store", "neither a snapshot nor a leader", code=3)
    (tmp_path / "unmounted").rename(server.store_dir)
    stores.paddock("initialize", "--force", server.config_path)
    assert stores.figure(server.start(), "znode_count") == 5


def test_a_store_from_before_a_restore_is_refused(tmp_path):
    server = stores.standalone(tmp_path / "server").start()
    stores.paddock("backup", "--config", server.config_path, tmp_path / "backups")
    server.stop()
    (server.data_dir / "version-2").rename(server.data_dir / "version-2.before")
    server.store_dir.rename(tmp_path / "store")
    with server.config_path.open("a") as config:
        config.write(f"\npaddock.storeDir={tmp_path / 'store'}\n")
    assert "disk store with the old data" in refused("restore", "--config", server.config_path, tmp_path / "backups")
    stores.paddock("restore", "--data-dir", server.data_dir, tmp_path / "backups")
    assert "from before the restore" in refused("server", server.config_path)


def test_refetch_replaces_the_store(tmp_path, options):
    members = stores.ensemble(tmp_path).start()
    leader = members.servers[members.leader()]
    follower, ledger = next(server for server in members.servers.values() if server is not leader), Ledger(leader, options.seed)
    ledger.write(follower, 20)
    follower.stop()
    before = stores.generations(follower)
    stores.paddock("repair", "--config", follower.config_path, "--refetch", "--yes")
    ledger.write(leader, 20)
    ledger.check(follower.start())
    wait_for(lambda: len(stores.generations(follower)) == 1, "the removal of the old generation", stores.SECONDS)
    assert stores.generations(follower) != before
    ledger.check(follower.restart(kill=True))


def test_snapshots_follow_the_schedule(tmp_path, options):
    server = stores.standalone(tmp_path, {"paddock.storeSnapshotInterval": "1s"}).start()
    Ledger(server, options.seed).write(server, 20)
    wait_for(lambda: max(stores.files(server, "snapshot")) > 20, "a snapshot", stores.SECONDS)


def test_rebuild_of_a_member_writes_what_was_committed(tmp_path, options):
    members = stores.ensemble(tmp_path).start()
    server = members.servers[1]
    Ledger(server, options.seed).write(server, 20)
    members.stop()
    before = stores.verify(server)
    server.remove_store()
    server.log_path.unlink()
    server.launch()
    wait_for(lambda: "LOOKING" in server.log_text(), "the end of the build", stores.SECONDS)
    server.kill()
    assert stores.verify(server) == before, "it is on disk without a leader"


def test_memory_store_refuses_a_log_that_ends_before_the_disk_store(tmp_path, options):
    server = stores.standalone(tmp_path).start()
    ledger = Ledger(server, options.seed)
    ledger.write(server.restart(), 20)
    server.stop()
    newest = list(stores.files(server, "log").values())[-1]
    newest.rename(tmp_path / "lost")
    newest.with_name("paddock.synced").unlink()
    server.settings["paddock.store"] = "memory"
    stores.expect_refusal(server, "which the store has", code=3)
    (tmp_path / "lost").rename(newest)
    ledger.check(server.start())


def faked_clock(*variables):
    library = next(debian.unpacked("faketime", "libfaketime").glob("usr/lib/*/faketime/libfaketimeMT.so.1"))
    return ["env", f"LD_PRELOAD={library}", "FAKETIME_FORCE_MONOTONIC_FIX=0", "FAKETIME_DISABLE_SHM=1", *variables]


def test_the_store_is_flushed_within_a_minute(tmp_path, options):
    """Uses the real clock: the store's thread gives the kernel an absolute deadline, which libfaketime does not translate."""
    server = stores.standalone(tmp_path, {"minSessionTimeout": 10**6, "maxSessionTimeout": 10**6})
    Ledger(server.start(), options.seed, sizes=(20,)).write(server, 5)
    last = stores.last_zxid(server)
    wait_for(lambda: stores.figure(server, "paddock_store_durable_zxid") >= last, "a flush", stores.SECONDS)
    server.kill()
    assert stores.verify(server)[0] >= last


def test_a_preloaded_library_may_allocate(tmp_path, options):
    """The allocator reads the clock while it initializes itself, and libfaketime then calls malloc, which this program replaces."""
    server = stores.standalone(tmp_path)
    server.prefix = faked_clock("FAKETIME=+1h", "FAKETIME_DONT_FAKE_MONOTONIC=1")
    assert subprocess.check_output([*server.prefix, stage.paddock_binary(), "version"], text=True) == stores.paddock("version")
    ledger = Ledger(server.start(), options.seed)
    ledger.write(server, 100)
    ledger.check(server.restart())
