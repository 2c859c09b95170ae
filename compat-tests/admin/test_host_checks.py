"""The checks of the host in `paddock config` and `paddock status`."""
import contextlib
import os
import signal
import subprocess

import pytest
from testkit import run_paddock, stage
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
