"""Visitors from outside. Each one looks up the website's name, follows redirects and places one order, without any retry."""
import ctypes
import dataclasses
import http.client
import itertools
import socket
import ssl
import threading
import time
import urllib.parse

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
from testkit.ethernet import CLONE_NEWNET

NUMBERS = itertools.count(1)
PAUSE_SECONDS = 0.2
PATIENCE_SECONDS = 3
REDIRECTS = 3


class Refusal(Exception):
    """A response that does not let the visitor continue."""


@dataclasses.dataclass
class Visit:
    number: int
    began: float
    ended: float
    # The row's ID and the database's server ID, if the order was acknowledged.
    receipt: tuple[int, int] | None
    error: str | None


class Visitors(threading.Thread):
    """Visitors arrive at a fixed rate, so that one who waits for a timeout does not hide the recovery."""

    def __init__(self, host, resolver, certificate):
        super().__init__(daemon=True)
        self.host = host
        self.resolver = resolver
        self.tls = ssl.create_default_context(cafile=certificate)
        self.visits = []
        self.stopping = threading.Event()
        self.start()

    def run(self):
        # The threads that this one starts inherit its network namespace.
        with open(f"/proc/{self.host.anchor.pid}/ns/net") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
        threads = []
        while not self.stopping.wait(PAUSE_SECONDS):
            threads.append(threading.Thread(target=self.visit, daemon=True))
            threads[-1].start()
        for thread in threads:
            thread.join()

    def stop(self):
        self.stopping.set()
        self.join()

    def visit(self):
        number = next(NUMBERS)
        began = time.monotonic()
        receipt = error = None
        try:
            receipt = self.order(f"https://www.example.org/{number}", began + PATIENCE_SECONDS)
        except (Refusal, OSError, http.client.HTTPException, dns.exception.Timeout) as failure:
            error = repr(failure)
        self.visits.append(Visit(number, began, time.monotonic(), receipt, error))

    def order(self, url, deadline):
        for _ in range(1 + REDIRECTS):
            parts = urllib.parse.urlsplit(url)
            address = self.resolve(parts.hostname, seconds_until(deadline))
            plain = socket.create_connection((address, 443), seconds_until(deadline))
            with plain, self.tls.wrap_socket(plain, server_hostname=parts.hostname) as secure:
                secure.settimeout(seconds_until(deadline))
                link = http.client.HTTPConnection(parts.hostname)
                link.sock = secure
                link.request("POST", parts.path)
                response = link.getresponse()
                body = response.read()
            if response.status == 200:
                return tuple(map(int, body.split()))
            if response.status != 307:
                raise Refusal(f"{response.status} from {address}")
            url = response.getheader("Location")
        raise Refusal("too many redirects")

    def resolve(self, name, seconds):
        response = dns.query.udp(dns.message.make_query(name, "A"), self.resolver.ip, seconds)
        addresses = [record.address for records in response.answer if records.rdtype == dns.rdatatype.A for record in records]
        if not addresses:
            raise Refusal(f"no address: {dns.rcode.to_text(response.rcode())}")
        return addresses[0]

    def failures(self, since):
        return [visit for visit in list(self.visits) if visit.error and visit.ended > since]

    def is_steady(self, since, seconds):
        """Whether all visitors have succeeded for `seconds` after `since`. Those who may still be waiting do not count."""
        last = max([since, *(visit.began for visit in self.failures(since))])
        return any(visit.receipt and visit.began > last + seconds + PATIENCE_SECONDS for visit in list(self.visits))

    def recovery(self, since):
        """The seconds from `since` to the first acknowledged order after which no visitor failed, or 0 if none failed."""
        last = max((visit.began for visit in self.failures(since)), default=None)
        if last is None:
            return 0
        return min((visit.ended for visit in list(self.visits) if visit.receipt and visit.began > last), default=float("inf")) - since

    def outage(self, since):
        """Like `recovery`, but counts from the first failure, for an event whose time the agents choose."""
        return self.recovery(min((visit.began for visit in self.failures(since)), default=since))


def seconds_until(deadline):
    return max(0.001, deadline - time.monotonic())
