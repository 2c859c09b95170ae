"""Locks under ROUNDS rounds of all faults, on three members with the default tick."""
import collections
import contextlib
import itertools
import os
import pathlib
import random
import signal
import subprocess
import time

import pytest
from testkit import Ensemble, debian

from .scene import PADDOCK, SECONDS, STUBBORN, Link, read, wait_for

ROUNDS = int(os.environ.get("ROUNDS", "20"))
SITES = (1, 2, 3)
# The faults of a round hit all these locks at once.
LOCKS = ("a", "b", "c", "d")
# Its output is all that the command writes to a disk.
ON_FULL_DISK = ("sh", "-c", 'exec "$@" >/dev/full 2>&1', "sh")


class Sites(Ensemble):
    """One member in each site. `links` has the ways between them, with the sites at their ends."""

    def __init__(self, *arguments, **options):
        self.links = []
        super().__init__(*arguments, **options)

    def link(self, here, there, port, retries=0):
        self.links.append(({here, there}, Link(port, retries)))
        return self.links[-1][1]

    def lines(self, sid):
        def way(other, port):
            # Java's follower may connect before its leader listens. It tries again after a refusal, but not after a proxy's reset.
            return str(port) if other == sid else self.link(sid, other, port, retries=60).address.split(":")[1]
        return {f"server.{other}": ":".join(["127.0.0.1", *(way(other, port) for port in ports)]) for other, ports in self.ports.items()}


Holder = collections.namedtuple("Holder", "token supervisor program site lock")


