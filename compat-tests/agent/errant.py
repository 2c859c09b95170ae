"""MariaDB standbys with GTIDs that the master does not list: an adopted former master, and repairs that fail."""
import signal
from concurrent.futures import ThreadPoolExecutor

from testkit.machines.mariadb import Database
from testkit.machines.network import Network, send, wait

from .recipes import diverge, lead, servers, set_up
from .upkeep import replicate

MARK = "-- [drop_errant]\nREPLACE INTO unfinished_rebuild VALUES (1);;\n"
# If the real client is killed, this one reports a lost connection. The server continues the statement, as after a real loss.
CLIENT = """#!/bin/sh
case "$*" in *--execute*) exec mariadb "$@" ;; esac
exec 3>&2 2>/dev/null
sh -c 'echo $$ > client.pid; exec mariadb "$@" 2>&3' - "$@"
[ $? != 137 ] || echo 'ERROR 2013 (HY000) at line 1: Lost connection to server during query' >&3
"""


def restart_with_logging(host: Database) -> None:
    host.cnf.write_text(host.cnf.read_text().replace("log-slave-updates=0\n", ""))
    host.server.terminate()
    host.server.wait()
    host.start_server()


def former_master(network: Network) -> None:
    """db1 wrote the schema, which today's master db2 has applied without logging it."""
    db1, db2 = servers(network, "mariadb", "log-slave-updates=0\n")
    for host in (db1, db2):
        host.sql("SET sql_log_bin = 0; CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl")
    options = ", MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1"
    replicate(db1, db2, options)
    db2.sql("SET GLOBAL read_only = OFF")
    assert "may need a rebuild" in db1.command("adopt", "db")
    replicate(db2, db1, options)
    wait("a write", lambda: db2.insert(1))
    for host in (db1, db2):
        restart_with_logging(host)
    db2.sql("SET GLOBAL read_only = OFF")
    assert db2.insert(2)
    wait("db2 no longer lists db1's GTIDs", lambda: "0-1-" not in db2.sql("SELECT @@gtid_slave_pos, @@gtid_binlog_state"))
    for host in (db1, db2):
        assert "assume that it has applied them" in host.command("adopt", "db")
    assert "transactions 0-1-1 to 0-1-4, which is normal" in set_up(db2, db1)
    lead(db1, db2)
    lead(db2, db1)
    assert "only this host has" not in db1.log() + db2.log()
    assert db1.rows() == {1, 2}
    # A record that is ahead of the master, as after a restore of the master, must not hide an errant write.
    db1.sql("SET sql_log_bin = 0; CREATE OR REPLACE VIEW paddock_agent.adopted AS SELECT '0-1-900,0-2-901' AS gtids")
    diverge(db1)


def failed_mend(network: Network) -> None:
    """The standby counts as intact after a failed statement, but not while the server may still be discarding the binary log."""
    db1, db2 = servers(network, "mariadb")
    set_up(db1, db2)
    db2.end_agent(signal.SIGTERM)
    db2.sql("FLUSH PRIVILEGES")
    client = db2.folder / "client"
    client.write_text(CLIENT)
    client.chmod(0o755)
    statements = db2.folder / "own.sql"
    db2.configure(f'{db2.role(db1)}client = "{client}"\nstatements = "{statements}"\n')
    marks = "SELECT COUNT(*) FROM paddock_agent.unfinished_rebuild"

    statements.write_text(f"{MARK}SIGNAL SQLSTATE '45000';;\n")
    said = db2.command("mend", "db", code=1)
    assert "ERROR 1644" in said, said
    assert db2.sql(marks) == "0"

    statements.write_text(f"{MARK}LOOP DO SLEEP(0.2); END LOOP;;\n")
    with ThreadPoolExecutor() as pool:
        mend = pool.submit(db2.command, "mend", "db", code=1)
        wait("the statement", lambda: "SLEEP(0.2)" in db2.sql("SHOW PROCESSLIST"))
        send([int((db2.folder / "client.pid").read_text())], signal.SIGKILL)
        assert "ERROR 2013" in mend.result()
    assert db2.sql(marks) == "1"

    statements.write_text("-- [forget]\nRESET MASTER;;\n")
    assert "no longer runs the section [forget]" in db2.command("check")
    db2.start_agent()
    wait("the warning", lambda: "no longer runs the section [forget]" in db2.log())
