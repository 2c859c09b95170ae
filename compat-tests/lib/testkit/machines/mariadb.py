"""A host with a MariaDB or MySQL server."""
import contextlib
import os
import pathlib
import re
import shutil
import threading

import pymysql

from testkit import deps
from testkit.deployment import programs

from .network import ROUTER, SUBNET, Host, wait

NEEDED = {
    "mariadb": "log-bin\nlog-slave-updates=1\ngtid-strict-mode=1\nread-only=1\nsync-binlog=1\n",
    "mysql": "gtid-mode=ON\nenforce-gtid-consistency=ON\nsuper-read-only=1\nplugin-load-add=semisync_source.so\n"
             "plugin-load-add=semisync_replica.so\nplugin-load-add=mysql_clone.so\n",
}
SMALL = "innodb-buffer-pool-size=32M\ninnodb-use-native-aio=0\nskip-name-resolve\nmax-connect-errors=1000000\n"
OWN = {
    "mariadb": "innodb-log-file-size=8M\n",
    "mysql": "innodb-redo-log-capacity=8M\nmysqlx=OFF\nsecure-file-priv=NULL\n"
             "performance-schema-digests-size=0\nperformance-schema-error-size=0\n",
}
# Without a password, since PyMySQL needs a further package for that of MySQL. `note` is invisible, so that an INSERT needs only a number.
SHOP = f"""CREATE DATABASE shop; CREATE TABLE shop.numbers (n BIGINT PRIMARY KEY, note VARBINARY(16) INVISIBLE);
    CREATE USER shop@'{ROUTER}'; GRANT ALL ON shop.* TO shop@'{ROUTER}'"""


def connect(host, port=3306, seconds=1):
    return pymysql.connect(host=host, port=port, user="shop", autocommit=True, connect_timeout=min(seconds, 5), read_timeout=seconds,
                           write_timeout=seconds, ssl_disabled=True)


