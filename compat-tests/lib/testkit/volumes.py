"""Real journaling file systems on loop devices, for counting device requests and for power failures. They need root."""
import contextlib
import ctypes
import fcntl
import functools
import os
import pathlib
import struct
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

import debian
import stage

FILE_SYSTEMS = ("ext4", "xfs")
IMAGE_BYTES = 4 << 30
CLONE_NEWNS = 0x20000
# The ioctl that stops ext4 or XFS immediately, and its flag to write neither data nor the journal first.
SHUTDOWN = 0x8004587D
NO_FLUSH = struct.pack("I", 2)


class Requests(NamedTuple):
    """The requests that a device has completed."""
    reads: int
    writes: int
    written_bytes: int


def run(*command: object, env: dict[str, str] | None = None) -> str:
    return subprocess.run(list(map(str, command)), env=env, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@functools.cache
def use_private_mounts() -> None:
    """Moves this thread into a new mount namespace, so that even a killed run leaves nothing mounted."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise stage.Missing("this user cannot create a mount namespace: run as root")
    run("mount", "--make-rprivate", "/")


def make_file_system(kind: str, image: pathlib.Path) -> None:
    if kind == "ext4":
        # Lazy initialization would write to the device while requests are being counted.
        run("mkfs.ext4", "-q", "-j", "-b", 4096, "-E", "nodiscard,assume_storage_prezeroed=1", image)
    else:
        programs = debian.unpacked("xfs", "xfsprogs", "libinih1", "liburcu8")
        run(next(programs.glob("**/sbin/mkfs.xfs")), "-q", "-K", image, env=debian.environment(programs))


class Volume:
    def __init__(self, path: pathlib.Path, image: pathlib.Path) -> None:
        self.path = path
        self.image = image
        self.mount()

    def mount(self) -> None:
        device = run("losetup", "--find", "--show", "--direct-io=on", "--sector-size", 512, self.image)
        self.sysfs = pathlib.Path("/sys/block", os.path.basename(device))
        try:
            # Cache flushes would be counted as writes.
            (self.sysfs / "queue/write_cache").write_text("write through")
            run("mount", device, self.path)
        finally:
            # The kernel postpones this until the file system is unmounted.
            run("losetup", "--detach", device)

    def requests(self, since: Requests | None = None) -> Requests:
        fields = [int(field) for field in (self.sysfs / "stat").read_text().split()]
        total = Requests(reads=fields[0], writes=fields[4], written_bytes=fields[6] * 512)
        return Requests(*(now - before for now, before in zip(total, since, strict=True))) if since else total

    def cut_power(self) -> None:
        """Discards everything that has not reached the device. Call `remount` once no process uses the volume."""
        root = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(root, SHUTDOWN, NO_FLUSH)
        finally:
            os.close(root)

    def unmount(self, *options: str) -> None:
        # The setting would otherwise apply to the loop device's next user.
        (self.sysfs / "queue/write_cache").write_text("write back")
        run("umount", *options, self.path)

    def remount(self) -> None:
        self.unmount()
        self.mount()


@contextlib.contextmanager
def volume(path: pathlib.Path, kind: str, image: pathlib.Path | None = None) -> Iterator[Volume]:
    """Mounts an empty file system at `path`. Its blocks are stored in `image`, which by default is a temporary file next to `path`."""
    stage.need("losetup", "mkfs.ext4")
    use_private_mounts()
    path.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as cleanup:
        if not image:
            image = path.with_name(f"{path.name}.image")
            with open(image, "wb") as file:
                file.truncate(IMAGE_BYTES)
            cleanup.callback(image.unlink)
        make_file_system(kind, image)
        mounted = Volume(path, image)
        cleanup.callback(mounted.unmount, "--lazy")
        yield mounted
