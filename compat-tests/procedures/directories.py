"""What operators, their tools and their disks do to the directories of a member."""
import functools
import os
import re
import shutil
import subprocess
import time

from testkit import cluster, debian, deps, disks, wait_for

from . import writes
from .machines import JVM

OLD_SECONDS = 10 * 24 * 3600
HOLE_BYTES = 512
EPOCH_FILES = ("acceptedEpoch", "currentEpoch")


@functools.cache
def rsync_environment():
    if shutil.which("rsync"):
        return None
    return debian.environment(debian.unpacked("rsync", "rsync", "libpopt0", "libxxhash0"))


def run(*command, may_fail=False):
    environment = rsync_environment() if command[0] == "rsync" else None
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=cluster.SECONDS)
    assert may_fail or done.returncode == 0, f"{command} ended with {done.returncode}: {done.stdout}{done.stderr}"


def transfer(tool, source, target, is_live=False):
    """Makes the directory `target`. The tools report files of a running server that change or vanish, and backup jobs ignore that."""
    target.parent.mkdir(parents=True, exist_ok=True)
    if tool == "tar":
        archive = target.with_name(f"{target.name}.tar")
        run("tar", "-cf", archive, "-C", source, ".", may_fail=is_live)
        target.mkdir()
        run("tar", "-xf", archive, "-C", target)
        archive.unlink()
    elif tool == "rsync":
        run("rsync", "-a", f"{source}/", target, may_fail=is_live)
    else:
        run(*tool.split(), source, target, may_fail=is_live)


def copy(machine, tool, folder):
    for part, directory in machine.directories.items():
        transfer(tool, directory, folder / part, is_live=machine.is_up)


def history_files(directory):
    return sorted(path for kind in ("log", "snapshot") for path in directory.glob(f"version-2/{kind}.*"))


def put_back(machine, folder, tool, way):
    for part, directory in machine.directories.items():
        source, files = folder / part, directory / "version-2"
        if way == "whole":
            shutil.rmtree(directory)
            transfer(tool, source, directory)
            continue
        if way != "files over":
            shutil.rmtree(files, ignore_errors=True)
        if way == "version-2":
            transfer(tool, source / "version-2", files)
        elif found := history_files(source):
            files.mkdir(exist_ok=True)
            run(*{"rsync": ("rsync", "-a"), "cp -r": ("cp",)}.get(tool, ("cp", "-a")), *found, files)
    machine.write_id()


def wipe(machine, what):
    for directory in machine.directories.values():
        shutil.rmtree(directory if what == "everything" else directory / "version-2", ignore_errors=True)
    machine.write_id()


def purge(machine):
    if machine.kind == "paddock":
        cluster.succeed(machine, "purge", "--config", machine.config_path, "-n", "3")
    else:
        arguments = ("org.apache.zookeeper.server.PurgeTxnLog", machine.log_dir, machine.data_dir, "-n", "3")
        run(*deps.java_command(machine.version, *arguments, jvm=JVM))


def age(machine):
    """Ten days pass without a write."""
    then = time.time() - OLD_SECONDS
    run("find", *machine.directories.values(), "-type", "f", "-exec", "touch", "-c", "-d", f"@{then:.0f}", "{}", "+", may_fail=True)


def has_young_snapshot(machine):
    snapshots = machine.data_dir.glob("version-2/snapshot.*")
    try:
        return any(path.stat().st_mtime > time.time() - OLD_SECONDS / 2 for path in snapshots if path.suffix != ".tmp")
    except FileNotFoundError:
        return False


def delete_old(machine, where):
    roots = [directory if where == "everything" else directory / "version-2" for directory in machine.directories.values()]
    run("find", *roots, "-type", "f", "-mtime", "+7", "!", "-name", "myid", "-delete", may_fail=True)


def move(machine, tool):
    moved = [directory.with_name(f"{directory.name}+") for directory in machine.directories.values()]
    for old, new in zip(machine.directories.values(), moved, strict=True):
        transfer(tool, old, new)
        shutil.rmtree(old, ignore_errors=True)
    machine.set_directories(*moved)


def split_or_join(machine):
    """Moves the logs to a dataLogDir of their own, or back to dataDir."""
    old = machine.log_dir
    new = machine.folder / "log" if old == machine.data_dir else machine.data_dir
    (new / "version-2").mkdir(parents=True, exist_ok=True)
    for path in old.glob("version-2/log.*"):
        path.rename(new / "version-2" / path.name)
    if new == machine.data_dir:
        shutil.rmtree(old)
    machine.set_directories(machine.data_dir, None if new == machine.data_dir else new)


def raise_epochs(machines, margin):
    """Writes the highest epoch of all, plus a margin, into each epoch file."""
    paths = [path for machine in machines for name in EPOCH_FILES if (path := machine.data_dir / "version-2" / name).exists()]
    highest = max((int(path.read_text()) for path in paths), default=0)
    for path in paths:
        path.write_text(str(highest + margin))


def logs(machine):
    """Those with a txn, oldest first."""
    found = [path for path in machine.log_dir.glob("version-2/log.*") if disks.used(path) > disks.LOG_HEADER_BYTES]
    return sorted(found, key=lambda path: int(path.suffix[1:], 16))


def find_write(machine, batch):
    """The log with the second write of a batch, and the offset of its data; None if the member has it in no log."""
    value = writes.value(writes.path(batch, 1))
    return next(((path, offset) for path in logs(machine) if (offset := path.read_bytes().find(value)) >= 0), None)


def rot(path, offset):
    """More than one bit, so that no checksum can correct it."""
    disks.overwrite(path, offset, b"rotten")


def unwrite(path, offset, shape):
    """What a power cut leaves of writes that were never synced: a sector of zeros, or a short file."""
    if shape == "hole":
        disks.overwrite(path, offset, bytes(HOLE_BYTES))
    else:
        os.truncate(path, offset)


def stored_writes(machine):
    """The writes in the logs and snapshots in or below the member's directories."""
    files = [file for directory in machine.directories.values() for kind in ("log", "snapshot") for file in directory.rglob(f"{kind}.*")]
    return {path.decode() for file in files for path in re.findall(rb"/batch-\d+-\d{3}", file.read_bytes())}


def has_any(machine, paths):
    return not stored_writes(machine).isdisjoint(paths)


def await_write(machines, path):
    """Waits until the files of these members have a write.

    In ZooKeeper and in Paddock a member may apply what a quorum of others has logged before it logs it itself. A kill in between, and a
    step that erases the others, would lose the write in one play and not in its control.
    """
    wait_for(lambda: all(has_any(machine, [path]) for machine in machines), f"{path} in all files", writes.SECONDS, errors=(OSError,))
