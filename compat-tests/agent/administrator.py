"""An administrator who runs the manual's commands, and recovers from a mistake only by following the advice that Paddock prints."""
import contextlib
import json
import pathlib
import random
import re
import shutil
import signal
import subprocess
import threading
import time

from testkit import servers, stage
from testkit.machines.mariadb import Database
from testkit.machines.network import PATIENCE, Network, wait

from .invariants import Invariants
from .tutorial import localized
from .upkeep import authority

# Each host has its own /run.
CA = "/run/ca.pem"
PASSWORD = "the-same-on-both"
SYSTEMCTL = """systemctl() {
  if [ "$1" = disable ] && [ -e "/proc/$agent/exe" ]; then kill "$agent"; while [ -e "/proc/$agent/exe" ]; do sleep 0.05; done; fi
}
"""
# These options reduce the CPU time of a run.
FRUGAL = {
    "mariadb": "key-buffer-size=64K\naria-pagecache-buffer-size=4M\n",
    "mysql": "innodb-log-buffer-size=1M\ninnodb-log-writer-threads=OFF\nperformance-schema-max-memory-classes=0\n"
             "performance-schema-max-digest-length=0\nperformance-schema-max-sql-text-length=0\n"
             "performance-schema-accounts-size=0\nperformance-schema-hosts-size=0\nperformance-schema-users-size=0\n",
}
SETUPS_MAX = 30
# Advice in `status` is followed once it has been shown for this many seconds.
READING_TIME = 3


def say(text: str) -> None:
    print(time.strftime("%X"), text.strip(), flush=True)


