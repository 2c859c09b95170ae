"""What happens to the deployment: every month, and in certain months of each year."""
import contextlib
import json
import re
import shutil

from testkit import cluster, fetch, four_letter, stage, zk
from testkit.archiver import SUPER_USER
from testkit.clocks import DAY, HOUR, MINUTE, iso

from . import checks, ledger
from .credentials import replace
from .deployment import ROLE

# As after a boot with the hardware clock in local time.
SERVER_CLOCK_ERROR = 9 * HOUR
# More than a month, so that the wrong time is still in the future in the next month.
OPERATOR_CLOCK_ERROR = 35 * DAY
OUTAGE = 20 * MINUTE
WRITE_FAILURES = 'failures_total{task="write"}'
COUNTER_MAX = 0xFFFF_FFFE
# More than the recording client writes while the archiver starts a timeline.
ZXIDS_LEFT = 2000
# The digest and the zxid at the end of a snapshot, with their checksums.
OPTIONAL_SECTIONS_BYTES = 54


def restart_server(deployment, server, kill):
    server.restart(kill=kill)
    deployment.wait_for_ensemble()


def transfer_leadership(deployment):
    before = deployment.leader()
    deployment.run("transfer-leader", "--admin-server", deployment.urls("admin.serverPort"))
    deployment.wait_for_ensemble()
    assert deployment.leader() is not before


def reconnect_clients(deployment):
    """An open connection would hide outdated credentials."""
    def sessions():
        return {session for server in deployment.servers for session in re.findall(r"sid=(\w+)", four_letter(server, "cons"))}

    deployment.wait_for(lambda: len(sessions()) == len(deployment.agents) + 1, "a connection of each agent and of the recording client")
    before = sessions()
    for server in deployment.servers:
        status, body = fetch(server.settings["admin.serverPort"], "/commands/shed_connections", f"digest {SUPER_USER}", "POST",
                             json.dumps({"percentage": 100}), tls=deployment.credentials.context)
        assert status == 200, body
    deployment.wait_for(lambda: sessions() >= before, "the reconnection of the agents and of the recording client")


def switch_master(deployment):
    master = deployment.master()
    (standby,) = (agent for agent in deployment.agents if agent is not master)
    deployment.run("agent", "switch", ROLE, "--to", standby.name, "--config", deployment.operator_config)
    deployment.wait_for(standby.is_master, f"the promotion of {standby.name}")


def roll_over(month):
    """Skips nearly all zxids of the epoch with a prepared snapshot, and lets clients use the rest.

    An ensemble starts every epoch at zero, so only a standalone server continues from such a snapshot. To the archivers, the skipped
    transactions look purged, and they start a new timeline.
    """
    deployment = month.deployment
    deployment.wait_until_archived()
    leader = deployment.leader()
    followers = [server for server in deployment.servers if server is not leader]
    cluster.stop(*followers, leader)
    last_zxid = skip_zxids(deployment, leader)
    timelines = deployment.archived_objects("start.json")
    with standalone(leader):
        deployment.wait_for_archivers(lambda archiver: has_new_timeline(archiver, timelines), "a new timeline with a base snapshot")
        deployment.writer.wait_for_writes()
        month.restorable_from = len(deployment.ledger.writes)
        deployment.writer.wait_for_writes()
        assert deployment.ledger.writes[month.restorable_from].zxid <= last_zxid, "the rollover came before the new timeline"
        with deployment.connect(leader) as client:
            cluster.pipelined(client, zk.SET_DATA, [zk.set_data_body("/", b"")] * ZXIDS_LEFT)
        deployment.wait_until_archived()
    # Both followers together would be a quorum without the standalone server's writes.
    cluster.start(leader, followers[0])
    followers[1].start()
    deployment.wait_for_ensemble()
    first = next(write for write in deployment.ledger.writes if write.zxid > last_zxid)
    assert first.zxid >> 32 == (last_zxid >> 32) + 1
    for write in (deployment.ledger.writes[first.number - 1], first):
        checks.expect_restore_to_zxid(deployment, deployment.recent, write)


def skip_zxids(deployment, server):
    """Gives a stopped server a snapshot of its current data with a later zxid. Returns the last zxid of that epoch."""
    copies = deployment.folder / "copies"
    deployment.run("backup", "--config", server.config_path, "--history", "0", "--accept-stale", copies)
    (backup,) = copies.glob("backup-*")
    snapshot = ledger.newest_snapshot(backup)
    last_zxid = int((server.data_dir / "version-2/currentEpoch").read_text()) << 32 | COUNTER_MAX
    (server.data_dir / f"version-2/snapshot.{last_zxid - ZXIDS_LEFT:x}").write_bytes(snapshot.read_bytes()[:-OPTIONAL_SECTIONS_BYTES])
    shutil.rmtree(copies)
    return last_zxid


@contextlib.contextmanager
def standalone(server):
    settings = server.settings
    myid = server.data_dir / "myid"
    server.settings = {key: value for key, value in settings.items() if not key.startswith("server.")}
    myid.unlink()
    server.start()
    yield
    server.stop()
    myid.write_text(f"{server.sid}\n")
    server.settings = settings


def has_new_timeline(archiver, timelines):
    return any(base.rpartition("/")[0] + "/start.json" not in timelines for base in archiver.objects("base."))


def trust_new_ca(month):
    month.deployment.credentials.trust_new_ca()


def issue_from_new_ca(month):
    month.deployment.credentials.issue_from_new_ca()
    month.deployment.credentials.renew_certificates()


def distrust_old_ca(month):
    month.deployment.credentials.distrust_old_ca()


def rotate_keys(month):
    month.deployment.credentials.rotate_keytabs()
    month.deployment.credentials.rotate_access_key()


