"""Flipped bits and full disks: refused or repaired, never served."""
import collections
import contextlib
import os
import random

import pytest
from testkit import wait_for, zk
from testkit.small_disk import small_disk

from . import stores
from .ledger import Ledger

LOG_HEADER_BYTES = 16


def flip(path, offset, bit=0):
    content = bytearray(path.read_bytes())
    content[offset] ^= 1 << bit
    path.write_bytes(content)


def serves_all(server, ledger):
    """True if it starts and has every write; False if it ends instead."""
    with contextlib.suppress(zk.Closed, ConnectionError):
        if stores.comes_up(server):
            ledger.check(server)
            return True
    return False


@pytest.mark.slow
def test_a_flipped_bit_in_each_file_is_never_served(tmp_path, options):
    dice, server, outcomes = random.Random(options.seed), stores.standalone(tmp_path).start(), collections.Counter()
    ledger = Ledger(server, options.seed, names=10)
    stores.purge_all_snapshots(server, ledger)
    for has_snapshot in (False, True):
        ledger.write(server.restart(), 20)
        if has_snapshot:
            stores.take_snapshot(server)
        ledger.write(server, 20)
        server.kill()
        stores.copy(server.data_dir, tmp_path / "saved")
        *_, newest_log = stores.files(server, "log").values()
        # The server never reads its findings, so a flip there would always count as harmless.
        skipped = (newest_log, *server.data_dir.glob("paddock.findings*"))
        for path in sorted(path for path in server.data_dir.rglob("*") if path.is_file() and path not in skipped):
            size = len(path.read_bytes().rstrip(b"\0"))
            # The end of a file is where damage resembles a torn write.
            for offset in [size - 1, *dice.choices(range(size), k=options.count(2, 20))] if size else []:
                flip(path, offset, dice.randrange(8))
                try:
                    is_served = serves_all(server, ledger)
                    if not is_served:
                        stores.expect_end(server, server.data_dir)
                except Exception as error:
                    raise AssertionError(f"byte {offset} of {path}") from error
                outcomes[is_served] += 1
                server.kill()
                stores.copy(tmp_path / "saved", server.data_dir)
    print(f"       {outcomes[False]} refused, {outcomes[True]} harmless or repaired")
    assert outcomes[False] and outcomes[True]


def test_a_flipped_bit_in_an_epoch_file_loses_no_write(tmp_path, options):
    """The files that a standalone server lacks. They have no checksum, so each bit is tried that leaves a digit, and one that does not."""
    members = stores.ensemble(tmp_path).start()
    server = members.servers[members.followers()[0]]
    ledger = Ledger(server, options.seed, names=10)
    ledger.write(server, 20)
    server.kill()
    stores.copy(server.data_dir, tmp_path / "saved")
    for name in ("currentEpoch", "acceptedEpoch"):
        for bit in (0, 1, 2, 3, 6):
            flip(server.data_dir / "version-2" / name, 0, bit)
            if not serves_all(server, ledger):
                stores.expect_end(server, server.data_dir)
            server.kill()
            stores.copy(tmp_path / "saved", server.data_dir)


def test_a_flipped_bit_in_the_newest_log_stops_the_start(tmp_path, options):
    """In the original file. In a copy, which the case above makes, a byte that becomes zero may pass for one that was not written yet."""
    dice, server = random.Random(options.seed), stores.standalone(tmp_path).start()
    ledger = Ledger(server, options.seed, names=10)
    ledger.write(server.restart(), 20)
    server.kill()
    *_, path = stores.files(server, "log").values()
    size = len(path.read_bytes().rstrip(b"\0"))
    for offset in (size - 1, *dice.sample(range(LOG_HEADER_BYTES, size), options.count(5, 100))):
        bit = dice.randrange(8)
        flip(path, offset, bit)
        assert not stores.comes_up(server), f"byte {offset}"
        stores.expect_end(server, path)
        flip(path, offset, bit)
    ledger.check(server.start())


