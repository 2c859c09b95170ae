"""Two PostgreSQL servers: managed by Patroni, which the recipe `patroni` follows, and by the hooks in examples/agent/postgresql."""
import json
import shutil
import signal
import sys

from testkit import debian, stage
from testkit.deployment import programs
from testkit.machines.network import Host, Network, active, send, wait

# PostgreSQL refuses root, and the files of this test may lie where only root can go.
UNPRIVILEGED = ["unshare", "--user", "--map-user=65534", "--map-group=65534"]


def host_with_programs(network: Network, number: int) -> Host:
    postgresql, patroni = programs.patroni()
    host = Host(network, f"pg{number}", 10 + number)
    host.environment.update(LD_LIBRARY_PATH=debian.environment(postgresql)["LD_LIBRARY_PATH"], PYTHONPATH=str(patroni), LC_ALL="C")
    host.environment["PATH"] = f"{postgresql}/usr/lib/postgresql/15/bin:{host.environment['PATH']}"
    return host


def start(network, number):
    host = host_with_programs(network, number)
    (host.folder / "patroni.yml").write_text(json.dumps({
        "scope": "shop", "name": host.name, "zookeeper": {"hosts": [network.members[0].address]},
        "restapi": {"listen": f"{host.ip}:8008", "connect_address": f"{host.ip}:8008"},
        "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5}},
        "postgresql": {
            "listen": f"{host.ip}:5432", "connect_address": f"{host.ip}:5432", "data_dir": f"{host.disk}/pg", "pgpass": "/run/pgpass",
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "pg_hba": ["host all,replication all 10.0.0.0/24 trust"], "basebackup": {"checkpoint": "fast"},
            "parameters": {"unix_socket_directories": "/run", "dynamic_shared_memory_type": "mmap"},
            "recovery_conf": {"recovery_min_apply_delay": "10s"},
        },
    }))
    host.patroni = host.launch("patroni", *UNPRIVILEGED, sys.executable, "-m", "patroni", "patroni.yml")
    return host.configure('[role.db]\nrecipe = "patroni"\npath = "/service/shop"\nmax_lag = "1s"').start_agent()


def run(network):
    network.start_ensemble(1)
    first = active([start(network, 1)])
    second = start(network, 2)
    wait("a streaming standby", lambda: second.get("/role/db/readable")[0] == 200)
    assert not second.is_active() and "patronictl" in second.command("switch", "db", code=1)
    first.run("psql", "-h", first.ip, "-U", "postgres", "-c", "CREATE TABLE numbers (n int)")

    def is_unreadable_after_a_write():
        first.run("psql", "-h", first.ip, "-U", "postgres", "-c", "INSERT INTO numbers VALUES (1)")
        return second.get("/role/db/readable")[0] == 503

    wait("a lagging standby", is_unreadable_after_a_write)
    wait("a standby that has caught up", lambda: second.get("/role/db/readable")[0] == 200)
    first.patroni.terminate()
    active([second])
    wait("the new address", lambda: f"{second.ip}:5432" in first.get("/role/db")[1])
    assert not first.is_active()
    second.run("psql", "-h", second.ip, "-U", "postgres", "-c", "INSERT INTO numbers VALUES (1)")


def with_example(network: Network, number: int) -> Host:
    """A host with the example's files in its own folder. All its programs run as one user who is not root."""
    host, example = host_with_programs(network, number), stage.ROOT / "examples/agent/postgresql"
    shutil.copy(example / "hook", host.folder / "postgresql-hook")
    text = (example / "agent.toml").read_text().replace("/etc/paddock", str(host.folder))
    if number == 2:
        text = text.replace("0.11:", "0.x:").replace("0.12:", "0.11:").replace("0.x:", "0.12:")
    host.config.write_text(f'listen = "0.0.0.0:8123"\ndir = "state"\n{text}')
    host.environment.update(PGDATA=f"{host.disk}/pg", PGHOST="/run", PGUSER="postgres")
    host.prefix += UNPRIVILEGED
    return host


def own_hooks(network: Network) -> None:
    def sql(host: Host, statement: str, code: int | None = 0) -> str:
        return host.run("psql", "-XAtc", statement, code=code).strip()

    def has_rows(host: Host, rows: str) -> None:
        wait(f"{rows} on {host.name}", lambda: sql(host, "SELECT array_agg(n ORDER BY n) FROM numbers", None) == rows, pause=0.5)

    network.start_ensemble()
    first, second = with_example(network, 1), with_example(network, 2)
    first.run("initdb", "--no-sync", "--username=postgres")
    with open(first.disk / "pg/postgresql.conf", "a") as options, open(first.disk / "pg/pg_hba.conf", "a") as access:
        print("listen_addresses = '*'\nwal_keep_size = 32MB\nunix_socket_directories = '/run'", file=options)
        print("dynamic_shared_memory_type = mmap", file=options)
        print("host replication replicator 10.0.0.0/24 trust", file=access)
    first.run("pg_ctl", "start", "-l", "/run/postgresql.log")
    sql(first, "CREATE ROLE replicator REPLICATION LOGIN; CREATE TABLE numbers AS SELECT 1 AS n")
    second.run("pg_basebackup", "-R", "-c", "fast", "-h", first.ip, "-U", "replicator", "-D", second.disk / "pg")
    assert active([first.start_agent(), second.start_agent()]) is first
    wait("a standby", second.is_ready)
    sql(first, "INSERT INTO numbers VALUES (2)")
    first.command("switch", "db")
    sql(second, "INSERT INTO numbers VALUES (3)")
    has_rows(first, "{1,2,3}")
    assert "read-only" in sql(first, "INSERT INTO numbers VALUES (0)", 1)
    wait("a standby after the switchover", first.is_ready)
    # A restarted standby is not taken for diverged.
    first.end_agent(signal.SIGTERM)
    wait("it is struck", lambda: not second.state()["roles"]["db"]["term"]["in_step"])
    wait("a standby again", first.start_agent().is_ready)
    with network.cut(second):
        sql(second, "INSERT INTO numbers VALUES (4)")
        first.says("it may lack writes that")
        first.command("promote", "db", "--accept-loss")
        assert "INSERT 0 1" not in sql(second, "INSERT INTO numbers VALUES (0)", None)
        # Like a standby that was ahead of the new master, this server is now told apart only by its timeline.
        (second.disk / "pg.has-led").unlink()
    second.says("only this host has")
    sql(first, "INSERT INTO numbers VALUES (5)")
    second.command("rebuild", "db")
    has_rows(second, "{1,2,3,5}")
    wait("a rebuilt standby", second.is_ready)
    send([int((first.disk / "pg/postmaster.pid").read_text().split()[0])], signal.SIGQUIT)
    write = "INSERT INTO numbers VALUES (6)"
    wait("a write after the crash", lambda: any(sql(host, write, None) == "INSERT 0 1" for host in (first, second)), pause=0.5)
    has_rows(active([first, second]), "{1,2,3,5,6}")
