"""The soak test on an ensemble that resembles production. The script `soak` checks a standalone server for leaks.

The clients are in tool/fleet*.go. They fail at a lost or rejected write, a lock with two holders, or a session that outlives its
ephemeral znodes. The test waits for conditions, so a slow machine only makes it longer. It reads these variables:

    SOAK_SECONDS   the minimum duration (1800); every event happens at least once, and the values complete one cycle of growth
    SOAK_EVENTS    names from soak_events.py, separated by spaces (all); an empty value selects none
    SOAK_SESSIONS  the number of services (2000)
    SOAK_MIB       the memory limit of each server (256); the load does not change with it
    SEED           the order and timing of the events, and the clients' choices
"""
import json
import os
import pathlib
import random
import select
import subprocess

import pytest
from testkit import certificates, languages, servers, stage, wait_for

from .soak_events import EVENTS
from .soak_hosts import mount_namespace, running_hosts
from .soak_monitor import PROBES, Monitor

EPHEMERALS_PER_SESSION = 125
VALUES = 16_000
CALM_SECONDS = (60, 150)
# Only a hang reaches this limit.
WAIT_SECONDS = 600
# Below this share of a freshly started server's tree limit, every write must be accepted.
TREE_SHARE_MAX = 0.75


class Soak:
    """Controls the clients and servers. The monitor polls during every wait."""

    def __init__(self, monitor, sessions):
        self.monitor = monitor
        self.sessions = sessions
        self.random = random.Random(random.getrandbits(32))
        self.clients = None
        self.client_log = None

    def launch_clients(self, command, folder, authority):
        options = {
            "servers": ",".join(f"{host.name}:{host.settings['secureClientPort']}" for host in self.monitor.hosts),
            "ca": authority.pem,
            "identity": authority.issue("client").pem,
            "sessions": self.sessions,
            "ephemerals": EPHEMERALS_PER_SESSION,
            "values": VALUES,
            "seed": self.random.getrandbits(32),
        }
        self.client_log = folder / "clients.log"
        command = [*command, *(f"-{name}={value}" for name, value in options.items())]
        self.clients = servers.launch(command, folder, self.client_log, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def say(self, text):
        print(f"{self.monitor.elapsed():5.0f} s  {text}", flush=True)

    def wait(self, condition, what):
        def poll():
            self.monitor.poll()
            if self.clients and self.clients.poll() is not None:
                pytest.fail(self.client_log.read_text())
            return condition()
        return wait_for(poll, what, WAIT_SECONDS, pause=0)

    def pause(self, seconds):
        end = self.monitor.elapsed() + seconds
        self.wait(lambda: self.monitor.elapsed() >= end, "the end of a pause")

    def command(self, name):
        """Returns the clients' status after the command."""
        def has_answered():
            return select.select([self.clients.stdout], [], [], 1)[0]
        self.clients.stdin.write(f"{name}\n".encode())
        if not has_answered():
            self.wait(has_answered, f"the clients' answer to `{name}`")
        line = self.clients.stdout.readline()
        assert line, self.client_log.read_text()
        return json.loads(line)

    def status(self):
        return self.command("status")

    def stop_server(self, host, stop_signal):
        self.say(f"{stop_signal.name} to {host.name}")
        host.send(stop_signal)
        self.wait(lambda: not host.running(), f"the exit of {host.name}")
        return host.process.returncode

    def wait_until_empty(self):
        def is_empty():
            gauges = ("global_sessions", "ephemerals_count", "watch_count")
            return self.monitor.all_serve() and not any(any(self.monitor.values(gauge)) for gauge in gauges)
        self.wait(is_empty, "the removal of all sessions, ephemeral znodes and watches")

    def wait_until_recovered(self):
        """Every service must receive a watch event, register and check its data, and every lock must change hands."""
        self.wait(self.monitor.all_serve, "a leader with two followers")
        self.wait(lambda: self.status()["disconnected"] == 0, "a session for every client")
        before = self.command("announce")
        self.wait(lambda: self.status()["outdated"] == 0, "every service's reaction to its watch")
        self.wait(lambda: all(new > old for new, old in zip(self.status()["holders"], before["holders"], strict=True)), "new lock holders")
        self.say(f"recovered: {self.status()}")
        self.monitor.print_samples()

    def schedule(self, events, seconds):
        """Yields every event once, and then more until the time is over."""
        yield from self.random.sample(events, len(events))
        while events and self.monitor.elapsed() < seconds:
            yield self.random.choice(events)

    def run(self, events, seconds):
        self.command("start")
        self.wait_until_recovered()
        for event in self.schedule(events, seconds):
            self.say(f"event: {event.__name__}")
            event(self)
            self.wait_until_recovered()
            self.pause(min(self.random.uniform(*CALM_SECONDS), seconds - self.monitor.elapsed()))
        while (status := self.status())["generations"] == 0 or self.monitor.elapsed() < seconds:
            self.wait(lambda: self.status()["value_rounds"] > status["value_rounds"], "the next round of values")
        self.command("stop")
        self.wait_until_empty()
        self.say(f"every server has all acknowledged writes: {self.command('audit')}")
        self.wait_until_empty()


@pytest.mark.long
@pytest.mark.timeout(0)  # The caller chooses the duration, and every wait has its own limit.
@pytest.mark.parametrize("store", ["memory", "disk"])
def test_ensemble_survives_mass_events_within_its_memory(tmp_path, store):
    seconds = int(os.environ.get("SOAK_SECONDS") or 1800)
    sessions = int(os.environ.get("SOAK_SESSIONS") or 2000)
    memory_mib = int(os.environ.get("SOAK_MIB") or 256)
    names = os.environ.get("SOAK_EVENTS", " ".join(EVENTS)).split()
    assert set(names) <= set(EVENTS), f"SOAK_EVENTS accepts these names: {' '.join(EVENTS)}"
    stage.need("unshare", "nsenter", "mkfs.ext4", "openssl")
    tool, _ = languages.go(pathlib.Path(__file__).with_name("tool"), "soak")
    authority = certificates.Authority(tmp_path)
    with mount_namespace(tmp_path) as in_namespace, running_hosts(tmp_path, in_namespace, authority, store, memory_mib) as hosts:
        monitor = Monitor(hosts, tmp_path / "samples.log")
        soak = Soak(monitor, sessions)
        soak.wait(monitor.all_serve, "the first election")
        tree_limit = min(monitor.values("paddock_tree_bytes_max"))
        soak.launch_clients([*in_namespace, *tool, "fleet"], tmp_path, authority)
        try:
            soak.run([EVENTS[name] for name in names], seconds)
        finally:
            monitor.print_samples()
            soak.say(f"peaks in MiB: resident {monitor.peak_mib}, tree {monitor.peak_tree_bytes >> 20} of {tree_limit >> 20}")
    assert monitor.peak_tree_bytes < TREE_SHARE_MAX * tree_limit, "the load is too large for this memory limit"
    assert all(monitor.answered[name] for name in PROBES), monitor.answered
