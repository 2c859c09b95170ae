"""Polls the servers of the ensemble soak test as a monitoring system does, and keeps the samples in a file."""
import collections
import contextlib
import http.client
import pathlib
import re
import time

from testkit import four_letter, mntr, monitoring

POLL_SECONDS = 1
# Each poll sends `mntr` and the next of these.
PROBES = ("wchs", "ruok", "srvr", "/metrics", "wchs", "ruok", "srvr", "cons", "dirs", "stat")
GAUGES = ("global_sessions", "ephemerals_count", "watch_count", "paddock_tree_bytes", "paddock_tree_bytes_max", "digest_mismatches_count")


class Monitor:
    def __init__(self, hosts, log_path):
        self.hosts = hosts
        self.log_path = log_path
        self.began = time.monotonic()
        self.next_poll = 0
        self.polls = 0
        self.answered = collections.Counter()
        # The samples of the servers that were serving at the last poll.
        self.samples = {}
        self.last_lines = {}
        self.peak_mib = 0
        self.peak_tree_bytes = 0

    def elapsed(self):
        return time.monotonic() - self.began

    def poll(self):
        """Waits until the next poll is due."""
        time.sleep(max(0, self.next_poll - self.elapsed()))
        self.next_poll = self.elapsed() + POLL_SECONDS
        self.polls += 1
        self.samples = {}
        for host in self.hosts:
            # A server that is starting or stopping refuses or closes connections.
            with contextlib.suppress(ConnectionError):
                self.sample(host)
            if host in self.samples:
                self.probe(host, PROBES[self.polls % len(PROBES)])
            host.check_alive()

    def sample(self, host):
        if not (host.should_run and host.running()):
            return
        memory = dict(re.findall(r"(\w+):\s+(\d+) kB", pathlib.Path(f"/proc/{host.process.pid}/status").read_text()))
        metrics = mntr(host)
        if not memory or metrics.get("server_state") not in ("leader", "follower"):
            return
        sample = {name: int(metrics[name]) for name in GAUGES} | {"role": metrics["server_state"]}
        self.samples[host] = sample
        self.peak_mib = max(self.peak_mib, int(memory["VmHWM"]) >> 10)
        self.peak_tree_bytes = max(self.peak_tree_bytes, sample["paddock_tree_bytes"])
        self.last_lines[host] = (
            f"{self.elapsed():5.0f} s  {host.name} {sample['role']}: {int(memory['VmRSS']) >> 10} MiB resident, "
            f"tree {sample['paddock_tree_bytes'] >> 20} of {sample['paddock_tree_bytes_max'] >> 20} MiB, "
            f"{sample['global_sessions']} sessions, {sample['ephemerals_count']} ephemerals, {sample['watch_count']} watches"
        )
        with open(self.log_path, "a") as log:
            print(self.last_lines[host], file=log)
        assert sample["digest_mismatches_count"] == 0, f"{host.name} has a digest mismatch"

    def probe(self, host, name):
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer = monitoring.page(host.settings["admin.serverPort"]) if name == "/metrics" else four_letter(host, name)
            self.answered[name] += bool(answer)

    def all_serve(self):
        return sorted(sample["role"] for sample in self.samples.values()) == ["follower", "follower", "leader"]

    def leader(self):
        return next((host for host, sample in self.samples.items() if sample["role"] == "leader"), None)

    def values(self, gauge):
        return [sample[gauge] for sample in self.samples.values()]

    def print_samples(self):
        print(*self.last_lines.values(), sep="\n", flush=True)
