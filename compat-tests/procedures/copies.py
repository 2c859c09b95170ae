"""Finds the copies of writes in data directories, backups and archives, without trusting any report of Paddock."""
import gzip
import os
import pathlib

from testkit import wait_for

from . import writes


def reraise(error):
    raise error


def contents(folder):
    for parent, _, names in os.walk(folder, onerror=reraise) if folder.exists() else ():
        is_timeline = os.path.basename(parent).startswith("line-")
        # The log of a timeline cannot be restored without a base snapshot.
        if is_timeline and not any(name.startswith("base.") and name.endswith(".json") for name in names):
            continue
        for path in (pathlib.Path(parent, name) for name in names if not name.startswith((".", "paddock."))):
            yield gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()


def find(paths, *folders):
    """Those of `paths` whose value is below one of the folders. The search starts again if a file is moved or deleted meanwhile."""
    def search():
        # Values are random, so the compression of the disk store leaves their middle unchanged.
        missing = {path: writes.value(path)[32:48] for path in paths}
        for data in (data for folder in folders for data in contents(folder)):
            missing = {path: sample for path, sample in missing.items() if sample not in data}
            if not missing:
                break
        return [set(paths) - missing.keys()]
    return wait_for(search, "an undisturbed search of the files", errors=(FileNotFoundError,))[0]
