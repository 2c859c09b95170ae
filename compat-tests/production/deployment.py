"""The hosts of a seed, each with its own network namespace, volume and rate-limited link, and the programs that run on them."""
import os
import pathlib
import re
import shutil
import subprocess
import threading

import profiles
from testkit import Server, hooks, mntr, servers, stage
from testkit.archiver import SUPER_USER_SETTINGS, Archiver, feed_settings
from testkit.clocks import Clocks
from testkit.machines.network import ROUTER, SUBNET, Host, Network, sh
from testkit.profile_clients import WireClient
from testkit.testbed import SERVICE, USER, Credentials

from .costs import Meter, Writes

TICK_MS = 500
SESSION_SECONDS = 20
POLL_SECONDS = 2
COMMAND_SECONDS = 90
ROLE = "db"
ARCHIVE_INTERVAL = 2
# Member N has the address N at first. New addresses follow those of all other hosts.
ADDRESSES = range(1, 31)
FIRST_NEW_ADDRESS = 20
NAMES = ",".join(["IP:127.0.0.1", *(f"DNS:zk{sid}" for sid in range(1, 7)), *(f"IP:{SUBNET}.{number}" for number in ADDRESSES)])
SETTINGS = {
    "tickTime": TICK_MS,
    "syncLimit": 8,
    "maxSessionTimeout": SESSION_SECONDS * 1000,
    "preAllocSize": 1024,
    "clientPort": 2181,
    # The manual advises a longer timeout for virtual machines that pause.
    "paddock.leaderTimeoutMs": 1200,
    "paddock.drainTimeMs": 500,
    "admin.enableServer": "true",
    "admin.serverAddress": "0.0.0.0",
    "admin.serverPort": 8080,
    **SUPER_USER_SETTINGS,
    **feed_settings(8081),
}


def resize(volume, size):
    sh(f"mount -o remount,size={size} '{volume}'")


class CountingClient(WireClient):
    def submit(self, code, body=b""):
        self._server.writes.count(code, body)
        return super().submit(code, body)


