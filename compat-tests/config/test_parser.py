"""The configuration parser compared with ZooKeeper's, on generated files that people could have typed."""
import os
import pathlib
import re
import subprocess

import pytest
from testkit import deps, stage

from . import typed

HERE = pathlib.Path(__file__).resolve().parent
FILES = int(os.environ.get("FILES", "600"))
# The tests of the code build it too. SETTINGS_PRINTER names one that is there.
PRINTER = os.environ.get("SETTINGS_PRINTER") or stage.ROOT / "target" / "debug" / "examples" / "settings"
SECONDS = 600
PATHS = ("dataDir", "dataLogDir")
OFF_BELOW_ONE = ("autopurge.purgeInterval", "maxClientCnxns", "observerMasterPort", "connectToLearnerMasterLimit")


def answers(command, files):
    """For each file what a program prints of it: a dictionary."""
    # The encoding of names of files is that of the locale: a JVM takes it for the path of dataDir.
    done = subprocess.run(
        command,
        input="".join(f"{file.path}\n" for file in files),
        capture_output=True,
        text=True,
        env={**os.environ, "LC_ALL": "C.UTF-8"},
        timeout=SECONDS,
    )
    assert done.returncode == 0, done.stderr[-3000:]
    found = []
    for line in done.stdout.splitlines():
        name, _, value = line.partition("\t")
        if name == "file":
            found.append({})
        else:
            found[-1][name] = normal(name, value)
    assert len(found) == len(files)
    return found


def normal(name, value):
    """A value without what only looks different."""
    if name in PATHS:
        return re.sub("/+", "/", value).rstrip("/")
    if name in OFF_BELOW_ONE and value.startswith("-"):
        return "0"
    # ZooKeeper writes addresses of IPv6 in full, and the weights that no line gives.
    return re.sub(r"\\u000aweight\.\d+=1(?=\\u000a)", "", value.replace("0:0:0:0:0:0:0:1", "::1"))


def differences(java, paddock):
    """The settings that differ where both start. Properties that only one of them keeps have no effect there."""
    common = [name for name in java if name in paddock or not name.startswith("zookeeper.")]
    return {name: (java[name], paddock.get(name)) for name in common if java[name] != paddock.get(name)}


def reason(file, java, paddock):
    """Why the two may differ about a file; None if they must not."""
    texts = (file.encoding, java.get("refused", "starts"), paddock.get("refused", "starts"))
    fitting = (
        text for *patterns, text in REASONS if all(re.search(pattern, found) for pattern, found in zip(patterns, texts, strict=False))
    )
    return next(fitting, None)


# Encoding of the file, what ZooKeeper says, what Paddock says, and the reason.
REASONS = (
    ("utf-16|utf-8-sig", "", "", "byte-order marks and UTF-16 are read"),
    ("", "^serverid .* is not a number", "^starts$", "myid may have blanks and comments, and a standalone server needs none"),
    ("", "^Address unresolved: .* $", "^starts$", "blanks at the end of a server line do not count"),
    ("", "^clientPortAddress is set but clientPort", "^starts$", "clientPortAddress without a client port has no effect"),
    ("", "java.lang.Long.longValue", "^starts$", "ZooKeeper fails on a group with a server that has no line"),
    ("", '^For input string: "2s"$', "^starts$", "autopurge.purgeInterval may have a unit, as in ZooKeeper 3.10"),
    ("", "^starts$", r"myid says \d+, and there is no line", "ZooKeeper refuses this id later in its start"),
    ("", "^starts$", "a server without a client port", "a standalone server without a client port is refused"),
    ("", "^starts$", "=[+-]?\\d+: must be between", "numbers that mean nothing are refused"),
)


@pytest.mark.timeout(3600)  # Cargo may have to wait for another build.
def test_both_parsers_agree_except_for_the_known_differences(tmp_path, seed):
    stage.need("java", "cargo")
    if not os.environ.get("SETTINGS_PRINTER"):
        subprocess.run(["cargo", "build", "-q", "--workspace", "--locked", "--example", "settings"], cwd=stage.ROOT, check=True)
    files = [typed.write(tmp_path, seed, number) for number in range(FILES)]
    java = answers(deps.java_command(deps.DEFAULT_VERSION, str(HERE / "Settings.java"), log_level="OFF"), files)
    paddock = answers([str(PRINTER)], files)
    unexplained = []
    for file, theirs, ours in zip(files, java, paddock, strict=True):
        if "refused" in theirs and "refused" in ours:
            continue
        if "refused" in theirs or "refused" in ours:
            differing = (theirs.get("refused", "starts"), ours.get("refused", "starts"))
        else:
            differing = differences(theirs, ours)
        if differing and not reason(file, theirs, ours):
            unexplained.append(f"{file.path} ({file.encoding}), ZooKeeper and Paddock: {differing}")
    assert not unexplained, "\n".join(unexplained)
