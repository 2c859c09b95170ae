"""ClickHouse as a library, with tables of the engine KeeperMap: each row is a znode, and each INSERT is one multi."""
import functools
import os
import subprocess
import sys

import clickhouse
import faults
import installs
import jvm
import servers

VERSION = "26.12.0"
SETTINGS = """\
<clickhouse>
  <send_crash_reports><enabled>false</enabled></send_crash_reports>
  <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
  <zookeeper>{nodes}<operation_timeout_ms>120000</operation_timeout_ms></zookeeper>
</clickhouse>
"""
# About 8 MB in one multi: more operations than the default jute.maxbuffer has room for.
MANY_ROWS = 110_000
FRAME_BYTES = 32 * 1024 * 1024


def install():
    def fill(folder):
        # Its dependencies are for data frames alone.
        installs.install(sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", folder, f"chdb-core=={VERSION}")

    return installs.cached(f"chdb-core-{VERSION}", fill)


class KeeperMap:
    def __init__(self, folder, ensemble):
        self.ensemble = ensemble
        folder.mkdir(parents=True)
        nodes = clickhouse.addresses("node", (server.port for server in ensemble.servers.values()))
        (folder / "config.xml").write_text(SETTINGS.format(nodes=nodes))
        command = [sys.executable, jvm.HERE / "keeper_map_engine.py"]
        options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": {**os.environ, "PYTHONPATH": str(install())}}
        self.query = jvm.User(servers.launch(command, folder, folder / "engine.log", **options)).query
        self.query("CREATE DATABASE d")
        self.create("held")

    def create(self, table):
        self.query(f"CREATE TABLE d.{table} (k UInt64, v String) ENGINE = KeeperMap('/{table}') PRIMARY KEY k")

    def write(self, key):
        self.query(f"INSERT INTO d.held VALUES ({key}, 'a')")

    def stored(self):
        return [int(key) for key in self.query("SELECT k FROM d.held").split()]


def rows_change(house):
    house.create("changing")
    house.query("INSERT INTO d.changing SELECT number, 'a' FROM numbers(1000)")
    house.query("ALTER TABLE d.changing UPDATE v = 'b' WHERE k < 100")
    house.query("DELETE FROM d.changing WHERE k >= 900")
    assert house.query("SELECT v, count() FROM d.changing GROUP BY v ORDER BY v") == "a 800 b 100"


def a_refused_insert_leaves_no_row(house):
    """In strict mode a key that exists fails its create, and with it the whole multi."""
    house.create("strict")
    house.query("INSERT INTO d.strict VALUES (50, 'a')")
    try:
        house.query("INSERT INTO d.strict SELECT number, 'b' FROM numbers(100) SETTINGS keeper_map_strict_mode = 1")
    except jvm.Failed as failed:
        assert "Node exists" in str(failed), failed
    else:
        raise AssertionError("a key was inserted twice")
    assert house.query("SELECT k, v FROM d.strict") == "50 a"


def a_large_insert_is_one_txn(house):
    """Each server must have the rows, also after it has read the txn from its own disk."""
    house.create("large")
    house.query(f"INSERT INTO d.large SELECT number, 'a' FROM numbers({MANY_ROWS}) SETTINGS insert_keeper_max_retries = 0")
    faults.kill_all_servers(house.ensemble)
    for sid in house.ensemble.servers:
        with house.ensemble.client(sid) as client:
            rows = sorted(client.children("/maps/large/data"))
            assert len(rows) == MANY_ROWS, f"server {sid} has {len(rows)} rows"
            zxids = {client.get_data(f"/maps/large/data/{row}")[1].czxid for row in rows[::1000]}
            assert len(zxids) == 1, f"the rows came in {len(zxids)} txns"
    ends = f"SELECT k FROM d.large WHERE k IN (0, {MANY_ROWS - 1}, {MANY_ROWS}) ORDER BY k"
    assert faults.eventually(house.query, ends) == f"0 {MANY_ROWS - 1}"


CASES = {
    "rows are inserted, updated and deleted": rows_change,
    "an insert that is refused leaves no row": a_refused_insert_leaves_no_row,
    **faults.CASES,
    f"with a raised jute.maxbuffer, an insert of {MANY_ROWS:,} rows is one txn": a_large_insert_is_one_txn,
}
START = KeeperMap
ENSEMBLE = functools.partial(faults.UsualEnsemble, properties=[f"jute.maxbuffer={FRAME_BYTES}"])
