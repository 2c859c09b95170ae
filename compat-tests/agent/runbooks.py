"""Runs the manual's procedures for backups and for an ensemble outage, and upgrades a pair whose master has the events of 0.6.0."""
import re
import signal
import time

from testkit import stage
from testkit.machines.application import Watcher, Writer, overlaps
from testkit.machines.mariadb import Database
from testkit.machines.network import Network, active, send, wait

from .backups import QUIET_SECONDS, TABLES, Backup, empty, load
from .everyday import session
from .recipes import lead, servers, set_up


def paste(host: Database, start: str) -> None:
    """Runs the manual's command that begins with `start`. The manual shows MariaDB's programs."""
    text = (stage.ROOT / "docs/agent/databases.md").read_text()
    command = re.search(rf"^ *({re.escape(start)}.*)$", text, re.MULTILINE)[1]
    if host.recipe == "mysql":
        command = command.replace("mariadb-dump", "mysqldump --set-gtid-purged=OFF").replace("mariadb", "mysql")
    host.run("env", "MYSQL_UNIX_PORT=/run/mysqld/mysqld.sock", "bash", "-eo", "pipefail", "-c", command)


def restore(network: Network, kind: str) -> None:
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    assert db1.insert(1)
    wait("replication", db2.rows)
    paste(db2, "mariadb-dump")
    (db2.folder / "shop.sql").rename(db1.folder / "shop.sql")
    assert db1.insert(2)
    paste(db1, "mariadb < ")
    # A dump of all databases also has the agent's schema.
    program = "mysqldump --no-defaults --set-gtid-purged=OFF" if db1.recipe == "mysql" else "mariadb-dump --no-defaults"
    db1.run("sh", "-c", f"{program} --socket=/run/mysqld/mysqld.sock --events --routines --databases paddock_agent > own.sql")
    load(db1, "(cat own.sql; echo 'DO SLEEP(4);')")
    assert db1.insert(3) and db1.metric("demotions_total") == 0
    wait("the restored rows on both", lambda: db1.rows() == db2.rows() == {1, 3})

    backup = Backup("physical" if db1.recipe == "mariadb" else "snapshot_under_read_lock", db2)
    assert backup.take(0) and db1.insert(4)
    for host in (db2, db1):
        host.end_agent(signal.SIGTERM)
        host.kill_server()
        (host.folder / "state/db.term").unlink()
    network.cli("deleteall", "/paddock/roles/db")
    backup.restore_files(db1)
    empty(db2)
    db2.initialize()
    db1.start_server()
    db1.sql("STOP REPLICA; RESET REPLICA ALL")
    db2.start_server()
    set_up(db1, db2)
    assert db1.insert(5)
    lead(db2, db1)
    assert db2.rows() == {1, 3, 5}


def ensemble_outage(network: Network, kind: str) -> None:
    both = db1, db2 = servers(network, kind)
    set_up(db1, db2)
    watchers = [Watcher(host) for host in both]
    writers = [Writer(lambda host=host: [host.ip], patience=30) for host in both]
    for member in network.members:
        member.kill()
    wait("the demotion", lambda: db1.sql("SELECT @@read_only", code=None) == "1")
    for host in (db2, db1):
        host.end_agent(signal.SIGTERM)
    paste(db1, 'mariadb -e "DO GET_LOCK')
    for member in network.members:
        member.start()
    since = time.monotonic() + QUIET_SECONDS
    wait("writes without an agent", lambda: writers[0].has_written(since))
    active([db1.start_agent()])
    db2.start_agent()
    lead(db2, db1)
    assert not overlaps(*watchers)
    assert {row for writer in writers for row, _ in list(writer.acknowledged)} <= db2.rows()


def old_events(host: Database) -> str:
    """A `statements` file that creates the events that agents up to 0.6.0 have left in databases and dumps."""
    return (stage.TESTS / f"agent/events-0.6.0/{host.recipe}.sql").read_text()


def replace_old_events(network: Network, kind: str) -> None:
    """The master gets the new watchdog within its term. That watchdog tolerates a backup's lock, and fences the master under one."""
    db1, db2 = servers(network, kind)
    db1.load(TABLES)
    (db1.folder / "own.sql").write_text(old_events(db1))
    db1.configure(db1.role(db2) + 'statements = "own.sql"\n')
    set_up(db1, db2)
    assert db1.sql("SELECT IS_FREE_LOCK('paddock_agent_watchdog_2')") == "1"
    spare = Database(network, 3, kind=kind)
    backup = Backup("dump_in_transaction", db1)
    assert backup.take(0)
    backup.output.rename(spare.folder / "all.sql")
    paste(spare, "sed ")
    (spare.folder / "clean.sql").rename(backup.output)
    backup.check_on(spare)

    with session(db1) as link:
        db1.end_agent(signal.SIGUSR2)
        db1.configure(db1.role(db2)).start_agent()
        wait("the new watchdog", lambda: db1.sql("SELECT IS_FREE_LOCK('paddock_agent_watchdog_2')") == "0")
        db1.command("setup", "db")
        backup = Backup("dump_under_read_lock", db1)
        assert backup.take(QUIET_SECONDS)
        backup.check_on(spare)
        assert db1.insert(2) and db1.metric("demotions_total") == 0
        link.query("FLUSH TABLES WITH READ LOCK")
        send([pid for pid in db1.processes() if pid != db1.server.pid], signal.SIGSTOP)
        active([db2])
        assert db1.sql("SELECT @@read_only") == "1" and db2.rows() == {2}


def released_statements(network: Network, kind: str, program: str, has_old_events: bool = False) -> None:
    """db1's `statements` file has all released SQL, or the old events. db2's agent is downgraded while it is master."""
    db1, db2 = servers(network, kind)
    (db1.folder / "own.sql").write_text(old_events(db1) if has_old_events else db1.run(program, "agent", "hooks", db1.recipe))
    db1.configure(db1.role(db2) + 'statements = "own.sql"\n')
    db2.configure(db2.role(db1) + "lossless = true\n")
    set_up(db1, db2)
    lead(db2, db1)
    db2.end_agent(signal.SIGUSR2)
    db2.start_agent(program)
    time.sleep(QUIET_SECONDS)
    lead(db1, db2)
    with session(db1, f"DO SLEEP({QUIET_SECONDS})"):
        assert db1.insert(1)
    send([pid for pid in db1.processes() if pid != db1.server.pid], signal.SIGKILL)
    active([db2])
    assert db1.sql("SELECT @@read_only") == "1" and db2.rows() == {1}