def append(file: pathlib.Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def has_agent(host: Database) -> bool:
    return host.agent is not None and host.agent.poll() is None


def write_login(host: Database, password: str = PASSWORD) -> None:
    host.config.with_name("admin.cnf").write_text(f"[client]\nuser=admin\npassword={password}\n")


def write_password(host: Database, password: str = PASSWORD) -> None:
    host.config.with_name("replication.password").write_text(password)


def restart(host: Database) -> None:
    host.server.terminate()
    host.server.wait()
    host.start_server()


class Administrator:
    invariants: Invariants

    def __init__(self, network: Network, kind: str, seed: int) -> None:
        self.network = network
        self.kind = kind
        self.recipe = kind.split("-")[0]
        self.random = random.Random(f"{kind} {seed}")
        self.program = str(stage.paddock_binary())
        self.hosts: list[Database] = []
        self.is_lossless = True
        self.setups = 0
        # Linux shares the CPU between sessions. In one session, all processes of a run have the priority that the run was started with.
        servers.own_sessions = False
        network.start_ensemble(1)
        authority(network.folder, "own", "10.0.0.11", "10.0.0.12", "10.0.0.13")

    @property
    def master(self) -> Database:
        return self.invariants.master

    def flip(self, what: str) -> bool:
        choice = self.random.random() < 0.5
        say(f"{what}: {choice}")
        return choice

    def host(self, name: str) -> Database:
        return next(host for host in self.hosts if name in (host.name, f"{host.ip}:3306"))

    def other(self, host: Database) -> Database:
        return self.random.choice([other for other in self.hosts if other is not host])

    def install_host(self, number: int, lines: str, has_ca: bool = True) -> Database:
        """Adds a host whose database is not running yet. The first host is the master."""
        folder = self.network.folder
        options = folder / f"db{number}/etc/mysql/{self.recipe}.conf.d"
        certificate = f"ssl-cert={folder}/own.pem\nssl-key={folder}/own.key\n"
        host = Database(self.network, number, f"{FRUGAL[self.recipe]}{certificate}{lines}!includedir {options}\n[mysqld]\n", self.kind)
        host.config = host.folder / "etc/paddock/agent.toml"
        options.mkdir(parents=True)
        host.config.parent.mkdir()
        host.config.with_name("agent.auth").write_text("digest:agent:the-same-on-all")
        host.environment |= {"PADDOCK_AGENT_CONFIG": str(host.config), "MYSQL_UNIX_PORT": "/run/mysqld/mysqld.sock"}
        if has_ca:
            self.install_ca(host)
        if not self.hosts:
            self.invariants = Invariants(host)
        self.hosts.append(host)
        threading.Thread(target=self.invariants.capture, args=[host], daemon=True).start()
        return host

    def install_ca(self, host: Database) -> None:
        shutil.copy(self.network.folder / "own-ca.pem", f"/proc/{host.anchor.pid}/root{CA}")

    def start_database(self, host: Database, password: str = PASSWORD) -> None:
        host.start_server()
        host.load(f"SET sql_log_bin = 0; CREATE USER admin@localhost IDENTIFIED BY '{password}';"
                  "GRANT ALL ON *.* TO admin@localhost WITH GRANT OPTION")
        write_login(host, password)

    def paste(self, host: Database, block: str) -> str:
        block = localized(host, block).replace(",10.0.0.2,10.0.0.3", "")
        block = block.replace("\npeers = ", f'\ndefaults_file = "admin.cnf"\nlossless = {json.dumps(self.is_lossless)}\npeers = ')
        agent = host.agent.pid if has_agent(host) else "none"
        said = host.run("sh", "-ec", f'agent={agent}\npaddock() {{ "{self.program}" "$@"; }}\n{SYSTEMCTL}{block}')
        say(f"{host.name}: {block.splitlines()[0]} ... {said}")
        return said

    def start_agent(self, host: Database) -> None:
        if not has_agent(host):
            host.start_agent(self.program)
            wait("the agent", host.own)

    def stop_agent(self, host: Database) -> None:
        if has_agent(host):
            host.end_agent(signal.SIGTERM)

    def upgrade_agent(self, host: Database) -> None:
        host.end_agent(signal.SIGUSR2)
        self.start_agent(host)

    def update_peers(self, host: Database) -> None:
        peers = json.dumps([f"{other.ip}:3306" for other in self.hosts if other is not host])
        host.config.write_text(re.sub(r"peers = .*", f"peers = {peers}", host.config.read_text()))
        if has_agent(host):
            host.agent.send_signal(signal.SIGHUP)
            # `systemctl reload` runs this too.
            say(host.command("check", code=None))

    def traces(self, host: Database) -> tuple[bool, ...]:
        """The first changes that `setup` makes on a host. Replication makes none of them."""
        persisted = host.disk / "mysqld-auto.cnf"
        state = host.config.with_name("state")
        files = (host.disk / "paddock_agent", state / "db-adopted-writer", state / "db-unfilled")
        return (persisted.exists() and "super_read_only" in persisted.read_text(), *(file.exists() for file in files))

    def setup(self, host: Database) -> None:
        """Runs `setup` until it succeeds."""
        self.setups += 1
        assert self.setups < SETUPS_MAX, "THE ADVICE GOES IN CIRCLES"
        before = self.traces(host)
        answer = json.loads(host.run(self.program, "agent", "setup", "db", "--json", code=None).splitlines()[0])
        said = answer.get("result") or answer["reason"]
        say(f"{host.name}: {said}")
        self.invariants.check()
        assert "--replace-data" not in said, "SETUP ADVISES TO OVERWRITE DATA"
        if not answer["ok"]:
            is_unchanged = all(old or not new for old, new in zip(before, self.traces(host), strict=True))
            assert is_unchanged or "the copy has replaced" in said, "A REFUSED SETUP HAS CHANGED THE HOST"
            self.resolve_refusal(host, said)
            self.setup(host)
        elif found := re.search(r"but (\S+) was set up before it. Run this command on that host again", said):
            self.setup(self.host(found[1]))

    def resolve_refusal(self, host: Database, said: str) -> None:
        if found := re.search(r"replicates from (\S+); run `paddock agent setup db` on that host first", said):
            self.setup(self.host(found[1]))
        elif found := re.search(r"(\w+) is the master, but .* correct that, or add this host to peers there", said):
            write_password(host)
            self.update_peers(self.host(found[1]))
            self.setup(self.host(found[1]))
        elif "set that password with ALTER USER" in said:
            self.align_passwords()
        elif "does not have the replication user's password" in said:
            write_password(host)
        elif "password into defaults_file" in said:
            write_login(host)
        elif f"{CA} does not exist on this host; install that file" in said:
            self.install_ca(host)
        elif said.startswith("add these lines to my.cnf"):
            append(host.cnf, "".join(re.findall(r"^\S+\n", said + "\n", re.MULTILINE)))
            if ", restart " in said:
                restart(host)
        elif "wait for it to finish" in said:
            time.sleep(READING_TIME)
        else:
            raise AssertionError(f"NO ADVICE TO FOLLOW: {said}")

    def align_passwords(self) -> None:
        """Corrects the password files, and the accounts if they were created from an incorrect file."""
        for host in self.hosts:
            write_password(host)
        for host in self.hosts:
            if (host.disk / "paddock_agent").exists() and not host.sql("SHOW REPLICA STATUS" if host is not self.master else "DO 0"):
                for account in host.sql("SELECT host FROM mysql.user WHERE user = 'paddock_replication'").split():
                    host.load(f"ALTER USER paddock_replication@'{account}' IDENTIFIED BY '{PASSWORD}'")

    def interrupt_setup(self, host: Database) -> None:
        """Kills `setup` shortly after it has started, has made its first change, or has begun to replace the data files."""
        before = self.traces(host)
        journal = host.config.with_name("state") / "db-swap.json"
        is_due = self.random.choice([lambda: True, lambda: self.traces(host) != before, lambda: self.traces(host) != before])
        is_copy = not (host.disk / "shop").exists()
        if is_copy and self.flip("during the swap"):
            is_due = journal.exists
        process = host.launch("interrupted", self.program, "agent", "setup", "db")
        wait("the moment to interrupt", lambda: process.poll() is not None or is_due(), pause=0.005)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(self.random.uniform(0, 1 if is_copy else 0.03))
        process.kill()
        say(f"{host.name}: the interrupted setup has status {process.wait()}")
        # Unlike systemd, the test's service manager cannot queue a second request.
        wait("the service manager", lambda: subprocess.run(["pgrep", "-f", f"{host.folder}/done"], capture_output=True).returncode)

    def complaints(self) -> set[tuple[Database, str]]:
        """Everything in `status` that distinguishes the hosts from a healthy pair."""
        status = json.loads(self.master.command("status", "--json"))
        candidates = status["roles"].get("db", {}).get("candidates", {})
        found = set()
        for host in self.hosts:
            report = candidates.get(host.name, {"state": "missing", "reason": None})
            if report["reason"] or report["state"] != ("active" if host is self.master else "standby"):
                found.add((host, f"{report['state']}: {report['reason']}"))
            found |= {(host, problem) for problem in status["hosts"].get(host.name, {}).get("problems", [])}
        return found

    def settle(self) -> None:
        """Follows the advice in `status` until the pair is healthy."""
        deadline = time.monotonic() + 1.5 * PATIENCE
        since: dict[tuple[Database, str], float] = {}
        while complaints := self.complaints():
            now = time.monotonic()
            self.invariants.check()
            assert now < deadline, f"THE ADVICE DOES NOT LEAD TO A HEALTHY PAIR: {[(host.name, text) for host, text in complaints]}"
            since = {complaint: since.get(complaint, now) for complaint in complaints}
            for (host, text), first in sorted(since.items(), key=lambda item: item[1]):
                if now > first + READING_TIME and self.resolve_complaint(host, text):
                    say(f"followed the advice for {host.name}: {text}")
                    del since[host, text]
                    break
            time.sleep(0.7)
        self.invariants.check_replicas(self.hosts)

    def resolve_complaint(self, host: Database, text: str) -> bool:
        if found := re.search(r"(?:waits for the|no) agent of ([\d.:]+\d)", text):
            peers = [peer for peer in self.hosts if found[1] == f"{peer.ip}:3306"]
            if peers:
                self.start_agent(peers[0])
            else:
                self.update_peers(host)
        elif "defaults_file" in text:
            write_login(host)
            if "reload" in text:
                self.update_peers(host)
        elif "password_file" in text:
            write_password(host)
        elif "run `paddock agent setup" in text:
            self.setup(host)
        elif "in peers" in text:
            self.update_peers(host)
        else:
            return False
        return True
