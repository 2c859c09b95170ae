"""Two databases in two sites under faults, while clients write through HAProxy, DNS and a rendered file, and to each directly."""
import contextlib
import json
import os
import pathlib
import re
import signal
import time

from testkit import servers, stage
from testkit.deployment import programs
from testkit.machines.application import NOTE, Pool, Watcher, Writer, overlaps, resolve
from testkit.machines.mariadb import SHOP, Database
from testkit.machines.network import PATIENCE, ROUTER, Host, active, assert_terms_grow, send, wait

WEB = """
[serve.web]
needs = ["db"]
[dns]
zone = "ha.test"
listen = "10.0.0.21:53"
[[render]]
template = "{{ role('db').host }}"
to = "db.txt"
"""


class Pair:
    """`mode` is "async", "lossless", or "auto", which is lossless and lets the hosts rebuild themselves."""

    def __init__(self, network, kind, mode, database, fakes_time=False, tables=None):
        self.network, self.mode, self.named, self.excused, self.figures = network, mode, set(), [], {}
        self.lossless, self.acknowledged = mode != "async", 0
        # The hosts whose binary log was written while their disk was full.
        self.was_full = set()
        # MariaDB 11.4 and later cannot replicate from a peer whose generated certificate is not yet valid.
        self.needs_clocks = database == "mariadb-11.8"
        self.is_clock_wrong = False
        network.start_ensemble(kind=kind)
        self.both = self.master, self.standby = [Database(network, number, kind=database) for number in (1, 2)]
        for host, peer in (self.both, self.both[::-1]):
            host.configure(host.role(peer, self.lossless) + ('rebuild = "auto"\n' if mode == "auto" else ""))
            if fakes_time:
                (host.folder / "offset").write_text("+0")
                host.environment.update(LD_PRELOAD=str(next(programs.ROOT.glob("usr/lib/*/faketime/libfaketimeMT.so.1"))),
                                        FAKETIME_TIMESTAMP_FILE=str(host.folder / "offset"), FAKETIME_CACHE_DURATION="1",
                                        FAKETIME_DONT_FAKE_MONOTONIC="1", FAKETIME_FORCE_MONOTONIC_FIX="0", FAKETIME_DISABLE_SHM="1",
                                        NO_FAKE_STAT="1")
            host.start_server()
        self.master.load(f"{SHOP}; {tables}" if tables else SHOP)
        for host in self.both:
            host.command("setup", "db")
            host.start_agent()
        self.web = Host(network, "web1", 21).configure(WEB).start_agent()

    def start_clients(self, has_pool=True):
        network = self.network
        servers.launch(["haproxy", "-db", "-f", stage.ROOT / "examples/agent/haproxy.cfg"], network.folder, network.folder / "haproxy.log")
        self.watchers = [Watcher(host) for host in self.both]
        self.writers = {
            "HAProxy": Writer(lambda: [ROUTER]),
            "DNS": Writer(lambda: [resolve(self.web.ip, "db.ha.test")]),
            "file": Writer(lambda: [(self.web.folder / "db.txt").read_text()]),
        }
        if has_pool:
            self.writers["a pool"] = Pool(lambda: [ROUTER])
        # These ask nobody, and wait for an answer however long it takes.
        self.stubborn = [Writer(lambda host=host: [host.ip], patience=60) for host in self.both]
        self.settle()
        self.first_backup = network.back_up()

    def start_what_has_ended(self):
        for host in self.both:
            server = host.server
            if server.poll() is not None and host.own().get("state") != "rebuilding" and host.server is server:
                host.start_server()
            if host.agent.poll() is not None:
                host.start_agent()

    def settle(self):
        """Waits for a master with a ready standby."""
        def is_whole():
            self.start_what_has_ended()
            if self.is_clock_wrong and any("this host's clock" in (host.own().get("reason") or "") for host in self.both):
                self.correct_clocks()
            for order in (self.both, self.both[::-1]):
                self.master, self.standby = order
                if self.master.is_active():
                    if self.mode != "auto" and self.standby.own().get("state") == "diverged":
                        self.rebuild_unless_fenced()
                    return self.standby.is_ready() and self.standby.name in self.master.state()["roles"]["db"]["term"]["in_step"]
        wait("a master and a ready standby", is_whole, seconds=3 * PATIENCE, pause=0.2)
        now = time.monotonic()
        for name, writer in self.writers.items():
            wait(f"a write through {name}", lambda writer=writer: writer.has_written(now))

    def rebuild_unless_fenced(self):
        """A guard that is still at work kills a server that answers late, as on a busy machine."""
        server = self.standby.server
        try:
            self.rebuild()
        except AssertionError:
            if server.poll() != -signal.SIGKILL:
                raise

    def rebuild(self):
        """The transactions that the agent names must have all rows that the master lacks. It has the others from repeated writes."""
        reason = self.standby.own()["reason"]
        # An aborted log write needs a copy even if it has left no GTID.
        has_no_gtid = self.standby.name in self.was_full and "even at equal GTIDs" in reason
        named, rows = set() if has_no_gtid else self.standby.diverged_rows(reason), self.standby.rows()
        assert (named or has_no_gtid) and rows - self.master.rows() <= named, reason
        # MariaDB rolls back a transaction whose write to the binary log fails, although the log may keep its events.
        assert named <= rows or self.standby.name in self.was_full, reason
        assert self.standby.get("/role/db/readable")[0] == 503
        self.named |= named & rows
        self.figures["diverged rows"] = len(named)
        self.standby.command("rebuild", "db")
        self.was_full.discard(self.standby.name)

    def verify(self):
        both = [span for span in overlaps(*self.watchers) if not any(a <= span[0] and span[1] <= b for a, b in self.excused)]
        assert not both, f"TWO WRITABLE DATABASES during {both}; now is {time.monotonic()}"
        assert all(thread.is_alive() for thread in self.watchers + self.stubborn) and any(watcher.spans for watcher in self.watchers)
        acknowledged = {row for writer in [*self.writers.values(), *self.stubborn] for row, _ in list(writer.acknowledged)}
        rows = self.master.rows()
        lost = acknowledged - rows - (set() if self.lossless else self.named)
        assert not lost, f"ACKNOWLEDGED ROWS ARE LOST: {sorted(lost)}"
        wait("equal tables", lambda: rows <= self.standby.rows() <= self.master.rows())
        for host in self.both:
            assert host.sql("SELECT DISTINCT HEX(note) FROM shop.numbers WHERE note IS NOT NULL") == NOTE.hex().upper()
        self.figures["acknowledged rows"], self.acknowledged = len(acknowledged) - self.acknowledged, len(acknowledged)
        assert_terms_grow(self.both)

    def suffer(self, fault):
        began, self.figures = time.monotonic(), {}
        print(time.strftime("%T"), fault, "with the master", self.master.name, flush=True)
        getattr(self, fault)()
        self.settle()
        self.verify()
        self.figures.update({f"s without a write, {name}": writer.longest_gap(began) for name, writer in self.writers.items()})
        self.note(fault)
        if self.is_clock_wrong:
            self.correct_clocks()
        # The standby can exceed `max_lag` during the verification, and must then refuse the next failover.
        self.settle()

    def note(self, fault):
        with open(self.network.folder / "figures", "a") as file:
            print(json.dumps([fault, self.figures]), file=file)

    def fails_over(self):
        active([self.standby])
        now = time.monotonic()
        wait("a write to the new master", lambda: self.writers["HAProxy"].has_written(now))

    def timed(self, figure, condition):
        began = time.monotonic()
        wait(figure, condition, pause=0.03)
        self.figures[figure] = time.monotonic() - began

    def switch(self):
        assert f"{self.standby.name} holds role db" in self.web.command("switch", "db")
        self.settle()
        assert "diverged rows" not in self.figures

    def master_killed(self):
        self.master.kill_server()
        self.fails_over()
        self.master.start_server()
        self.timed("s until it follows or is diverged",
                   lambda: self.master.get("/role/db/readable")[0] == 200 or self.master.own()["state"] in ("diverged", "rebuilding"))

    def master_shut_down(self):
        self.master.server.terminate()
        self.fails_over()
        self.master.server.wait(60)

    def cut_off_and_shut_down(self):
        """A shutdown must not acknowledge the commits that wait for the standby."""
        with self.network.cut(self.master):
            time.sleep(0.5)
            self.master_shut_down()

    def master_hangs(self):
        self.master.server.send_signal(signal.SIGSTOP)
        self.fails_over()
        assert self.master.server.wait(60) == -signal.SIGKILL

    def host_dies(self):
        with self.network.cut(self.master):
            send(self.master.processes(), signal.SIGKILL)
            self.master.run("rm", "-r", "/run/paddock-agent")
            self.fails_over()

    def agent_killed(self):
        self.master.end_agent()
        self.fails_over()

    def agent_and_guard_killed(self):
        """Only the event in the database is left, and the standby acknowledges nothing."""
        with self.network.cut(self.master):
            send(self.beside_server(), signal.SIGKILL)
            self.fails_over()

    def beside_server(self):
        return [pid for pid in self.master.processes() if pid != self.master.server.pid]

    def killed_and_clock_set_back(self):
        """The event's next run is an hour away, and no agent makes it anew."""
        with self.network.cut(self.master):
            send(self.beside_server(), signal.SIGKILL)
            self.set_clock_back()
            self.fails_over()

    def stopped_and_clock_set_back(self):
        """The same, but the agent's connection stays open."""
        send(pids := self.beside_server(), signal.SIGSTOP)
        self.set_clock_back()
        self.fails_over()
        send(pids, signal.SIGCONT)

    def agent_killed_and_shutdown_hangs(self):
        self.master.end_agent()
        self.shutdown_hangs()

    def shutdown_hangs(self):
        """The server has closed its ports, but not yet its clients' connections."""
        self.master.server.terminate()
        wait("the socket is gone", lambda: not os.path.exists(f"/proc/{self.master.anchor.pid}/root/run/mysqld/mysqld.sock"), pause=0)
        self.master.server.send_signal(signal.SIGSTOP)
        self.fails_over()
        assert self.master.server.poll() is not None, "fence has left the server running"
        self.figures["refused starts"] = int(self.master.start_after_killed_shutdown())

    def agent_restarted(self):
        """Its successor also notices what my.cnf has lost."""
        cnf, spans = self.master.cnf.read_text(), sum(len(watcher.spans) for watcher in self.watchers)
        self.master.cnf.write_text(re.sub(r".*read-only=1", "", cnf))
        self.master.end_agent(signal.SIGUSR2)
        self.master.start_agent()
        if self.master.recipe == "mysql":
            persisted = "SELECT variable_value FROM performance_schema.persisted_variables WHERE variable_name = 'super_read_only'"
            wait("the correction", lambda: self.master.sql(persisted) == "ON" and self.master.is_active())
        else:
            self.master.says("read-only=1")
        self.master.cnf.write_text(cnf)
        wait("the problem is gone", lambda: "read-only=1" not in self.master.get("/state")[1])
        self.figures["interruptions"] = sum(len(watcher.spans) for watcher in self.watchers) - spans

    def agent_stopped(self):
        self.master.agent.send_signal(signal.SIGSTOP)
        time.sleep(20)
        self.fails_over()
        self.master.agent.send_signal(signal.SIGCONT)
        assert not self.master.is_active()

    def host_frozen(self):
        send(pids := self.master.processes(), signal.SIGSTOP)
        self.fails_over()
        self.excused.append((time.monotonic(), time.monotonic() + 1))
        send(pids, signal.SIGCONT)
        assert not self.master.is_active()

    def host_cut_off(self):
        with self.network.cut(self.master):
            self.fails_over()

    def site_cut_off(self):
        with self.network.cut(self.master, self.network.members[self.both.index(self.master)].machine):
            self.fails_over()

    def cut_off_with_leader(self):
        """The next leader gives the master's session its whole timeout again. The standby must not wait for that."""
        before = self.standby.log().count("its holder has stopped renewing")
        with self.network.cut(self.master, self.network.leader().machine):
            self.fails_over()
        self.figures["freed by the standby"] = self.standby.log().count("its holder has stopped renewing") - before

    def standby_killed(self):
        self.standby.kill_server()
        now = time.monotonic()
        wait("the master goes on alone", lambda: self.writers["HAProxy"].has_written(now + 1))

    def both_killed_in_turn(self):
        self.standby_killed()
        self.master.kill_server()
        self.standby.start_server()
        self.standby.says("it was not in sync")

    def leader_killed(self):
        before, leader = self.master.metric("demotions_total"), self.network.leader()
        leader.kill()
        time.sleep(4)
        leader.start()
        self.figures["demotions"] = self.master.metric("demotions_total") - before

    def quorum_lost(self):
        for member in self.network.members[:2]:
            member.kill()
        self.timed("s until off", lambda: not self.master.is_active() and self.web.get("/serve/web")[0] == 503)
        time.sleep(5)
        assert self.master.sql("SELECT @@read_only") == "1"
        for member in self.network.members[:2]:
            member.launch()
        self.network.leader()
        self.timed("s until on again", lambda: any(host.is_active() for host in self.both))
        for member in self.network.members:
            member.wait_serving()

    def disk_full(self):
        self.was_full.add(self.master.name)
        with contextlib.suppress(OSError), open(self.master.disk / "filler", "wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 20))
        self.fails_over()
        (self.master.disk / "filler").unlink()
        # MariaDB would try its write again only after a minute.
        self.master.kill_server()

    def set_clock(self, host, seconds):
        (host.folder / "offset.new").write_text(f"{seconds:+}")
        (host.folder / "offset.new").replace(host.folder / "offset")

    def correct_clocks(self):
        """Follows the agent's advice. Replication must then resume without a restart."""
        for host in self.both:
            self.set_clock(host, 0)
        self.is_clock_wrong = False

    def set_clock_back(self):
        offset = self.master.folder / "offset"
        self.set_clock(self.master, int(offset.read_text()) - 3600)
        self.is_clock_wrong = self.needs_clocks
        is_set = f"SELECT UNIX_TIMESTAMP() < {time.time() + int(offset.read_text()) + 600}"
        wait("the old time", lambda: self.master.sql(is_set, code=None) == "1")

    def clock_set_back(self):
        """The database must still end the lease afterwards."""
        self.set_clock_back()
        time.sleep(2)
        self.settle()
        self.agent_and_guard_killed()
        # A rebuild brings the event of the other host, whose clock is an hour ahead.
        self.settle()
        self.figures.clear()
        self.switch()
        self.agent_and_guard_killed()

    @contextlib.contextmanager
    def recovers(self, holder):
        """A new term begins without a restart of the agents, with all rows of the host that was master last."""
        def promotions():
            return sum(host.log().count("promoted in term") for host in self.both)

        rows, before = holder.rows(), promotions()
        yield
        self.timed("s until a new term", lambda: self.start_what_has_ended() or promotions() > before)
        self.settle()
        assert rows <= self.master.rows(), "THE BETTER COPY IS LOST"

    def ensemble_restored(self):
        with self.recovers(self.master):
            self.network.set_back(self.first_backup)

    def ensemble_copied_back(self):
        """Unless the master has completed a lease renewal since the backup, this would be an ordinary restart that needs no new term."""
        def version() -> int:
            return int(re.search(r"dataVersion = (\d+)", self.network.cli("stat", "/paddock/roles/db/term"))[1])

        before = version()
        wait("two lease renewals", lambda: version() >= before + 2, pause=0.3)
        with self.recovers(self.master):
            self.network.set_back(self.first_backup, is_copied=True)

    def ensemble_wiped(self):
        with self.recovers(self.master):
            self.network.set_back()

    def znodes_deleted(self):
        with self.recovers(self.master):
            self.network.delete_znodes()

    def deleted_with_master_cut_off(self):
        """The master's lease still runs, and the standby must wait for the master's position."""
        with self.recovers(self.master), self.network.cut(self.master):
            self.network.delete_znodes()
            self.stays_off(self.standby)

    def restored_without_better_copy(self):
        self.set_back_without_better_copy(self.network.back_up())

    def wiped_without_better_copy(self):
        self.set_back_without_better_copy(None)

    def set_back_without_better_copy(self, backup):
        """The old master has seen no later term, and comes back first."""
        old, new = self.master, self.standby
        with self.network.cut(old):
            send(old.processes(), signal.SIGKILL)
            old.server.wait()
            old.run("rm", "-r", "/run/paddock-agent")
            self.fails_over()
        with self.recovers(new), self.network.cut(new):
            self.network.set_back(backup)
            old.start_server()
            self.stays_off(old.start_agent())

    def stays_off(self, host):
        host.says("may have newer data")
        promotions = host.log().count("promoted in term")
        time.sleep(9)
        assert host.log().count("promoted in term") == promotions and not host.is_active(), "A STALE DATABASE IS MASTER"


def run(network, database, kind, mode, *faults):
    pair = Pair(network, kind, mode, database, any("clock_set_back" in fault for fault in faults))
    pair.start_clients()
    for fault in faults:
        pair.suffer(fault)


def idle(network):
    """Measures the agents while no client writes or asks."""
    def cpu_seconds(host):
        return sum(int(file.read_text().split()[0]) for file in pathlib.Path(f"/proc/{host.agent.pid}/task").glob("*/schedstat")) / 1e9

    pair = Pair(network, "paddock", "lossless", "mariadb")
    wait("a standby", lambda: any(host.is_active() for host in pair.both) and any(host.is_ready() for host in pair.both))
    hosts = {"master": active(pair.both), "web host": pair.web}
    before = {name: cpu_seconds(host) for name, host in hosts.items()}
    time.sleep(30)
    for name, host in hosts.items():
        pair.figures[f"% of a core, {name}"] = (cpu_seconds(host) - before[name]) / 30 * 100
        resident = re.search(r"VmRSS:\s*(\d+)", pathlib.Path(f"/proc/{host.agent.pid}/status").read_text())
        pair.figures[f"MB resident, {name}"] = int(resident[1]) / 1024
    pair.note("idle")
