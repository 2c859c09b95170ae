"""An administrator's everyday work on a pair under writes, mixed with faults. No action alone may cost a term or a server."""
import contextlib
import random
import shutil
import signal
import time
import uuid
from collections.abc import Callable, Iterator

import pymysql
from testkit.machines.mariadb import Database
from testkit.machines.network import Network, wait

from .faults import Pair

# These leave the master in its term.
QUIET = ("dumps", "backup_of_master", "flush_on_master", "flush_on_standby", "weak_setting", "persisted_setting", "changed_password",
         "purged_logs", "stopped_replica", "standby_restarted", "alter_table", "standby_replaced", "flush_while_paused", "myisam_table")
# These move the role, by a switch or by a fault.
MOVING = ("backup_and_switch", "backup_and_failover", "long_write_and_switch", "held_applier_and_failover", "replayed_and_failover",
          "flush_and_failover")
FAULTS = ("switch", "master_killed", "master_shut_down", "host_cut_off", "agent_restarted")
STEPS = (*QUIET, *MOVING, *FAULTS)
# Longer than the session timeout, and than max_lag.
HOLD_SECONDS = 8
LAG_SECONDS = 14


def draw(seed: int, count: int) -> list[str]:
    """Each kind comes once before any comes again."""
    chance = random.Random(seed)
    return [step for _ in range(0, count, len(STEPS)) for step in chance.sample(STEPS, len(STEPS))][:count]


@contextlib.contextmanager
def session(host: Database, *statements: str | bytes) -> Iterator[pymysql.Connection]:
    """An administrator's session that stays open."""
    link = pymysql.connect(unix_socket=f"/proc/{host.anchor.pid}/root/run/mysqld/mysqld.sock", user="root", autocommit=True)
    try:
        for statement in statements:
            link.query(statement)
        yield link
    finally:
        with contextlib.suppress(pymysql.MySQLError):
            link.close()


