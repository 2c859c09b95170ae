"""What a commit costs on a journaling file system. The tests count device requests, which do not depend on the machine's speed."""
import contextlib
import os
import time

import pytest
from testkit import Server, zk
from testkit.volumes import volume

COMMITS = 300
# The server syncs paddock.synced once a second, and the kernel commits the journal every five seconds.
BACKGROUND_WRITES_PER_SECOND = 3


@pytest.fixture(params=["ext4", pytest.param("xfs", marks=pytest.mark.slow)])
def disk(request, tmp_path):
    with volume(tmp_path / "volume", request.param) as mounted:
        yield mounted


@contextlib.contextmanager
def client_on(disk, settings=None):
    with Server("paddock", disk.path.parent / "server", {"dataDir": str(disk.path), **(settings or {})}) as server:
        yield zk.Client(server.host, server.port, 40_000)


def write(client, count, size):
    for _ in range(count):
        client.set_data("/", b"x" * size)


def newest_log(disk):
    return max(disk.path.glob("version-2/log.*"), key=lambda path: int(path.suffix[1:], 16))


def zeroed_bytes(disk):
    """The bytes after the last record that were written, rather than only preallocated."""
    with open(newest_log(disk), "rb", buffering=0) as log:
        written = os.lseek(log.fileno(), 0, os.SEEK_HOLE)
        return written - len(os.pread(log.fileno(), written, 0).rstrip(b"\0"))


def writes_per_commit(disk, settings):
    with client_on(disk, settings) as client:
        write(client, 20, 5000)
        before = disk.requests()
        began = time.monotonic()
        write(client, COMMITS, 5000)
        return (disk.requests(before).writes - BACKGROUND_WRITES_PER_SECOND * (time.monotonic() - began)) / COMMITS


def test_a_commit_costs_one_device_write_unless_zeroing_is_off(disk):
    assert writes_per_commit(disk, {}) < 1.15
    assert writes_per_commit(disk, {"paddock.zeroFillLog": "false"}) > 1.9


def test_a_commit_reads_nothing_after_the_zeros_have_left_the_page_cache(disk):
    with client_on(disk) as client:
        write(client, 10, 5000)
        with open(newest_log(disk), "rb") as log:
            assert os.lseek(log.fileno(), 0, os.SEEK_HOLE) > 160_000
            os.posix_fadvise(log.fileno(), 65_536, 0, os.POSIX_FADV_DONTNEED)
        before = disk.requests()
        write(client, 20, 5000)
        # Allocating a block for another file can read a bitmap.
        assert disk.requests(before).reads < 3


@pytest.mark.parametrize(("settings", "size"), [({}, 100_000), ({}, 10), ({"forceSync": "no"}, 5000)], ids=["large", "few", "unsynced"])
def test_no_zeros_are_written_where_they_gain_nothing(disk, settings, size):
    with client_on(disk, settings) as client:
        write(client, 20, size)
        assert zeroed_bytes(disk) < 65_536


def test_zeros_take_no_space_on_a_nearly_full_disk(disk):
    # On such a disk, a value can be overwritten but cannot grow.
    with client_on(disk) as client:
        write(client, 1, 5000)
    with open(disk.path / "ballast", "wb") as ballast:
        space = os.statvfs(disk.path)
        os.posix_fallocate(ballast.fileno(), 0, space.f_bfree * space.f_frsize - (48 << 20))
    with client_on(disk) as client:
        write(client, 20, 5000)
        assert newest_log(disk).stat().st_blocks * 512 < 200_000
