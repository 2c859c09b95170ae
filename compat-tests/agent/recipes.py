"""What the recipes `mariadb` and `mysql` promise besides the timing: exact copies, events, `lossless`, and a `setup` that forgives."""
import contextlib
import itertools
import signal
import subprocess
import threading
import time

import pymysql
from testkit.machines.application import Writer
from testkit.machines.mariadb import NEEDED, SHOP, Database, connect
from testkit.machines.network import Network, active, send, sh, wait

from . import samples

BEAT = "CREATE EVENT shop.beat ON SCHEDULE EVERY 1 SECOND DO INSERT INTO shop.beats (server) SELECT @@server_id"
BALLAST = ("CREATE TABLE shop.ballast (id INT AUTO_INCREMENT PRIMARY KEY, stuff LONGBLOB);"
           + "INSERT INTO shop.ballast (stuff) VALUES (REPEAT('x', 10000000));" * 2 + "DO 0")


def servers(network: Network, kind: str, options: str = "", user: int = 0) -> tuple[Database, Database]:
    """Two servers with the options of the tutorial, which are not set up. The first has the application's schema."""
    network.start_ensemble(1)
    needed = NEEDED[kind.split("-")[0]]
    db1, db2 = (Database(network, number, f"{needed}server-id={number}\n{options}", kind) for number in (1, 2))
    for host, peer in ((db1, db2), (db2, db1)):
        if user:
            host.run_as(user)
        host.configure(host.role(peer)).launch_server()
    for host in (db1, db2):
        host.await_server()
    db1.load(SHOP)
    return db1, db2


def set_up(db1: Database, db2: Database) -> str:
    """Gives what `setup` has said on the second."""
    db1.command("setup", "db")
    db1.start_agent()
    said = db2.command("setup", "db")
    db2.start_agent()
    lead(db1, db2)
    return said


def lead(master: Database, standby: Database) -> None:
    """Makes it so, with the standby in step."""
    if active([master, standby]) is standby:
        wait("a ready standby", master.is_ready)
        master.command("switch", "db")
    # A standby that has not seen the new term yet still calls itself ready.
    wait("a standby in step",
         lambda: master.is_active() and standby.name in master.state()["roles"]["db"]["term"]["in_step"] and standby.is_ready())


def diverge(standby: Database) -> None:
    """Gives it the row -1, which the master lacks."""
    standby.load("INSERT INTO shop.numbers VALUES (-1)")
    standby.says("only this host has")


def edit(host: Database, old: str, new: str) -> None:
    assert old in host.config.read_text()
    host.config.write_text(host.config.read_text().replace(old, new))


def restart_agent(host: Database) -> None:
    host.end_agent(signal.SIGTERM)
    host.start_agent()


def beats_only_on(master: Database, standby: Database) -> None:
    """The enabled event runs on the master, and the disabled one nowhere."""
    def servers_since(first):
        return master.sql(f"SELECT server FROM shop.beats WHERE id > {first}").split()
    first = master.sql("SELECT IFNULL(MAX(id), 0) FROM shop.beats")
    wait("two runs of the event", lambda: len(servers_since(first)) >= 2, pause=0.5)
    assert set(servers_since(first)) == {master.name[-1]} and "0" not in servers_since(0) and standby.is_ready()


def exact(network: Network, kind: str) -> None:
    """All data and all objects are equal after setup, switch, rebuild and switch back."""
    db1, db2 = servers(network, kind)
    samples.fill(db1)
    db1.load(BEAT)
    original = samples.describe(db1)
    assert "1234567" in original
    said = db1.command("setup", "db")
    assert "shop.beat" in said and "shop.retired" not in said, said
    has_myisam = db1.recipe == "mariadb"
    assert said.count("warning") == said.count("not InnoDB: shop.plain") == has_myisam, said
    assert "physical copy" in set_up(db1, db2)
    assert samples.describe(db2) == original
    # Replication parks a disabled event as it parks an enabled one.
    db1.sql("ALTER EVENT shop.retired DISABLE")
    lead(db2, db1)
    beats_only_on(db2, db1)
    writer = Writer(lambda: [db2.ip], patience=30)
    diverge(db1)
    db1.command("rebuild", "db")
    assert "by a physical copy" in db1.log() and next(db1.folder.glob("state/db-before-rebuild-*/shop/numbers.ibd"))
    assert not (db1.disk / ".paddock").exists()
    lead(db1, db2)
    beats_only_on(db1, db2)
    assert samples.describe(db1) == samples.describe(db2) == original
    assert writer.acknowledged and {row for row, _ in writer.acknowledged} <= db1.rows() == db2.rows() and -1 not in db1.rows()
    for host in (db1, db2):
        assert ["not InnoDB: shop.plain" in problem for problem in host.state()["problems"]] == [True] * has_myisam


