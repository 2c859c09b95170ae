"""Starts both kinds of server on copies of one data directory: they must read the same tree from it, down to every zxid and digest."""
import shutil

import census
import compare
import player
import servers

START_SECONDS = 60
READ_ONLY = 0o400
SOURCE = "the tree read from disk"


def disagreements(pair, work):
    """Stops the servers of a pair; one text for every way in which two servers differ on one of the directories."""
    # A disk store replays only what it has not flushed, which may be nothing. So the digests of the writer are compared too.
    written = [digests_of(server) for server in pair.servers]
    # A disk store that is stopped leaves nothing to replay.
    pair.both(lambda server: server.kill() if server.store_dir.exists() else server.stop())
    texts = []
    for origin, digests in zip(pair.servers, written, strict=True):
        readers = [reader(kind, origin, work / f"{origin.kind}-read-by-{kind}-{index}") for index, kind in enumerate(pair.kinds)]
        left, right = [read(server) for server in readers]
        texts += judge(origin.kind, pair.kinds, digests, left, right)
    shutil.rmtree(work, ignore_errors=True)
    return texts


def reader(kind, origin, folder):
    """A server that is about to start on a copy of the directory of `origin`."""
    settings = {key: value for key, value in origin.settings.items() if key not in ("dataDir", "clientPort")}
    server = servers.Server(kind, folder, settings=settings, properties=origin.properties, version=origin.version)
    shutil.copytree(origin.data_dir, server.data_dir, ignore=shutil.ignore_patterns("paddock.lock"))
    # As after a restore by careful hands: what is there can be read, and only the folder can be written.
    for file in (server.data_dir / "version-2").iterdir():
        file.chmod(READ_ONLY)
    return server


def digests_of(server):
    return dict(line.split(": ", 1) for line in servers.four_letter(server, "hash").splitlines() if ": " in line)


def read(server):
    """(tree, digests by zxid, number of mismatches) of a server that is started for it."""
    with server:
        control = player.Control((server.host, server.port), True)
        link = control.open()
        tree = census.census(link)
        control.end(link)
        digests = digests_of(server)
        mntr = dict(line.split("\t", 1) for line in servers.four_letter(server, "mntr").splitlines() if "\t" in line)
    return tree, digests, mntr["zk_digest_mismatches_count"]


def judge(origin, kinds, written, left, right):
    record = [[{"source": SOURCE, "frames": {"tree": tree}}] for tree, _, _ in (left, right)]
    found = compare.different(*record)
    if found:
        yield compare.describe(f"written by {origin}", found, kinds)
    lists = (written, left[1], right[1])
    common = left[1].keys() & right[1].keys() or written.keys() & (left[1].keys() | right[1].keys())
    wrong = sorted(zxid for zxid in left[1].keys() | right[1].keys() if len({one[zxid] for one in lists if zxid in one}) > 1)
    if wrong or not common:
        yield f"written by {origin}: {len(common)} digests in common, other ones at zxids {wrong[:5]}"
    if origin == "paddock" and (left[2], right[2]) != ("0", "0"):
        yield f"written by paddock: digest mismatches {left[2]} and {right[2]}"
