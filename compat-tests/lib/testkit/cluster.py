"""An ensemble with short ticks whose members each have a program and a store, and what the cases expect of members."""
import hashlib
import http.client
import re
import shlex
import subprocess
import time

from . import Ensemble, disconnects, disks, retry, servers, stage, sync, wait_for, zk

SECONDS = 60
# Several elections long: a member that has a vote it should not have shows it in this time.
QUIET_SECONDS = 2
IN_FLIGHT = 64
SETTINGS = {"tickTime": "200", "initLimit": "15", "syncLimit": "10", "maxSessionTimeout": "60000", "preAllocSize": "256"}
# What a waiting member may write.
NOTES = ("paddock.lock", "paddock.waiting", "paddock.waiting-loss", "paddock.findings", "paddock.findings-private", "paddock.repairs")
MAY_BE_MISSING = r"acknowledged writes after 0x\w+ may be missing"


def program(store):
    return stage.disk_store_binary() if store == "disk" else stage.paddock_binary()


def use_store(server, store):
    server.program = program(store)
    # Without a cache each read meets the store's files.
    server.settings.update({"paddock.store": store, "paddock.storeCache": "0" if store == "disk" else None})


class Cluster(Ensemble):
    """Kills its servers at the end of a `with` block. The last `observers` of them have no vote. A single server is standalone."""

    def __init__(self, folder, store="memory", kinds=("paddock",) * 3, settings=None, observers=0):
        self.voters = len(kinds) - observers
        super().__init__(list(kinds), folder, settings=SETTINGS | (settings or {}))
        for sid, server in self.servers.items():
            server.sid = sid
            if server.kind == "paddock":
                use_store(server, store)
                server.settings.update({"admin.enableServer": "true", "admin.serverPort": servers.free_port()})

    def lines(self, sid):
        lines = super().lines(sid).items() if len(self.ports) > 1 else ()
        return {key: line + (":observer" if other > self.voters else "") for other, (key, line) in enumerate(lines, 1)}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        kill(*self.all)

    @property
    def all(self):
        return list(self.servers.values())

    def started(self):
        """Starts all members. Returns them, the leader first and the others by their ids."""
        start(*self.all)
        return self.leader_first(self.all)

    def leader_first(self, members):
        leader = self.leader(SECONDS)
        return sorted(members, key=lambda server: server.sid != leader)


def launch(*members):
    for server in members:
        server.launch()


def start(*members):
    launch(*members)
    serving(*members)


def serving(*members):
    """Waits until they serve; none may end meanwhile."""
    for server in members:
        server.wait_serving(SECONDS)


def stop(*members):
    for server in members:
        server.stop()


def kill(*members):
    for server in members:
        server.kill()


def insist(server, action):
    """Calls `action` with a client that has seen all writes, again after a timeout, an election or a restart.

    Any other closed connection fails the test. A later attempt resumes the session, so an expiry fails the test too."""
    resumed = {}

    def attempt():
        assert server.running(), f"the server has ended with {server.process.returncode}\n{server.log_tail()}"
        try:
            with disconnects.explained(server), zk.Client(server.host, server.port, seconds=10, **resumed) as client:
                resumed["session"] = client.session
                sync(client)
                result = action(client)
                # The close can take effect although its response is lost.
                resumed.clear()
                return [result]
        except (OSError, zk.Closed):
            return None
    # Waiting for a server that is still starting is not a retry.
    wait_for(lambda: server.serves(1) or not server.running(), f"the service of {server.folder}", SECONDS)
    return retry(attempt, f"an answer of {server.folder}", SECONDS)[0]


def pipelined(client, code, bodies):
    replies = []
    for first in range(0, len(bodies), IN_FLIGHT):
        xids = [client.submit(code, body) for body in bodies[first:first + IN_FLIGHT]]
        replies += [client.receive() for _ in xids]
    return replies


def values(prefix, count, size=100):
    """Paths with data that cannot be compressed, and that is found in files."""
    return {f"/{prefix}-{number}": hashlib.shake_128(f"{prefix}{number}".encode()).digest(size) for number in range(count)}


def create(server, wanted):
    """Creates these znodes, and returns them."""
    bodies = [zk.create_body(path, data) for path, data in wanted.items()]
    errors = {reply.error for reply in insist(server, lambda client: pipelined(client, zk.CREATE, bodies))}
    assert errors <= {0, zk.NODE_EXISTS}, errors
    return wanted


def read(server, paths):
    """The data of those that exist."""
    replies = insist(server, lambda client: pipelined(client, zk.GET_DATA, [zk.buffer(path) + b"\0" for path in paths]))
    return {path: reply.body.buffer() for path, reply in zip(paths, replies, strict=True) if reply.error != zk.NO_NODE}


def expect_values(wanted, *members):
    for server in members:
        found = read(server, list(wanted))
        lost, wrong = wanted.keys() - found.keys(), [path for path in found if found[path] != wanted[path]]
        assert not lost and not wrong, f"{server.folder}: of {len(wanted)} acknowledged writes {len(lost)} are lost; wrong are {wrong}"


