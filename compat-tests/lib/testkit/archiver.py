"""The archiver of a deployment, and the accounts with which it and the operator use the servers' HTTP ports."""
import pathlib
import re
import subprocess
from collections.abc import Callable, Iterable, Mapping

from . import HOST, Server, digest, free_port

SUPER_USER = "super:example"
ARCHIVE_USER = "archiver:example"
AS_SUPER_USER = {"PADDOCK_ADMIN_AUTHORIZATION": f"digest {SUPER_USER}"}
AS_ARCHIVER = {"PADDOCK_ADMIN_AUTHORIZATION": f"digest {ARCHIVE_USER}"}
SUPER_USER_SETTINGS = {"DigestAuthenticationProvider.superDigest": digest(SUPER_USER)}
STOP_SECONDS = 60


def feed_settings(port: int | None = None) -> dict[str, object]:
    """The lines of zoo.cfg that open a server's port for the archiver. Without `port`, it is a free port on the loopback address."""
    listener = {"paddock.archive.port": port} if port else {"paddock.archive.address": HOST, "paddock.archive.port": free_port()}
    return {**listener, "paddock.archive.readerDigest": digest(ARCHIVE_USER)}


def feeds(members: Iterable[Server]) -> str:
    """The value of `--admin-server` for servers without TLS."""
    return ",".join(f"{member.host}:{member.settings['paddock.archive.port']}" for member in members)


def metric(page: str, name: str) -> float | None:
    found = re.search(rf"^paddock_archive_{re.escape(name)} (\S+)", page, re.MULTILINE)
    return float(found[1]) if found else None


class Archiver:
    """`launch` starts the program on the archiver's host, with the given arguments and additional environment variables."""

    def __init__(
        self, launch: Callable[[list[str], Mapping[str, str]], subprocess.Popen[bytes]], target: pathlib.Path | str, *options: str,
    ) -> None:
        self.target = target
        self.process: subprocess.Popen[bytes] | None = None
        self._launch = launch
        self._options = options

    def start(self, *options: str) -> None:
        self.process = self._launch(["archive", *self._options, *options, str(self.target)], AS_ARCHIVER)

    def stop(self) -> None:
        assert self.process, "the archiver was never started"
        self.process.terminate()
        self.process.wait(STOP_SECONDS)

    def newest_timeline(self) -> pathlib.Path:
        """Only for an archive in a directory."""
        folder = pathlib.Path(self.target)
        return max(folder.glob("line-*"), default=folder / "line-000001")

    def take_over(self, *options: str) -> None:
        """Starts the archiver after a restore, as its own message advises."""
        self.start("--take-over", self.newest_timeline().name, *options)