def crashed_events(network: Network, kind: str) -> None:
    """A master that has crashed, and has no agent when it starts, runs no event, even if my.cnf used to start the scheduler."""
    db1, db2 = servers(network, kind, "event-scheduler=ON\n")
    db1.load(f"CREATE TABLE shop.beats (id INT AUTO_INCREMENT PRIMARY KEY, server INT); {BEAT}")
    for host in (db1, db2) if db1.recipe == "mariadb" else ():
        host.cnf.write_text(host.cnf.read_text() + host.command("setup", "db", code=1).split("the server can keep running:\n")[1])
    set_up(db1, db2)
    beats_only_on(db1, db2)
    send(db1.processes(), signal.SIGKILL)
    db1.server.wait()
    db1.start_server()
    before = db1.sql("SELECT COUNT(*) FROM shop.beats")
    active([db2])
    wait("the event runs on the new master", lambda: db2.sql("SELECT MAX(server) FROM shop.beats") == "2", pause=0.5)
    assert db1.sql("SELECT COUNT(*) FROM shop.beats") == before


def completed_event(network: Network, kind: str) -> None:
    """After a failover, a one-time event that has just completed does not run again, and one that became due without a master runs."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    event = "CREATE EVENT e{0} ON SCHEDULE AT NOW() + INTERVAL {0} SECOND ON COMPLETION PRESERVE DO INSERT INTO runs VALUES ({0});"
    db1.sql(f"USE shop; CREATE TABLE runs (n INT); {event.format(6)} {event.format(16)}")
    wait("the first run", lambda: db1.sql("SELECT n FROM shop.runs"), pause=0.5)
    time.sleep(3)
    send(db1.processes(), signal.SIGKILL)
    active([db2])
    pending = "SELECT COUNT(*) FROM information_schema.events WHERE event_schema = 'shop' AND status <> 'DISABLED'"
    wait("the second run", lambda: db2.sql(pending) == "0" and "16" in db2.sql("SELECT n FROM shop.runs"), pause=0.5)
    assert db2.sql("SELECT n FROM shop.runs ORDER BY n").split() == ["6", "16"]


def dump(network: Network) -> None:
    """Without a physical copy, MariaDB's dump is proven equal or refused."""
    db1, db2 = servers(network, "mariadb", "enforce-storage-engine=InnoDB\n")
    db1.sql("SET GLOBAL enforce_storage_engine = NULL")
    for host in (db1, db2):
        edit(host, host.control(), "")
    samples.fill(db1)
    db1.command("setup", "db")
    said = db2.command("setup", "db", code=1)
    assert "FLOAT values of shop.meter," in said and "keys stop and start" in said, said
    db1.sql("DROP TABLE shop.meter")
    original = samples.describe(db1, has_floats=False)
    assert "checksums are equal" in set_up(db1, db2)
    assert samples.describe(db2, has_floats=False) == original
    # A dump that changes one digit, while the master takes writes.
    writer = Writer(lambda: [db1.ip], patience=30)
    faulty = db2.folder / "faulty-dump"
    faulty.write_text('#!/bin/sh\nfor last; do :; done\nmariadb-dump "$@" || exit\n'
                      'text=$(sed s/2147483647/2147483646/ "$last")\nprintf "%s\\n" "$text" > "$last"\n')
    faulty.chmod(0o755)
    client = db2.folder / "client"
    client.write_text('#!/bin/sh\nexec mariadb "$@"\n')
    client.chmod(0o755)
    edit(db2, "password_file", f'dump = "{faulty}"\nclient = "{client}"\npassword_file')
    restart_agent(db2)
    diverge(db2)
    said = db2.command("rebuild", "db", code=1)
    assert "exact copy of shop.every;" in said, said
    db2.says("its rebuild was not finished")
    assert "(-1)" in next(db2.folder.glob("state/db-before-rebuild-*.sql")).read_text(errors="replace")
    faulty.write_text('#!/bin/sh\nexec mariadb-dump "$@"\n')
    # A server that is slow after the load, as while it flushes a large one.
    loaded = db2.folder / "loaded"
    client.write_text(f'#!/bin/sh\n[ ! -e {loaded} ] || sleep 4\n'
                      f'case "$*" in *skip-print-query*) touch {loaded};; esac\nexec mariadb "$@"\n')
    db2.command("rebuild", "db")
    loaded.unlink()
    lead(db2, db1)
    assert samples.describe(db2, has_floats=False) == original and {row for row, _ in writer.acknowledged} <= db2.rows()


