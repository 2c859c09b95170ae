"""An installation with zoo.cfg, a JAAS file and variables, which ZooKeeper's scripts or Paddock's start."""
import os
import pathlib
import subprocess

from testkit import servers, stage, wait_for, zk

SCRIPTS = stage.ROOT / "bin"
SECONDS = 60
REQUIRE = "-Dzookeeper.sessionRequireClientSASLAuth=true"
JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_pear="ripe"; };\n'


class Installation:
    """`files` are written into the configuration folder, which is the working directory."""

    def __init__(self, folder, variables=None, files=None):
        self.folder = folder
        self.conf = folder / "conf"
        self.config = self.conf / "zoo.cfg"
        self.log = folder / "server.log"
        self.port = servers.free_port()
        self.conf.mkdir(parents=True)
        lines = {"dataDir": folder / "data", "clientPort": self.port, "clientPortAddress": servers.HOST, "admin.enableServer": "false",
                 "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "fips-mode": "false",
                 "java.security.auth.login.config": self.conf / "jaas.conf", "4lw.commands.whitelist": "*", "preAllocSize": 64}
        self.config.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
        for name, text in {"jaas.conf": JAAS, **(files or {})}.items():
            (self.conf / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        self.variables = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "PADDOCK": str(stage.paddock_binary()),
                          "ZOO_LOG_DIR": str(folder / "logs"), **(variables or {})}

    def run(self, *command, **more):
        return subprocess.run(list(map(str, command)), cwd=self.conf, env=self.variables | more, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, errors="replace", timeout=SECONDS, check=False)

    def paddock(self, *arguments, **more):
        return self.run(stage.paddock_binary(), *arguments, **more)

    def script(self, *arguments, **more):
        return self.run(SCRIPTS / "zkServer.sh", "--config", self.conf, *arguments, **more)

    def start(self, *command, **more):
        """The process once it serves, or None if it ends."""
        command = command or (SCRIPTS / "zkServer.sh", "--config", self.conf, "start-foreground")
        process = servers.launch(list(map(str, command)), self.conf, self.log, env=self.variables | more)
        wait_for(lambda: process.poll() is not None or self.serves(), "the start", SECONDS)
        return process if process.poll() is None else None

    def serves(self):
        try:
            return "Mode: " in servers.four_letter((servers.HOST, self.port), "srvr", 1)
        except OSError:
            return False

    def demands_login(self):
        client = zk.Client(servers.HOST, self.port)
        try:
            client.get_data("/")
        except (zk.Refused, zk.Closed, ConnectionError):
            return True
        finally:
            client.abandon()
        return False

    def said(self):
        return self.log.read_text(errors="replace")


def variables_of(process):
    """The environment that a running process has got."""
    pairs = pathlib.Path(f"/proc/{process.pid}/environ").read_text().split("\0")
    return dict(pair.split("=", 1) for pair in pairs if pair)
