"""Switchovers, site failovers and agent restarts beside long writes, open transactions and a lagging standby."""
import contextlib
import signal
import threading
import time

import pymysql
from testkit.machines.application import Pool
from testkit.machines.mariadb import Database
from testkit.machines.network import Host, Network, active, wait

from .everyday import AdministeredPair, session
from .recipes import servers, set_up

FAULTS = ("switch_after_long_write", "forced_switch", "lagging_standby_reloaded")
WORK = "CREATE TABLE IF NOT EXISTS shop.tasks (id INT PRIMARY KEY, done INT); REPLACE INTO shop.tasks VALUES (1, 0), (2, 0)"
OPEN_TRANSACTION = ("BEGIN", "UPDATE shop.tasks SET done = -1 WHERE id = 1")
# Longer than the session timeout, after which the old master would take the role back.
LONG_SECONDS = 9


def in_background(host: Database, *statements: str | bytes) -> None:
    def execute() -> None:
        with contextlib.suppress(pymysql.MySQLError), session(host, *statements):
            pass
    threading.Thread(target=execute, daemon=True).start()


def start_long_write(host: Database, seconds: int) -> None:
    """The statement takes equally long on each database, as a schema change does, but needs no CPU time."""
    in_background(host, "SET binlog_format = STATEMENT", f"UPDATE shop.tasks SET done = 1 + SLEEP({seconds}) WHERE id = 2")


def done(host: Database, task: int) -> int:
    return int(host.sql(f"SELECT done FROM shop.tasks WHERE id = {task}"))