def revoke_old_access_key(month):
    month.deployment.credentials.revoke_old_access_key()


def interrupt_renewal(month):
    """The agents and the archivers must keep their last valid certificates while the files are incomplete."""
    deployment = month.deployment
    # A program may read the files only when it connects.
    reconnect_clients(deployment)
    deployment.wait_until_archived()
    stores = {path: path.read_text() for path in map(deployment.credentials.key_store, ("agent", "archiver"))}
    for path, text in stores.items():
        path.write_text(text[:len(text) // 2])
    deployment.wait_until_archived()
    reconnect_clients(deployment)
    deployment.wait_until_archived()
    for path, text in stores.items():
        replace(path, text)


def stop_archiving(month):
    """The bucket is unavailable. The lag must exceed the limit of the shipped alert rule, and the archive must have no gap afterwards."""
    deployment = month.deployment
    rules = (stage.ROOT / "packaging/prometheus/alerts.yml").read_text()
    limit = int(re.search(r"expr: 'paddock_archive_lag_seconds > (\d+)'", rules)[1])

    def is_current(archiver):
        return archiver.metric("lag_seconds") <= limit and archiver.metric("ready") == 1

    deployment.wait_for_archivers(is_current, "an archive without lag")
    timelines = deployment.archived_objects("start.json")
    failures = {archiver: archiver.metric(WRITE_FAILURES) for archiver in deployment.archivers}
    deployment.bucket.is_down = True
    deployment.clocks.advance(OUTAGE)
    deployment.wait_for_archivers(lambda archiver: archiver.metric(WRITE_FAILURES) > failures[archiver], "a failed write")
    for archiver in deployment.archivers:
        lag = archiver.metric("lag_seconds")
        assert lag >= OUTAGE > limit and archiver.metric("ready") == 0, f"after an outage of {OUTAGE} s, the reported lag is {lag} s"
    deployment.bucket.is_down = False
    deployment.wait_until_archived()
    deployment.wait_for_archivers(is_current, "the end of the alert")
    assert deployment.archived_objects("start.json") <= timelines, "the outage left a gap"


def set_leader_clock_wrong(month):
    deployment = month.deployment
    writes = deployment.ledger.writes
    month.has_ambiguous_times = True
    deployment.writer.wait_for_writes()
    before = writes[-1]
    deployment.writer.wait_for_writes()
    with deployment.clocks.wrong(deployment.leader().sid, month.direction * SERVER_CLOCK_ERROR):
        deployment.writer.wait_for_writes()
        assert month.direction * (writes[-1].time_ms - before.time_ms) > 1000 * (SERVER_CLOCK_ERROR - HOUR), "the clock is not shifted"
        wait_for_clock_finding(deployment, True)
    wait_for_clock_finding(deployment, False)
    deployment.writer.wait_for_writes()
    after = writes[-1]
    deployment.wait_until_archived()
    # A clock that was ahead makes the following times ambiguous, and one that was behind the preceding times.
    expect_ambiguous(deployment, after if month.direction > 0 else before)
    stop_archiving(month)


def wait_for_clock_finding(deployment, is_expected):
    def is_reached():
        return all(("clock-difference" in checks.findings(server)) == is_expected for server in deployment.servers)
    deployment.wait_for(is_reached, f"the {'start' if is_expected else 'end'} of the finding clock-difference on every server", pause=0.25)


def expect_ambiguous(deployment, write):
    """A restore to the time of `write` is refused. One of the zxids that it names gives the state of that time."""
    source = deployment.recent.target
    target = deployment.folder / f"refused-{write.number}"
    text = deployment.run("restore", source, "--data-dir", target, "--to-time", iso(write.time_ms), code=1).stderr
    assert not list(target.glob("version-2/*")), "the refused restore wrote files"
    following = deployment.ledger.writes[write.number + 1]
    zxids = [zxid for zxid in re.findall(r"0x[0-9a-f]+", text) if write.zxid <= int(zxid, 16) < following.zxid]
    assert zxids, f"the refusal names no zxid for {write}: {text}"
    _, tree = checks.restore(deployment, source, "--to-zxid", zxids[0])
    checks.expect_state(deployment, tree, write, f"a restore to {zxids[0]}")


def set_operator_clocks_wrong(month):
    """The archivers and the backup job have a wrong clock while they apply their retention. The monthly checks detect a loss."""
    deployment = month.deployment
    clocks = deployment.clocks
    error = month.direction * OPERATOR_CLOCK_ERROR
    # Last month's certificates have expired by a clock that is ahead.
    checks.expect_renewed_servers(deployment)
    with clocks.wrong("archiver", error), clocks.wrong("operator", error):
        checks.expect_backup(deployment, "--config", deployment.leader().config_path)
        # The second pass shows that the first has finished.
        for _ in range(2):
            listings = {archiver: archiver.listings() for archiver in deployment.archivers}
            clocks.advance(HOUR)
            deployment.wait_for_archivers(lambda archiver, before=listings: archiver.listings() > before[archiver], "a retention pass")
            deployment.wait_until_archived()
        stop_archiving(month)


def verify_archives(month):
    for archiver in month.deployment.archivers:
        month.deployment.run("archive", "verify", archiver.target)


# The events of each year, by month.
YEARLY = {
    1: [roll_over],
    2: [trust_new_ca],
    3: [issue_from_new_ca],
    4: [distrust_old_ca],
    5: [rotate_keys],
    6: [revoke_old_access_key, set_leader_clock_wrong],
    8: [stop_archiving],
    9: [set_operator_clocks_wrong],
    10: [interrupt_renewal],
    12: [verify_archives],
}
