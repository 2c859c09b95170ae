"""A fresh three-server ensemble for each test. `paddock` must be on the PATH."""
import json
import os
import signal
import subprocess
from collections.abc import Iterator

import pytest


class Ensemble:
    def __init__(self, description: dict) -> None:
        self.connect = description["connect"]
        self.servers = description["servers"]

    def expire(self, session_id: int) -> None:
        subprocess.check_call(["paddock", "expire-session", "--admin-server", self.servers[0]["admin"], hex(session_id)])

    def kill_leader(self) -> None:
        """Kills the server that was the leader at startup."""
        [leader] = [server for server in self.servers if server["mode"] == "leader"]
        os.kill(leader["pid"], signal.SIGKILL)


@pytest.fixture
def ensemble() -> Iterator[Ensemble]:
    # With this setting, a leader change disconnects every client, as it does in ZooKeeper.
    command = ["paddock", "dev", "--members", "3", "--json", "--set", "paddock.keepConnections=false"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as dev:
        try:
            yield Ensemble(json.loads(dev.stdout.readline()))
        finally:
            dev.terminate()
