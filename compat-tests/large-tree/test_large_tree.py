"""A million znodes on the disk store in 100 MiB of memory, and the formulas and commands of docs/operating/disk-store.md.

The limit includes the page cache. Where no control group can be made, only the formula bounds the memory. benches/disk-store does the
same with 100 million znodes, and measures times. The server is target/disk-store/paddock, or DISK_STORE.
"""
import os
import re
import subprocess

import pytest
from testkit import Ensemble, Server, code_blocks, digests, memory_limit, stage, wait_for, zk

from . import large_tree as tree
from .large_tree import MIB, WAIT_SECONDS, Load, numbers, run_load

PAGE = (stage.ROOT / "docs/operating/disk-store.md").read_text()
ZNODES = 1_000_000
MEMORY = 100 * MIB
CACHE = MEMORY // 4
SETTINGS = {"paddock.store": "disk", "paddock.storeCache": str(CACHE)}


def check_formula(name, measured, least=0):
    """The page must not promise less than was measured, nor much more: the measure is at least the share `least` of it."""
    values = {"MiB": MIB, "cache": CACHE, "znodes": ZNODES, "name": tree.NAME_BYTES, "data": tree.DATA_BYTES}
    promised = eval(re.search(rf"^{name} +=(.*)$", PAGE, re.M)[1], values)
    print(f"       {name}: {measured / MIB:.1f} MiB, by the page {promised / MIB:.1f} MiB", flush=True)
    assert least * promised <= measured <= promised


@pytest.fixture(scope="module", autouse=True)
def _disk_store():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PADDOCK", str(stage.disk_store_binary()))
        yield


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """The server with the large tree, which was filled in two steps."""
    server = Server("paddock", tmp_path_factory.mktemp("large"), SETTINGS)
    with memory_limit(MEMORY) as server.prefix, server:
        if not server.prefix:
            print("no control group can be made: the page cache is not limited", flush=True)
        server.initial_znodes = numbers(server)["znode_count"]
        for keys in (1234, ZNODES):
            tree.fill([server], keys)
        yield server


@pytest.fixture
def prefix():
    with memory_limit(MEMORY, "-member") as words:
        yield words


def test_fill_is_continued(server):
    # Besides the keys: the root, its three children, and the folders.
    assert numbers(server)["znode_count"] == server.initial_znodes + ZNODES + 4 + ZNODES // 1000 * 87 // 100


def test_store_has_its_size(server):
    # During a compaction the folder has its input and its output; the metric counts only one of them.
    size = numbers(server)["store_disk_bytes"]
    check_formula("store", size, 0.8)
    wait_for(lambda: tree.store_bytes(server) <= 1.5 * ZNODES * (tree.NAME_BYTES + tree.DATA_BYTES), "the end of compaction", WAIT_SECONDS)


def test_wide_parents_are_listed(server):
    for parent, percent in tree.WIDE.items():
        assert tree.list_children(server, parent)[0] == ZNODES * percent // 100


def test_only_cold_znodes_are_fetched(server):
    def fetched(workload, keys):
        before = numbers(server)["store_fetched_znodes_total"]
        run_load(server, workload, keys, "-n", 20_000)
        return numbers(server)["store_fetched_znodes_total"] - before

    assert fetched("get", ZNODES) > 10_000
    assert fetched("set", ZNODES) > 10_000
    fetched("create", ZNODES)
    assert fetched("get", 1000) > 0
    assert fetched("get", 1000) < 100
    # Not 0: what was fetched can be pushed out of memory again before its txn is applied.
    assert numbers(server)["store_waits_total"] < 1000, "the disk is read under the tree's lock"


def test_memory_has_its_size(server):
    check_formula("resident", tree.peak_resident_bytes(server), 0.5)


def test_kills_lose_nothing(server):
    for _ in range(3):
        data, goal = os.urandom(tree.DATA_BYTES), numbers(server)["znode_count"] + 10_000
        with Load(server, "set", ZNODES), Load(server, "create", ZNODES):
            wait_for(lambda goal=goal: numbers(server)["znode_count"] >= goal, "creates", WAIT_SECONDS)
            with zk.Client(server.host, server.port) as client:
                path = client.create("/last-", data, flags=zk.SEQUENTIAL)
            server.kill()
        tree.first_read(server)
        with zk.Client(server.host, server.port) as client:
            assert client.get_data(path)[0] == data
        assert numbers(server)["znode_count"] > goal
        check_formula("resident", tree.peak_resident_bytes(server))


def test_new_member_takes_over(tmp_path, prefix):
    keys, ensemble = ZNODES // 5, Ensemble("paddock", tmp_path, settings={**SETTINGS, "tickTime": "2000", "initLimit": "60"})
    *old, new = ensemble.servers.values()
    new.prefix = prefix
    try:
        for server in old:
            server.launch()
        ensemble.wait_all_serving(WAIT_SECONDS)
        tree.fill(old, keys)
        with Load(old[0], "set", keys, "-c", 2, "--rate", 500) as writes:
            tree.first_read(new)
            common = wait_for(lambda: [found for found in digests(ensemble).values() if len(found) == 3], "a common digest", WAIT_SECONDS)
            writes.stop()
        assert all(len(set(found.values())) == 1 for found in common), common
        assert numbers(new)["znode_count"] == numbers(old[0])["znode_count"] > keys
        waits, fetched = (numbers(new)[f"store_{name}_total"] for name in ("waits", "fetched_znodes"))
        print(f"       {fetched} znodes fetched, {waits} read under the tree's lock", flush=True)
        assert waits < fetched / 4, "the txns behind the snapshot are applied without a fetch"
        check_formula("resident", tree.peak_resident_bytes(new))
    finally:
        for server in ensemble.servers.values():
            server.kill()


def test_commands_of_the_page_work(tmp_path):
    to_disk, to_memory, remove_store, while_running = code_blocks(PAGE)
    server = Server("paddock", tmp_path, dict.fromkeys(SETTINGS))
    server.keeps_config = True

    def execute(block):
        script = 'paddock() { "$0" "$@"; }\n' + block
        done = subprocess.run(["sh", "-ec", script, stage.paddock_binary()], cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == 0, block + done.stdout + done.stderr

    def dump():
        with zk.Client(server.host, server.port) as client:
            return zk.dump(client, tree.ROOT)

    def restart(block, is_on_disk):
        run_load(server, "set", 500, "-n", 100)
        before = dump()
        server.stop()
        execute(block)
        server.start()
        assert dump() == before
        assert ("store_disk_bytes" in numbers(server)) == is_on_disk

    with server:
        tree.fill([server], 500)
        restart(to_disk, True)
        execute(while_running)
        restart(remove_store, True)
        restart(to_memory, False)
        execute(remove_store)
        restart("", False)
