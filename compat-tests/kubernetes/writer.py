"""A client that writes through a service all the time, and the check that each member has what was acknowledged."""
import contextlib
import pathlib
import threading
import time
from collections.abc import Iterator

from testkit import installs

from .space import SECONDS, Space

REQUIREMENTS = ("kazoo==2.11.0", "pure-sasl==0.6.2")
PAUSE_SECONDS = 0.05
SESSION_SECONDS = 40
ATTEMPTS_PER_TIMEOUT = 8


def login(user: str, password: str) -> dict:
    return {"sasl_options": {"mechanism": "DIGEST-MD5", "username": user, "password": password}}


def tls(folder: pathlib.Path) -> dict:
    return {"use_ssl": True, "ca": f"{folder}/ca.crt", "certfile": f"{folder}/tls.crt", "keyfile": f"{folder}/tls.key"}


@contextlib.contextmanager
def session(host: str, **options: object) -> Iterator:
    """A client of kazoo, on the port for TLS if the options ask for that."""
    installs.python_packages(*REQUIREMENTS)
    from kazoo.client import KazooClient

    retry = {"max_tries": -1, "max_delay": 0.5}
    # An attempt may go to a pod that has just ended. Kazoo waits for it for the session's timeout divided by the number of hosts.
    hosts = ",".join([f"{host}:{3181 if options.get('use_ssl') else 2181}"] * ATTEMPTS_PER_TIMEOUT)
    client = KazooClient(hosts, timeout=SESSION_SECONDS, connection_retry=retry, command_retry={**retry, "deadline": SECONDS}, **options)
    client.start(SECONDS)
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Writer:
    """Creates the children 0, 1, 2, … of /written; `count` of them are acknowledged."""

    def __init__(self, space: Space, client, options: dict) -> None:
        self.space = space
        self.client = client
        self.options = options
        self.count = 0
        self.longest_pause = 0.0
        self.failure: Exception | None = None
        self.is_over = threading.Event()
        client.retry(client.create, "/written")
        self.first_session = client.client_id[0]

    def write(self) -> None:
        from kazoo.exceptions import NodeExistsError

        try:
            while not self.is_over.wait(PAUSE_SECONDS):
                began = time.monotonic()
                # An attempt whose reply was lost may have made the znode.
                with contextlib.suppress(NodeExistsError):
                    self.client.retry(self.client.create, f"/written/{self.count}", b"%d" % self.count)
                self.longest_pause = max(self.longest_pause, time.monotonic() - began)
                self.count += 1
        except Exception as failure:
            self.failure = failure

    def check(self, what: str, members: int, keeps_session: bool = True) -> None:
        """The members are ready, writes go on, and each member has all of them."""
        self.space.wait_ready(members)
        before = self.count
        self.space.wait("further writes", lambda: self.failure or self.count > before + 5)
        assert not self.failure, repr(self.failure)
        count = self.count
        for pod, address in self.space.addresses().items():
            with session(address, **self.options) as client:
                client.retry(client.sync, "/written")
                lost = set(map(str, range(count))) - set(client.retry(client.get_children, "/written"))
                assert not lost, f"{pod} lacks {len(lost)} of {count} acknowledged writes"
                assert client.retry(client.get, f"/written/{count - 1}")[0] == b"%d" % (count - 1)
        current = self.space.wait("the session", lambda: self.client.client_id)[0]
        assert current == self.first_session or not keeps_session, "the session has expired"
        print(f"       {what}: {count} writes on each of {members}; the longest took {self.longest_pause:.1f} s", flush=True)
        self.first_session = current
        self.longest_pause = 0.0


@contextlib.contextmanager
def writing(space: Space, service: str, **options: object) -> Iterator[Writer]:
    with session(f"{service}.{space.domain}", **options) as client:
        writer = Writer(space, client, options)
        threading.Thread(target=writer.write, daemon=True).start()
        try:
            space.wait("the first writes", lambda: writer.failure or writer.count > 5)
            yield writer
            assert not writer.failure, repr(writer.failure)
        finally:
            writer.is_over.set()
