"""Paddock's offline tools beside ZooKeeper's own, on the files of three servers.

The files are of ZooKeeper 3.8 and 3.9 and of Paddock, with snapshots in all three forms. ZooKeeper's tools are the classes of its jar, run
in one JVM. What may differ is in DIFFERENCES.
"""

import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest
from testkit import Server, deps, run_paddock, stage, zk

from . import files

HERE = pathlib.Path(__file__).resolve().parent
SECONDS = 60
# A zone with a summer time, and with a name of its own in Java and in the database of time zones.
ENVIRONMENT = {**os.environ, "LC_ALL": "C.UTF-8", "TZ": "Europe/Berlin"}
PACKAGE = "org.apache.zookeeper.server."
WRITERS = (("java", "3.9.6"), ("java", "3.8.7"), ("paddock", deps.DEFAULT_VERSION))


def blocks(text):
    """Znodes and sessions have the order of a hash table in Java and that of the file here."""
    head, _, rest = text.partition("----\n")
    znodes, _, sessions = rest.rpartition("----\nSession Details")
    return head, sorted(znodes.split("----\n")), sorted(sessions.splitlines())


def tree(text):
    """Siblings have the order of a hash table in Java and are sorted here; inode numbers follow it, and the time is that of the call."""

    def node(value):
        first, *rest = value if isinstance(value, list) else [value]
        return {**first, "ino": 0}, sorted((node(child) for child in rest), key=lambda child: child[0]["name"])

    head = json.loads(text)
    return head[:2], {**head[2], "timestamp": 0}, node(head[3])


def summary(text):
    """Siblings have the order of a hash table in Java and are sorted here."""
    return sorted(re.sub(r"\n(?:--)*   ", " ", text).splitlines())


def seconds(text):
    """The time that a step took."""
    return re.sub(r"in \d+\.\d+ seconds", "in N seconds", text)


# ZooKeeper's class, the command here, and the function that removes what may differ; its docstring has the reason.
DIFFERENCES = {
    "persistence.TxnLogToolkit": (("log", "toolkit"), str),
    "SnapshotFormatter": (("snapshot", "toolkit"), blocks),
    "SnapshotFormatter -json": (("snapshot", "toolkit"), tree),
    "SnapshotRecursiveSummary": (("snapshot", "recursive-summary"), summary),
    "SnapshotComparer": (("snapshot", "comparer"), seconds),
}


class Call:
    """One call of a tool, here and there."""

    def __init__(self, tool, arguments, typed=""):
        self.tool, self.typed = tool, typed
        self.arguments = [str(argument) for argument in arguments]
        self.output = None

    @property
    def title(self):
        return " ".join([self.tool, *("/".join(pathlib.Path(item).parts[-4:]) for item in self.arguments)])

    def java_line(self, output):
        self.output = output
        typed = self.typed.replace("\n", "\\n")
        return "\t".join([str(output), typed, PACKAGE + self.tool.split()[0], *self.arguments]) + "\n"

    def compare(self):
        command, comparable = DIFFERENCES[self.tool]
        done = run(*command, *self.arguments, typed=self.typed)
        theirs, ours = self.output.read_bytes().decode(errors="replace"), done.stdout.decode(errors="replace")
        # Since Java 20, a narrow no-break space precedes AM and PM. Paddock prints an ordinary space, as older versions do.
        theirs = re.sub(r"(?<=\d)\u202f(?=[AP]M)", " ", theirs)
        if done.returncode != 0 or comparable(theirs) != comparable(ours):
            ours_file = self.output.with_suffix(".ours")
            ours_file.write_text(ours)
            said = done.stderr.decode(errors="replace")[-500:]
            raise AssertionError(f"{self.title}: exit status {done.returncode}; diff {self.output} {ours_file}\n{said}")


def run(*arguments, typed=""):
    command = [str(stage.paddock_binary()), *(str(argument) for argument in arguments)]
    return subprocess.run(command, input=typed.encode(), capture_output=True, env=ENVIRONMENT, timeout=SECONDS)


def calls(folder):
    """All tools on the files of one server."""
    logs = sorted(folder.glob("log.*"))
    snapshots = sorted(folder.glob("snapshot.*"), key=lambda path: int(path.name.split(".")[1], 16))
    yield from (Call("persistence.TxnLogToolkit", [log]) for log in logs)
    for snapshot in snapshots:
        yield Call("SnapshotFormatter", [snapshot])
        yield Call("SnapshotFormatter", ["-d", snapshot])
        yield Call("SnapshotFormatter -json", ["-json", snapshot])
        yield from (Call("SnapshotRecursiveSummary", [snapshot, top, depth]) for top, depth in (("/", 0), ("/", 1), ("/zookeeper", 2)))
    for left, right in itertools.pairwise(snapshots):
        yield Call("SnapshotComparer", ["-l", left, "-r", right, "-b", "0", "-n", "0"])
        yield Call("SnapshotComparer", ["--left", right, "--right", left, "-b", "50", "-n", "3", "-d"])
        yield Call("SnapshotComparer", ["-i", "-l", left, "-r", right, "-b", "5", "-n", "1"], "\n2\n/plain/acl\n/no\n-1\nx\n" + "\n" * 60)
    yield from log_changes(logs[0])


