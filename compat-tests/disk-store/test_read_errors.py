"""A read error is checked: an intact store returns to service, and an unreadable one is repaired."""
import contextlib
import pathlib
import subprocess
import zlib

import pytest
from testkit import stage, wait_for, zk

from . import stores
from .ledger import Ledger

pytestmark = pytest.mark.slow


def break_tables(server):
    """The present tables of a stopped server have a bad sector from the next start on."""
    library = server.folder / "bad_sector.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("bad_sector.c")], check=True)
    server.prefix = ["env", f"LD_PRELOAD={library}"]
    set_mode(server, 0o1644)


def set_mode(server, mode):
    for table in server.store_dir.glob("generation.*/*.sst"):
        table.chmod(mode)


def has_all(server, ledger):
    assert server.running(), server.log_tail()
    with contextlib.suppress(zk.Closed, ConnectionError):
        ledger.check(server)
        return True
    return False


def test_a_standalone_store_outlives_a_read_error_that_lasts_for_several_starts(tmp_path, options):
    server = stores.standalone(tmp_path).start()
    ledger = Ledger(server, options.seed)
    stores.purge_all_snapshots(server, ledger)
    server.stop()
    break_tables(server)
    for _ in range(3):
        with contextlib.suppress(zk.Closed, ConnectionError):
            if stores.comes_up(server):
                ledger.check(server)
        stores.expect_end(server, "Input/output error", "Keep the store")
    set_mode(server, 0o644)
    ledger.check(server.start())
    assert not (server.store_dir / "read-error").exists() and not (server.store_dir / "damaged-store").exists()


@pytest.mark.long
def test_a_read_error_can_be_recorded(tmp_path):
    server = stores.standalone(tmp_path).start()
    ledger = Ledger(server, 1, sizes=(20,))
    stores.purge_all_snapshots(server, ledger)
    server.stop()
    break_tables(server)
    with contextlib.suppress(zk.Closed, ConnectionError):
        if stores.comes_up(server):
            ledger.check(server)
    stores.expect_end(server, "Input/output error")
    assert (server.store_dir / "read-error").exists()
    set_mode(server, 0o644)
    stores.record(server, {path: zlib.crc32(data) for path, data in ledger.data.items()})


def test_a_member_with_a_bad_sector_repairs_its_store(tmp_path, options):
    members = stores.ensemble(tmp_path).start()
    server = members.servers[members.followers()[0]]
    ledger = Ledger(server, options.seed)
    stores.purge_all_snapshots(server, ledger)
    server.stop()
    break_tables(server)
    server.launch()
    wait_for(lambda: has_all(server, ledger), "the repair", stores.SECONDS)
    assert list(server.store_dir.glob("damaged-store/*/*.sst")), server.log_tail()


def test_an_ensemble_returns_by_itself_after_read_errors_on_all_members(tmp_path, options):
    members = stores.ensemble(tmp_path).start()
    group = list(members.servers.values())
    ledger = Ledger(group[0], options.seed)
    for server in group:
        stores.purge_all_snapshots(server, ledger)
    members.stop()
    for server in group:
        break_tables(server)
        (server.store_dir / "read-error").write_text("IO error: While pread: Input/output error")
        server.launch()
    wait_for(lambda: all("this member has no vote" in server.log_text() for server in group), "all members to wait", stores.SECONDS)
    for server in group:
        set_mode(server, 0o644)
    for server in group:
        wait_for(lambda server=server: has_all(server, ledger), "the member's return", stores.SECONDS)


def test_a_command_raises_its_soft_limit_on_open_files(tmp_path, options):
    stage.need("prlimit")
    server = stores.standalone(tmp_path).start()
    ledger = Ledger(server, options.seed)
    for _ in range(5):
        ledger.write(server, 20)
        server.restart()
    command = ["prlimit", "--nofile=7:", stage.paddock_binary(), "snapshot", "verify", server.data_dir]
    verified = subprocess.run(command, capture_output=True, text=True, timeout=stores.SECONDS)
    assert verified.returncode == 0, verified
