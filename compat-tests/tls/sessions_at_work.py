"""Sessions that write while a case changes their ensemble, and the check that nothing was lost."""
import itertools
import threading

import zkwire as zk
from members import sync
from secured import PATIENCE, Client, wait_for

IN_FLIGHT = 4
PAUSE_SECONDS = 0.02


class Session(threading.Thread):
    """Creates ephemeral znodes, so a lost session loses them all. Goes to the next server when its connection ends."""

    def __init__(self, load, parent, ports):
        super().__init__(daemon=True)
        self.load, self.parent, self.ports = load, parent, itertools.cycle(ports)
        self.client = Client(next(self.ports), load.context)
        self.client.create(parent)
        self.acknowledged, self.connections_lost, self.zxid = [], 0, 0

    def run(self):
        body = zk.create_body(f"{self.parent}/n", flags=zk.EPHEMERAL_SEQUENTIAL)
        while not self.load.ends.wait(PAUSE_SECONDS):
            try:
                for xid in [self.client.submit(zk.CREATE, body) for _ in range(IN_FLIGHT)]:
                    reply = self.client.receive()
                    assert (reply.xid, reply.error) == (xid, 0), reply
                    self.zxid = reply.zxid
                    self.acknowledged.append(reply.body.text().rpartition("/")[2])
            except (OSError, zk.Closed):
                self.connections_lost += 1
                self.client.abandon()
                self.client = wait_for(self.resume, "a server")

    def resume(self):
        try:
            return self.client if self.load.ends.is_set() else self.connect()
        except zk.Expired:
            raise
        except (OSError, zk.Closed):
            return None

    def connect(self):
        return Client(next(self.ports), self.load.context, session=self.client.session, seen=self.zxid, seconds=15)


class Load:
    """One session for each server, for the time of a `with` block. New connections use `context`."""

    def __init__(self, ensemble, context):
        self.context, self.ends = context, threading.Event()
        self.ports = [server.port for server in ensemble.servers.values()]
        self.sessions = [Session(self, f"/load-{at}", self.ports[at:] + self.ports[:at]) for at in range(len(self.ports))]

    def __enter__(self):
        for session in self.sessions:
            session.start()
        return self

    def wait_for_writes(self):
        goals = {session: len(session.acknowledged) + 2 * IN_FLIGHT for session in self.sessions}
        wait_for(lambda: all(len(session.acknowledged) >= goal or not session.is_alive() for session, goal in goals.items()), "writes")
        assert all(session.is_alive() for session in self.sessions), "a session has failed: see its traceback above"

    def __exit__(self, failure, *_):
        try:
            if failure:
                return
            self.wait_for_writes()
        finally:
            self.ends.set()
        for session in self.sessions:
            session.join(PATIENCE)
            assert len(set(session.acknowledged)) == len(session.acknowledged), "a name was given twice: the first znode was lost"
            for port in self.ports:
                with Client(port, self.context) as client:
                    sync(client)
                    assert not set(session.acknowledged) - set(client.children(session.parent)), f"writes are missing at port {port}"
        self.writes = sum(len(session.acknowledged) for session in self.sessions)
        self.connections_lost = sum(session.connections_lost for session in self.sessions)