def log_changes(log):
    """New files made of a log, and a log with a wrong checksum."""
    damaged = log.parent.parent / "damaged"
    bytes_ = bytearray(log.read_bytes())
    bytes_[16 + 7] ^= 1
    damaged.write_bytes(bytes_)
    yield Call("persistence.TxnLogToolkit", [damaged])
    yield Call("persistence.TxnLogToolkit", ["-r", "-y", damaged])
    yield Call("persistence.TxnLogToolkit", ["-c", "-z", "0x20", log])


def java(work, folder_calls):
    """Runs all calls in one JVM, and moves the files away that they make."""
    outputs = work / "java"
    outputs.mkdir()
    lines = [call.java_line(outputs / f"{number}.txt") for number, call in enumerate(folder_calls)]
    command = deps.java_command(deps.DEFAULT_VERSION, str(HERE / "Tools.java"), log_level="OFF")
    subprocess.run(command, input="".join(lines).encode(), env=ENVIRONMENT, check=True, stdout=subprocess.DEVNULL)
    made = [path for pattern in ("*.fixed", "*.chopped*") for path in work.rglob(pattern)]
    for path in made:
        path.rename(path.with_name(f"java-{path.name}"))
    return made


@pytest.fixture(scope="module")
def work(tmp_path_factory):
    return tmp_path_factory.mktemp("files")


@pytest.fixture(scope="module")
def folders(work, seed):
    """The version-2 directory of each of WRITERS."""
    def write(kind, version):
        return files.write(kind, version, work / f"{kind}{version}", seed)

    with concurrent.futures.ThreadPoolExecutor(len(WRITERS)) as pool:
        return list(pool.map(lambda writer: write(*writer), WRITERS))


def test_the_tools_print_and_write_the_same_as_zookeepers(work, folders):
    all_calls = [call for folder in folders for call in calls(folder)]
    made = java(work, all_calls)
    for call in all_calls:
        call.compare()
    assert made
    for path in made:
        # ZooKeeper fills the rest of a new log with zeros.
        is_same = path.with_name(f"java-{path.name}").read_bytes().rstrip(b"\0") == path.read_bytes().rstrip(b"\0")
        assert is_same, f"{path} differs from java-{path.name}"


@pytest.mark.parametrize(("form", "suffix"), [("plain", ""), ("gz", ".gz"), ("snappy", ".snappy")])
def test_a_converted_snapshot_has_the_same_tree(tmp_path, folders, form, suffix):
    for folder in folders:
        for snapshot in folder.glob("snapshot.*"):
            target = tmp_path / f"{folder.parent.parent.name}-{snapshot.name}"
            target.mkdir()
            run_paddock("snapshot", "convert", snapshot, "--to", form, "--output", target)
            new = target / (".".join(snapshot.name.split(".")[:2]) + suffix)
            run_paddock("snapshot", "verify", new)
            run_paddock("snapshot", "compare", snapshot, new)


def test_both_servers_start_after_the_repair_of_a_corrupt_log(tmp_path, folders):
    data = tmp_path / "data"
    shutil.copytree(folders[0].parent, data)
    log = min((data / "version-2").glob("log.*"), key=lambda path: int(path.name.split(".")[1], 16))
    newest = max((data / "version-2").glob("log.*"), key=lambda path: int(path.name.split(".")[1], 16))
    for snapshot in (data / "version-2").glob("snapshot.*"):
        if snapshot.name != "snapshot.0":
            snapshot.unlink()
    for path in (log, newest):
        content = bytearray(path.read_bytes())
        content[16 + 12 + 20] ^= 8
        path.write_bytes(content)
    run_paddock("repair", data, code=1)
    run_paddock("repair", data, "--yes")
    # Without extended types ZooKeeper drops the TTL znodes of the log, and writes a snapshot of a wrong tree.
    for kind, properties in (("java", ["zookeeper.extendedTypesEnabled=true"]), ("paddock", [])):
        with Server(kind, data.parent / kind, {"dataDir": str(data), "extendedTypesEnabled": "true"}, properties) as server:
            server.stop()


def test_logs_are_verified_in_zxid_order(server):
    for _ in range(3):
        with zk.Client(server.host, server.port) as client:
            for _ in range(8):
                client.set_data("/", b"")
        server.restart()
    logs = sorted(server.data_dir.glob("version-2/log.*"))
    assert [log.name for log in logs] == ["log.1", "log.15", "log.b"]
    run_paddock("log", "verify", *logs, code=0)
    assert "transactions are missing" in run_paddock("log", "verify", *logs[:2], code=1).stdout
    assert "the files overlap" in run_paddock("log", "verify", logs[0], logs[0], code=1).stdout
