"""The running website with its visitors: measures how long they cannot write, and checks their orders in both databases."""
import contextlib
import dataclasses
import json
import os
import pathlib
import re
import time

from testkit import eventually
from testkit.machines.application import Watcher, overlaps
from testkit.machines.network import assert_terms_grow, wait

from .internet import Internet
from .sites import Website
from .visitors import Visitors

SWITCHOVER_AIM = 5
# Longer than the two minutes for which PowerDNS remembers a failure, so that such a result is measured and not cut off.
LIMIT_SECONDS = 180
# Longer than `failback` takes to undo a move.
STEADY_SECONDS = 12


def results_file():
    """All scenarios of a run append their rows of the table to this file."""
    return pathlib.Path(os.environ["DATABASE_TEMPLATES"], "recovery-times")


class Trial:
    def __init__(self, network):
        self.folder = network.folder
        self.internet = Internet(network)
        self.website = Website(network)
        self.website.install()
        self.await_site_a()
        self.internet.start_resolvers()
        self.watchers = [Watcher(site.db) for site in (self.website.a, self.website.b)]
        self.visitors = {name: Visitors(self.internet.visitor, host, self.website.certificate)
                         for name, host in self.internet.resolvers.items()}
        self.missed = []
        assert self.await_steady(time.monotonic(), 1), self.last_errors()

    def await_site_a(self):
        def check():
            assert self.website.is_complete(), self.website.status()
        eventually(check, LIMIT_SECONDS, pause=1)

    def await_steady(self, since, seconds):
        """Returns whether the visitors of all resolvers succeed again within the limit."""
        while time.monotonic() < since + LIMIT_SECONDS:
            if all(visitors.is_steady(since, seconds) for visitors in self.visitors.values()):
                return True
            time.sleep(0.5)
        return False

    def last_errors(self):
        return {name: visitors.failures(0)[-1:] for name, visitors in self.visitors.items()}

    def play(self, title, aim, fault, serving, measure=Visitors.recovery):
        """Measures the recovery while `fault` lasts, and then the return to normal. The site `serving` must serve in between."""
        term = self.website.term()
        began = time.monotonic()
        with fault:
            is_steady = self.await_steady(began, STEADY_SECONDS)
            self.report(title, aim, {name: measure(visitors, began) for name, visitors in self.visitors.items()})
            status = self.website.status()
            assert is_steady, f"THE VISITORS CANNOT WRITE: {self.last_errors()}\n{status}"
            assert self.website.serves_from(serving), f"site {serving.name} does not serve:\n{status}"
            assert self.website.term() == term + (serving is self.website.b), f"THE MASTER MOVED NEEDLESSLY:\n{status}"
            repaired = time.monotonic()
        self.await_site_a()
        assert self.await_steady(time.monotonic(), 3), f"THE VISITORS CANNOT WRITE AFTER THE REPAIR: {self.last_errors()}"
        outages = {name: visitors.outage(repaired) for name, visitors in self.visitors.items()}
        self.report(f"{title}: back to normal", SWITCHOVER_AIM, outages)
        self.check_orders()
        assert not self.missed, f"The data is intact, but an aim was missed: {self.missed}"

    def report(self, title, aim, times):
        is_missed = max(times.values()) > aim
        row = f"| {title} | {' | '.join(f'{seconds:.1f} s' for seconds in times.values())} | {aim} s{', missed' * is_missed} |"
        with results_file().open("a") as file:
            file.write(f"{row}\n")
        if is_missed:
            self.missed.append(row)

    def check_orders(self):
        for visitors in self.visitors.values():
            visitors.stop()
        databases = [self.website.a.db, self.website.b.db]
        wait("equal tables", lambda: orders(databases[0]) == orders(databases[1]), pause=0.5)
        rows = orders(databases[0])
        visits = [visit for visitors in self.visitors.values() for visit in visitors.visits]
        acknowledged = {(visit.number, *visit.receipt) for visit in visits if visit.receipt}
        assert not acknowledged - set(rows), "ACKNOWLEDGED ORDERS ARE LOST"
        assert len({number for number, _, _ in rows}) == len(rows), "AN ORDER WAS WRITTEN TWICE"
        for database in databases:
            self.check_transactions(database)
        assert all(watcher.answers for watcher in self.watchers)
        assert not overlaps(*self.watchers), "BOTH DATABASES WERE WRITABLE"
        assert_terms_grow(databases)
        print(f"\n{len(acknowledged)} acknowledged orders are in both databases")

    def check_transactions(self, database):
        logs = [(web.folder / "shop.log").read_text() for web in (*self.website.a.webs, *self.website.b.webs)]
        carts = set(re.findall(r"cart (\w{32})\n", "".join(logs)))
        assert carts
        wait("ALL ACKNOWLEDGED CARTS", lambda: carts <= set(database.sql("SELECT cart FROM shop.carts").split()), pause=0.5)
        halves = """SELECT cart FROM shop.carts GROUP BY cart HAVING COUNT(*) <> 2;
            SELECT id FROM shop.orders WHERE id NOT IN (SELECT id FROM shop.payments)"""
        assert not database.sql(halves), "HALF OF A TRANSACTION WAS COMMITTED"

    def save_visits(self):
        """Keeps every visit beside the logs, with wall-clock times like theirs."""
        offset = time.time() - time.monotonic()
        with (self.folder / "visits.jsonl").open("w") as file:
            for name, visitors in self.visitors.items():
                for visit in list(visitors.visits):
                    at = time.strftime("%T", time.gmtime(visit.began + offset))
                    print(json.dumps({"resolver": name, "at": at, **dataclasses.asdict(visit)}), file=file)

    @contextlib.contextmanager
    def switchover(self):
        """The pause keeps `failback` from returning the master at once."""
        operator = self.website.b.lb
        operator.command("switch", "db")
        operator.command("pause", "db")
        yield
        operator.command("resume", "db")


def orders(database):
    return [tuple(map(int, line.split())) for line in database.sql("SELECT number, id, server FROM shop.orders ORDER BY id").splitlines()]
