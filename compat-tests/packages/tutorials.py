"""The agent's tutorials, word for word, and its unit, on hosts with Debian, systemd and the package."""
import json
import pathlib
import re
import shutil
from collections.abc import Callable

from testkit import installs, stage
from testkit.deployment import programs
from testkit.deployment.commands import attempt, run, wait_for
from testkit.deployment.pages import blocks_of

NUMBERS = {"zk1": 1, "zk2": 2, "zk3": 3, "db1": 11, "db2": 12, "web1": 21, "web2": 22, "web3": 23}
# Debian has no MySQL. This gives conda-forge's the user, the paths and the unit of a package.
MYSQL = """
useradd --system mysql
ln -s /opt/mysql/bin/mysql* /usr/bin
mkdir -p /etc/mysql/conf.d /etc/mysql/mysql.conf.d
install -d -o mysql -g mysql -m 700 /var/lib/mysql /var/lib/mysql-files
cat > /etc/mysql/my.cnf <<END
[client]
socket=/run/mysqld/mysqld.sock
[mysqld]
basedir=/opt/mysql
datadir=/var/lib/mysql
socket=/run/mysqld/mysqld.sock
pid-file=/run/mysqld/mysqld.pid
secure-file-priv=/var/lib/mysql-files
!includedir /etc/mysql/conf.d/
!includedir /etc/mysql/mysql.conf.d/
END
cat > /lib/systemd/system/mysql.service <<END
[Service]
User=mysql
RuntimeDirectory=mysqld
ExecStart=/opt/mysql/bin/mysqld
ExecStartPost=/bin/sh -c 'until mysqladmin ping >/dev/null 2>&1; do sleep 0.3; done'
Restart=on-failure
[Install]
WantedBy=multi-user.target
END
mysqld --initialize-insecure --user=mysql
systemctl enable --now mysql
"""
SHOP = "printf '[Service]\\nExecStart=sleep infinity\\nExecReload=touch /run/reloaded\\n' > /etc/systemd/system/shop.service"


def on(host: str, script: str, code: int = 0) -> str:
    return run("podman", "exec", host, "bash", "-e", "-o", "pipefail", "-c", script, code=code).strip()


def says(host: str, script: str) -> str:
    """The output, whatever the exit code is."""
    return attempt("podman", "exec", host, "bash", "-c", script)[1]


def wait_booted(host: str) -> None:
    wait_for(f"systemd on {host}", lambda: says(host, "systemctl is-system-running").strip() in ("running", "degraded"))


class Site:
    """The hosts of the tutorials. They reach only each other."""

    def __init__(self, work: pathlib.Path):
        """Needs the network."""
        self.work = work
        self.bare, self.mariadb = installs.bare_debian(), installs.bare_debian("mariadb-server", "mariadb-backup")
        self.mysql = programs.mysql("mysql-8.4")

    def boot(self, program: pathlib.Path, roots: dict[str, pathlib.Path]) -> None:
        packages = self.work / "packages"
        if not packages.exists():
            run(stage.ROOT / "packaging/build", program, packages, "deb")
            run("podman", "network", "create", "--disable-dns", "--subnet", "10.0.0.0/24", "--gateway", "10.0.0.254", "site")
        for host, root in roots.items():
            folder = self.work / host
            shutil.rmtree(folder, ignore_errors=True)
            run("cp", "-a", root, folder)
            (folder / "etc/hostname").write_text(host)
            run("podman", "run", "-d", "--name", host, "--hostname", host, "--network", "site", "--ip", f"10.0.0.{NUMBERS[host]}",
                "--systemd", "always", "--cap-add", "SYS_ADMIN,NET_ADMIN,SYS_PTRACE", "-v", f"{packages}:/packages:ro",
                "-v", f"{self.mysql}:/opt/mysql:ro", "--rootfs", folder, "/lib/systemd/systemd")
        for host in roots:
            wait_booted(host)
            on(host, "dpkg -i /packages/*.deb")

    def logged(self, case: Callable[..., None], *arguments: object) -> None:
        try:
            case(self, *arguments)
        finally:
            for host in NUMBERS:
                (self.work / f"{host}.log").write_text(says(host, "journalctl --no-pager"))


def ip(host: str, words: str) -> None:
    """The hosts have no iproute2 of their own."""
    run("nsenter", "-t", run("podman", "inspect", "-f", "{{.State.Pid}}", host).strip(), "--net", "ip", *words.split())


