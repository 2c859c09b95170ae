"""Backups and archives in a mock of S3. The mock's CPU time does not count, but its requests are reported."""
import contextlib
import http.client
import urllib.parse
import zlib
from collections.abc import Callable

from testkit import wait_for
from testkit.object_stores.mock import Bucket

from . import wire
from .rig import SECONDS, Rig
from .row import Row

TARGET = "s3://bucket/zk"


class CountingBucket:
    """The commands of the rig use this bucket. Its methods are the plain I/O of the floors."""

    def __init__(self, rig: Rig) -> None:
        self.rig = rig
        self.requests: list[str] = []
        bucket = Bucket()
        bucket.intercept = lambda method, _: self.requests.append(method)
        self.objects: dict[str, bytes] = bucket.objects
        rig.callback(self.objects.clear)
        rig.variables |= bucket.variables
        address = urllib.parse.urlsplit(bucket.variables["AWS_ENDPOINT_URL"]).netloc
        self.link = rig.enter_context(contextlib.closing(http.client.HTTPConnection(address, timeout=SECONDS)))

    def measure(self, step: Callable[[], object]) -> None:
        self.requests.clear()
        self.rig.measure(step)
        self.rig.requests = len(self.requests)

    def request(self, method: str, name: str, body: bytes | None = None) -> bytes:
        self.link.request(method, f"/bucket/{name}", body)
        return self.link.getresponse().read()

    def upload_files(self) -> None:
        """Compresses the server's snapshots and logs at the fastest level, and stores them as one object."""
        files = (path.read_bytes().rstrip(b"\0") for path in sorted(self.rig.server.data_dir.glob("version-2/*.*")))
        self.request("PUT", "plain", zlib.compress(b"".join(files), 1))

    def download_files(self) -> bytes:
        return zlib.decompress(self.request("GET", "plain"))


def serve(rig: Rig, znodes: int) -> CountingBucket:
    # The floors would otherwise spend their time on the padding of the log.
    rig.serve({"preAllocSize": "64"})
    wire.fill(rig.connect(), wire.creates(wire.tree(znodes)))
    return CountingBucket(rig)


def back_up(rig: Rig) -> None:
    rig.paddock("backup", "--config", rig.server.config_path, TARGET)


def backup(rig: Rig, znodes: int) -> None:
    """Backs up N znodes. The floor compresses and uploads the server's files, and restarts the server, which checks them."""
    bucket = serve(rig, znodes)
    bucket.measure(lambda: back_up(rig))
    rig.floor(bucket.upload_files, lambda: rig.server.restart(kill=True))


def measure_download(rig: Rig, znodes: int, *command: str) -> None:
    bucket = serve(rig, znodes)
    back_up(rig)
    bucket.measure(lambda: rig.paddock(*command))
    bucket.upload_files()
    rig.floor(lambda: (rig.folder / "plain").write_bytes(bucket.download_files()), lambda: rig.server.restart(kill=True))


def verify(rig: Rig, znodes: int) -> None:
    """Verifies a backup of N znodes. The floor downloads and decompresses the server's files, and restarts the server."""
    measure_download(rig, znodes, "backup", "verify", TARGET)


def restore(rig: Rig, znodes: int) -> None:
    """Restores a backup of N znodes. The floor downloads and decompresses the server's files, and restarts the server."""
    measure_download(rig, znodes, "restore", TARGET, "--data-dir", "restored")


def list_backups(rig: Rig, backups: int) -> None:
    """Lists N backups. The floor is a one-shot get, one listing, and a small download for each backup."""
    bucket = serve(rig, 1000)
    for _ in range(backups):
        back_up(rig)
    bucket.measure(lambda: rig.paddock("backup", "list", TARGET))
    smallest = min(bucket.objects, key=lambda name: len(bucket.objects[name]))
    rig.floor(lambda: rig.shell("get", "/"), lambda: [bucket.request("GET", name) for name in ["?prefix=zk", *[smallest] * backups]])


def archive(rig: Rig, writes: int) -> None:
    """N writes, until the archive has them. The floor makes the writes, and compresses and uploads their log."""
    bucket = serve(rig, 0)
    client = rig.connect()
    floor, archived = (wire.Pipeline(wire.creates(wire.tree(writes, root))) for root in ("/twin", "/copy"))
    rig.floor(lambda: floor.send(client), bucket.upload_files)
    rig.start("archive", "--config", rig.server.config_path, "--interval", "200ms", TARGET)
    wait_for(lambda: "stored a base" in (rig.folder / "commands.log").read_text(), "the base snapshot")
    (progress,) = wait_for(lambda: [name for name in list(bucket.objects) if name.endswith("/progress.json")], "the archive's progress")

    def step() -> None:
        archived.send(client)
        last_zxid = f'"{client.set_data("/copy", b"").mzxid:#x}"'.encode()
        wait_for(lambda: last_zxid in bucket.objects[progress], "the last write in the archive", SECONDS)

    bucket.measure(step)


ROWS = [
    Row("bucket-backup", backup, 1000, 50_000),
    Row("bucket-verify", verify, 1000, 50_000),
    Row("bucket-restore", restore, 1000, 50_000),
    Row("bucket-list", list_backups, 2, 30),
    Row("bucket-archive", archive, 1000, 50_000),
]
