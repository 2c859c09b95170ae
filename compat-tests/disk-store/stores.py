"""Servers with a disk store, and what the cases ask of them and of their files."""
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess

from testkit import Ensemble, run_paddock, servers, stage, wait_for

SECONDS = 120
# Exit codes for a failing disk, and for data that is damaged or cannot be used.
FAILED, REFUSED = 1, 3
# Not for ZooKeeper: with a batch larger than preAllocSize, its padding overwrites a byte of its own log.
SETTINGS = {"preAllocSize": "16"}
PATIENT = {"initLimit": "120", "syncLimit": "40"}


def standalone(folder, settings=None):
    return servers.Server("paddock", folder, SETTINGS | (settings or {}))


def ensemble(folder, kinds="paddock", settings=None):
    return Ensemble(kinds, folder, settings=SETTINGS | PATIENT | (settings or {}))


def paddock(*arguments):
    return run_paddock(*arguments, seconds=10 * SECONDS).stdout


def figure(server, name):
    return int(re.search(rf"^zk_{name}\t(\d+)$", servers.four_letter(server, "mntr", SECONDS), re.MULTILINE)[1])


def last_zxid(server):
    return int(re.search(r"Zxid: (\w+)", servers.four_letter(server, "srvr", SECONDS))[1], 16)


def files(server, kind):
    """The logs or the snapshots by their zxids, oldest first."""
    return dict(sorted((int(path.name.split(".")[1], 16), path) for path in server.data_dir.glob(f"version-2/{kind}.*")))


def generations(server):
    return sorted(server.store_dir.glob("generation.*"))


def verify(server):
    """The zxid of a stopped server's store, and the digest that its records add up to. The log is not read."""
    found = json.loads(paddock("snapshot", "verify", "--json", server.data_dir))
    return int(found["zxid"], 16), int(found["digest"], 16)


def logged_digest(server, zxid):
    log = [path for first, path in files(server, "log").items() if first <= zxid][-1]
    # Not its exit code: a kill may have torn the end of the file.
    command = [stage.paddock_binary(), "log", "print", "--json", "--from", hex(zxid), "--to", hex(zxid), log]
    return int(json.loads(subprocess.run(command, capture_output=True, timeout=SECONDS).stdout.splitlines()[0])["digest"], 16)


def take_snapshot(server):
    paddock("snapshot", "take", "--config", server.config_path)


def purge(server):
    paddock("purge", "--config", server.config_path, "-n", "3")


def purge_all_snapshots(server, ledger):
    """Goes on until only the store has the beginning of the history. Each start begins a log file."""
    # A purge keeps as much log as a snapshot has bytes, so a larger tree needs more writes.
    for writes in [40] * 10 + [800] * 20:
        ledger.write(server.restart(), writes)
        purge(server)
        if not files(server, "snapshot"):
            return
    raise AssertionError(f"the log is not purged: {files(server, 'log')}")


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target)


def record(server: servers.Server, listing: dict) -> None:
    """Copies a stopped server's data and its `listing` to the folder RECORD, which `tests/released/make` sets."""
    folder = pathlib.Path(os.environ.get("RECORD") or server.folder / "record")
    shutil.copytree(server.data_dir, folder / "data", ignore=shutil.ignore_patterns("*.lock"))
    (folder / "listing.json").write_text(json.dumps(listing))


def contents(folder):
    """A checksum of each file but the locks, which name the last process, and the findings, which record why it exited."""
    files = (path for path in folder.rglob("*") if path.is_file() and path.suffix != ".lock" and not path.match("paddock.findings*"))
    return {path: hashlib.sha1(path.read_bytes()).digest() for path in files}


def comes_up(server):
    """Starts a server with an empty log of messages. Returns whether it serves; otherwise it has ended."""
    server.log_path.unlink(missing_ok=True)
    server.launch()
    return wait_for(lambda: "serves" if server.serves(1) else not server.running(), "the service or the end", SECONDS) == "serves"


def expect_end(server, *texts, codes=(FAILED, REFUSED)):
    ended, said = server.wait_end(SECONDS), server.log_text()
    missing = [text for text in texts if str(text) not in said]
    assert ended in codes and not missing and "panic" not in said, f"ended with {ended}, without {missing}\n{server.log_tail()}"


def expect_refusal(server, *texts, code=REFUSED):
    """The start ends with these texts, and changes nothing."""
    before = contents(server.data_dir) | contents(server.store_dir)
    assert not comes_up(server), f"it serves instead of saying {texts}"
    expect_end(server, *texts, codes=[code])
    changed = before.items() ^ (contents(server.data_dir) | contents(server.store_dir)).items()
    assert not changed, f"a refused start changed {sorted({str(path) for path, _ in changed})}"
