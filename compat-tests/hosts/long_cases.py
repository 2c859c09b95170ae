"""Many hosts under changes, and locks under faults, on three members with the default tick."""
import collections
import contextlib
import itertools
import os
import random
import signal
import time

from file_cases import changes_reach_all_hosts
from lock_cases import STUBBORN
from members import Ensemble
from scene import PADDOCK, Link, read, wait_for

SETTINGS = {"tickTime": "2000", "syncLimit": "5"}
SITES = (1, 2, 3)
# The faults of a round hit all these locks at once.
LOCKS = ("a", "b", "c", "d")


def start(scene, ensemble):
    scene.callback(ensemble.stop)
    ensemble.start()
    scene.address = ",".join(server.address for server in ensemble.servers.values())
    return ensemble


def fifty_hosts_and_twenty_changes_a_second(scene):
    start(scene, Ensemble(scene.options.kind, scene.folder, settings=SETTINGS))
    print(changes_reach_all_hosts(scene, hosts=50, count=1200, rate=20))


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
        self.scene, self.sites, self.processes = scene, start(scene, Sites(scene.options.kind, scene.folder, settings=SETTINGS)), {}
        self.ways = {(lock, site): [self.sites.link(site, sid, server.port) for sid, server in self.sites.servers.items()]
                     for lock, site in itertools.product(LOCKS, SITES)}

    def history(self, lock):
        return [Holder(*map(int, line.split()), lock) for line in read(self.scene.folder / lock).splitlines()]

    def holders(self):
        """Starts contenders that have ended, and gives the holders once each lock has one."""
        for (lock, site), links in self.ways.items():
            if (lock, site) not in self.processes or self.processes[lock, site].poll() is not None:
                options = ("--server", ",".join(link.address for link in links))
                self.processes[lock, site] = self.scene.start(PADDOCK, "lock", f"/{lock}", *options, "--", "sh", "-c", STUBBORN, lock, site)
        holders = [holder for lock in LOCKS for holder in self.history(lock)[-1:] if os.path.exists(f"/proc/{holder.program}")]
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


def no_two_programs_are_alive_under_faults(scene):
    contest, changed = Contest(scene), collections.Counter()
    faults = [contest.program_killed, contest.supervisor_killed, contest.command_killed, contest.command_stopped, contest.host_cut_off,
              contest.site_cut_off, contest.leader_killed, contest.quorum_lost]
    if scene.options.kind == "java":
        # The proxies do not stop all of Java's election traffic: the member that is cut off was elected again and again.
        faults.remove(contest.site_cut_off)
    try:
        for fault in (fault for _ in range(scene.options.rounds) for fault in random.sample(faults, len(faults))):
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
    print(f"{scene.options.rounds * len(faults)} faults, each on {len(LOCKS)} locks, no overlap; new holders: {dict(changed)}")


CASES = (fifty_hosts_and_twenty_changes_a_second, no_two_programs_are_alive_under_faults)
