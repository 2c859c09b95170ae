"""Hosts with a network, a /run and a name of their own, around a router: the namespace of the test, which reaches them all."""
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

from testkit import servers, stage, wait_for
from testkit.namespaces import OWN_HOST

SUBNET = "10.0.0"
ROUTER = f"{SUBNET}.254"
PATIENCE = 90
# The arguments of the marker `isolated`. The shell is the first process, and collects orphans.
PREFIX = (*OWN_HOST, "bash", "-c", '"$@"; exit', "case")


def sh(line):
    subprocess.run(["sh", "-ec", line], check=True)


def wait(what, condition, seconds=PATIENCE, pause=0.1):
    return wait_for(condition, what, seconds, pause)


def send(pids, sign):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, sign)


class Network:
    def __init__(self, folder):
        assert os.getppid() == 1 and len(pathlib.Path("/proc/net/route").read_text().splitlines()) <= 1, "needs namespaces of its own"
        self.folder, self.hosts, self.members = folder, [], []
        sh(f"ip link set lo up; ip address add {ROUTER}/32 dev lo; echo 1 > /proc/sys/net/ipv4/ip_forward")

    def start_ensemble(self, size=3, kind="paddock", tick=2000):
        lines = {f"server.{n}": f"10.0.0.{n}:2888:3888" for n in range(1, size + 1) if size > 1}
        for n in range(1, size + 1):
            host = Host(self, f"zk{n}", n)
            settings = {"clientPortAddress": host.ip, "clientPort": 2181, "tickTime": tick, "initLimit": 10, "syncLimit": 2, **lines}
            member = servers.Server(kind, host.folder, settings, clean=False)
            member.prefix, member.machine = host.prefix, host
            (host.disk / "myid").write_text(str(n))
            member.launch()
            self.members.append(member)
        for member in self.members:
            member.wait_serving(PATIENCE)

    def leader(self):
        def leads(member):
            with contextlib.suppress(OSError):
                return "Mode: leader" in servers.four_letter(member, "srvr")
        return wait("a leader", lambda: next(filter(leads, self.members), None))

    def back_up(self, member=None) -> pathlib.Path:
        """Makes a backup of the ensemble, and gives its folder."""
        folder = self.folder / "backups"
        command = [stage.paddock_binary(), "backup", "--data-dir", (member or self.leader()).data_dir, folder]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return max(folder.glob("backup-*"))

    def set_back(self, backup: pathlib.Path | None = None, is_copied: bool = False) -> None:
        """Restarts the ensemble from a backup, or empty. With `is_copied` its files are only put back, so that zxids repeat."""
        for member in self.members:
            member.kill()
        for member in self.members:
            for old in member.data_dir.iterdir():
                if old.name not in ("myid", "version-2"):
                    shutil.rmtree(old) if old.is_dir() else old.unlink()
            (member.data_dir / "version-2").rename(member.data_dir / "version-2.before")
            if backup and is_copied:
                shutil.copytree(backup / "version-2", member.data_dir / "version-2")
            elif backup:
                member.machine.run(stage.paddock_binary(), "restore", backup, "--config", member.config_path)
        for member in self.members:
            member.launch()
        for member in self.members:
            member.wait_serving(PATIENCE)

    def delete_znodes(self) -> None:
        """The agents make their znodes anew meanwhile, so the command may fail at a parent."""
        self.cli("delete", "/paddock/roles/db/term")
        with contextlib.suppress(subprocess.CalledProcessError):
            self.cli("deleteall", "/paddock")

    def cli(self, *words):
        command = [stage.paddock_binary(), "cli", "--server", self.members[0].address, *words]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    @contextlib.contextmanager
    def cut(self, *inside):
        """Packets between these hosts and all others vanish. The test's clients still reach both sides."""
        pairs = [pair for a in inside for b in self.hosts if b not in inside for pair in ((a, b), (b, a))]

        def rules(verb):
            lines = "".join(f"rule {verb} from {a.ip} to {b.ip} blackhole\n" for a, b in pairs)
            subprocess.run(["ip", "-batch", "-"], input=lines, text=True, check=True)
        rules("add")
        yield
        rules("del")


