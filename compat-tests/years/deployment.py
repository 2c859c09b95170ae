"""Three servers, two agents and two archivers, and the commands that an operator runs against them."""
import json
import os
import subprocess
import time

from testkit import HOST, Writer, cluster, fetch, free_port, hooks, mntr, monitoring, secured, servers, wait_for
from testkit.archiver import AS_SUPER_USER, SUPER_USER_SETTINGS, Archiver, feed_settings, metric
from testkit.clocks import Clocks
from testkit.testbed import SERVICE, STABLE_LEADER

from . import bucket
from .credentials import AGENT, Credentials
from .ledger import Ledger

SECONDS = 60
ROLE = "db"
KEEP_DAYS = 100
ARCHIVE_INTERVAL = 10
SETTINGS = STABLE_LEADER | SUPER_USER_SETTINGS | {
    "tickTime": "500",
    "paddock.drainTimeMs": "200",
    "autopurge.purgeInterval": "1",
}


class Agent:
    """A candidate for the role. Its hooks append to a journal that both agents share."""

    def __init__(self, deployment, name):
        self.name = name
        self.port = free_port()
        self.folder = deployment.folder / name
        self.folder.mkdir()
        config = self.folder / "agent.toml"
        settings = deployment.agent_settings(name, "agent", f'listen = "{HOST}:{self.port}"')
        config.write_text(settings + hooks.journaling(ROLE, name, deployment.journal))
        self.process = deployment.launch(name, self.folder, deployment.clocks.variables(name), "agent", "--config", config)

    def is_master(self):
        return fetch(self.port, f"/role/{ROLE}/writable")[0] == 200


class BucketArchiver(Archiver):
    """Writes the archive `name` in the bucket. Its monotonic clock is simulated too, so it can use the default intervals."""

    def __init__(self, deployment, name, keep):
        self.name = name
        self.port = free_port()
        self.folder = deployment.folder / name
        self.folder.mkdir()
        self._bucket = deployment.bucket
        variables = deployment.clocks.variables("archiver", shifts_monotonic=True) | deployment.tls_variables("archiver") | {
            "AWS_SHARED_CREDENTIALS_FILE": str(deployment.credentials.access_key_file),
            "TMPDIR": str(self.folder),
        }
        options = ["--admin-server", deployment.urls("paddock.archive.port"), "--metrics", f"{HOST}:{self.port}", "--keep", keep]
        super().__init__(
            lambda words, login: deployment.launch(name, self.folder, variables | login, *words), f"s3://{bucket.NAME}/{name}", *options,
        )
        self.start()

    def metric(self, name):
        return metric(monitoring.page(self.port), name)

    def objects(self, kind=""):
        """The keys whose file name starts with `kind`."""
        return {key for key in self._bucket.keys(f"{self.name}/") if key.rpartition("/")[2].startswith(kind)}

    def listings(self, user="archiver"):
        return self._bucket.listings[user, self.name]

    def has_stored(self, zxid):
        progress = self.objects("progress.json")
        return progress and int(json.loads(self._bucket.objects[max(progress)])["last_zxid"], 16) >= zxid


