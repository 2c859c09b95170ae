"""What must hold after each month."""
import re
import shutil

from testkit import hooks, mntr, monitoring
from testkit.clocks import DAY, HOUR, iso, milliseconds

from . import ledger
from .credentials import VALID_AFTER
from .deployment import KEEP_DAYS

BACKUPS = 3


def findings(server):
    """The servers use the test machine's disk, whose free space is not their fault."""
    return monitoring.findings(mntr(server)) - {"disk-space-low"}


def expect_no_findings(deployment):
    for server in deployment.servers:
        assert not findings(server), (server.data_dir / "paddock.findings-private").read_text().strip()


def expect_renewed_servers(deployment):
    def days_left():
        expiries = [value for server in deployment.servers for value in mntr(server).items()]
        return min(float(seconds) for name, seconds in expiries if re.fullmatch("paddock_certificate_expiry_seconds_.*_key", name)) / DAY
    deployment.wait_for(lambda: days_left() > VALID_AFTER / DAY - 1, "the renewed certificate on every server")


def expect_acknowledged_writes(deployment):
    for server in deployment.servers:
        last = deployment.ledger.writes[-1]
        with deployment.connect(server) as client:
            assert ledger.served_number(client) >= last.number, f"server {server.sid} lacks {last}"


def expect_one_master_per_term(deployment, terms):
    """Only a planned switchover starts a term. Each term has a higher fencing token, and begins after the previous master's demotion."""
    master, tokens = hooks.read_journal(deployment.journal)
    assert master == deployment.master().name
    assert len(set(tokens)) == len(tokens) == terms, f"expected {terms} different tokens"


def restore(deployment, source, *point):
    """Returns the command's report and the restored ledger."""
    target = deployment.folder / "restored"
    shutil.rmtree(target, ignore_errors=True)
    report = deployment.query("restore", source, "--data-dir", target, *point)
    return report, ledger.stored_tree(target)


def expect_state(deployment, tree, last, what):
    found = tree[ledger.ROOT]
    assert found.mzxid == last.zxid, f"{what} gave write {found.data} of {iso(found.mtime)}, instead of {last} of {iso(last.time_ms)}"
    assert tree == deployment.ledger.tree_after(last), what


def expect_restore_to_time(deployment, archiver, time_ms):
    last = deployment.ledger.last_until(time_ms)
    report, tree = restore(deployment, archiver.target, "--to-time", iso(time_ms))
    expect_state(deployment, tree, last, f"a restore to {iso(time_ms)}")
    # The state's last transaction may be an agent's, and the report may omit milliseconds.
    reached_ms = milliseconds(report["time"])
    assert last.time_ms - 1000 < reached_ms <= min(time_ms, last.time_ms + 1000 * HOUR), \
        f"a restore to {iso(time_ms)} reports the time {report['time']}, but its last write is from {iso(last.time_ms)}"


def expect_restore_to_zxid(deployment, archiver, write):
    _, tree = restore(deployment, archiver.target, "--to-zxid", hex(write.zxid))
    expect_state(deployment, tree, write, f"a restore to {write.zxid:#x}")


def expect_retention(deployment):
    """The oldest day of the retention period can be restored. No write is near that time, because months have writes only on day one."""
    oldest_ms = round(1000 * (deployment.clocks.now() - (KEEP_DAYS - 1) * DAY))
    if oldest_ms > deployment.ledger.writes[0].time_ms:
        expect_restore_to_time(deployment, deployment.recent, oldest_ms)


def expect_backup(deployment, *source):
    """Takes a backup, which must then be the one that a restore chooses."""
    before = set(deployment.backups.glob("backup-*"))
    last = deployment.ledger.writes[-1]
    deployment.run("backup", *source, "--keep", BACKUPS, deployment.backups)
    after = set(deployment.backups.glob("backup-*"))
    assert len(after - before) == 1 and len(after) == min(len(before) + 1, BACKUPS), f"the backups {before} became {after}"
    report, tree = restore(deployment, deployment.backups)
    assert {deployment.backups / report["backup"]} == after - before, f"the restore chose {report['backup']} from {after}"
    number = int(tree[ledger.ROOT].data)
    assert number >= last.number, f"the backup lacks {last}"
    deployment.writer.wait_for_writes()
    expect_state(deployment, tree, deployment.ledger.writes[number], "a restore of the newest backup")
