"""Wrong settings, wrong directories, and extreme znodes."""
import copy
import pathlib
import random
import re

import pytest
from testkit import run_paddock, stage, wait_for, zk

from . import stores
from .ledger import Ledger

MEGABYTE = 1_000_000


def test_a_program_without_the_feature_refuses_to_start(tmp_path):
    plain = stage.plain_binary()
    if not plain.exists():
        raise stage.Missing(f"no server at {plain}: make build")
    server = stores.standalone(tmp_path)
    server.command = lambda: [plain, "server", server.config_path]
    stores.expect_refusal(server, server.store_dir, "without the feature disk-store", "make build-disk-store")
    assert not any(server.data_dir.iterdir())


def test_bad_settings_are_refused(tmp_path):
    for key, value, reason in (
        ("paddock.storeCache", "900TiB", "more than the memory"),
        ("paddock.storeCache", "-1", "not negative"),
        ("paddock.storeCache", "much", "must be a size"),
        ("paddock.store", "rocksdb", "must be memory or disk"),
    ):
        server = stores.standalone(tmp_path, {key: value})
        line = server.config_text().splitlines().index(f"{key}={value}") + 1
        stores.expect_refusal(server, f"{server.config_path}:{line}: {key}={value}", reason, code=2)


def filled(folder, seed):
    server = stores.standalone(folder).start()
    ledger = Ledger(server, seed)
    ledger.write(server, 50)
    server.stop()
    return server, ledger


def expect_refusal_without_repair(server, *texts):
    server.settings["paddock.selfRepair"] = "false"
    stores.expect_refusal(server, server.store_dir, *texts)
    del server.settings["paddock.selfRepair"]


def expect_set_aside(server, ledger):
    """It serves the writes of the ledger, or an empty tree without one, and keeps the tables of the store that it has found."""
    tables = {checksum for path, checksum in stores.contents(server.store_dir).items() if path.suffix == ".sst"}
    assert stores.comes_up(server), server.log_tail()
    wait_for(lambda: "may be missing" in server.log_text(), "the warning about missing writes")
    if ledger:
        ledger.check(server)
    else:
        assert stores.figure(server, "znode_count") == 5
    server.stop()
    assert tables <= set(stores.contents(server.store_dir / "damaged-store").values()), "the old store is not kept"


def test_wrong_directories_are_refused_or_set_aside(tmp_path, options):
    """Without self-repair each is refused. With it the server serves what its snapshot and log have, as ZooKeeper would."""
    (server, ledger), (other, others) = filled(tmp_path / "own", options.seed), filled(tmp_path / "other", options.seed + 1)
    identity, files = server.store_dir / "identity", server.data_dir / "version-2"
    stores.copy(server.data_dir, tmp_path / "older")
    first_log = copy.deepcopy(ledger)
    ledger.write(server.start(), 50)
    server.stop()
    stores.copy(server.data_dir, tmp_path / "saved")
    (generation,) = stores.generations(server)
    for change, served, *texts in (
        (lambda: stores.copy(other.store_dir, server.store_dir), ledger, "another database", "expected", "Correct paddock.storeDir"),
        (lambda: stores.copy(stores.generations(other)[0], generation), ledger, "another store", "expected", "Move"),
        (lambda: [path.unlink() for path in files.iterdir()], None, "another database", "expected", "if no other server uses"),
        (lambda: stores.copy(other.data_dir / "version-2", files), others, "another database", "expected"),
        (identity.unlink, ledger, "partially built", "expected", "Move"),
        ((generation / "CURRENT").unlink, ledger, "CURRENT is missing", "Move"),
        (max(generation.glob("*.sst")).unlink, ledger, ".sst", "Move"),
    ):
        change()
        expect_refusal_without_repair(server, *texts)
        expect_set_aside(server, served)
        stores.copy(tmp_path / "saved", server.data_dir)
    identity.write_text(re.sub(r"format=\d+", "format=99", identity.read_text()))
    stores.expect_refusal(server, server.store_dir, "format 99", "expected", "Start that")
    stores.copy(tmp_path / "saved", server.data_dir)
    (other.data_dir / "version-2/log.1").write_bytes((files / "log.1").read_bytes())
    expect_refusal_without_repair(other, "log of another database", "expected")
    expect_set_aside(other, first_log)
    # The store has more than these files, and goes on.
    stores.copy(tmp_path / "older" / "version-2", files)
    expect_refusal_without_repair(server, "older copy", "expected")
    ledger.check(server.start())
    ledger.check(server.restart(kill=True))


