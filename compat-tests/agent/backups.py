"""Backups of each kind on either host, alone and during faults. Each backup that reports success is restored on a spare server."""
import contextlib
import itertools
import random
import re
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pymysql
from testkit.machines.mariadb import Database
from testkit.machines.network import PATIENCE, Network, wait

from .everyday import session
from .faults import Pair

# In a consistent backup, `audit` equals `numbers`. A dump stalls between the two, in `ballast`.
TABLES = """USE shop; CREATE TABLE audit (n BIGINT PRIMARY KEY); CREATE TABLE ballast (n INT PRIMARY KEY, v LONGTEXT);
    INSERT INTO ballast VALUES (1, REPEAT('x', 500000)), (2, REPEAT('y', 500000));
    CREATE TRIGGER audited AFTER INSERT ON numbers FOR EACH ROW INSERT INTO audit VALUES (NEW.n)"""
DUMPS = {
    "dump": [],
    "dump_stalled_in_system_tables": [],
    "dump_in_transaction": ["--single-transaction", "--master-data=2"],
    "dump_under_read_lock": ["--master-data=2"],
    "dump_with_stopped_applier": ["--dump-slave=2"],
}
PHYSICAL = {"physical": [], "physical_with_stopped_applier": ["--safe-slave-backup", "--slave-info"]}
SNAPSHOTS = ("snapshot_under_read_lock", "snapshot_under_backup_lock")
# Longer than the session timeout, and than a failover.
QUIET_SECONDS = 8
FAULT_SECONDS = 18

Step = tuple[str, str, str]


def kinds(database: str) -> list[tuple[str, str]]:
    """Returns each kind of backup with each host on which it can run."""
    names = [*DUMPS, *SNAPSHOTS, *(PHYSICAL if database.startswith("mariadb") else ())]
    return [(name, host) for name in names for host in ("master", "standby") if host == "standby" or "applier" not in name]


def draw(database: str, seed: int, faults: tuple[str, ...], count: int) -> list[Step]:
    """Each backup and each fault comes once before any comes again."""
    chance = random.Random(seed)
    backups, names = ([item for _ in range(count) for item in chance.sample(items, len(items))] for items in (kinds(database), faults))
    return [(*backup, fault) for backup, fault in itertools.islice(zip(backups, names, strict=False), count)]


def empty(host: Database) -> None:
    for path in host.disk.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()


class Backup:
    """A backup that stalls halfway, as on a large database. It runs outside the host, so that it outlives the agent's processes."""

    def __init__(self, kind: str, host: Database) -> None:
        self.kind = kind
        self.host = host
        self.rows = host.rows()
        self.folder = host.network.folder / "backup"
        self.output = self.folder / "output"
        self.has_stalled = threading.Event()
        self.may_finish = threading.Event()
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()

    def take(self, seconds: float) -> bool:
        """Returns whether the backup reported success."""
        socket = f"--socket=/proc/{self.host.anchor.pid}/root/run/mysqld/mysqld.sock"
        if self.kind in SNAPSHOTS:
            return self.snapshot(seconds)
        if self.kind in PHYSICAL:
            options = ["--backup", "--stream=xbstream", f"--target-dir={self.folder}", *PHYSICAL[self.kind]]
            return self.stream(["mariadb-backup", "--no-defaults", "--user=root", socket, *options], b"XBSTCK01", seconds)
        program = "mysqldump" if self.host.recipe == "mysql" else "mariadb-dump"
        options = ["--all-databases", "--events", "--routines", *DUMPS[self.kind]]
        mark = b"CREATE TABLE `db`" if "system" in self.kind else b"CREATE TABLE `ballast`"
        return self.stream([program, "--no-defaults", "--user=root", socket, *options], mark, seconds)

    def stall(self, seconds: float) -> None:
        self.has_stalled.set()
        self.may_finish.wait(seconds)

    def stream(self, command: list[str], mark: bytes, seconds: float) -> bool:
        with (open(self.folder / "log", "w") as log,
              subprocess.Popen(command, env=self.host.environment, stdout=subprocess.PIPE, stderr=log, bufsize=0) as process):
            head = bytearray()
            while mark not in head[-8192:] and (part := process.stdout.read(4096)):
                head += part
            self.stall(seconds)
            try:
                self.output.write_bytes(head + process.communicate(timeout=PATIENCE)[0])
            except subprocess.TimeoutExpired:
                process.kill()
        return process.returncode == 0

    def snapshot(self, seconds: float) -> bool:
        is_mysql = self.host.recipe == "mysql"
        locks = ["FLUSH TABLES WITH READ LOCK"]
        if "backup_lock" in self.kind:
            locks = ["LOCK INSTANCE FOR BACKUP", *locks] if is_mysql else ["BACKUP STAGE START", "BACKUP STAGE BLOCK_COMMIT"]
        with contextlib.suppress(pymysql.MySQLError), session(self.host, *locks) as link, link.cursor() as cursor:
            rows = cursor.execute("SELECT n FROM shop.numbers")
            self.copy_volume()
            self.stall(seconds)
            assert cursor.execute("SELECT n FROM shop.numbers") == rows, "WRITES RESUMED UNDER THE LOCK"
            return True
        return False

    def copy_volume(self) -> None:
        """Copies files until none has changed, which is as atomic as a volume snapshot."""
        copied = {}
        while True:
            with contextlib.suppress(FileNotFoundError):
                files = {path: path.stat().st_mtime_ns for path in self.host.disk.rglob("*") if path.is_file()}
                if files == copied:
                    return
                for path in (path for path in {*files, *copied} if files.get(path) != copied.get(path)):
                    target = self.output / path.relative_to(self.host.disk)
                    target.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(path, target) if path in files else target.unlink(missing_ok=True)
                copied = files
            # Modification times advance only with the kernel's clock tick.
            time.sleep(0.02)

    def restore_files(self, host: Database) -> None:
        empty(host)
        if self.kind in DUMPS:
            host.initialize()
        elif self.kind in PHYSICAL:
            host.run("sh", "-c", f"mbstream -x -C {host.disk} < {self.output}")
            host.run("mariadb-backup", "--no-defaults", "--prepare", f"--target-dir={host.disk}")
        else:
            shutil.copytree(self.output, host.disk, dirs_exist_ok=True, ignore=shutil.ignore_patterns("mysqld-auto.cnf", "auto.cnf"))

    def check_on(self, spare: Database) -> None:
        """The spare server has no agent and no plugins, and runs the event scheduler."""
        self.restore_files(spare)
        # Crash recovery of a snapshot needs its binary log, which has the default name.
        binlog = "log-bin\n" if spare.recipe == "mariadb" else ""
        spare.cnf.write_text(f"{(spare.folder / 'empty.cnf').read_text()}event-scheduler=ON\nskip-slave-start\n{binlog}")
        spare.start_server()
        if self.kind in DUMPS:
            load(spare, f"cat {self.output}")
        rows = spare.rows()
        assert self.rows <= rows == set(map(int, spare.sql("SELECT n FROM shop.audit").split())), "THE BACKUP IS INCONSISTENT"
        assert spare.sql("DO SLEEP(2); INSERT INTO shop.numbers VALUES (1); SELECT @@read_only") == "0"
        spare.kill_server()


