"""Sessions that write while a test changes their ensemble, and the check that nothing was lost."""
import contextlib

from testkit import Writer, zk
from testkit.secured import PATIENCE, Client

IN_FLIGHT = 4


class Load:
    """One writer for each server. New connections use `context`."""

    def __init__(self, ensemble, context):
        self.context = context
        self.paths = []
        self.zxids = {}
        members = list(ensemble.servers.values())
        self.writers = [Writer(members[at:] + members[:at], self.write, connect=self.connect, seconds=PATIENCE)
                        for at in range(len(members))]

    def connect(self, server, session=(0, bytes(16))):
        return Client(server.port, self.context, session=session, seen=self.zxids.get(session, 0), seconds=15 if session[0] else PATIENCE)

    def write(self, client):
        body = zk.create_body("/load-", flags=zk.EPHEMERAL_SEQUENTIAL)
        for xid in [client.submit(zk.CREATE, body) for _ in range(IN_FLIGHT)]:
            reply = client.receive()
            assert (reply.xid, reply.error) == (xid, 0)
            self.zxids[client.session] = reply.zxid
            self.paths.append(reply.body.text())

    def wait_for_writes(self):
        for writer in self.writers:
            writer.wait_for_writes()

    @contextlib.contextmanager
    def running(self):
        with contextlib.ExitStack() as stack:
            for writer in self.writers:
                stack.enter_context(writer)
            yield self
        self.writers[0].verify(self.paths)