def test_the_store_of_another_server_is_refused(tmp_path):
    members = stores.ensemble(tmp_path).start()
    members.stop()
    server = members.servers[1]
    server.settings["paddock.storeDir"] = members.servers[2].store_dir
    stores.expect_refusal(server, server.store_dir, "store of another database", "expected that of", "Correct paddock.storeDir")


def test_a_store_in_use_is_refused(tmp_path, options):
    (server, ledger), twin = filled(tmp_path / "own", options.seed), stores.standalone(tmp_path / "twin")
    stores.copy(server.data_dir / "version-2", twin.data_dir / "version-2")
    twin.settings["paddock.storeDir"] = server.start().store_dir
    assert not stores.comes_up(twin)
    stores.expect_end(twin, server.store_dir, "in use")
    ledger.check(server.restart())


def outcomes(server, requests):
    """The error code and the length of each reply."""
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client:
        replies = ((client.submit(*request), client.receive())[1] for request in requests)
        return [(reply.error, len(reply.body.raw)) for reply in replies]


def peak_mib(server):
    return int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())[1]) >> 10


@pytest.mark.slow
def test_extreme_paths_get_zookeepers_replies(tmp_path, options):
    """Half a million names, a name of a megabyte, and a chain of znodes: as ZooKeeper answers, also from the disk."""
    chain = ["/a" * depth for depth in range(1, options.count(300, 1500))]
    paths = ["/a" * (MEGABYTE // 2), "/b" * (MEGABYTE // 2), chain[-1]]
    paths += [f"/{letter * MEGABYTE}{end}" for letter in "xyz" for end in ("", "/child")]
    writes = [(zk.CREATE, zk.create_body(path)) for path in (*chain, *paths)]
    writes += [(zk.SET_DATA, zk.set_data_body(path, bytes(2000))) for path in paths]
    reads = [(code, zk.buffer(path) + b"\0") for path in ("/", *paths) for code in (zk.EXISTS, zk.GET_DATA, zk.GET_CHILDREN)]
    deletes = [(zk.DELETE, zk.delete_body(path)) for path in reversed((*chain, *paths))]
    java, server = stores.standalone(tmp_path / "java", {"preAllocSize": None}), stores.standalone(tmp_path / "disk")
    java.kind = "java"
    java.start()
    for requests in (writes + reads, reads + writes, deletes + reads):
        assert outcomes(server.start(), requests) == outcomes(java, requests)
        stores.take_snapshot(server)
        assert peak_mib(server) < 300, f"{peak_mib(server)} MiB"
        server.stop()
        stores.verify(server)


@pytest.mark.slow
def test_large_znodes_need_bounded_memory(tmp_path, options):
    count, server = options.count(300, 2000), stores.standalone(tmp_path).start()
    # The most that fits into a request. It does not compress.
    data = random.Random(options.seed).randbytes((1 << 20) - 100)
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client:
        for number in range(count):
            client.create(f"/{number}", b"%d" % number + data)
            if number % 100 == 0:
                stores.purge(server)
    peak = peak_mib(server)
    server.restart(kill=True)
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client:
        for number in range(count):
            client.submit(zk.GET_DATA, zk.buffer(f"/{number}") + b"\0")
        for number in range(count):
            assert client.receive().body.buffer() == b"%d" % number + data, number
        assert len(client.children("/")) == count + 1
    print(f"       {count} MiB written in {peak} MiB of memory, read in {peak_mib(server)} MiB")
    assert max(peak, peak_mib(server)) < 250


def test_no_snapshot_is_taken_with_the_wrong_log_directory(tmp_path):
    log_dir = tmp_path / "txns"
    with stores.standalone(tmp_path, {"dataLogDir": str(log_dir)}) as server, zk.Client(server.host, server.port) as client:
        client.create("/newest")
    misspelled = tmp_path / "misspelled.cfg"
    misspelled.write_text(server.config_text().replace("dataLogDir", "datalogDir"))
    assert f"log is in {log_dir}," in run_paddock("snapshot", "take", "--config", misspelled, code=1).stderr
    stores.take_snapshot(server)