class BusyPair(AdministeredPair):
    def switch_after_long_write(self) -> None:
        """A demotion before the standby has applied the statement would end with the old master's return."""
        self.master.sql(WORK)
        start_long_write(self.master, LONG_SECONDS)
        self.master.says("has a long write")
        assert f"{self.standby.name} holds role db" in self.web.command("switch", "db", "--wait", "90s")
        assert done(self.standby, 2) == 1

    def forced_switch(self) -> None:
        self.master.sql(WORK)
        with session(self.master, *OPEN_TRANSACTION):
            start_long_write(self.master, 600)
            self.holds_up_a_switch(lambda said: "has a long write" in said)
            self.stop_applier()
            assert "applier is stopped" in self.web.command("switch", "db", "--force", "--wait", "2s", code=1)
            self.standby.sql("START REPLICA SQL_THREAD")
            assert f"{self.standby.name} holds role db" in self.web.command("switch", "db", "--force")
        assert [done(host, task) for host in self.both for task in (1, 2)] == [0] * 4

    def stop_applier(self) -> None:
        self.standby.sql("STOP REPLICA SQL_THREAD")
        self.standby.says("applier is stopped")

    def stays_in_sync(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            is_listed = self.standby.name in self.master.state()["roles"]["db"]["term"]["in_step"]
            assert is_listed and self.master.own().get("synchronous", False) == self.lossless, "THE STANDBY HAS LOST ITS ELIGIBILITY"
            time.sleep(0.1)

    def restart_standby_agent(self, sign: signal.Signals) -> None:
        self.standby.end_agent(sign)
        self.stays_in_sync(1)
        self.standby.start_agent()
        self.stays_in_sync(LONG_SECONDS)

    def lagging_standby_reloaded(self) -> None:
        """Without `lossless`, a standby may lag only by max_lag."""
        if not self.lossless:
            self.restart_standby_agent(signal.SIGUSR2)
        self.stop_applier()
        wait("a lag", lambda: self.standby.own()["lag_ms"] > 0)
        resumed = self.standby.log().count("resumed")
        self.standby.agent.send_signal(signal.SIGHUP)
        wait("the reload", lambda: self.standby.log().count("resumed") > resumed)
        self.stays_in_sync(LONG_SECONDS if self.lossless else 4)
        if self.lossless:
            self.restart_standby_agent(signal.SIGUSR2)
            self.restart_standby_agent(signal.SIGKILL)
            self.master.end_agent(signal.SIGKILL)
            self.master.start_agent()
            # The agent inherits its lease, so it answers as the master before its first report about the database.
            wait("the master's agent", lambda: self.master.is_active() and "synchronous" in self.master.own())
            self.stays_in_sync(4)
            self.fails_over_with_its_server()
        else:
            self.standby.sql("START REPLICA SQL_THREAD")


def run(network: Network, database: str, mode: str) -> None:
    pair = BusyPair(network, "paddock", mode, database)
    pair.start_clients()
    for fault in FAULTS:
        pair.suffer(fault)


def site_failover(network: Network, kind: str) -> None:
    """The web host dies with an open transaction, for which another client waits. The site's second service stays healthy."""
    db1, db2 = servers(network, kind)
    services = []
    for number, (host, peer, site) in enumerate([(db1, db2, "a"), (db2, db1, "b")]):
        host.configure(f'site = "{site}"\n{host.role(peer)}site_failover_delay = "3s"')
        for first, name in ((21, "web"), (31, "jobs")):
            table = f'site = "{site}"\n[serve.{name}]\nneeds = ["db"]\nsame_site = true'
            services.append(Host(network, name + site, first + number).configure(table).start_agent())
    set_up(db1, db2)
    db1.sql(WORK)
    pool = Pool(lambda: [db1.ip if db1.is_active() else db2.ip])
    wait("writes", lambda: pool.acknowledged)
    with session(db1, *OPEN_TRANSACTION):
        in_background(db1, "SET innodb_lock_wait_timeout = 600", "UPDATE shop.tasks SET done = -2 WHERE id = 1")
        start_long_write(db1, 600)
        services[0].end_agent(signal.SIGTERM)
        db1.says("service jobs is still healthy in site a")
        db1.sql("KILL " + db1.sql("SELECT id FROM information_schema.processlist WHERE info LIKE 'UPDATE%SLEEP%'"))
        active([db2])
    since = time.monotonic()
    wait("writes in the other site", lambda: pool.has_written(since))
    assert {row for row, _ in pool.acknowledged} <= db2.rows()
    assert done(db2, 1) != -1


READS = (
    "/* a report */ SELECT SLEEP(600), '\N{GRINNING FACE}'", b"SELECT SLEEP(600), _binary'\xff\xf0\x9f'", "-- a\n# b\n(select SLEEP(600))",
    "WITH slow AS (SELECT SLEEP(600) AS updated) SELECT * FROM slow", "SET @locked = GET_LOCK('job', 600)",
)
WRITES = (
    "/* SELECT */ CREATE TABLE shop.totals AS /* a */ SELECT SLEEP(600) AS total",
    "/*!50000 UPDATE shop.tasks SET done = 1 WHERE 0 < */ (SELECT SLEEP(600))",
    b"UPDATE shop.tasks SET done = SLEEP(600) + LENGTH(_binary'\xff\xf0\x9f\x98\x80') WHERE id = 2",
)


def statement_texts(network: Network, kind: str) -> None:
    """No text of a statement affects the master's health, and only a statement that may write delays a switchover."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    db1.sql(WORK)
    with session(db1, "DO GET_LOCK('job', 0)"):
        for statement in READS:
            in_background(db1, statement)
        time.sleep(4)
        assert int(db1.sql("SHOW GLOBAL STATUS LIKE 'Threads_running'").split()[1]) > len(READS)
        db2.command("switch", "db", "--dry-run")
        for statement in WRITES:
            with session(db1) as writer:
                threading.Thread(target=execute_until_killed, args=(writer, statement), daemon=True).start()
                db1.says(f"session {writer.thread_id()} of root")
                db1.sql(f"KILL {writer.thread_id()}")
        assert db1.state()["roles"]["db"]["term"]["term"] == 1
        assert "db2 holds role db" in db2.command("switch", "db")
    assert db1.server.poll() is None and "cannot list" not in db1.log()


def execute_until_killed(link: pymysql.Connection, statement: str | bytes) -> None:
    with contextlib.suppress(pymysql.MySQLError, OSError, AttributeError):
        link.query(statement)