class Contest:
    """A contender for each lock in each site, and the faults."""

    def __init__(self, scene):
        self.scene, self.sites, self.processes = scene, scene.start_ensemble(Sites), {}
        self.ways = {(lock, site): [self.sites.link(site, sid, server.port) for sid, server in self.sites.servers.items()]
                     for lock, site in itertools.product(LOCKS, SITES)}
        self.faketime = next(debian.unpacked("faketime", "libfaketime").glob("usr/lib/*/faketime/libfaketimeMT.so.1"))
        self.wrapper, self.hours_behind = (), collections.Counter()

    def environment(self, lock, site):
        """Each contender has a wall clock of its own, which this sets."""
        offset, new = self.scene.folder / f"offset-{lock}{site}", self.scene.folder / "offset"
        new.write_text(f"-{self.hours_behind[lock, site]}h")
        new.replace(offset)
        return dict(self.scene.environment(), LD_PRELOAD=str(self.faketime), FAKETIME_TIMESTAMP_FILE=str(offset), FAKETIME_NO_CACHE="1",
                    FAKETIME_DONT_FAKE_MONOTONIC="1", FAKETIME_FORCE_MONOTONIC_FIX="0", FAKETIME_DISABLE_SHM="1", NO_FAKE_STAT="1")

    def history(self, lock):
        return [Holder(*map(int, line.split()), lock) for line in read(self.scene.folder / lock).splitlines()]

    def running(self):
        return [holder for lock in LOCKS for holder in self.history(lock)[-1:] if os.path.exists(f"/proc/{holder.program}")]

    def holders(self):
        """Starts contenders that have ended, and gives the holders once each lock has one."""
        for (lock, site), links in self.ways.items():
            if (lock, site) not in self.processes or self.processes[lock, site].poll() is not None:
                options = ("--server", ",".join(link.address for link in links))
                command = (*self.wrapper, PADDOCK, "lock", f"/{lock}", *options, "--", "sh", "-c", STUBBORN, lock, site)
                self.processes[lock, site] = self.scene.start(*command, env=self.environment(lock, site))
        holders = self.running()
        return len(holders) == len(LOCKS) and holders

    def signal(self, holders, number, part=None):
        for holder in holders:
            with contextlib.suppress(ProcessLookupError):
                os.kill(getattr(holder, part), number) if part else self.processes[holder.lock, holder.site].send_signal(number)

    def wait_replaced(self, holders):
        wait_for(lambda: all(self.history(holder.lock)[-1] != holder for holder in holders), "new holders")

    def cut(self, links, holders):
        for link in links:
            link.tell("freeze")
        self.wait_replaced(holders)
        for link in links:
            link.tell("heal")

    def program_killed(self, holders, part="program"):
        self.signal(holders, signal.SIGKILL, part)
        self.wait_replaced(holders)

    def supervisor_killed(self, holders):
        self.program_killed(holders, "supervisor")

    def command_killed(self, holders):
        self.program_killed(holders, None)

    def command_stopped(self, holders):
        self.signal(holders, signal.SIGSTOP)
        time.sleep(20)
        self.wait_replaced(holders)
        self.signal(holders, signal.SIGCONT)

    def host_cut_off(self, holders):
        self.cut([link for holder in holders for link in self.ways[holder.lock, holder.site]], holders)

    def site_cut_off(self, holders):
        site = random.choice(holders).site
        self.cut([link for ends, link in self.sites.links if ends > {site}], [holder for holder in holders if holder.site == site])

    def clock_set_back(self, holders):
        """The hosts are cut off at the same time, so a deadline on the wall clock would come an hour late."""
        links = [link for holder in holders for link in self.ways[holder.lock, holder.site]]
        assert all("libfaketime" in read(pathlib.Path(f"/proc/{holder.supervisor}/maps")) for holder in holders)
        for link in links:
            link.tell("freeze")
        for host in ((holder.lock, holder.site) for holder in holders):
            self.hours_behind[host] += 1
            shown = int(subprocess.check_output(["date", "+%s"], env=self.environment(*host)))
            assert round((time.time() - shown) / 3600) == self.hours_behind[host]
        self.cut(links, holders)

    def disk_full(self, _):
        """All contenders start again on a full disk. The holders are then cut off, which they want to report."""
        for process in self.processes.values():
            process.kill()
            process.wait()
        wait_for(lambda: not self.running(), "the end of the programs")
        self.wrapper = ON_FULL_DISK
        holders = wait_for(self.holders, "holders")
        self.wrapper = ()
        self.host_cut_off(holders)
        assert {self.processes[holder.lock, holder.site].wait(SECONDS) for holder in holders} == {76}

    def leader_killed(self, _):
        self.outage([self.sites.leader()])

    def quorum_lost(self, holders):
        self.outage(random.sample(SITES, 2))
        self.wait_replaced(holders)

    def outage(self, sids):
        for sid in sids:
            self.sites.servers[sid].kill()
        time.sleep(5)
        for sid in sids:
            self.sites.servers[sid].launch()


@pytest.mark.long
def test_no_two_programs_are_alive_under_faults(scene):
    contest, changed = Contest(scene), collections.Counter()
    faults = [contest.program_killed, contest.supervisor_killed, contest.command_killed, contest.command_stopped, contest.host_cut_off,
              contest.site_cut_off, contest.leader_killed, contest.quorum_lost, contest.clock_set_back, contest.disk_full]
    if scene.kind == "java":
        # The proxies do not stop all of Java's election traffic. The stage `agent` has this fault, with network namespaces.
        faults.remove(contest.site_cut_off)
    try:
        for fault in (fault for _ in range(ROUNDS) for fault in random.sample(faults, len(faults))):
            time.sleep(1 + random.random())
            holders = wait_for(contest.holders, "holders")
            fault(holders)
            contest.sites.wait_all_serving(60)
            changed[fault.__name__] += len(set(holders) - set(wait_for(contest.holders, "holders")))
            assert not read(scene.folder / "overlaps"), f"two programs at once after {fault.__name__}"
    finally:
        for process in contest.processes.values():
            process.kill()
    for lock in LOCKS:
        tokens = [holder.token for holder in contest.history(lock)]
        assert tokens == sorted(set(tokens)), tokens
    print(f"{ROUNDS * len(faults)} faults, each on {len(LOCKS)} locks, no overlap; new holders: {dict(changed)}")
