"""TLS servers, agents, archivers and a recording client live through MONTHS (120) simulated months, of a few seconds each.

A month begins when all clocks jump by 30 days. The agents and the archivers are never restarted or signaled. The test waits for conditions,
so a slow machine only makes it longer. SEED selects the points to restore.
"""
import os
import random
import time

import failures
import pytest
from testkit import cluster
from testkit.clocks import MONTH

from . import checks, events, ledger
from .bucket import Bucket
from .deployment import Deployment
from .usage import Usage

MONTHS = int(os.environ.get("MONTHS") or 120)


class Month:
    """`number` counts from 1. The archive must have the state after each write from `restorable_from` to `restorable_until`."""

    def __init__(self, deployment, number):
        self.deployment = deployment
        self.number = number
        self.year = (number - 1) // 12 + 1
        self.events = events.YEARLY.get((number - 1) % 12 + 1, [])
        # Wrong clocks are ahead in odd years, and behind in even years.
        self.direction = 1 if self.year % 2 else -1
        self.has_ambiguous_times = False
        self.restorable_from = self.restorable_until = len(deployment.ledger.writes)

    def live(self):
        deployment = self.deployment
        bases = deployment.archived_objects("base.")
        deployment.clocks.advance(MONTH)
        deployment.credentials.renew_certificates()
        for event in self.events:
            event(self)
        server = deployment.servers[self.number % len(deployment.servers)]
        events.restart_server(deployment, server, kill=self.number % 2 == 0)
        events.transfer_leadership(deployment)
        events.reconnect_clients(deployment)
        events.switch_master(deployment)
        addresses = ",".join(f"{member.host}:{member.settings['secureClientPort']}" for member in deployment.servers)
        checks.expect_backup(deployment, *(("--server", addresses) if self.number % 4 == 0 else ("--config", server.config_path)))
        self.restorable_until = len(deployment.ledger.writes)
        deployment.wait_until_archived()
        deployment.wait_for_archivers(lambda archiver: archiver.objects("base.") - bases, "this month's base snapshot")

    def expect_restore(self, archiver):
        write = random.choice(self.deployment.ledger.writes[self.restorable_from:self.restorable_until])
        if self.has_ambiguous_times:
            checks.expect_restore_to_zxid(self.deployment, archiver, write)
        else:
            checks.expect_restore_to_time(self.deployment, archiver, write.time_ms)


def check(deployment, months):
    checks.expect_one_master_per_term(deployment, terms=len(months) + 1)
    checks.expect_acknowledged_writes(deployment)
    months[-1].expect_restore(deployment.recent)
    random.choice(months).expect_restore(deployment.forever)
    checks.expect_retention(deployment)
    checks.expect_renewed_servers(deployment)
    checks.expect_no_findings(deployment)
    failures.check()


def start_servers(deployment):
    for server in deployment.servers:
        files = server.data_dir / "version-2"
        files.mkdir(0o750)
        (files / "snapshot.1").write_bytes(ledger.first_snapshot())
    cluster.start(*deployment.servers)


@pytest.mark.long
@pytest.mark.parametrize("store", ["memory", "disk"])
def test_a_deployment_survives_the_years(request, tmp_path, store):
    with Bucket() as bucket:
        deployment = Deployment(tmp_path, store, bucket)
        start_servers(deployment)
        request.addfinalizer(deployment.stop_agents)
        deployment.start_clients()
        usage = Usage(deployment)
        months = []
        began = time.monotonic()
        with deployment.writer:
            deployment.master()
            deployment.wait_for_archivers(lambda archiver: archiver.objects("base."), "the first base snapshot")
            for number in range(1, MONTHS + 1):
                month = Month(deployment, number)
                names = ", ".join(event.__name__ for event in month.events)
                print(f"{time.monotonic() - began:5.0f} s  {store} store, year {month.year}, month {number}  {names}", flush=True)
                month.live()
                months.append(month)
                check(deployment, months)
                usage.measure()
        usage.expect_no_growth()