def unit(site: Site, program: pathlib.Path) -> None:
    def show(name: str) -> str:
        return on("db1", f"systemctl show --value -p {name} paddock-agent")

    site.boot(program, {"db1": site.bare})
    hooks = "".join(f'{hook} = "echo {hook} >>/run/hooks"\n' for hook in ("promote", "demote", "fence"))
    on("db1", f"""echo 'servers = "127.0.0.1"\nlisten = "10.0.0.99:8123"\n[role.job.hooks]\n{hooks}' >/etc/paddock/agent.toml""")
    on("db1", "systemctl enable --now paddock paddock-agent")
    wait_for("the role", lambda: "job active" in show("StatusText"))
    assert "does not have the address 10.0.0.99" in on("db1", "paddock agent status") and show("NRestarts") == "0"
    ip("db1", "address add 10.0.0.99 dev eth0")
    assert " 200 " in on("db1", r"exec 3<>/dev/tcp/10.0.0.99/8123; printf 'GET /role/job/writable HTTP/1.0\r\n\r\n' >&3; cat <&3")
    # Agent and guard die, and each new agent finds its port taken by the server.
    on("db1", "sed -i s/10.0.0.99:8123/127.0.0.1:2181/ /etc/paddock/agent.toml; systemctl kill -s KILL paddock-agent")
    wait_for("the fence", lambda: on("db1", "tail -n 1 /run/hooks") == "fence")
    wait_for("more restarts than systemd allows by default", lambda: int(show("NRestarts")) > 10)
    on("db1", "sed -i s/:2181/:8123/ /etc/paddock/agent.toml")
    wait_for("the role again", lambda: on("db1", "tail -n 1 /run/hooks") == "promote")


def tutorial(site: Site, program: pathlib.Path, recipe: str) -> None:
    def sql(host: str, statements: str) -> str:
        return says(host, f'{recipe} -NBe "{statements}"').strip()

    def until(word: str) -> str:
        while True:
            hosts, script = blocks.pop(0)
            said = [on(host, script) for host in re.findall(r"\b[a-z]+\d\b", hosts)]
            print(*(f"       {line}" for text in said for line in text.splitlines()), sep="\n", flush=True)
            if word in script:
                return said[-1]

    def role() -> dict:
        return json.loads(on("web1", "paddock agent status --json"))["roles"].get("db", {})

    def settles(master: str, rows: str) -> None:
        """The master takes the last of these rows, and all hosts follow."""
        wait_for(f"{master} with a standby", lambda: (found := role()).get("holder") == master and found["term"]["in_step"])
        assert sql(master, f"INSERT INTO shop.numbers VALUES ({rows[-1]})") == ""
        for host in ("db1", "db2"):
            wait_for(f"the rows on {host}", lambda host=host: sql(host, "SELECT GROUP_CONCAT(n ORDER BY n) FROM shop.numbers") == rows)
        for host in webs:
            wait_for(f"db.env on {host}", lambda host=host: says(host, "cat /etc/shop/db.env") == f"DB_HOST=10.0.0.{NUMBERS[master]}\n")

    blocks, webs = blocks_of(recipe), ("web1", "web2", "web3")
    site.boot(program, {host: site.mariadb if recipe == "mariadb" and host.startswith("db") else site.bare for host in NUMBERS})
    # What the page asks for: an ensemble, the databases with data on db1, and an application.
    for host in ("zk1", "zk2", "zk3"):
        on(host, r"sed -i '/^clientPortAddress/d; s/^#\(server...\)zk\(.\).example.com/\110.0.0.\2/' /etc/paddock/zoo.cfg")
        on(host, f"echo {NUMBERS[host]} > /var/lib/paddock/myid; systemctl enable --now paddock")
    for host in ("db1", "db2") if recipe == "mysql" else ():
        on(host, MYSQL)
    assert sql("db1", "CREATE DATABASE shop; CREATE TABLE shop.numbers (n INT PRIMARY KEY); INSERT INTO shop.numbers VALUES (1)") == ""
    for host in webs:
        on(host, f"{SHOP}; systemctl start shop")

    until("[[render]]")
    settles("db1", "1,2")
    assert "holder db1 (10.0.0.11:3306)" in until("agent status")
    until("agent switch")
    settles("db2", "1,2,3")
    # The cable is pulled while a commit is under way.
    ip("db2", "link set eth0 down")
    assert "ERROR" in sql("db2", "INSERT INTO shop.numbers VALUES (9)")
    wait_for("the failover", lambda: role()["holder"] == "db1")
    ip("db2", "link set eth0 up")
    wait_for("the divergence", lambda: "only this host has" in on("web1", "paddock agent status"))
    until("agent rebuild")
    settles("db1", "1,2,3,4")
    assert not blocks, blocks
    # A reboot of the master hands the role over, and the host comes back as a standby.
    run("podman", "restart", "--time", "100", "db1")
    settles("db2", "1,2,3,4,5")
    assert role()["term"]["changes"][0]["term"] == 1 and on("web1", "ls /run/reloaded")
    wait_for("no problem", lambda: "problem" not in on("web1", "paddock agent status"))