class Host:
    """`number` is the last part of the address. It names the link, so it must be unique across subnets."""

    def __init__(self, network, name, number, subnet=SUBNET):
        self.network, self.name, self.ip = network, name, f"{subnet}.{number}"
        self.folder = network.folder / name
        self.disk, self.config, self.agent = self.folder / "data", self.folder / "agent.toml", None
        self.disk.mkdir(parents=True)
        sh(f"mount -t tmpfs -o size=400m tmpfs '{self.disk}'")
        script = f"mount -t tmpfs tmpfs /run; mkdir /run/mysqld; hostname {name}; echo; exec sleep infinity"
        self.anchor = subprocess.Popen(["unshare", "--net", "--mount", "--uts", "sh", "-ec", script], stdout=subprocess.PIPE)
        self.anchor.stdout.readline()
        self.prefix = ["nsenter", "-t", str(self.anchor.pid), "--net", "--mount", "--uts", "env", "-C", str(self.folder)]
        self.environment = {**os.environ, "PADDOCK_AGENT_CONFIG": str(self.config)}
        self.link = f"h{number}"
        sh(f"ip link add {self.link} up type veth peer name eth0 netns {self.anchor.pid}")
        self.use_address(self.ip)
        network.hosts.append(self)

    def use_address(self, ip):
        """Packets to an earlier address of the host vanish from now on."""
        sh(f"ip route add {ip} dev {self.link} src {ROUTER}")
        self.run("sh", "-ec", f"ip link set lo up; ip link set eth0 up; ip address flush dev eth0; "
                 f"ip address add {ip} peer {ROUTER} dev eth0; ip route add 10.0.0.0/24 via {ROUTER}")
        if ip != self.ip:
            sh(f"ip route replace blackhole {self.ip}")
        self.ip = ip

    def limit_link(self, bytes_per_second):
        """Limits what the host receives. The queue is in the router, so a transfer delays the other packets by up to 50 ms."""
        sh(f"tc qdisc replace dev {self.link} root tbf rate {bytes_per_second}bps burst 128k latency 50ms")

    def run(self, *command, code=0):
        done = subprocess.run([*self.prefix, *command], env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              errors="surrogateescape", timeout=2 * PATIENCE)
        assert code in (None, done.returncode), f"{self.name}: {command} ended with {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def launch(self, log, *command):
        return servers.launch([*self.prefix, *command], self.folder, self.folder / f"{log}.log", env=self.environment)

    def processes(self):
        """All that run on this host. /proc shows only the processes of this test."""
        own, found = os.readlink(f"/proc/{self.anchor.pid}/ns/net"), []
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(OSError):
                if pid != self.anchor.pid and os.readlink(f"/proc/{pid}/ns/net") == own:
                    found.append(pid)
        return found

    def configure(self, text):
        members = ",".join(member.address for member in self.network.members)
        self.config.write_text(f'servers = "{members}"\nlisten = "0.0.0.0:8123"\ndir = "state"\nrun_dir = "/run/paddock-agent"\n{text}')
        return self

    def start_agent(self, program=None):
        self.agent = self.launch("agent", program or stage.paddock_binary(), "agent")
        return self

    def end_agent(self, sign=signal.SIGKILL):
        self.agent.send_signal(sign)
        return self.agent.wait(PATIENCE)

    def command(self, *words, code=0):
        return self.run(stage.paddock_binary(), "agent", *words, code=code)

    def get(self, path, port=8123):
        """Status and body; 0 if there is no answer."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.ip, port, timeout=10)) as link:
                link.request("GET", path)
                response = link.getresponse()
                return response.status, response.getheader("Location") or response.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, "{}"

    def state(self):
        return json.loads(self.get("/state")[1])

    def own(self):
        return self.state().get("own", {}).get("db", {})

    def is_active(self):
        return self.get("/role/db/writable")[0] == 200

    def is_ready(self):
        own = self.own()
        return own.get("state") == "standby" and own["reason"] is None

    def says(self, text):
        wait(f"{self.name} says {text!r}", lambda: text in self.get("/state")[1])

    def metric(self, name):
        return next(float(line.split()[-1]) for line in self.get("/metrics")[1].splitlines() if line.startswith(f"paddock_agent_{name}"))

    def log(self):
        return (self.folder / "agent.log").read_text()


def active(hosts):
    return wait("an active holder", lambda: next((host for host in hosts if host.is_active()), None))


def assert_terms_grow(hosts: list[Host]) -> None:
    """By the agents' logs no term had two holders or two tokens, each host's terms grow, and tokens grow with terms."""
    line = re.compile(r"role db: promoted in term (\d+) with token (\d+)")
    logs = [[(int(term), int(token), host.name) for term, token in line.findall(host.log())] for host in hosts]
    assert any(logs) and all(log == sorted(log) for log in logs), f"A TERM HAS GONE BACK: {logs}"
    for old, new in itertools.pairwise(sorted(set(itertools.chain(*logs)))):
        assert new[0] > old[0] and new[1] > old[1], f"A TERM OR TOKEN IS GIVEN OUT TWICE: {old}, then {new}"
