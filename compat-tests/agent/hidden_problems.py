"""A master that takes no writes, or a standby that could not take over, must not look healthy."""
import contextlib
import time

import pymysql
from testkit.machines.mariadb import connect
from testkit.machines.network import Network, active, wait

from .everyday import session
from .recipes import lead, servers, set_up


def read_only_transactions(network: Network, kind: str) -> None:
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    variable = "tx_read_only" if db1.recipe == "mariadb" else "transaction_read_only"
    db1.sql(f"SET GLOBAL {variable} = 1")
    active([db2])
    db1.says(f"SET GLOBAL {variable} = 0")
    assert not db1.is_active() and db1.server.poll() is None
    db1.sql(f"SET GLOBAL {variable} = 0")
    lead(db1, db2)
    assert db1.insert(1)


def forgotten_lock(network: Network, kind: str) -> None:
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    with session(db1, "FLUSH TABLES WITH READ LOCK"), session(db2, "FLUSH TABLES WITH READ LOCK"):
        time.sleep(5)
        assert db1.state()["problems"] == []
        db1.says("writes have been blocked")
        assert db1.metric("problems") == 1 and db2.state()["problems"] == []
    wait("the end of the problem", lambda: db1.state()["problems"] == [])
    assert db1.insert(1) and db1.metric("demotions_total") == 0


def revoked_idle_standby(network: Network, kind: str) -> None:
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    # Let the reports settle, because any change would reveal the ACL.
    time.sleep(8)
    network.cli("setAcl", "/paddock/roles/db/candidates/db2", "world:anyone:r")
    wait("the denied update", lambda: "candidates/db2" in db2.log())
    assert db1.is_active()


def exhausted_connections(network: Network, kind: str) -> None:
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    db1.sql("SET GLOBAL max_connections = 20")
    with contextlib.ExitStack() as clients:
        def is_reported() -> bool:
            with contextlib.suppress(pymysql.MySQLError):
                clients.enter_context(connect(db1.ip, seconds=30))
                return False
            return "max_connections" in db1.command("status")
        wait("the problem", is_reported)
    wait("the end of the problem", lambda: db1.state()["problems"] == [])
    assert db1.insert(1) and db1.metric("demotions_total") == 0
