"""States in which a standby would lack rows although its GTIDs are current. Each scenario also tries the ordinary use that resembles it."""
import contextlib
import signal

import pymysql
import pytest
from testkit.machines.mariadb import Database, connect
from testkit.machines.network import ROUTER, Network, active, wait

from .recipes import edit, lead, restart_agent, servers, set_up

DIFFERS = "even at equal GTIDs"


def restart_server(host: Database) -> None:
    host.server.terminate()
    host.server.wait()
    host.start_server()


def weak_options(network: Network, kind: str) -> None:
    """`setup` sets the options that make commits durable, also after a copy has restarted the server."""
    db1, db2 = servers(network, kind, "sync-binlog=0\ninnodb-flush-log-at-trx-commit=2\n")
    assert "sync-binlog=1\ninnodb-flush-log-at-trx-commit=1" in set_up(db1, db2)
    for host in (db1, db2):
        assert host.sql("SELECT @@sync_binlog, @@innodb_flush_log_at_trx_commit").split() == ["1", "1"]


def privileged_account(network: Network, kind: str) -> None:
    """`setup` and `switch` print a REVOKE that works, and the account's rows survive on the standby."""
    db1, db2 = servers(network, kind)
    for host in (db1, db2):
        edit(host, "password_file", 'rebuild = "auto"\nadministrators = ["dba@%"]\npassword_file')
    db1.sql("CREATE USER dba, deputy, retired ACCOUNT LOCK; ALTER USER dba, deputy ACCOUNT UNLOCK; GRANT ALL ON *.* TO dba;"
            "CREATE ROLE boss; GRANT READ_ONLY ADMIN ON *.* TO boss; GRANT boss TO deputy, retired;"
            "GRANT ALL ON *.* TO blog@localhost IDENTIFIED BY 'word'")
    said = db1.command("setup", "db", code=1)
    assert "blog@localhost, deputy@% can write" in said and not any(name in said for name in ("dba", "retired", "root")), said
    db1.sql(said.split("on each database: ")[1])
    set_up(db1, db2)
    db1.sql(f"GRANT ALL ON *.* TO shop@'{ROUTER}'")
    for host in (db1, db2):
        host.says("REVOKE READ_ONLY ADMIN")
    said = db1.command("switch", "db", "--force", code=1)
    assert db2.insert(-1)
    db2.says("is not rebuilt automatically")
    db1.sql(said.split("on each database: ")[1])
    assert "REVOKE" not in db1.command("switch", "db", "--dry-run", code=1).split("db2 is diverged")[0]
    db2.sql(said.split("on each database: ")[1])
    wait("the end of the problem", lambda: "REVOKE" not in db1.get("/state")[1] + db2.get("/state")[1])
    restart_agent(db2)
    db2.says("is not rebuilt automatically")
    assert -1 in db2.rows()
    db2.command("rebuild", "db")
    lead(db2, db1)


def privileged_routine(network: Network, kind: str) -> None:
    """A routine that root has defined bypasses `read_only` for any caller. It blocks no switchover, and its rows survive."""
    db1, db2 = servers(network, kind)
    for host in (db1, db2):
        edit(host, "password_file", 'rebuild = "auto"\npassword_file')
    set_up(db1, db2)
    db1.sql("CREATE PROCEDURE shop.add_row() insert INTO shop.numbers VALUES (-1)")
    lead(db2, db1)
    with connect(db1.ip, seconds=10) as link:
        link.cursor().execute("CALL shop.add_row()")
    db1.says("is not rebuilt automatically")
    assert -1 in db1.rows()


def statement_limit(network: Network, kind: str) -> None:
    """Unlike KILL QUERY, `max_statement_time` does not end a commit's wait for the standby, so it needs no check."""
    db1, db2 = servers(network, kind, "max-statement-time=0.5\n")
    set_up(db1, db2)
    assert "max_statement_time exceeded" in db1.sql("SELECT SLEEP(5) FROM (SELECT 1) AS one", code=1)
    with connect(db1.ip, seconds=30) as link:
        link.begin()
        link.query("INSERT INTO shop.numbers VALUES (1)")
        with network.cut(db1), pytest.raises(pymysql.OperationalError, match=r"Lost connection|Connection was killed"):
            link.commit()


def filtered_standby(network: Network, kind: str) -> None:
    """A standby that has skipped rows cannot take over, even after its filter is removed, until it is rebuilt."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    options = db2.cnf.read_text()
    db2.cnf.write_text(options + "replicate-wild-ignore-table=shop.num%\n")
    restart_server(db2)
    db2.says("then rebuild this host")
    assert db1.insert(1)
    db2.cnf.write_text(options)
    restart_server(db2)
    db2.says(DIFFERS)
    db2.command("rebuild", "db")
    lead(db2, db1)
    assert db2.rows() == {1}


def crash_with_myisam(network: Network, kind: str) -> None:
    """Only a crash needs a copy, even if no agent has seen it. The remedy that `status` names works."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    db1.sql("CREATE TABLE shop.legacy (n INT) ENGINE = MyISAM")
    db2.sql("FLUSH LOCAL BINARY LOGS")
    restart_server(db2)
    lead(db2, db1)
    assert "equal GTIDs" not in db1.log() + db2.log()
    db1.end_agent(signal.SIGTERM)
    db1.kill_server()
    db1.start_server()
    restart_server(db1)
    db1.start_agent().says("has crashed with non-transactional tables")
    if db1.recipe == "mysql":
        wait("the remedy", lambda: "convert all tables on db2 to InnoDB" in db2.command("status"), seconds=120, pause=2)
        db2.sql("ALTER TABLE shop.legacy ENGINE = InnoDB")
    db1.command("rebuild", "db")
    lead(db1, db2)


def full_log_volume(network: Network, kind: str) -> None:
    """The last holder returns after an aborted log write, keeps its later rows in a crash, and the standby must copy it."""
    db1, db2 = servers(network, kind)
    logs = network.folder / "logs"
    logs.mkdir()
    db1.run("mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", logs)
    db1.cnf.write_text(db1.cnf.read_text() + f"log-bin={logs}/bin\n")
    restart_server(db1)
    set_up(db1, db2)
    db1.command("pause", "db")

    @contextlib.contextmanager
    def full():
        db1.run("sh", "-c", f"cat /dev/zero > {logs}/filler", code=None)
        yield
        db1.says("is full")
        wait("the demotion", lambda: db1.sql("SELECT @@read_only") == "1")
        db1.run("rm", logs / "filler")
        active([db1])

    with full():
        pass
    assert "equal GTIDs" not in db1.log(), "no commit was aborted"
    db1.sql("CREATE TABLE shop.notes (note LONGTEXT)")
    # The stopped agent cannot demote the master before the write has met the full volume.
    db1.agent.send_signal(signal.SIGSTOP)
    with full():
        db1.sql(f"INSERT INTO shop.notes VALUES ('{'x' * 20000}')", code=None)
        db1.agent.send_signal(signal.SIGCONT)
    db2.says(DIFFERS)
    assert db1.insert(1)
    db1.kill_server()
    db1.start_server()
    assert active([db1]).rows() == {1}
    db2.command("rebuild", "db")
    db1.command("resume", "db")
    lead(db2, db1)
    assert db2.rows() == {1}