class AdministeredPair(Pair):
    def __init__(self, network: Network, kind: str, mode: str, database: str) -> None:
        super().__init__(network, kind, mode, database)
        self.is_mysql = self.master.recipe == "mysql"
        self.mends_itself = self.is_mysql or mode == "auto"
        self.backup_lock = ["LOCK INSTANCE FOR BACKUP"] if self.is_mysql else ["BACKUP STAGE START", "BACKUP STAGE BLOCK_DDL"]

    def suffer(self, fault: str) -> None:
        master = self.master
        before = master.log().count("it is being demoted")
        kills = sum(host.log().count("killed m") for host in self.both)
        super().suffer(fault)
        assert fault not in QUIET or (self.master is master and master.log().count("it is being demoted") == before), "DEMOTED"
        assert fault in FAULTS or sum(host.log().count("killed m") for host in self.both) == kills, "A HEALTHY SERVER WAS KILLED"

    def writes_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        wait("writes", lambda: self.writers["HAProxy"].has_written(end))

    def until_clear(self, host: Database, text: str) -> None:
        wait(f"the end of {text!r}", lambda: text not in host.get("/state")[1])

    def dumps(self) -> None:
        for host in self.both:
            program = "mysqldump" if self.is_mysql else "mariadb-dump"
            options = ["--no-defaults", "--socket=/run/mysqld/mysqld.sock", "--all-databases", "--single-transaction", "--events"]
            host.run(program, *options, "--source-data=2" if self.is_mysql else "--master-data=2", "--result-file=dump.sql")
            assert b"numbers" in (host.folder / "dump.sql").read_bytes()

    def backup_of_master(self) -> None:
        if self.is_mysql:
            with session(self.master, *self.backup_lock):
                self.writes_for(HOLD_SECONDS)
        else:
            self.master.run("sh", "-c", "mariadb-backup --no-defaults --backup --stream=xbstream --socket=/run/mysqld/mysqld.sock "
                            "--user=root --target-dir=/run >/dev/null")

    def flush_on_master(self) -> None:
        self.master.sql("FLUSH PRIVILEGES; FLUSH TABLES; FLUSH BINARY LOGS; ANALYZE TABLE shop.numbers")

    def mend_as_advised(self) -> None:
        wait("the advice", lambda: "paddock agent mend db" in self.web.command("status", code=None))
        assert self.standby.command("mend", "db").startswith("mended ")
        assert "mended" not in self.standby.log()

    def flush_on_standby(self) -> None:
        copies = self.standby.log().count("Filled this database")
        mended = self.standby.log().count("mended")
        self.standby.sql("FLUSH SLOW LOGS")
        if self.mends_itself:
            wait("the agent mends it", lambda: self.standby.log().count("mended") > mended)
            # A longer job keeps writing errant transactions during the repairs.
            self.standby.sql("FLUSH PRIVILEGES; DO SLEEP(0.05);" * 80)
        else:
            self.mend_as_advised()
        self.replicates()
        wait("a standby", self.standby.is_ready)
        assert self.standby.log().count("Filled this database") == copies

    def flush_while_paused(self) -> None:
        mended = self.standby.log().count("mended")
        self.web.command("pause", "db")
        self.standby.says("the role is paused")
        self.standby.sql("FLUSH PRIVILEGES")
        self.writes_for(3)
        advice = "paddock agent resume db" if self.mends_itself else "paddock agent mend db"
        assert advice in self.web.command("status") and self.standby.log().count("mended") == mended
        assert self.standby.command("mend", "db").startswith("mended ")
        self.web.command("resume", "db")
        wait("a standby", self.standby.is_ready)

    def flush_and_failover(self) -> None:
        """The master dies before the repair. MariaDB then has acknowledged rows that are only in the standby's relay log."""
        self.standby.agent.send_signal(signal.SIGSTOP)
        self.standby.sql("FLUSH SLOW LOGS")
        self.writes_for(0.3)
        self.master.kill_server()
        self.standby.agent.send_signal(signal.SIGCONT)
        if not self.mends_itself:
            self.mend_as_advised()
        self.fails_over()

    def myisam_table(self) -> None:
        """Only MySQL cannot copy such a table."""
        self.master.sql("CREATE TABLE shop.legacy (n INT) ENGINE = MyISAM")
        if self.is_mysql:
            wait("the problem", lambda: "not InnoDB: shop.legacy" in self.web.command("status"), pause=2)
        self.master.sql("DROP TABLE shop.legacy")
        for host in self.both:
            self.until_clear(host, "shop.legacy")

    def weak_setting(self) -> None:
        for host in self.both:
            host.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL sync_binlog = 0")
        for host in self.both:
            host.says("sync-binlog=1 innodb-flush-log-at-trx-commit=1")
            assert host.metric("problems") > 0
        self.writes_for(3)
        for host in self.both:
            host.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 1")
            self.until_clear(host, "sync-binlog")

    def persisted_setting(self) -> None:
        """MariaDB has no such statement. There the setting is taken out of my.cnf, which the agent cannot correct."""
        if not self.is_mysql:
            options = self.master.cnf.read_text()
            self.master.cnf.write_text(options.replace("read-only=1", ""))
            self.master.says("add read-only=1")
            self.master.cnf.write_text(options)
            self.until_clear(self.master, "add read-only=1")
            return
        self.master.sql("SET PERSIST super_read_only = OFF; SET PERSIST read_only = OFF")
        persisted = "SELECT variable_name, variable_value FROM performance_schema.persisted_variables WHERE variable_name LIKE '%read_only'"
        wait("the correction", lambda: self.master.sql(persisted).split() == ["super_read_only", "ON"])

    def changed_password(self) -> None:
        password = uuid.uuid4().hex
        self.master.sql(";".join(f"ALTER USER paddock_replication@'{host.ip}' IDENTIFIED BY '{password}'" for host in self.both))
        for host in self.both:
            (host.folder / "password").write_text(password)
        # The standby logs in with the old one, and then reads the file again.
        self.standby.sql("STOP REPLICA IO_THREAD; START REPLICA IO_THREAD")
        self.replicates()

    def replicates(self) -> None:
        self.writes_for(0)
        rows = self.master.rows()
        wait("replication", lambda: rows <= self.standby.rows())

    def purged_logs(self) -> None:
        def purge() -> bool:
            logs = [line.split()[0] for line in self.master.sql("FLUSH BINARY LOGS; SHOW BINARY LOGS").splitlines()]
            return len(self.master.sql(f"DO SLEEP(1); PURGE BINARY LOGS TO '{logs[-1]}'; SHOW BINARY LOGS").splitlines()) == 1

        copies = self.standby.log().count("Filled this database")
        self.web.command("pause", "db")
        self.standby.says('"paused":true')
        self.standby.sql("STOP REPLICA")
        self.writes_for(1)
        wait("the purge", purge)
        self.web.command("resume", "db")
        if self.mode != "auto":
            self.standby.says("run `paddock agent rebuild db` here")
            self.standby.command("rebuild", "db")
        wait("a copy", lambda: self.standby.log().count("Filled this database") > copies, seconds=300)

    def stopped_replica(self) -> None:
        self.standby.sql("STOP REPLICA")
        self.replicates()

    def standby_restarted(self) -> None:
        self.standby.server.terminate()
        self.standby.server.wait()
        self.writes_for(0)
        self.standby.start_server()

    def standby_replaced(self) -> None:
        """A new host has the address and the configuration of a lost one, and none of its files."""
        host = self.standby
        host.end_agent(signal.SIGTERM)
        host.kill_server()
        for path in (*host.disk.iterdir(), *(host.folder / "state").iterdir()):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        host.initialize()
        host.start_server()
        assert "Filled" in host.command("setup", "db")
        host.start_agent()

    def alter_table(self) -> None:
        self.master.sql("ALTER TABLE shop.numbers FORCE")
        self.replicates()

    def holds_up_a_switch(self, words: Callable[[str], bool]) -> None:
        wait("the dry run names it", lambda: words(self.web.command("switch", "db", "--dry-run", code=None)), pause=0.5)
        assert words(self.web.command("switch", "db", "--wait", "1s", code=1)) and self.master.is_active()

    def backup_and_switch(self) -> None:
        with session(self.standby, *self.backup_lock) as link:
            named = f"session {link.thread_id()} of root" if self.is_mysql else "a session"
            self.holds_up_a_switch(lambda said: f"on {self.standby.name}, {named}" in said and "backup lock" in said)
            link.query("DO 1")
        self.switch()

    def long_write_and_switch(self) -> None:
        self.master.sql("CREATE TABLE IF NOT EXISTS shop.work (n SERIAL)")
        with session(self.master, "BEGIN", "INSERT INTO shop.work VALUES ()") as link:
            self.holds_up_a_switch(lambda said: f"session {link.thread_id()} of root@localhost has a long write" in said)
            link.commit()
        self.switch()

    def fails_over_with_its_server(self) -> None:
        server = self.standby.server
        self.master.kill_server()
        self.fails_over()
        assert server.poll() is None

    def backup_and_failover(self) -> None:
        with session(self.standby, *self.backup_lock):
            self.writes_for(HOLD_SECONDS)
            self.fails_over_with_its_server()

    def held_applier_and_failover(self) -> None:
        """Without `lossless`, a standby that lags by more than max_lag is no successor."""
        self.master.sql("CREATE TABLE IF NOT EXISTS shop.work (n SERIAL)")
        self.replicates()
        with session(self.standby, "BEGIN", "SELECT * FROM shop.work"):
            self.master.sql("ALTER TABLE shop.work FORCE")
            self.writes_for(LAG_SECONDS if self.lossless else 1)
            self.fails_over_with_its_server()

    def replayed_and_failover(self) -> None:
        """The master dies before its record can tell of the transaction."""
        self.master.sql("CREATE TABLE IF NOT EXISTS shop.work (n SERIAL)")
        foreign = f"gtid_next = '{uuid.uuid4()}:6'" if self.is_mysql else "server_id = 77"
        number = self.master.sql(f"SET {foreign}; INSERT INTO shop.work VALUES (); SELECT LAST_INSERT_ID()")
        wait("the row", lambda: self.standby.sql(f"SELECT n FROM shop.work WHERE n = {number}", code=None) == number, pause=0)
        self.fails_over_with_its_server()


def run(network: Network, database: str, mode: str, *steps: str) -> None:
    pair = AdministeredPair(network, "paddock", mode, database)
    pair.start_clients()
    for step in steps:
        pair.suffer(step)
