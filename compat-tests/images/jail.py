"""Containers without an engine: the files of docker/image-files under chroot, in mount and network namespaces of this process."""
import ctypes
import functools
import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from testkit import deps, servers, stage, wait_for

CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
SECONDS = 90
# A file system in memory covers it, for this process alone.
HOME = Path("/mnt")
DOCKERFILE = (stage.ROOT / "docker/Dockerfile").read_text()
VARIABLES = dict(word.split("=", 1) for line in re.findall(r"^ENV (.*)", DOCKERFILE, re.MULTILINE) for word in shlex.split(line))
ENTRYPOINT, CMD = (json.loads(re.findall(rf"^{key} (.*)", DOCKERFILE, re.MULTILINE)[-1]) for key in ("ENTRYPOINT", "CMD"))
HOSTS = "127.0.0.1 localhost\n127.0.0.11 zk-0\n127.0.0.12 zk-1\n127.0.0.13 zk-2\n"
NUMBERS = itertools.count()


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, timeout=600)


def unshare(flag: int) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(flag) != 0:
        raise stage.Missing(f"no namespaces: {os.strerror(ctypes.get_errno())}")


@functools.cache
def image() -> Path:
    """Collects the files, which needs the network, and then leaves it."""
    stage.need("apt-get", "ip", "objdump", "openssl")
    jars = deps.java_server()
    unshare(CLONE_NEWNS)
    run("mount", "--make-rprivate", "/")
    run("mount", "-t", "tmpfs", "-o", "mode=755", "images", HOME)
    run(stage.ROOT / "docker/image-files", stage.plain_binary(), HOME / "image")
    shutil.copytree(jars, HOME / "jars")
    unshare(CLONE_NEWNET)
    run("ip", "link", "set", "lo", "up")
    return HOME / "image"


def volume(owner: str = "0:0", files: Mapping[str, str] | None = None) -> Path:
    image()
    folder = HOME / f"volume-{next(NUMBERS)}"
    folder.mkdir(mode=0o755)
    for name, text in (files or {}).items():
        (folder / name).write_text(text)
    run("chown", "-R", owner, folder)
    return folder


class Container:
    """`mounts` maps paths in the container to files or folders. `user` is a user id with the group 0, as the engines give it."""

    def __init__(
        self, folder: Path, variables: Mapping[str, str], mounts: Mapping[str, Path] | None = None, user: int = 0, read_only: bool = False,
    ) -> None:
        files = image()
        self.root = HOME / f"root-{next(NUMBERS)}"
        self.log = folder / f"{self.root.name}.log"
        self.variables = VARIABLES | dict(variables)
        self.user = user
        run("cp", "-al", files / "system", self.root)
        run("cp", "-a", *(files / "writable").iterdir(), self.root)
        (self.root / "etc/hosts").write_text(HOSTS)
        run("mount", "--bind", self.root, self.root)
        devices = {name: Path(name) for name in ("/dev/null", "/dev/urandom", "/proc")}
        for target, source in {**devices, **(mounts or {})}.items():
            path = self.root / target.lstrip("/")
            path.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                path.mkdir(exist_ok=True)
            else:
                path.touch()
            run("mount", "--rbind", source, path)
        if read_only:
            run("mount", "-o", "remount,bind,ro", self.root)

    def _command(self, words: tuple[str, ...]) -> list[str]:
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return ["chroot", f"--userspec={self.user}:0", "--groups=", str(self.root), "/usr/bin/env", "-i", *variables, *words]

    def start(self, *command: str, entrypoint: bool = True) -> Container:
        self.process = servers.launch(self._command((*(ENTRYPOINT if entrypoint else ()), *(command or CMD))), HOME, self.log)
        return self

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """As `docker exec`: without the entry point."""
        command = self._command(("bash", "-c", script))
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=SECONDS, check=False)

    def output(self, script: str, code: int = 0) -> str:
        done = self.attempt(script)
        assert done.returncode == code, f"{script}: code {done.returncode}\n{done.stdout}"
        return done.stdout

    def until(self, script: str) -> Container:
        def succeeds() -> bool:
            assert self.process.poll() is None, self.log.read_text()
            return self.attempt(script).returncode == 0

        wait_for(succeeds, script, SECONDS, pause=0.2)
        return self

    def served(self) -> Container:
        return self.until("zkServer.sh status")

    def server_user(self) -> str:
        found = Path(f"/proc/{self.process.pid}").stat()
        return f"{found.st_uid}:{found.st_gid}"

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(SECONDS) == 0, self.log.read_text()

    def refusal(self, code: int) -> str:
        assert self.process.wait(SECONDS) == code, self.log.read_text()
        return self.log.read_text()
