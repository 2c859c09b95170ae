"""Wrong database credentials must be reported early, and must not cost a healthy server."""
import re
import signal
import time

from testkit.machines.application import Watcher, overlaps
from testkit.machines.mariadb import Database
from testkit.machines.network import Network, active, wait

from .recipes import edit, lead, servers, set_up

# Longer than a failover takes.
HOLD_SECONDS = 12


def write_login(host: Database, password: str, name: str = "admin.cnf") -> None:
    (host.folder / name).write_text(f"[client]\nuser=admin\npassword={password}\n")


def restart(host: Database) -> None:
    host.end_agent(signal.SIGUSR2)
    host.start_agent()


def refused_reloads(master: Database) -> None:
    """Each mistake fails `check` and the reload, and the master keeps its term."""
    original = master.config.read_text()
    demotions = master.metric("demotions_total")
    plain = re.sub(r"defaults_file.*\n", "", original)
    write_login(master, "typo", "wrong.cnf")
    for line, message in (('defaults_file = "wrong.cnf"', "Access denied"), ('defaults_file = "absent.cnf"', "absent.cnf"),
                          ('socket = "/run/absent.sock"', "absent.sock"), ('client = "absent-client"', "absent-client")):
        master.config.write_text(f"{plain}{line}\n")
        assert message in master.command("check", code=2)
        master.agent.send_signal(signal.SIGHUP)
        wait(message, lambda message=message: message in master.log())
    assert re.search(r"WARN .*the old configuration stays", master.log())
    assert "reloading" not in master.log() and master.metric("demotions_total") == demotions
    master.config.write_text(original)


def changed_password(master: Database, standby: Database) -> None:
    master.sql("ALTER USER admin@localhost IDENTIFIED BY 'second'")
    for host in (master, standby):
        host.says("new logins fail")
        assert host.metric("role_login_failing") == 1
    assert "ERROR 1045" in master.command("status") and master.insert(1)
    # The master turns read-only by itself, and the standby takes over on its old connection.
    restart(master)
    active([standby])
    assert standby.insert(2) and not master.insert(3)
    restart(standby)
    wait("a free role", lambda: "no holder" in master.command("status"), pause=1)
    for host in (master, standby):
        write_login(host, "second")
    lead(master, standby)
    wait("no problem", lambda: "problem" not in master.command("status"), pause=1)
    assert master.metric("role_login_failing") == 0


def guard_without_login(master: Database, standby: Database) -> None:
    write_login(master, "typo")
    master.end_agent()
    active([standby])
    write_login(master, "second")
    master.start_agent()
    lead(master, standby)


def no_account_works(network: Network, master: Database, standby: Database) -> None:
    """The agent cannot see that its server is read-only. It must hold the role, and kill the server when it no longer can."""
    (master.folder / "password").write_text("stale")
    master.says("replication would fail")
    write_login(master, "typo")
    restart(master)
    master.says("keeps the role")
    time.sleep(HOLD_SECONDS)
    assert master.server.poll() is None and not standby.is_active()
    with network.cut(master):
        active([standby])
        assert master.server.poll() == -signal.SIGKILL


def login_from_home(host: Database) -> None:
    """`check` uses ~/.my.cnf only if the running agent does."""
    host.sql("SET sql_log_bin = 0; ALTER USER root@localhost IDENTIFIED BY 'unknown'")
    edit(host, 'defaults_file = "admin.cnf"\n', "")
    write_login(host, "second", ".my.cnf")
    host.environment["HOME"] = str(host.folder)
    assert "only in this shell" in host.command("check", code=2)
    assert "only in this shell" in host.command("adopt", "db", code=None)
    restart(host)
    active([host])
    assert "is valid" in host.command("check")
    host.end_agent(signal.SIGTERM)
    assert "only in this shell" in host.command("check", code=2)


def run(network: Network, kind: str) -> None:
    both = servers(network, kind)
    db1, db2 = both
    set_up(db1, db2)
    db1.sql("CREATE USER admin@localhost IDENTIFIED BY 'first'; GRANT ALL ON *.* TO admin@localhost WITH GRANT OPTION")
    wait("the account", lambda: "GRANT OPTION" in db2.sql("SHOW GRANTS FOR admin@localhost", code=None))
    watchers = [Watcher(host) for host in both]
    refused_reloads(db1)
    for host in both:
        write_login(host, "first")
        edit(host, "password_file", 'defaults_file = "admin.cnf"\npassword_file')
        host.agent.send_signal(signal.SIGHUP)
    wait("the reloads", lambda: all("resumed" in host.log() for host in both))
    lead(db1, db2)
    changed_password(db1, db2)
    guard_without_login(db1, db2)
    assert all(host.server.poll() is None for host in both), "A HEALTHY SERVER WAS KILLED"
    no_account_works(network, db1, db2)
    assert all(watcher.spans for watcher in watchers) and not overlaps(*watchers), "TWO WRITABLE DATABASES"
    assert db2.rows() == {1, 2}
    login_from_home(db2)
