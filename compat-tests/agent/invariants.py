"""Checks, during a procedure, that only the master accepts writes, that it keeps accepting them, and that no row travels unencrypted."""
import contextlib
import socket
import threading
import time
from collections.abc import Iterator

from testkit.machines.application import ERRORS, NUMBERS, PAUSE
from testkit.machines.mariadb import Database, connect
from testkit.machines.network import wait

from .upkeep import ALL_PROTOCOLS, receive

# The table's name appears in every replicated write, and in every copy.
PLAINTEXT = b"numbers"
DATABASES = {socket.inet_aton(f"10.0.0.{number}") for number in (11, 12, 13)}
SO_RCVBUFFORCE = 33


class Invariants:
    def __init__(self, master: Database) -> None:
        self.master = master
        self.may_write = {master}
        self.is_outage_allowed = False
        self.violations: list[str] = []
        self.rows: set[int] = set()
        self.written_at: dict[Database, float] = {}
        self.watched: set[Database] = set()
        self.has_seen_client = False
        self.replicated_bytes = 0

    def watch(self, host: Database) -> None:
        if host not in self.watched:
            self.watched.add(host)
            threading.Thread(target=self.write, args=[host], daemon=True).start()

    def write(self, host: Database) -> None:
        while True:
            try:
                with connect(host.ip, seconds=60) as link:
                    while True:
                        self.insert(host, link)
                        time.sleep(PAUSE)
            except ERRORS as error:
                if host is self.master and not self.is_outage_allowed:
                    self.violations.append(f"THE MASTER REFUSED A WRITE: {error}")
            time.sleep(PAUSE)

    def insert(self, host: Database, link) -> None:
        number = next(NUMBERS)
        began = time.monotonic()
        link.query(f"INSERT INTO shop.numbers VALUES ({number})")
        self.rows.add(number)
        self.written_at[host] = began
        if host not in self.may_write:
            self.violations.append(f"{host.name} ACCEPTED A WRITE, BUT {self.master.name} IS THE MASTER")

    def capture(self, host: Database) -> None:
        """Inspects the host's packets. The application's own connection is unencrypted, which proves that the capture finds plaintext."""
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)) as link:
            link.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 128 << 20)
            link.bind((f"h{host.ip.rpartition('.')[2]}", 0))
            while packet := receive(link):
                if {packet[26:30], packet[30:34]} <= DATABASES:
                    self.replicated_bytes += len(packet)
                    if PLAINTEXT in packet:
                        self.violations.append(f"{host.name} SENT OR RECEIVED DATA WITHOUT TLS")
                elif PLAINTEXT in packet:
                    self.has_seen_client = True

    def check(self) -> None:
        assert not self.violations, self.violations[0]

    def await_write(self) -> None:
        since = time.monotonic()

        def has_written() -> bool:
            self.check()
            return self.written_at.get(self.master, 0) > since
        wait("a write on the master", has_written)

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Encloses steps for which the manual announces a pause in writes."""
        self.is_outage_allowed = True
        yield
        self.await_write()
        self.is_outage_allowed = False

    def check_replicas(self, hosts: list[Database]) -> None:
        self.await_write()
        rows = set(self.rows)
        for host in hosts:
            wait(f"all acknowledged rows on {host.name}", lambda host=host: rows <= host.rows(), pause=0.5)
            if host is not self.master:
                status = host.run(host.recipe, "--no-defaults", "--vertical", "-e", "SHOW REPLICA STATUS")
                assert "SSL_Allowed: Yes" in status and "SSL_Verify_Server_Cert: Yes" in status, f"TLS IS NOT VERIFIED: {status}"
        assert self.has_seen_client and self.replicated_bytes
        self.check()
