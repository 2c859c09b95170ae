"""An ensemble of the last release is upgraded one member at a time, and rolled back under load, so that each program leads and
follows the other.

The released program is RELEASED, or a debug build from the history of this repository.
"""
import os
import pathlib

import pytest
from testkit import Ensemble, Writer, disconnects, released_debug, retry, sync, zk

SECONDS = 120


def connect(ensemble: Ensemble, sid: int) -> zk.Client:
    """A member refuses sessions until its election is over."""
    def attempt() -> zk.Client | None:
        try:
            with disconnects.explained(ensemble.servers[sid]):
                return ensemble.client(sid, timeout_ms=40_000, seconds=SECONDS)
        except (OSError, zk.Closed):
            return None
    return retry(attempt, f"a session on member {sid}", SECONDS)


def write_and_read(ensemble: Ensemble, written: dict[str, bytes]) -> None:
    """Each member that runs takes a write, and has all that were acknowledged."""
    ensemble.leader(SECONDS)
    ensemble.wait_all_serving(SECONDS)
    for sid in [sid for sid, server in ensemble.servers.items() if server.running()]:
        with connect(ensemble, sid) as client:
            path = f"/{len(written)}"
            written[path] = f"through member {sid}".encode()
            client.create(path, written[path])
            sync(client)
            assert {path: client.get_data(path)[0] for path in written} == written, f"member {sid}"


# The limit includes the build of the release.
@pytest.mark.timeout(3600)
def test_an_upgrade_and_a_downgrade_lose_no_write(tmp_path: pathlib.Path) -> None:
    released = pathlib.Path(os.environ.get("RELEASED") or released_debug.program()).resolve()
    ensemble = Ensemble("paddock", tmp_path, settings={"tickTime": "2000"})
    for server in ensemble.servers.values():
        server.program = released
    ensemble.start()
    written: dict[str, bytes] = {}
    write_and_read(ensemble, written)
    members = list(ensemble.servers.values())
    # The writers start on different members, and must keep their sessions.
    with Writer(members, seconds=SECONDS) as first, Writer(reversed(members), seconds=SECONDS) as second:
        # `None` is the program under test. The first member to change finds a leader of the other program.
        for changed in (None, released):
            for server in members:
                server.stop()
                write_and_read(ensemble, written)
                server.program = changed
                server.start()
                write_and_read(ensemble, written)
                first.wait_for_writes()
                second.wait_for_writes()
    first.verify(first.acknowledged + second.acknowledged)
