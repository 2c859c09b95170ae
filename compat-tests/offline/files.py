"""Data directories of Java 3.8, Java 3.9 and the server under test, each with snapshots in all three forms."""
import random

from testkit import Server, zk
from testkit.script_helpers import workload

CODECS = ("", "gz", "snappy", "")
TRAFFIC = 300
# Names and data that spoil the output of a careless tool.
ODD_NAMES = ("a,b", "per%cent", "brace}", "quote'\"", "back\\slash", "ünï", "日本")


def write(kind, version, folder, seed):
    """Fills the folder. Returns the path of version-2."""
    rng = random.Random(f"{seed} {kind} {version}")
    for run, codec in enumerate(CODECS):
        settings = {"preAllocSize": "64", "snapshot.compression.method": codec or None, "extendedTypesEnabled": "true"}
        properties = [f"zookeeper.{name}={value}" for name, value in settings.items() if value and kind == "java"]
        server = Server(kind, folder, settings if kind == "paddock" else {}, properties, version, clean=run == 0)
        with server:
            # A start writes a snapshot of what the run before left.
            fill(server, f"part-{run}" if run else "plain", rng)
            server.stop()
    return server.data_dir / "version-2"


def fill(server, tag, rng):
    client = workload.connect(server)
    work = workload.Workload(client, tag, rng)
    if tag == "plain":
        work.every_kind(workload.connect(server))
        client.create("/odd")
        for name in ODD_NAMES:
            client.create(f"/odd/{name}", f"{name}\tTAB\nLINE\x1b[31mRED\r\x07".encode())
    work.traffic(TRAFFIC)
    client.create(f"/{tag}/last", flags=zk.EPHEMERAL)
    client.abandon()
