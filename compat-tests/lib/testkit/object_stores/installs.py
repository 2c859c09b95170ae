"""Installs the object stores and their tools, at pinned versions. That must be done before the network is left."""
import functools
import os
import pathlib
import shutil
import subprocess
from collections.abc import Callable

from testkit import debian, deps, stage
from testkit.namespaces import INSIDE
from testkit.products import isolation

# The emulator of Google's store is compiled.
INSTALL_SECONDS = 1800


def installed(name: str, program: str, command: Callable[[pathlib.Path], list[str]]) -> pathlib.Path:
    folder = stage.DEPS.resolve() / name
    with deps.locked(name):
        if not (folder / "complete").exists():
            stage.need(program)
            shutil.rmtree(folder, ignore_errors=True)
            done = subprocess.run(command(folder), cwd=folder.parent, capture_output=True, text=True, timeout=INSTALL_SECONDS, check=False)
            if done.returncode:
                raise stage.Missing(f"{name} cannot be installed: {' '.join(done.stderr.splitlines()[-3:])}")
            (folder / "complete").touch()
    return folder


def conda(package: str, version: str) -> pathlib.Path:
    """The folder with the programs of a package of conda-forge."""
    create = ["micromamba", "create", "-q", "-y", "-c", "conda-forge", "--no-deps", f"{package}={version}", "-p"]
    return installed(f"{package}-{version}", "micromamba", lambda folder: [*create, str(folder)]) / "bin"


def seaweed() -> pathlib.Path:
    return conda("seaweedfs", "4.18") / "weed"


def minio() -> pathlib.Path:
    return conda("minio-server", "2025.01.20.14.49.07") / "minio"


def minio_client() -> pathlib.Path:
    return conda("minio-client", "2025.08.13.08.35.41") / "mc"


def rclone() -> pathlib.Path:
    return conda("rclone", "1.73") / "rclone"


def azurite() -> pathlib.Path:
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "azurite@3.38.0", "--prefix"]
    return installed("azurite-3.38.0", "npm", lambda folder: [*install, str(folder)]) / "node_modules/.bin/azurite-blob"


def fake_gcs() -> pathlib.Path:
    install = ["CGO_ENABLED=0", "go", "install", "github.com/fsouza/fake-gcs-server@v1.56.1"]
    return installed("fake-gcs-server-1.56.1", "go", lambda folder: ["env", f"GOBIN={folder}", *install]) / "fake-gcs-server"


def debian_programs() -> pathlib.Path:
    """Tinyproxy, and the helper with which rclone mounts."""
    return debian.unpacked("archive", "tinyproxy-bin", "fuse3")


@functools.cache
def isolate() -> None:
    """Leaves a network with nothing but loopback. So no server is open to others, and no request can reach a cloud's metadata service."""
    assert os.environ.get(INSIDE), "the test needs the marker `isolated`, because its process cannot leave this network"
    isolation.enter()
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
