"""The archiver compares its own clock with the timestamps of the transactions."""
import pytest
from testkit.clocks import HOUR, Clocks

from .harness import QUICKLY, Archiver, Writes, now_ms, standalone


@pytest.mark.parametrize(("error", "direction"), [(HOUR, "ahead of"), (-HOUR, "behind")])
def test_an_archiver_warns_about_its_wrong_clock(tmp_path, error, direction):
    server = standalone(tmp_path / "server")
    clocks = Clocks(tmp_path)
    archiver = Archiver(tmp_path / "archiver", [server], tmp_path / "archive", *QUICKLY, variables=clocks.variables("archiver")).start()
    writes = Writes([server])
    archiver.wait_restorable(now_ms())
    assert "the timestamp of transaction" not in archiver.log()
    with clocks.wrong("archiver", error):
        archiver.wait_for_log(f" s {direction} the timestamp of transaction")
    writes.stop()
    archiver.stop()
