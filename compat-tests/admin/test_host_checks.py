"""The checks of the host in `paddock config` and `paddock status`, and the cost of the server's own check of the disk space."""
import contextlib
import ctypes
import os
import select
import signal
import subprocess
import sys
import time

import pytest
from testkit import run_paddock, servers, stage, wait_for, zk
from testkit.small_disk import small_disk


@pytest.mark.usefixtures("own_network")
def test_the_image_passes_on_the_options_of_config(tmp_path):
    variables = dict.fromkeys(("ZOO_CONF_DIR", "ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR"), str(tmp_path)) | {"PADDOCK_IMAGE_STYLE": "official"}
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\nclientPortAddress=192.0.2.2\n")
    for options, code, is_reported in (([], 0, True), (["--strict-host"], 2, True), (["--no-comparison"], 0, False)):
        assert ("cannot listen" in run_paddock("config", *options, code=code, env=os.environ | variables).stderr) == is_reported


def test_status_reports_a_full_disk_that_the_server_has_not_recorded(rig):
    server = rig.server(start=False)
    volume = small_disk(server, server.data_dir, 32)
    server.start()
    os.kill(server.pid, signal.SIGSTOP)
    with contextlib.suppress(OSError):
        (volume / "filler").write_bytes(bytes(32 << 20))
    command = [*server.prefix, stage.paddock_binary(), "status", server.config_path]
    assert "[disk-space-low]" in subprocess.run(command, capture_output=True, text=True, timeout=120, check=False).stdout


@pytest.mark.parametrize(("kind", "words"), [("paddock", "srvr"), ("java", "srvr,mntr"), ("java", "srvr")])
def test_config_judges_the_volume_by_the_current_size_of_a_running_server(tmp_path, kind, words):
    """The server has no snapshot of its data, and the log looks the same whether it has overwritten or added znodes."""
    server = servers.Server(kind, tmp_path, {"dataDir": tmp_path / "volume", "preAllocSize": "1024", "4lw.commands.whitelist": words})
    small_disk(server, tmp_path / "volume", 128)
    checked = tmp_path / "checked.cfg"

    def check():
        checked.write_text(server.config_path.read_text() + "\nautopurge.purgeInterval=1\n")
        command = [*server.prefix, stage.paddock_binary(), "config", "--strict-host", checked]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    with server, zk.Client(server.host, server.port) as client:
        paths = [client.create(f"/{number}", bytes(500_000)) for number in range(50)]
        grown = check()
        for path in paths:
            client.delete(path)
        emptied = check()
    if (kind, words) == ("java", "srvr"):
        assert all(done.returncode == 2 and "did not report its size" in done.stderr for done in (grown, emptied)), (grown, emptied)
    else:
        assert grown.returncode == 2 and "is nearly full" in grown.stderr, grown
        assert emptied.returncode == 0, emptied


def test_an_idle_server_on_a_small_volume_stops_listing_its_files(rig):
    server = rig.server(start=False)
    directory = small_disk(server, server.data_dir, 256) / "version-2"
    server.start()
    for number in range(3000):
        (directory / f"old.{number}").touch()
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_CLOEXEC), "rb", buffering=0) as events:
        in_access = 1
        assert libc.inotify_add_watch(events.fileno(), bytes(directory), in_access) >= 0

        def is_unlisted_for_three_seconds():
            """An event without a name is a listing of the directory itself."""
            end = time.monotonic() + 3
            while select.select([events], [], [], max(end - time.monotonic(), 0))[0]:
                batch = events.read(1 << 16)
                while batch:
                    name_bytes = int.from_bytes(batch[12:16], sys.byteorder)
                    if not name_bytes:
                        return False
                    batch = batch[16 + name_bytes :]
            return True

        wait_for(is_unlisted_for_three_seconds, "the end of the listings", 60)
