"""A session in an ensemble that nobody writes to, while its Java leader goes."""
import zkwire as zk
from histories import holds
from members import Ensemble, wait_for

JAVA = 3
SESSION_MS = 10000


def elections(server):
    """How many elections a Java server has begun."""
    return server.log_text().count("New election.")


def start(ensemble):
    """The Java server leads: of the first two, which need each other for a quorum, it has the highest id."""
    java = ensemble.servers[JAVA]
    before = elections(java)
    java.launch()
    wait_for(lambda: elections(java) > before, "the Java server's vote")
    ensemble.servers[1].launch()
    if ensemble.leader() != JAVA:
        raise AssertionError("the Java server does not lead")
    ensemble.servers[2].launch()
    ensemble.wait_all_serving()


def outlives_its_leader(work):
    """Until something is written a new Java leader answers with a zxid that no txn has, and Java's followers refuse who has seen it."""
    ensemble = Ensemble(["paddock", "paddock", "java"], work / "idle")
    start(ensemble)
    client = ensemble.client(1, SESSION_MS)
    client.create("/mine", flags=zk.EPHEMERAL)
    session = client.session
    client.abandon()
    # The followers can commit without the leader, which would then lose the next election.
    wait_for(lambda: holds(ensemble.servers[JAVA], b"/mine"), "the write in the Java server's log")
    for server in ensemble.servers.values():
        server.kill()
    start(ensemble)
    client = ensemble.client(JAVA, SESSION_MS, session)
    seen = client.call(zk.GET_DATA, zk.buffer("/") + b"\0").zxid
    client.abandon()
    ensemble.servers[JAVA].kill()
    ensemble.leader()
    ensemble.wait_all_serving()
    for sid in (1, 2):
        server = ensemble.servers[sid]
        client = zk.Client(server.host, server.port, SESSION_MS, session, seen=seen)
        if client.ephemerals() != ["/mine"]:
            raise AssertionError(f"server {sid} has lost the ephemeral")
        client.abandon()
    ensemble.stop()