def interrupted(network: Network, kind: str) -> None:
    """A copy that fails leaves the old data, and one whose agent dies in the swap is finished by the next."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    db1.sql(BALLAST + "; ANALYZE TABLE shop.ballast")
    # A standby that is still writing it would crash on the full disk below.
    assert db1.insert(0)
    wait("the ballast on the standby", lambda: 0 in db2.rows())
    diverge(db2)

    def is_untouched():
        wait("the old data", lambda: db2.own().get("state") == "diverged")
        return -1 in db2.rows() and not (db2.disk / ".paddock").exists() and db1.is_active()

    def leave_free(megabytes):
        used = int(subprocess.check_output(["df", "--output=used", "-m", db2.disk]).split()[1])
        sh(f"mount -o remount,size={used + megabytes}m '{db2.disk}'")

    # Too little by the estimate, and then enough for the estimate but not for the copy.
    for megabytes, words in ((4, "free up disk space"), (30, "No space left")):
        leave_free(megabytes)
        said = db2.command("rebuild", "db", code=1)
        assert words in (db2.log() if "see the agent's log" in said else said) and is_untouched(), said
    leave_free(400)

    sh("tc qdisc add dev h12 root tbf rate 20mbit burst 64k latency 50ms")
    rebuild = db2.launch("rebuild", db2.agent.args[-2], "agent", "rebuild", "db")
    db2.says(" MiB")
    db2.end_agent()
    assert rebuild.wait(60) == 1 and -1 in db2.rows()
    sh("tc qdisc del dev h12 root")

    edit(db2, 'stop = "', 'stop = "test ! -e refuse || exit 1; ')
    edit(db2, 'start = "', 'start = "test ! -e crash || { rm crash; kill -9 $PPID; exit; }; ')
    (db2.folder / "refuse").touch()
    db2.start_agent().says("only this host has")
    assert "stop: " in db2.command("rebuild", "db", code=1) and is_untouched()
    (db2.folder / "refuse").rename(db2.folder / "crash")
    db2.command("rebuild", "db", code=1)
    assert db2.agent.wait(60) == -signal.SIGKILL and (db2.disk / ".paddock/old/shop/numbers.ibd").exists()
    db2.start_agent()
    assert db1.insert(1)
    lead(db2, db1)
    assert db2.rows() == {0, 1} and db2.sql("SELECT SUM(LENGTH(stuff)) FROM shop.ballast") == "20000000"


def locks_of_a_copy(network: Network) -> None:
    """mariadb-backup blocks the master's writes. A slow link does not prolong that, and a backup that keeps its lock is ended."""
    db1, db2 = servers(network, "mariadb")
    db1.environment["PATH"] = f"{db1.folder}:{db1.environment['PATH']}"
    db1.load(BALLAST.replace("LONGBLOB)", "LONGBLOB) ENGINE = MyISAM"))
    set_up(db1, db2)
    sh("tc qdisc add dev h12 root tbf rate 30mbit burst 64k latency 50ms")
    db2.command("rebuild", "db")
    assert "by a physical copy" in db2.log()
    sh("tc qdisc del dev h12 root")
    stuck = db1.folder / "mariadb-backup"
    stuck.write_text("#!/bin/sh\n(echo 'BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT;'; sleep 60) | mariadb --no-defaults\n")
    stuck.chmod(0o755)
    assert "it blocked writes for too long" in db2.command("rebuild", "db") + db2.log()
    assert db1.metric("demotions_total") == 0 and db1.insert(1)