class Deployment:
    def __init__(self, folder, store, mock):
        self.folder = folder
        self.bucket = mock
        self.program = cluster.program(store)
        self.clocks = Clocks(folder)
        self.credentials = Credentials(folder / "credentials", self.clocks, mock)
        self.ensemble = cluster.Cluster(folder / "servers", store, settings=SETTINGS | self.credentials.server_settings())
        self.servers = self.ensemble.all
        for server in self.servers:
            server.settings |= {"secureClientPort": free_port(), **feed_settings()}
            server.prefix = ["env", *(f"{name}={value}" for name, value in self.clocks.variables(server.sid).items())]
        self.ledger = Ledger()
        self.writer = Writer(self.servers, self.ledger.write, pause=0.05, connect=self.connect, seconds=SECONDS)
        self.backups = folder / "backups"
        self.journal = folder / "journal"
        self.operator_config = folder / "operator.toml"
        self.operator_config.write_text(self.agent_settings("operator", "operator"))
        self.agents = []
        self.archivers = []
        self.recent = self.forever = None
        mock.access_keys.add("operator")

    def start_clients(self):
        """Starts the agents and the archivers, which then run until the test ends."""
        self.agents = [Agent(self, name) for name in ("db1", "db2")]
        self.recent = BucketArchiver(self, "recent", f"{KEEP_DAYS}d")
        # Only an archive that grows can show costs that grow with it.
        self.forever = BucketArchiver(self, "forever", "forever")
        self.archivers = [self.recent, self.forever]
        for client in (*self.agents, *self.archivers):
            self.wait_for(lambda port=client.port: fetch(port, "/metrics"), f"the port of {client.name}", errors=(ConnectionRefusedError,))

    def stop_agents(self):
        """A killed master would leave its guard process behind, which retries its hook forever once the test's files are deleted."""
        for agent in self.agents:
            agent.process.terminate()
        for agent in self.agents:
            agent.process.wait(SECONDS)

    def agent_settings(self, name, holder, *lines):
        credentials = self.credentials
        return "\n".join(lines) + f"""
            servers = "{",".join(f"{HOST}:{server.settings['secureClientPort']}" for server in self.servers)}"
            name = "{name}"
            dir = "state"
            session_timeout = "30s"
            writers = ["sasl:{AGENT}@{credentials.kdc.realm}"]
            [tls]
            ca = "{credentials.trust_store}"
            cert = "{credentials.key_store(holder)}"
            [sasl]
            user = "{AGENT}"
            keytab = "{credentials.agent_keytab}"
            service = "{SERVICE}"
        """

    def urls(self, key):
        return ",".join(f"https://{HOST}:{server.settings[key]}" for server in self.servers)

    def tls_variables(self, holder):
        return {"PADDOCK_TLS_CA": str(self.credentials.trust_store), "PADDOCK_TLS_CERT": str(self.credentials.key_store(holder))}

    def environment(self):
        """Nothing else is inherited, so that no process finds this machine's proxies or cloud credentials."""
        return {"PATH": os.environ["PATH"], "TZ": "UTC", "KRB5_CONFIG": str(self.credentials.kdc.conf)} | self.bucket.variables()

    def launch(self, name, folder, variables, *words):
        return servers.launch([self.program, *words], folder, self.folder / f"{name}.log", env=self.environment() | variables)

    def run(self, *words, code=0):
        """Runs a command on the operator's host."""
        variables = self.environment() | self.clocks.variables("operator") | self.tls_variables("operator")
        variables |= AS_SUPER_USER
        variables |= {"AWS_ACCESS_KEY_ID": "operator", "AWS_SECRET_ACCESS_KEY": "example"}
        done = subprocess.run([self.program, *map(str, words)], cwd=self.folder, env=variables, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=2 * SECONDS)
        command = " ".join(map(str, words))
        assert done.returncode == code, f"`paddock {command}` exited with {done.returncode}, not {code}:\n{done.stdout}{done.stderr}"
        return done

    def query(self, *words):
        return json.loads(self.run(*words, "--json").stdout)

    def connect(self, server, **options):
        return secured.Client(server.settings["secureClientPort"], self.credentials.context, seconds=SECONDS, **options)

    def wait_for(self, question, what, **options):
        def ask():
            for client in (*self.agents, *self.archivers):
                assert client.process.poll() is None, f"{client.name} has exited with status {client.process.returncode}"
            return question()
        return wait_for(ask, what, SECONDS, **options)

    def leader(self):
        return self.ensemble.servers[self.ensemble.leader(SECONDS)]

    def wait_for_ensemble(self):
        """Waits until all servers are synchronized, and the recording client writes."""
        cluster.serving(*self.servers)
        self.wait_for(lambda: mntr(self.leader()).get("synced_followers") == "2", "two synchronized followers")
        self.writer.wait_for_writes()

    def master(self):
        return self.wait_for(lambda: next((agent for agent in self.agents if agent.is_master()), None), "a master")

    def archived_objects(self, kind):
        return {key for archiver in self.archivers for key in archiver.objects(kind)}

    def wait_for_archivers(self, question, what):
        """Waits until `question` is true of each archiver. Skips their intervals and backoffs, by advancing the clocks once a second."""
        due = 0

        def ask():
            nonlocal due
            if all(map(question, self.archivers)):
                return True
            if time.monotonic() >= due:
                self.clocks.advance(ARCHIVE_INTERVAL + 1)
                due = time.monotonic() + 1
            return False
        self.wait_for(ask, what)

    def wait_until_archived(self):
        """Waits until the archives have every write so far, and a later one."""
        self.writer.wait_for_writes()
        zxid = self.ledger.writes[-1].zxid
        self.wait_for_archivers(lambda archiver: archiver.has_stored(zxid), f"transaction {zxid:#x} in the archives")
