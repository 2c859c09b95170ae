"""What the tests of image, package and manifests need, installed on first use and kept in compat-tests/.deps."""
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable

import deps
import stage

INSTALL_SECONDS = 2400
HELM = "4.2.0"


def install(*command: object, **variables: str) -> None:
    words = [str(word) for word in command]
    done = subprocess.run(words, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=INSTALL_SECONDS)
    if done.returncode != 0:
        raise stage.Missing(f"{' '.join(words)} failed: {' '.join((done.stdout + done.stderr).splitlines()[-3:])}")


def cached(name: str, fill: Callable[[pathlib.Path], None]) -> pathlib.Path:
    folder = stage.DEPS.resolve() / name
    with deps.locked(name):
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            fill(folder)
            (folder / "complete").touch()
    return folder


def system_packages(*packages: str) -> None:
    """For programs that do not run from an unpacked folder."""
    stage.need("apt-get")
    if os.geteuid() != 0:
        raise stage.Missing("containers and debootstrap are tested as root only")
    with deps.locked("system-packages"):
        if subprocess.run(["dpkg", "-s", *packages], capture_output=True).returncode != 0:
            # One source that cannot be reached fails the update; the installation says whether that matters.
            subprocess.run(["apt-get", "update"], capture_output=True)
            options = ["-y", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=600"]
            install("apt-get", "install", *options, *packages, DEBIAN_FRONTEND="noninteractive")


def container_tools() -> None:
    system_packages("podman", "buildah", "runc", "netavark", "aardvark-dns", "iptables", "iproute2", "debootstrap")


def bare_debian(*packages: str) -> pathlib.Path:
    """The root folder of a minimal Debian with systemd and these packages. Tests work on a copy."""
    container_tools()
    options = ["--variant=minbase", f"--include={','.join(['systemd', *packages])}"]
    name = "-".join(["debian-bare", *packages])
    return cached(name, lambda folder: install("debootstrap", *options, "bookworm", folder / "root")) / "root"


def conda(*packages: str) -> pathlib.Path:
    stage.need("micromamba")
    name = "-".join(packages).replace("=", "-")
    return cached(name, lambda folder: install("micromamba", "create", "-y", "-c", "conda-forge", "--no-deps", "-p", folder, *packages))


def helm() -> pathlib.Path:
    if found := shutil.which("helm"):
        return pathlib.Path(found)

    def fill(folder: pathlib.Path) -> None:
        if shutil.which("micromamba"):
            install("micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", "--no-deps", f"kubernetes-helm={HELM}")
        else:
            stage.need("go")
            install("go", "install", f"helm.sh/helm/v4/cmd/helm@v{HELM}", GOBIN=str(folder / "bin"))

    return cached(f"helm-{HELM}", fill) / "bin/helm"


def python_packages(*requirements: str) -> pathlib.Path:
    """Makes the packages importable, and returns their folder."""
    def fill(folder: pathlib.Path) -> None:
        install(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder, *requirements)

    folder = cached("python-" + "-".join(requirements).replace("==", "-"), fill)
    if str(folder) not in sys.path:
        sys.path.append(str(folder))
    return folder