class Member(Server):
    def __init__(self, deployment, sid):
        shape = deployment.shape
        self.sid = sid
        self.name = f"zk{sid}"
        self.is_voter = sid <= shape.voters
        self.log_dir = deployment.folder / self.name / ("log" if shape.has_log_volume else "data")
        if shape.has_log_volume:
            # A host sees only the mounts that precede it.
            self.log_dir.mkdir(parents=True)
            sh(f"mount -t tmpfs tmpfs '{self.log_dir}'")
        self.machine = Host(deployment.network, self.name, sid)
        super().__init__("paddock", self.machine.folder, deployment.settings(), deployment.credentials.properties, clean=False)
        self.settings |= {"clientPortAddress": None, "dataLogDir": self.log_dir if shape.has_log_volume else None}
        self.host = self.machine.ip
        self.program = pathlib.Path(os.environ.get("PRODUCTION_SERVER") or deployment.program)
        self.keeps_config = True
        self.prefix = [*self.machine.prefix, *(f"{name}={value}" for name, value in deployment.clocks.variables(sid).items())]
        self.volumes = sorted({self.data_dir, self.log_dir})
        for volume in self.volumes:
            resize(volume, shape.volume_bytes)
        if shape.voters > 1:
            (self.data_dir / "myid").write_text(f"{sid}\n")
        # Whether a supervisor would restart the process.
        self.is_enabled = False
        self.was_corrupted = False
        # The result of the last measurement.
        self.is_follower = False
        self.writes = deployment.writes
        self.meter = Meter(self, deployment.writes)
        self.snapshots_sent = 0
        self._counted = 0
        self._lock = threading.RLock()

    def __repr__(self):
        return self.name

    @property
    def line(self):
        return f"{self.name}:2888:3888:{'participant' if self.is_voter else 'observer'};2181"

    def connect(self, seconds, timeout_ms=SESSION_SECONDS * 1000, **options):
        return CountingClient(self, timeout_ms, seconds, self.host, **options)

    def mode(self):
        try:
            found = re.search(r"Mode: (\w+)", servers.four_letter(self, "srvr", POLL_SECONDS))
        except OSError:
            return None
        return found and found[1]

    def measure(self):
        """Returns the values of `mntr`, if the member serves, and adds up `snap_count`, which starts at zero in every process."""
        with self._lock:
            try:
                values = mntr(self, POLL_SECONDS)
            except OSError:
                values = {}
            self.is_follower = values.get("server_state") == "follower"
            if "snap_count" in values:
                count = int(values["snap_count"])
                self.snapshots_sent += count - self._counted if count >= self._counted else count
                self._counted = count
            return values

    def power_on(self):
        with self._lock:
            self._counted = 0
            self.meter.note_start()
            self.launch()
            self.is_enabled = True

    def power_off(self, kill):
        with self._lock:
            self.measure()
            self.is_enabled = False
            status = self.kill() if kill else self.stop()
            self.meter.note_stop()
            return status

    def supervise(self):
        """Restarts a process that has exited by itself, as the systemd unit does. Returns its exit status, or None."""
        with self._lock:
            status = self.process.poll() if self.is_enabled else None
            if status is not None:
                self.power_on()
            return status

    def wipe(self):
        for path in [path for volume in self.volumes for path in volume.iterdir() if path.name != "myid"]:
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def history_restarts(self):
        """Counts the snapshots that the member has installed, and its repairs of corruption that an event caused. Each begins a new
        history. A sender's `snap_count` misses a transfer shortly before its restart, and the scrub may find corruption steps later."""
        text = self.log_text()
        return text.count("snapshot of the leader installed") + self.was_corrupted * text.count("the data files are repaired")

    def record_files(self):
        """The volumes vanish with the namespace, so their contents are listed for whoever examines a failure."""
        script = 'df -k "$@"; ls -lRs --full-time "$@"; cat "$1/paddock.findings-private"'
        with open(self.folder / "files.txt", "w") as listing:
            subprocess.run(["sh", "-c", script, "sh", *self.volumes], stdout=listing, stderr=listing)

    def findings_text(self):
        path = self.data_dir / "paddock.findings-private"
        return path.read_text().strip() if path.exists() else ""


