"""What the steps share: clients, the proxy's control line, waits with deadlines, counted steps."""
import os
import select
import socket
import sys
import threading
import time
import traceback

from kazoo.client import KazooClient, KazooState
from kazoo.retry import KazooRetry

from profile_options import HANDLER, client_options

ROOT = f"/python-{HANDLER}"
IDENTITIES = os.environ["IDENTITIES"].split()
LONG_SESSION = float(os.environ["SESSION_SECONDS"])
# Seconds, for a session whose expiry is tested. The server under test ticks every half second, so that it grants this timeout as it is.
SESSION = 3.0
TICK = 0.5
# How long anything may take that is not bound to a session's timeout.
PATIENCE = 15.0
MESSAGES_PER_PART = 500


class Failure(AssertionError):
    """A value is not what it has to be."""


def check(what, found, wanted):
    if found != wanted:
        raise Failure(f"{what}: found {found!r}, expected {wanted!r}")


def refused(what, error, function, *arguments, **named):
    """The call has to raise exactly this error."""
    try:
        answer = function(*arguments, **named)
    except error as raised:
        check(f"{what}: class of the error", type(raised), error)
        return
    raise Failure(f"{what}: answered {answer!r}, expected {error.__name__}")


def wait(what, condition, seconds=PATIENCE):
    """Polls until the condition is true; returns its value."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"{what}: not within {seconds} s")
        time.sleep(0.01)
    return value


def ask_runner(line):
    """Waits for the runner's answer. With gevent and eventlet, only select lets the clients run meanwhile."""
    print(line, flush=True)
    select.select([sys.stdin], [], [])
    if not sys.stdin.readline():
        os._exit(2)


def in_parts(messages):
    """Divides a step into parts that are timed separately.

    kazoo needs up to a millisecond of CPU time per message, so on a busy machine thousands of messages take as long as a stall.
    """
    for number, message in enumerate(messages):
        if number % MESSAGES_PER_PART == 0:
            print("next part", flush=True)
        yield message


class Events:
    """Collects what watches and listeners report, for waits on the next one."""

    def __init__(self):
        self.seen = []
        self.changed = threading.Condition()

    def __call__(self, event):
        with self.changed:
            self.seen.append(event)
            self.changed.notify_all()

    def count(self):
        return len(self.seen)

    def expect(self, what, *wanted):
        """Waits for as many watch events as wanted and compares (type, path) of each, in order."""
        with self.changed:
            if not self.changed.wait_for(lambda: len(self.seen) >= len(wanted), PATIENCE):
                raise Failure(f"{what}: {self.seen}, expected {wanted}")
        check(what, [(event.type, event.path) for event in self.seen], list(wanted))


class Bench:
    """The address under test, the proxy, and every client made, so that all are closed in the end."""

    def __init__(self, address, control):
        self.address = address
        host, port = control.split(":")
        self.control = socket.create_connection((host, int(port)), timeout=PATIENCE)
        self.answers = self.control.makefile("r")
        self.clients = []
        self.broken_links = set()
        self.passed = self.failed = 0

    def proxy(self, command, name):
        if command != "open":
            self.broken_links.add(name)
        self.control.sendall(f"{command} {HANDLER}-{name}\n".encode())
        answer = self.answers.readline().strip()
        if answer.startswith("error") or not answer:
            raise Failure(f"proxy {command} {name}: {answer}")
        return answer

    def change_leader(self):
        # A direct connection has the link None.
        self.broken_links.add(None)
        ask_runner("change the leader")

    def client(self, link=None, chroot="", timeout=LONG_SESSION, **options):
        """A connected client, directly or over a link of the proxy."""
        address = self.proxy("open", link) if link else self.address
        options |= client_options()
        quick = KazooRetry(max_tries=-1, delay=0.05, backoff=1, max_jitter=0.02, sleep_func=options["handler"].sleep_func)
        client = KazooClient(address + chroot, timeout=timeout, connection_retry=quick, **options)
        client.link = link
        client.states = Events()
        client.add_listener(client.states)
        client.start(timeout=PATIENCE)
        self.clients.append(client)
        return client

    def step(self, name, function):
        ask_runner(f"begin {name}")
        self.broken_links.clear()
        try:
            function(self)
            self.check_connections()
            self.close_all()
        # The timeout of kazoo's gevent handler is not an Exception.
        except BaseException as error:
            self.failed += 1
            print(f"FAILED {name}: {error!r}\n{traceback.format_exc()}", flush=True)
            self.close_all()
        else:
            self.passed += 1
            print(f"ok {name}", flush=True)

    def check_connections(self):
        for number, client in enumerate(self.clients, 1):
            if KazooState.SUSPENDED in client.states.seen and client.link not in self.broken_links:
                raise Failure(f"client {number} lost its connection, although the step did not break its link")

    def close_all(self):
        while self.clients:
            client = self.clients.pop()
            client.stop()
            client.close()


def lost_then_back(client):
    """True once the client has seen its connection break and a connection again."""
    seen = client.states.seen
    return KazooState.SUSPENDED in seen and seen[-1] == KazooState.CONNECTED
