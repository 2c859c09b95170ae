"""Random writes whose result is known, also when the server ends among them."""
import collections
import contextlib
import random

from testkit import zk

ROOT = "/ledger"
PARENTS = [f"{ROOT}/{number}" for number in range(5)]
# Data of more than 1,024 bytes has a record of its own.
SIZES = (0, 20, 100, 1024, 1025, 8000)
IN_FLIGHT = 32


class Ledger:
    """Each write is a multi that also sets the root, whose version so tells how many of them a server has."""

    def __init__(self, server, seed, names=40, sizes=SIZES):
        self.random, self.sizes = random.Random(seed), sizes
        # Without growth, the writes only overwrite values, which a server accepts even on a full disk.
        self.may_grow = True
        self.paths = [f"{parent}/{number}" for parent in PARENTS for number in range(names)]
        # Data by path after the acknowledged writes, and the changes of each later write.
        self.data, self.acknowledged, self.unanswered = {}, 0, collections.deque()
        with zk.Client(server.host, server.port) as client:
            for path in (ROOT, *PARENTS):
                client.create(path)

    def write(self, server, count, then=lambda: None):
        """Sends `count` writes, and calls `then` with the last ones in flight."""
        assert not self.unanswered, "check() comes first"
        present = set(self.data)
        with zk.Client(server.host, server.port, seconds=120) as client:
            for _ in range(count):
                client.submit(zk.MULTI, self._next(present))
                if len(self.unanswered) >= IN_FLIGHT:
                    self._receive(client)
            then()
            while self.unanswered:
                self._receive(client)

    def write_until_end(self, server, count, then=lambda: None):
        """The same for a server that ends meanwhile. Returns its exit code."""
        with contextlib.suppress(zk.Closed, ConnectionError):
            self.write(server, count, then)
        return server.wait_end(60)

    def _next(self, present):
        parts, changes = [(zk.SET_DATA, zk.set_data_body(ROOT, b""))], {}
        if not self.may_grow:
            changes = {path: self.random.randbytes(len(self.data[path])) for path in self.random.sample(list(self.data), 3)}
            self.unanswered.append(changes)
            return zk.multi_body(parts + [(zk.SET_DATA, zk.set_data_body(path, data)) for path, data in changes.items()])
        for path in self.random.sample(self.paths, 3):
            changes[path] = self.random.randbytes(self.random.choice(self.sizes))
            if path not in present:
                present.add(path)
                parts.append((zk.CREATE, zk.create_body(path, changes[path])))
            elif self.random.random() < 0.7:
                parts.append((zk.SET_DATA, zk.set_data_body(path, changes[path])))
            else:
                present.remove(path)
                changes[path] = None
                parts.append((zk.DELETE, zk.delete_body(path)))
        self.unanswered.append(changes)
        return zk.multi_body(parts)

    def _receive(self, client):
        reply = client.receive()
        assert reply.error == 0 and not reply.body.multi_errors(), f"write {self.acknowledged + 1} is refused"
        self._acknowledge()

    def _acknowledge(self):
        self.acknowledged += 1
        for path, data in self.unanswered.popleft().items():
            if data is None:
                del self.data[path]
            else:
                self.data[path] = data

    def check(self, server):
        """The server has exactly the writes up to one that is not before the last acknowledged one."""
        with zk.Client(server.host, server.port, seconds=120) as client:
            client.call(zk.SYNC, zk.buffer("/"))
            tree = zk.dump(client, ROOT)
        count = tree[ROOT].stat.version
        assert 0 <= count - self.acknowledged <= len(self.unanswered), f"{count} writes of {self.acknowledged} acknowledged ones"
        while self.acknowledged < count:
            self._acknowledge()
        self.unanswered.clear()
        wrong = [path for path in self.paths if self.data.get(path) != (tree[path].data if path in tree else None)]
        wrong += [path for path, entry in tree.items() if entry.stat.numChildren != len(entry.children)]
        assert not wrong, f"after {count} writes these differ: {wrong}"