def damage_tables(server):
    server.stop()
    for table in server.store_dir.glob("*/*.sst"):
        for offset in range(10, table.stat().st_size // 2, 4000):
            flip(table, offset)


def expect_advice(server, ledger, *texts):
    damage_tables(server)
    assert not serves_all(server, ledger), "the damage is not noticed"
    stores.expect_end(server, server.store_dir, "checksum", *texts, codes=[stores.REFUSED])
    assert not stores.comes_up(server), "the damage is forgotten"
    stores.expect_end(server, server.store_dir, "checksum", *texts, codes=[stores.REFUSED])
    server.remove_store()


def expect_repair(server, ledger):
    """It may find the damage at its start, or when a client reads it."""

    def has_all():
        assert server.running(), server.log_tail()
        with contextlib.suppress(zk.Closed, ConnectionError):
            ledger.check(server)
            return True
        return False

    damage_tables(server)
    server.log_path.unlink()
    server.launch()
    wait_for(has_all, "the repair", stores.SECONDS)
    wait_for(lambda: "checksum" in server.log_text(), "the log line about the checksum")
    assert not (server.store_dir / "damaged").exists()


def test_damaged_store_is_built_from_a_snapshot(tmp_path, options):
    """By hand without self-repair, and otherwise by the next start. Without a snapshot only the store has the writes, so it stays down."""
    server = stores.standalone(tmp_path, {"paddock.selfRepair": "false"}).start()
    ledger = Ledger(server, options.seed)
    ledger.write(server, 200)
    expect_advice(server, ledger, f"Move {server.store_dir} away", "from the snapshot")
    del server.settings["paddock.selfRepair"]
    ledger.check(server.start())
    damage_tables(server)
    # The first start may find the damage only when a client reads it.
    if not serves_all(server, ledger):
        stores.expect_end(server, server.store_dir, "checksum", codes=[stores.REFUSED])
        assert serves_all(server, ledger), server.log_tail()
    wait_for(lambda: "checksum" in server.log_text(), "the log line about the checksum")
    assert list(server.store_dir.glob("damaged-store/*/*.sst")), server.log_tail()
    stores.purge_all_snapshots(server, ledger)
    expect_advice(server, ledger, "neither a snapshot nor a leader", "restore a backup")
    stores.expect_refusal(server, server.store_dir, "found no store", "restore a backup")


def test_damaged_store_is_built_from_the_leader(tmp_path, options):
    members = stores.ensemble(tmp_path, settings={"paddock.selfRepair": "false"}).start()
    server = members.servers[members.followers()[0]]
    ledger = Ledger(server, options.seed)
    stores.purge_all_snapshots(server, ledger)
    expect_advice(server, ledger, f"move {server.store_dir} away", "from the leader")
    ledger.check(server.start())
    ledger.check(server.restart(kill=True))


def test_member_repairs_its_store(tmp_path, options):
    """From its own snapshot and log while it has them, and then from the leader."""
    members = stores.ensemble(tmp_path).start()
    server = members.servers[members.followers()[0]]
    ledger, kept = Ledger(server, options.seed), server.data_dir / "version-2.damaged"
    ledger.write(server, 200)
    expect_repair(server, ledger)
    assert "snapshot of the leader" not in server.log_text()
    stores.purge_all_snapshots(server, ledger)
    expect_repair(server, ledger)
    wait_for(lambda: "snapshot of the leader" in server.log_text(), "the log line about the leader's snapshot")
    assert kept.exists()
    ledger.check(server.restart(kill=True))


def fill(folder, options, key):
    dice, server = random.Random(options.seed), stores.standalone(folder, {key: folder / "small" / "files", "paddock.volumeLimit": "false"})
    disk = small_disk(server, folder / "small", 200)
    # So many names that a table outgrows the free space, whatever a compaction frees.
    ledger = Ledger(server.start(), options.seed, names=10_000)
    for room in (0, *(dice.randrange(400_000) for _ in range(options.count(1, 10)))):
        ledger.may_grow = True
        ledger.write(server, 100)
        ledger.may_grow = False
        with open(disk / "ballast", "wb", buffering=0) as ballast:
            with contextlib.suppress(OSError):
                while True:
                    ballast.write(bytes(1 << 20))
            os.ftruncate(ballast.fileno(), ballast.tell() - room)
        ledger.write_until_end(server, 10_000)
        stores.expect_end(server, folder / "small", "No space left")
        if not serves_all(server, ledger):
            stores.expect_end(server, folder / "small", "No space left")
            assert f"Move {server.store_dir} away" not in server.log_text(), "a sound store is given up"
        server.kill()
        (disk / "ballast").unlink()
        assert serves_all(server, ledger), server.log_tail()


def test_a_full_disk_of_the_store_loses_no_write(tmp_path, options):
    fill(tmp_path, options, "paddock.storeDir")


def test_a_full_disk_of_store_and_log_loses_no_write(tmp_path, options):
    fill(tmp_path, options, "dataDir")