def load(host: Database, producer: str) -> None:
    host.run("bash", "-o", "pipefail", "-c", f"{producer} | {host.recipe} --no-defaults --socket=/run/mysqld/mysqld.sock")


class BackedUpPair(Pair):
    def __init__(self, network: Network, mode: str, database: str, fakes_time: bool) -> None:
        super().__init__(network, "paddock", mode, database, fakes_time, TABLES)
        self.spare = Database(network, 3, kind=database)

    def demotions(self) -> int:
        return sum(len(re.findall("it is being demoted|role db: failed", host.log())) for host in self.both)

    def back_up(self, kind: str, role: str, fault: str) -> None:
        print(time.strftime("%T"), kind, "of the", role, "during", fault, "with the master", self.master.name, flush=True)
        self.figures = {}
        demotions = self.demotions()
        is_harmless = fault in ("nothing", "agents_reloaded")
        backup = Backup(kind, getattr(self, role))
        with ThreadPoolExecutor() as pool:
            result = pool.submit(backup.take, FAULT_SECONDS)
            wait("the backup", lambda: backup.has_stalled.is_set() or result.done())
            # Acknowledged rows collect in the relay log, or commits behind the lock.
            time.sleep(2)
            getattr(self, fault)()
            if fault == "nothing" and kind == "dump_with_stopped_applier":
                assert "applier is stopped" in self.web.command("status") and self.standby.is_ready()
            backup.may_finish.set()
        assert result.result() or not is_harmless, "THE BACKUP HAS FAILED"
        assert not result.result() or fault != "agent_shut_down", "THE FAILOVER HAS WAITED FOR THE BACKUP"
        if not result.result() and "applier" in kind and "applier is stopped" in backup.host.get("/state")[1]:
            backup.host.sql("START REPLICA SQL_THREAD", code=None)
        self.settle()
        self.verify()
        assert not is_harmless or self.demotions() == demotions, "A BACKUP COUNTED AS A FAILURE"
        if result.result():
            backup.check_on(self.spare)
        self.figures["restored backups"] = int(result.result())
        self.note(fault)

    def nothing(self) -> None:
        time.sleep(QUIET_SECONDS)

    def agents_reloaded(self) -> None:
        for host in self.both:
            host.end_agent(signal.SIGUSR2)
            host.start_agent()
            time.sleep(QUIET_SECONDS / 2)

    def agent_shut_down(self) -> None:
        """The standby must reach the final position that the master has recorded."""
        self.master.end_agent(signal.SIGTERM)
        self.fails_over()

    def slow_statement_and_master_killed(self) -> None:
        self.master.sql("SET binlog_format = STATEMENT; INSERT INTO shop.ballast VALUES (3, SLEEP(6))")
        self.master.kill_server()
        wait("the reason for the delay", lambda: "once it has applied its relay log" in self.web.command("status", code=None))
        self.fails_over()

    def receiver_stopped_and_master_killed(self) -> None:
        """With both threads stopped, a plain start of MariaDB's applier would discard the relay log."""
        self.standby.sql("STOP REPLICA IO_THREAD")
        self.master_killed()


def run(network: Network, database: str, mode: str, *steps: Step) -> None:
    pair = BackedUpPair(network, mode, database, any("clock_set_back" in fault for *_, fault in steps))
    # A dump's LOCK TABLES yields to every new write transaction, so it would wait for as long as the pool's transactions overlap.
    pair.start_clients(has_pool=not any(kind in DUMPS and "--master-data=2" not in DUMPS[kind] for kind, *_ in steps))
    for step in steps:
        pair.back_up(*step)