class Database(Host):
    """`kind` is one of programs.KINDS. `lines` replaces the options that the recipe needs."""

    def __init__(self, network, number, lines=None, kind="mariadb", subnet=SUBNET):
        super().__init__(network, f"db{number}", 10 + number, subnet)
        self.server, self.cnf, self.recipe = None, self.folder / "my.cnf", kind.split("-")[0]
        self.kind = kind
        self.user = 0
        self.home = home = programs.home(kind)
        self.environment["PATH"] = f"{home}/bin:{home}/sbin:{self.environment['PATH']}"
        # Parsing the system's CA certificates takes most of a client's CPU time.
        self.environment["SSL_CERT_FILE"] = "/dev/null"
        base = (f"[mysqld]\nuser=root\nbasedir={home}\ndatadir={self.disk}\ntmpdir=/run\nsocket=/run/mysqld/mysqld.sock\n"
                f"pid-file=/run/mysqld/mysqld.pid\n{SMALL}{OWN[self.recipe]}")
        (self.folder / "empty.cnf").write_text(base)
        self.initialize()
        self.cnf.write_text(base + (f"{NEEDED[self.recipe]}server-id={number}\n" if lines is None else lines))
        for name in ("orders", "done"):
            os.mkfifo(self.folder / name)
        threading.Thread(target=self.supervise, daemon=True).start()

    def initialize(self):
        """Fills an empty data directory, as a package does. The cases of a run share one template, because creating it is slow."""
        template = pathlib.Path(os.environ["DATABASE_TEMPLATES"], f"empty-{self.kind}")
        with deps.exclusive(f"agent-{template.parent.name}-{template.name}"):
            if not template.exists():
                self.create_system_tables()
                partial = template.with_name(f"{template.name}-partial")
                shutil.copytree(self.disk, partial, ignore=shutil.ignore_patterns("auto.cnf"), dirs_exist_ok=True)
                partial.rename(template)
                return
        shutil.copytree(template, self.disk, dirs_exist_ok=True)

    def create_system_tables(self) -> None:
        defaults = f"--defaults-file={self.folder}/empty.cnf"
        if self.recipe == "mariadb":
            self.run("mariadb-install-db", defaults, f"--basedir={self.home}", "--skip-test-db", "--force")
        else:
            self.run("mysqld", defaults, "--initialize-insecure")

    def run_as(self, user: int) -> None:
        """Gives the stopped server to an unprivileged user. The files get paths in /run, because the test's directory is private."""
        options = self.cnf.read_text().replace("user=root\n", "") + "datadir=/run/data\ntmpdir=/run/mysqld\n"
        self.cnf.write_text(options)
        self.run("sh", "-ec", "mkdir /run/data; mount --bind data /run/data; chmod 700 data; install -m 644 my.cnf /run; "
                 f"chown -R {user}:{user} data /run/mysqld")
        self.user = user

    def supervise(self):
        """Stands in for systemd when the agent stops and starts the server. Only the newest copy of old data is kept."""
        while True:
            if (self.folder / "orders").read_text() == "stop\n":
                self.server.terminate()
                self.server.wait()
                for old in self.folder.glob("state/db-before-rebuild-*[0-9]"):
                    shutil.rmtree(old)
            elif self.server.poll() is not None:
                self.launch_server()
            (self.folder / "done").write_text("\n")

    def control(self):
        """The keys with which the agent stops and starts the server."""
        return "".join(f'{verb} = "echo {verb} > {self.folder}/orders; cat {self.folder}/done"\n' for verb in ("stop", "start"))

    def role(self, peer, lossless=True):
        """The table of the role `db`."""
        (self.folder / "password").write_text("secret\n")
        return (f'[role.db]\nrecipe = "{self.recipe}"\naddress = "{self.ip}:3306"\npeers = ["{peer.ip}:3306"]\n'
                f'password_file = "password"\n{"" if lossless else "lossless = false"}\n{self.control()}')

    def launch_server(self):
        prefix = ["setpriv", f"--reuid={self.user}", f"--regid={self.user}", "--clear-groups"] if self.user else []
        options = "/run/my.cnf" if self.user else self.cnf
        self.server = self.launch("database", *prefix, "mariadbd" if self.recipe == "mariadb" else "mysqld", f"--defaults-file={options}")

    def start_server(self):
        self.launch_server()
        self.await_server()

    def start_after_killed_shutdown(self) -> bool:
        """Starts the server, with the manual's remedy if MariaDB refuses because of prepared transactions. Returns whether it refused."""
        log = self.folder / "database.log"
        known_bytes = log.stat().st_size
        self.launch_server()
        wait("the end of crash recovery", lambda: self.server.poll() is not None or self.sql("SELECT 1", code=None) == "1", pause=0.3)
        has_refused = b"prepared transactions! It means" in log.read_bytes()[known_bytes:]
        if has_refused:
            self.run("mariadbd", f"--defaults-file={self.cnf}", "--tc-heuristic-recover=COMMIT", code=1)
            self.launch_server()
        self.await_server()
        return has_refused

    def await_server(self):
        wait(f"the database on {self.name}", lambda: self.sql("SELECT 1", code=None) == "1", pause=0.3)

    def kill_server(self):
        self.server.kill()
        self.server.wait()

    def sql(self, statements, code=0):
        options = ["--no-defaults", "--socket=/run/mysqld/mysqld.sock", "--default-character-set=utf8mb4", "--quick"]
        if self.recipe == "mariadb":
            # The certificate that a newer server generates is not yet valid after the clock was set back.
            options.append("--skip-ssl")
        return self.run(self.recipe, *options, "-NBe", statements, code=code).strip()

    def load(self, statements):
        """Writes as root, also to a server that is read-only."""
        is_locked = self.recipe == "mysql" and self.sql("SELECT @@super_read_only") == "1"
        self.sql(f"SET GLOBAL super_read_only = 0; {statements}; SET GLOBAL super_read_only = 1" if is_locked else statements)

    def rows(self):
        return set(map(int, self.sql("SELECT n FROM shop.numbers").split()))

    def diverged_rows(self, reason):
        """The rows of shop.numbers that the transactions have written which the agent names in `reason`."""
        files = [line.split()[0] for line in self.sql("SHOW BINARY LOGS").splitlines()]
        if self.recipe == "mariadb":
            server, first, last = re.fullmatch(r"only this host has: 0-(\d+)-(\d+) to 0-\d+-(\d+)", reason).groups()
            # After a full disk a file ends in the middle of an event.
            events = "\n".join(self.sql(f"SHOW BINLOG EVENTS IN '{file}'", code=None) for file in files)
            logged = re.findall(rf"BEGIN GTID 0-{server}-(\d+).*((?:\n.*VALUES \(\d+[,)].*)+)", events)
            named = "".join(statements for sequence, statements in logged if int(first) <= int(sequence) <= int(last))
            return set(map(int, re.findall(r"VALUES \((\d+)[,)]", named)))
        named = f"--include-gtids={reason.removeprefix('only this host has: ')}"
        events = "\n".join(self.run("mysqlbinlog", "--no-defaults", "-v", named, self.disk / file, code=None) for file in files)
        return set(map(int, re.findall(r"### +@1=(\d+)", events)))

    def insert(self, number):
        """Whether the application's write is acknowledged."""
        with contextlib.suppress(pymysql.MySQLError), connect(self.ip, seconds=30) as link:
            return link.cursor().execute(f"INSERT INTO shop.numbers VALUES ({number})") == 1