def adoption(network: Network, kind: str) -> None:
    """A pair that replicates already, with a writable master, is taken over without a copy."""
    db1, db2 = servers(network, kind)
    db1.sql("SET GLOBAL read_only = OFF; CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl")
    source = f"CHANGE MASTER TO MASTER_HOST = '{db1.ip}', MASTER_USER = 'repl', MASTER_PASSWORD = 'repl'"
    if db1.recipe == "mysql":
        source = source.replace("CHANGE MASTER", "CHANGE REPLICATION SOURCE").replace("MASTER", "SOURCE") + ", GET_SOURCE_PUBLIC_KEY = 1"
    db2.sql(f"{source}; START REPLICA")
    assert db1.insert(1)
    db1.command("setup", "db")
    assert db1.insert(2), "setup has made the master read-only"
    wait("replication", lambda: db2.sql("SELECT COUNT(*) FROM shop.numbers", code=None) == "2")
    server = db2.server
    assert set_up(db1, db2).startswith("This database is set up.") and db2.server is server
    assert db1.insert(3)
    lead(db2, db1)
    assert db2.insert(4) and not db1.insert(5)
    wait("equal tables", lambda: db1.rows() == db2.rows() == {1, 2, 3, 4})


def mistakes(network: Network, kind: str) -> None:
    """`setup` and `check` name each mistake, and work when it is corrected."""
    db1, db2 = servers(network, kind, "binlog-do-db=shop\nreplicate-wild-ignore-table=shop.tmp%\n")
    other = {"mariadb": "mysql", "mysql": "mariadb"}[db1.recipe]

    def refused(host, *words):
        for said in (host.command("setup", "db", code=1), host.command("check")):
            assert all(word in said for word in words), said

    with_other_recipe = (f'recipe = "{db1.recipe}"', f'recipe = "{other}"\nclient = "{db1.recipe}"')
    edit(db1, *with_other_recipe)
    refused(db1, f'write recipe = "{db1.recipe}"')
    edit(db1, *with_other_recipe[::-1])
    refused(db1, "binlog-do-db, replicate-wild-ignore-table")
    for host in (db1, db2):
        host.cnf.write_text(host.cnf.read_text().split("binlog-do-db")[0])
        host.kill_server()
        host.start_server()
    edit(db1, "10.0.0.12:3306", "10.0.0.12:3307")
    refused(db1, "cannot query the peer 10.0.0.12:3307")
    edit(db1, "10.0.0.12:3307", "10.0.0.12:3306")
    # The empty one first, and with a typo.
    (db2.folder / "password").write_text("secert\n")
    assert "It has no tables" in db2.command("setup", "db")
    refused(db1, "10.0.0.12:3306 is set up, but does not accept the password")
    (db2.folder / "password").write_text("secret\n")
    db2.command("setup", "db")
    assert "Run this command on that host again" in db1.command("setup", "db")
    assert "Filled" in set_up(db1, db2) and db1.insert(1)
    assert "warning" not in db1.command("check") + db2.command("check")
    assert db1.command("setup", "db", "--replace-data").startswith("This database is set up.") and db1.insert(2)

    ignore = {"mariadb": "SET GLOBAL replicate_ignore_db = 'x'", "mysql": "CHANGE REPLICATION FILTER REPLICATE_IGNORE_DB = (x)"}
    db2.sql(f"STOP REPLICA; {ignore[db1.recipe]}")
    restart_agent(db2)
    db2.says("remove replicate-ignore-db")


