"""A host with a MariaDB server."""
import contextlib

import programs
import pymysql
from network import ROUTER, Host, wait

NEEDED = "log-bin\nlog-slave-updates=1\ngtid-strict-mode=1\nread-only=1\nevent-scheduler=ON\nsync-binlog=1\n"
SMALL = "innodb-buffer-pool-size=32M\ninnodb-log-file-size=8M\ninnodb-use-native-aio=0\nskip-name-resolve\nmax-connect-errors=1000000\n"
SHOP = f"""CREATE DATABASE shop; CREATE TABLE shop.numbers (n BIGINT PRIMARY KEY);
    CREATE USER shop@'{ROUTER}' IDENTIFIED BY 'shop'; GRANT ALL ON shop.* TO shop@'{ROUTER}'"""


def connect(host, port=3306, seconds=1):
    return pymysql.connect(host=host, port=port, user="shop", password="shop", autocommit=True, connect_timeout=min(seconds, 5),
                           read_timeout=seconds, write_timeout=seconds)


class Database(Host):
    def __init__(self, network, number, lines=None):
        super().__init__(network, f"db{number}", 10 + number)
        self.server, self.cnf = None, self.folder / "my.cnf"
        base = (f"[mariadbd]\nuser=root\nbasedir={programs.ROOT}/usr\ndatadir={self.disk}\ntmpdir=/run\nsocket=/run/mysqld/mysqld.sock\n"
                f"pid-file=/run/mysqld/mysqld.pid\n{SMALL}")
        self.cnf.write_text(base)
        self.run("mariadb-install-db", f"--defaults-file={self.cnf}", f"--basedir={programs.ROOT}/usr", "--skip-test-db", "--force")
        self.cnf.write_text(base + (f"{NEEDED}server-id={number}\n" if lines is None else lines))

    def start_server(self):
        self.server = self.launch("mariadb", "mariadbd", f"--defaults-file={self.cnf}")
        wait(f"MariaDB on {self.name}", lambda: self.sql("SELECT 1", code=None) == "1", pause=0.3)

    def kill_server(self):
        self.server.kill()
        self.server.wait()

    def sql(self, statements, code=0):
        return self.run("mariadb", "--no-defaults", "--socket=/run/mysqld/mysqld.sock", "--quick", "-NBe", statements, code=code).strip()

    def rows(self):
        return set(map(int, self.sql("SELECT n FROM shop.numbers").split()))

    def insert(self, number):
        """Whether the application's write is acknowledged."""
        with contextlib.suppress(pymysql.MySQLError), connect(self.ip, seconds=30) as link:
            return link.cursor().execute(f"INSERT INTO shop.numbers VALUES ({number})") == 1
