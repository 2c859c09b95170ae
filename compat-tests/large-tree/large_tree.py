"""The tree of `paddock bench fill` on a server: loads, sizes and long lists. benches/disk-store uses it too."""
import contextlib
import json
import os
import pathlib
import re
import signal
import struct
import subprocess
import time

from testkit import ServerError, mntr, stage, zk

ROOT = "/tree"
# Parents, with their percentage of the keys.
WIDE = {f"{ROOT}/wide-1-percent": 1, f"{ROOT}/wide-12-percent": 12}
FIRST_KEY = f"{ROOT}/parts/0000000_/0000000000_0000000000000"
NAME_BYTES, DATA_BYTES = 24, 100
MIB = 1 << 20
PURGE_SECONDS = 10
WAIT_SECONDS = 600


class Load:
    """A run of `paddock bench` on the first `keys` keys, in the background. Without `--duration` it runs until it is stopped."""

    def __init__(self, server, workload, keys, *options, stderr=None):
        command = [stage.paddock_binary(), "bench", workload, server.address, "--tree", ROOT, "--keys", keys, "--json", "--warm-up", 0]
        command += options if "--duration" in options else [*options, "--duration", "100h"]
        self.process = subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=stderr, text=True)

    def result(self, seconds=None):
        """Waits for the end; every operation must have succeeded."""
        output, _ = self.process.communicate(timeout=seconds)
        assert self.process.returncode == 0, f"{self.process.args} ended with {self.process.returncode}: {output}"
        result = json.loads(output)
        assert not result["failures"], f"{self.process.args}: {result['errors']}"
        return result

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        return self.result()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def run_load(server, workload, keys, *options):
    with Load(server, workload, keys, *options) as load:
        return load.result()


def purge(server):
    command = [stage.paddock_binary(), "purge", "--config", server.config_path, "-n", "3"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def fill(servers, keys, report=lambda: None, outstanding=4):
    """Creates the missing keys through the first server, and purges the logs of all meanwhile."""
    with Load(servers[0], "fill", keys, "-o", outstanding) as load:
        while True:
            try:
                return load.result(PURGE_SECONDS)
            except subprocess.TimeoutExpired:
                for server in servers:
                    assert server.running(), f"ended with {server.process.returncode}\n{server.log_tail()}"
                    purge(server)
                report()


def numbers(server):
    """The whole numbers of `mntr`, by their names without `zk_` and `paddock_`."""
    return {name.removeprefix("paddock_"): int(value) for name, value in mntr(server).items() if value.removeprefix("-").isdigit()}


def peak_resident_bytes(server):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())[1]) * 1024


def cpu_seconds(server):
    fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def folder_bytes(folder):
    total = 0
    for file in folder.rglob("*"):
        # Compaction and purge remove files meanwhile.
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total


def store_bytes(server):
    return folder_bytes(server.store_dir)


def first_read(server):
    """Starts a server; returns the seconds until a new session has read a znode."""
    began = time.monotonic()
    server.launch()
    while server.running() and time.monotonic() - began < WAIT_SECONDS:
        try:
            with zk.Client(server.host, server.port) as client:
                assert len(client.get_data(FIRST_KEY)[0]) == DATA_BYTES
                return time.monotonic() - began
        except (OSError, zk.Closed):
            time.sleep(0.01)
    raise ServerError(f"the server does not serve\n{server.log_tail()}")


def list_children(server, parent):
    """Reads a list of any length without keeping it; returns its number of names, and the seconds until the first and the last name."""
    with zk.Client(server.host, server.port, timeout_ms=40_000, seconds=WAIT_SECONDS) as client:
        expected = client.get_data(parent)[1].numChildren
        began = time.monotonic()
        client.submit(zk.GET_CHILDREN, zk.buffer(parent) + b"\0")
        size, _, _, error, count = struct.unpack(">iiqii", client.incoming.read(24))
        assert (error, count, size) == (0, expected, 20 + expected * (4 + NAME_BYTES)), (error, count, size, expected)
        assert client.incoming.read(4 + NAME_BYTES).startswith(struct.pack(">i", NAME_BYTES))
        first, left = time.monotonic() - began, count - 1
        while left:
            names = min(left, 10_000)
            lengths = client.incoming.read(names * (4 + NAME_BYTES))[3::4 + NAME_BYTES]
            assert lengths == bytes([NAME_BYTES]) * names, f"the list breaks off with {left} of {count} names left"
            left -= names
        return count, first, time.monotonic() - began