def waiting_commits(network: Network, kind: str) -> None:
    """While the master is cut off, no client is told of a row: not by a repeated write, nor in a group of commits that is killed."""
    master, standby = servers(network, kind, "binlog-format=ROW\n")
    set_up(master, standby)
    numbers, acknowledged, is_over = itertools.count(1), set(), threading.Event()

    def write(host):
        number = next(numbers)
        while not is_over.is_set():
            try:
                with connect(host.ip, seconds=0.7) as link:
                    link.query(f"INSERT INTO shop.numbers VALUES ({number}) ON DUPLICATE KEY UPDATE n = n")
                acknowledged.add(number)
            except (pymysql.MySQLError, OSError):
                # Half of the clients repeat their write, and the others begin a new one at once.
                if number % 2:
                    continue
            number = next(numbers)
            time.sleep(0.01)

    for has_agent in (True, False):
        is_over.clear()
        writers = [threading.Thread(target=write, args=[master], daemon=True) for _ in range(8)]
        before = len(acknowledged)
        for writer in writers:
            writer.start()
        wait("writes", lambda before=before: len(acknowledged) > before + 20)
        with network.cut(master):
            if not has_agent:
                send([pid for pid in master.processes() if pid != master.server.pid], signal.SIGKILL)
            wait("read-only", lambda master=master: master.sql("SELECT @@read_only", code=None) == "1")
            is_over.set()
            active([standby])
        assert not acknowledged - standby.rows(), f"ACKNOWLEDGED ROWS ARE LOST: {acknowledged - standby.rows()}"
        with contextlib.closing(connect(master.ip)) as link:
            link.query("SELECT 'readers are let in again'")
        if has_agent:
            master.says("only this host has")
            master.command("rebuild", "db")
            master, standby = standby, master
            lead(master, standby)


def read_only_as_a_word(network: Network) -> None:
    """As on MariaDB 12, of which no package is at hand: the client program turns each read of read_only into a word."""
    db1, db2 = servers(network, "mariadb")
    for host in (db1, db2):
        client = host.folder / "client"
        client.write_text("""#!/bin/bash\nexec mariadb "$@" < <(sed -u "s/@@read_only/IF(@@read_only, 'NO_LOCK', 'OFF')/g")\n""")
        client.chmod(0o755)
        edit(host, "password_file", f'client = "{client}"\npassword_file')
    set_up(db1, db2)
    with connect(db2.ip, seconds=30) as reader:
        reader.query("SELECT SLEEP(2)")
    assert db1.insert(1)
    send([pid for pid in db1.processes() if pid != db1.server.pid], signal.SIGKILL)
    active([db2])
    assert not db1.insert(2) and db2.insert(3)


def upgrade(network: Network, program: str) -> None:
    """A pair that the released `program` has set up is upgraded one host at a time, the master in the middle of its term."""
    db1, db2 = servers(network, "mariadb", "event-scheduler=ON\n")
    for host in (db1, db2):
        edit(host, host.control(), "")
        edit(host, "password_file", "lossless = true\npassword_file")
        host.run(program, "agent", "setup", "db")
        host.start_agent(program)
    lead(db1, db2)
    writers = [Writer(lambda host=host: [host.ip], patience=30) for host in (db1, db2)]
    db2.end_agent(signal.SIGUSR2)
    db2.config.write_text(db2.config.read_text() + db2.control())
    db2.start_agent()
    diverge(db2)
    db2.command("rebuild", "db")
    copies = db2.log().count("by a physical copy")
    assert copies, "the released agent sent no physical copy"
    lead(db2, db1)
    diverge(db1)
    db1.command("rebuild", "db")
    lead(db1, db2)
    term = db1.state()["roles"]["db"]["term"]["term"]
    db1.end_agent(signal.SIGUSR2)
    active([db1.start_agent()])
    wait("AFTER_SYNC", lambda: db1.sql("SELECT @@rpl_semi_sync_master_wait_point") == "AFTER_SYNC")
    assert db1.state()["roles"]["db"]["term"]["term"] == term
    for host in (db1, db2):
        host.cnf.write_text(host.cnf.read_text().replace("event-scheduler=ON\n", ""))
    assert all(host.command("setup", "db").startswith("This database is set up.") for host in (db1, db2))
    diverge(db2)
    db2.command("rebuild", "db")
    assert db2.log().count("by a physical copy") > copies
    lead(db2, db1)
    assert {row for writer in writers for row, _ in list(writer.acknowledged)} <= db2.rows()
