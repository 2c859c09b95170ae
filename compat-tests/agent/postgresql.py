"""The recipe `patroni` beside two PostgreSQL servers that Patroni manages."""
import json
import sys

import debian
import programs
from network import Host, active, wait

# PostgreSQL refuses root, and the files of this test may lie where only root can go.
UNPRIVILEGED = ["unshare", "--user", "--map-user=65534", "--map-group=65534"]


def start(network, number):
    postgresql, patroni = programs.patroni()
    host = Host(network, f"pg{number}", 10 + number)
    host.environment.update(LD_LIBRARY_PATH=debian.environment(postgresql)["LD_LIBRARY_PATH"], PYTHONPATH=str(patroni), LC_ALL="C")
    host.environment["PATH"] = f"{postgresql}/usr/lib/postgresql/15/bin:{host.environment['PATH']}"
    (host.folder / "patroni.yml").write_text(json.dumps({
        "scope": "shop", "name": host.name, "zookeeper": {"hosts": [network.members[0].address]},
        "restapi": {"listen": f"{host.ip}:8008", "connect_address": f"{host.ip}:8008"},
        "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5}},
        "postgresql": {
            "listen": f"{host.ip}:5432", "connect_address": f"{host.ip}:5432", "data_dir": f"{host.disk}/pg", "pgpass": "/run/pgpass",
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "pg_hba": ["host all,replication all 10.0.0.0/24 trust"], "basebackup": {"checkpoint": "fast"},
            "parameters": {"unix_socket_directories": "/run", "dynamic_shared_memory_type": "mmap"},
        },
    }))
    host.patroni = host.launch("patroni", *UNPRIVILEGED, sys.executable, "-m", "patroni", "patroni.yml")
    return host.configure('[role.db]\nrecipe = "patroni"\npath = "/service/shop"').start_agent()


def run(network):
    network.start_ensemble(1)
    first = active([start(network, 1)])
    second = start(network, 2)
    wait("a streaming standby", lambda: second.get("/role/db/readable")[0] == 200)
    assert not second.is_active() and "patronictl" in second.command("switch", "db", code=1)
    first.run("psql", "-h", first.ip, "-U", "postgres", "-c", "CREATE TABLE numbers (n int)")
    first.patroni.terminate()
    active([second])
    wait("the new address", lambda: f"{second.ip}:5432" in first.get("/role/db")[1])
    assert not first.is_active()
    second.run("psql", "-h", second.ip, "-U", "postgres", "-c", "INSERT INTO numbers VALUES (1)")