def in_step(*members):
    for server in members:
        read(server, [])


def await_logged(written, *members):
    """Waits until the writes are durable on these members. Call it before a test copies, corrupts or relies on one member's log.

    Any quorum can commit a write, so a member, even the leader, may serve the write before its own fsync has completed."""
    *_, last = written.values()
    for server in members:
        zxid = wait_for(lambda server=server: disks.logged_zxid(server, last), "the last write in the log")
        if server.settings.get("forceSync") != "no":
            wait_for(lambda server=server, zxid=zxid: disks.synced_zxid(server) >= zxid, "the fsync of the last write")


def expect_vote(cluster, member):
    """The member is one of a bare quorum that elects a leader and writes. Afterwards only that quorum runs."""
    others = [server for server in cluster.all if server is not member][:cluster.voters // 2]
    in_step(member)
    stop(*cluster.all)
    start(member, *others)
    expect_values(create(member, values("with-its-vote", 1)), *others)


def expect_no_service(*members, seconds=QUIET_SECONDS):
    """They run, and do not serve."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for server in members:
            assert server.running(), f"member {server.sid} has ended with {server.process.returncode}\n{server.log_tail()}"
            assert not server.serves(1), f"member {server.sid} serves\n{server.log_tail()}"
        time.sleep(0.1)


def command(server, *arguments):
    line = [server.program, *arguments]
    return subprocess.run(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS)


def succeed(server, *arguments):
    done = command(server, *arguments)
    assert done.returncode == 0, f"{arguments} ended with {done.returncode}: {done.stdout}"
    return done.stdout


def get(server, path):
    """Status and text from the AdminServer; no status while its port is not open yet."""
    link = http.client.HTTPConnection(server.host, server.settings["admin.serverPort"], timeout=SECONDS)
    try:
        link.request("GET", path)
        answer = link.getresponse()
        return answer.status, answer.read().decode()
    except ConnectionRefusedError:
        return None, ""
    finally:
        link.close()


def waiting_line(server):
    try:
        return (server.data_dir / "paddock.waiting").read_text().strip()
    except FileNotFoundError:
        return ""


def expect_waiting(server, reason, *awaited):
    """Log, `paddock status` and /health/ready have the same line, which names the awaited members; the metrics have the reason."""
    ids = ", ".join(str(sid) for sid in sorted(other.sid for other in awaited))

    def missing():
        line = waiting_line(server)
        if not line or (ids and not re.search(rf"waits for members? {ids}\b(?!, \d)", line)):
            return f"a line that names [{ids}]: {line!r}"
        status, (code, ready) = command(server, "status", server.config_path), get(server, "/health/ready")
        if status.returncode != 1 or code != 503:
            return f"a failure of status ({status.returncode}) and of the probe ({code})"
        told = {"log": server.log_text(), "status": status.stdout, "probe": ready}
        if silent := [place for place, text in told.items() if line not in text]:
            return f"{line!r} in {silent}"
        gauge = f'paddock_waiting{{reason="{reason}",}} 1'
        return None if gauge in get(server, "/metrics")[1] else f"{gauge}, for {line!r}"

    # The line changes as the member hears of the others.
    deadline = time.monotonic() + SECONDS / 3
    while what := missing():
        assert time.monotonic() < deadline, f"member {server.sid} lacks {what}\n{server.log_tail()}"
        time.sleep(0.2)


def give_up(server):
    """Runs the command that a waiting member prints. Without the consent to a loss it only names the loss that the line names."""
    line = waiting_line(server)
    name, *arguments = shlex.split(re.search(r"`(.*? --give-up)`", line)[1])
    assert name == "paddock", line
    for consent in ([], ["--yes"]):
        shown = command(server, *arguments, *consent)
        assert shown.returncode != 0 and not (server.data_dir / "paddock.accept-loss").exists(), shown
        assert line.split("That gives up ")[1] in " ".join(shown.stdout.split()), (line, shown.stdout)
    succeed(server, *arguments, "--yes", "--accept-loss")


def expect_ready(server):
    wait_for(lambda: not waiting_line(server) and get(server, "/health/ready")[0] == 200, f"the end of member {server.sid}'s waiting")


def contents(folder):
    """The checksum of each file below a folder."""
    files = (path for path in folder.rglob("*") if path.is_file() and path.name not in NOTES)
    return {str(path.relative_to(folder)): hashlib.sha1(path.read_bytes()).hexdigest() for path in files}


def expect_contents(folder, before):
    changed = sorted({name for name, _ in before.items() ^ contents(folder).items()})
    assert not changed, f"in {folder} these files have changed: {changed}"


def expect_kept(folder, before):
    """Logs and snapshots of `before` are in the folder, as they were."""
    now = contents(folder)
    changed = [name for name, checksum in before.items() if name.startswith(("log.", "snapshot.")) and now.get(name) != checksum]
    assert not changed, f"{folder} lacks {changed}, or has other bytes"
