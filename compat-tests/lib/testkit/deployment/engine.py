"""Podman with storage, settings and a network namespace of its own, also under the name `docker`."""
import ctypes
import os
import sys

from testkit import installs

from .commands import attempt, run

CLONE_NEWNET = 0x40000000


def program(folder, name, text):
    (folder / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
    (folder / "bin" / name).chmod(0o755)


def set_up(folder):
    installs.container_tools()
    python = installs.python_packages("podman-compose==1.6.0", "kazoo==2.11.0")
    (folder / "bin").mkdir()
    # Podman's own limits are higher than some machines grant.
    (folder / "containers.conf").write_text(f"""
        [containers]
        default_ulimits = ["nofile=8192:8192", "nproc=4096:4096"]
        log_driver = "k8s-file"
        http_proxy = false
        [network]
        network_backend = "netavark"
        network_config_dir = "{folder}/networks"
        [engine]
        cgroup_manager = "cgroupfs"
        events_logger = "file"
        runtime = "runc"
        pull_policy = "never"
        tmp_dir = "{folder}/tmp"
    """)
    (folder / "storage.conf").write_text(f'[storage]\ndriver = "overlay"\ngraphroot = "{folder}/storage"\nrunroot = "{folder}/run"\n')
    compose = f'PYTHONPATH="{python}" exec "{sys.executable}" -m podman_compose --in-pod false'
    program(folder, "docker", f'[ "$1" = compose ] || exec podman "$@"\nshift\n{compose} "$@"')
    os.environ.update(CONTAINERS_CONF=f"{folder}/containers.conf", CONTAINERS_STORAGE_CONF=f"{folder}/storage.conf", ENGINE="podman",
                      DISABLE_HC_SYSTEMD="true", PATH=f"{folder}/bin:{os.environ['PATH']}")


def leave_the_network():
    """From here on this process and its children reach only each other, and every port is free."""
    assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
    run("ip", "link", "set", "lo", "up")


def remove_containers(log):
    """Those of this run: the storage has no others."""
    for container in run("podman", "ps", "--all", "--quiet").split():
        with open(log, "a") as file:
            file.write(attempt("podman", "logs", "--names", container)[1])
        attempt("podman", "rm", "--force", "--time", "0", "--volumes", container)
