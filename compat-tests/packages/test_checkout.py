"""What `docker compose up` needs from a fresh clone. test_docker.py runs the command itself, but needs a Docker engine."""
import re
import subprocess

import pytest
from testkit import stage


@pytest.mark.parametrize("name", ["docker/image-files", "tools/cache.sh", "bin/zkEnv.sh", "docker/Dockerfile"])
def test_git_for_windows_keeps_the_line_endings(name):
    content = subprocess.check_output(["git", "-c", "core.autocrlf=true", "cat-file", "--filters", f"HEAD:{name}"], cwd=stage.ROOT)
    assert b"\r" not in content


@pytest.mark.parametrize("name", ["compose.yaml", "compose-ensemble.yaml"])
def test_compose_builds_the_image_and_mounts_a_temporary_directory(name):
    text = (stage.ROOT / "docker" / name).read_text()
    assert text.count("tmpfs: [/tmp]") == text.count("read_only: true")
    [(context, dockerfile)] = re.findall(r"context: (.*)\n *dockerfile: (.*)", text)
    assert (stage.ROOT / "docker" / context / dockerfile).is_file()