class Deployment:
    def __init__(self, folder, shape):
        self.folder = folder
        self.shape = shape
        self.program = stage.disk_store_binary()
        self.network = Network(folder)
        self._hosts_file = folder / "hosts"
        self._hosts_file.touch()
        (folder / "nsswitch.conf").write_text("hosts: files\n")
        sh(f"cd '{folder}'; for file in hosts nsswitch.conf; do mount --bind $file /etc/$file; done; ip route add blackhole {SUBNET}.0/24")
        self.credentials = Credentials(folder / "credentials", shape.profile, NAMES, ROUTER)
        # The test's clients and the commands on all hosts read their credentials from these variables.
        os.environ.update(self.credentials.command_environment())
        self.member_leaf = self.credentials.ca and self.credentials.ca.issue("member", names=NAMES)
        self.clocks = Clocks(folder)
        # A volume that all hosts have mounted.
        self.shared = folder / "shared"
        self.shared.mkdir()
        sh(f"mount -t tmpfs tmpfs '{self.shared}'")
        self.writes = Writes()
        self.members = [Member(self, sid) for sid in range(1, shape.voters + shape.observers + 1)]
        for member in self.members:
            member.settings |= {f"server.{other.sid}": other.line for other in self.members if shape.voters > 1}
        self.new_addresses = (f"{SUBNET}.{number}" for number in ADDRESSES if number >= FIRST_NEW_ADDRESS)
        self.publish_names()
        self.office = Host(self.network, "office", 10)
        self.vault = Host(self.network, "vault", 11)
        self.agents = [Host(self.network, f"db{number}", 11 + number) for number in (1, 2)]
        options = ["--admin-server", self.urls(8081), "--interval", f"{ARCHIVE_INTERVAL}s", "--metrics", "0.0.0.0:7001"]
        self.archiver = Archiver(self._launch_on_vault, self.vault.disk / "archive", *options)
        self.journal = folder / "journal"
        self.journal.touch()

    def settings(self):
        shape, profile = self.shape, self.shape.profile
        settings = SETTINGS | self.credentials.settings | profiles.STORES[profile.store] | profiles.LIMITS[profile.limits]
        settings |= {
            "initLimit": shape.init_seconds * 1000 // TICK_MS,
            "autopurge.purgeInterval": int(shape.has_autopurge),
            "snapCount": shape.snap_count,
            "paddock.maxTreeBytes": shape.tree_limit_bytes,
        }
        if profile.limits == "tight":
            settings["paddock.tenant.clients.match"] = "/app"
        if shape.voters > 1:
            settings |= {"reconfigEnabled": "true", "standaloneEnabled": "false"}
        if shape.has_observer_master:
            settings["observerMasterPort"] = 2191
        if profile.transport != "plaintext":
            settings |= self.credentials.member_settings(self.member_leaf)
        if profile.transport in ("tls", "mutual-tls"):
            settings["secureClientPort"] = 2281
        if profile.authentication != "none":
            settings["sessionRequireClientSASLAuth"] = "true"
        return settings

    def publish_names(self):
        """The file keeps its length, so that a concurrent lookup never finds it empty."""
        lines = ["127.0.0.1 localhost", *(f"{member.host:15} {member.name}" for member in self.members)]
        with self._hosts_file.open("r+") as file:
            file.write("".join(f"{line}\n" for line in lines))

    def limit_links(self):
        for host in self.network.hosts:
            host.limit_link(self.shape.link_bytes)

    @property
    def addresses(self):
        return ",".join(f"{member.name}:{member.settings.get('secureClientPort', member.port)}" for member in self.members)

    def urls(self, port, members=None):
        return ",".join(f"{'https' if self.credentials.ca else 'http'}://{member.name}:{port}" for member in members or self.members)

    def run(self, host, *words, **variables):
        """Runs a command of the binary under test. Its standard error is part of `stdout`."""
        command = [*host.prefix, self.program, *map(str, words)]
        return subprocess.run(command, env=host.environment | variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", timeout=COMMAND_SECONDS)

    def start_agents(self):
        for host in self.agents:
            host.config.write_text(self._agent_settings() + hooks.journaling(ROLE, host.name, self.journal))
            # An agent has its credentials in its own file.
            host.environment = {name: value for name, value in host.environment.items() if not re.match("PADDOCK_(TLS|SASL)", name)}
            host.start_agent(self.program)

    def _agent_settings(self):
        credentials = self.credentials
        lines = [f'servers = "{self.addresses}"', 'listen = "0.0.0.0:8123"', 'dir = "data"', 'session_timeout = "12s"']
        if credentials.ca:
            lines += ["[tls]", f'ca = "{credentials.ca.pem}"']
        if credentials.client_leaf:
            lines.append(f'cert = "{credentials.client_leaf.pem}"')
        if credentials.kdc:
            lines += ["[sasl]", f'user = "{USER}"', f'keytab = "{credentials.kdc.keytab("agent.keytab", USER)}"', f'service = "{SERVICE}"']
        elif password := os.environ.get("PROFILE_PASSWORD_FILE"):
            lines += ["[sasl]", f'user = "{USER}"', f'password_file = "{password}"']
        return "\n".join(lines)

    def _launch_on_vault(self, words, variables):
        self.vault.environment |= {**variables, "TMPDIR": str(self.vault.disk)}
        return self.vault.launch("archiver", self.program, *words)
