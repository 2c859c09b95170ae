"""A start on more data than it writes a snapshot of before it serves."""
import time

from servers import Server
from workload import connect, expect

VALUES = {f"/large-{number}": bytes([number]) * 1_000_000 for number in range(20)}


def check(journey):
    def snapshots():
        return set((server.data_dir / "version-2").glob("snapshot.*"))

    with Server(journey.kind, journey.folder / "server", {"paddock.store": "memory"}) as server:
        client = connect(server)
        for path, value in VALUES.items():
            client.create(path, value)
        client.abandon()
        before = snapshots()
        server.restart(kill=True)
        deadline = time.monotonic() + 60
        while snapshots() == before:
            assert time.monotonic() < deadline, "no snapshot follows the replay"
            time.sleep(0.05)
        server.restart(kill=True)
        with connect(server) as client:
            expect([path for path, value in VALUES.items() if client.get_data(path)[0] != value], [])
