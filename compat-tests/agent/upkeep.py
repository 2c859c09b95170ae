"""The life of a pair beside its faults: adoption by the manual, TLS, hosts that come and go, a hung disk, and a released agent."""
import errno
import pathlib
import re
import signal
import socket
import subprocess
import threading
import time

from testkit import labelled_blocks, stage
from testkit.machines.application import Pool, Watcher, Writer, overlaps
from testkit.machines.mariadb import NEEDED, SHOP, Database
from testkit.machines.network import Network, active, send, sh, wait

from .recipes import diverge, edit, lead, servers, set_up
from .tutorial import execute

ALL_PROTOCOLS = 3
# A preloaded library: the flush of a file waits while its folder has a file named "stalled".
STALL = """#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static int flush(long call, int fd) {
  char link[64], path[4200] = {0};
  sprintf(link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, 4096) > 0 && strrchr(path, '/')) {
    strcpy(strrchr(path, '/'), "/stalled");
    while (access(path, F_OK) == 0) usleep(100000);
  }
  return syscall(call, fd);
}
int fsync(int fd) { return flush(SYS_fsync, fd); }
int fdatasync(int fd) { return flush(SYS_fdatasync, fd); }
"""


def replicate(standby: Database, source: Database, options: str = "") -> None:
    """As an administrator sets it up, with a user `repl`."""
    change = f"CHANGE MASTER TO MASTER_HOST = '{source.ip}', MASTER_USER = 'repl', MASTER_PASSWORD = 'repl'{options}"
    if standby.recipe == "mysql":
        change = change.replace("CHANGE MASTER", "CHANGE REPLICATION SOURCE").replace("MASTER", "SOURCE") + ", GET_SOURCE_PUBLIC_KEY = 1"
    standby.sql(f"{change}; START REPLICA")


def written(writer: Writer) -> set[int]:
    now = time.monotonic()
    wait("a write", lambda: writer.has_written(now))
    return {row for row, _ in list(writer.acknowledged)}


def live_pair(network: Network, kind: str) -> None:
    """docs/agent/adoption.md word for word: two masters in two sites that replicate by file and position, of which db2 takes the writes."""
    network.start_ensemble()
    hosts = {f"db{number}": Database(network, number, f"server-id={number}\ngtid-mode=OFF\n", kind) for number in (1, 2)}
    db1, db2 = hosts.values()
    for host in hosts.values():
        (host.folder / "etc/paddock").mkdir(parents=True)
        (host.folder / "etc/paddock/agent.auth").write_text("digest:agent:secret")
        host.environment |= {"PADDOCK_AGENT_CONFIG": f"{host.folder}/etc/paddock/agent.toml", "MYSQL_UNIX_PORT": "/run/mysqld/mysqld.sock"}
        host.start_server()
        host.sql("SET sql_log_bin = 0; CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl")
    replicate(db1, db2)
    replicate(db2, db1)
    db2.sql(SHOP)
    processes = [host.server for host in hosts.values()]
    writer = Writer(lambda: [db2.ip], patience=30)
    written(writer)
    began = time.monotonic()
    page = (stage.ROOT / "docs/agent/adoption.md").read_text()
    said = []
    for names, script in labelled_blocks(page.partition("## Upgrade")[0], "# on "):
        said += [execute(hosts[name], script) for name in re.findall(r"db\d", names)]
    steps = next(text for text in said if "SET PERSIST gtid_mode" in text)
    assert all(f"on {host.ip}:3306: SET PERSIST gtid_mode = ON;" in steps for host in hosts.values()) and "restart" not in steps, steps
    wait("a standby in sync", lambda: db2.is_active() and db1.is_ready())
    assert "No step is left" in db2.command("adopt", "db") and "promoted" not in db1.log()
    assert [host.server for host in hosts.values()] == processes and "demoted" not in db2.log()
    written(writer)
    print(f"the longest pause of the writer: {writer.longest_gap(began):.2f} s", flush=True)
    assert "warning" not in db1.command("check")
    db1.sql("RESET PERSIST gtid_mode")
    assert "GTIDs would be off after a restart" in db1.command("check")
    watchers = [Watcher(host) for host in hosts.values()]
    with network.cut(db2, network.members[1].machine):
        active([db1])
        assert {row for row, _ in list(writer.acknowledged)} <= db1.rows() and db1.insert(1)
    assert not overlaps(*watchers)
    # All that was set outlasts a restart.
    db2.end_agent()
    db2.kill_server()
    db2.start_server()
    assert db2.sql("SELECT @@super_read_only, @@gtid_mode, @@rpl_semi_sync_replica_enabled IS NOT NULL").split() == ["1", "ON", "1"]


def receive(link: socket.socket) -> bytes:
    """The next packet, or nothing once the end of the test has removed the host's interface."""
    try:
        return link.recv(1 << 17)
    except OSError as error:
        if error.errno != errno.ENETDOWN:
            raise
        return b""


class Capture(threading.Thread):
    """Looks for a text in all packets that reach or leave a host."""

    def __init__(self, host: Database, text: bytes) -> None:
        super().__init__(daemon=True)
        self.text = text
        self.hits = 0
        self.bytes = 0
        self.link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
        self.link.setsockopt(socket.SOL_SOCKET, 33, 256 << 20)  # SO_RCVBUFFORCE
        self.link.bind((f"h{host.ip.rpartition('.')[2]}", 0))
        self.start()

    def run(self) -> None:
        while packet := receive(self.link):
            self.bytes += len(packet)
            self.hits += self.text in packet


def authority(folder: pathlib.Path, name: str, *addresses: str) -> None:
    """Writes NAME-ca.pem, and a key with its certificate for the addresses."""
    new = "openssl req -x509 -newkey rsa:2048 -nodes -days 2"
    names = ",".join(f"IP:{address}" for address in addresses)
    sh(f"cd '{folder}'; {new} -subj /CN={name}-ca -keyout {name}-ca.key -out {name}-ca.pem 2>/dev/null;"
       f"{new} -subj /CN={name} -CA {name}-ca.pem -CAkey {name}-ca.key -addext subjectAltName={names} "
       f"-addext basicConstraints=CA:FALSE -keyout {name}.key -out {name}.pem 2>/dev/null")


def tls(network: Network, kind: str) -> None:
    """TLS is kept from a pair that replicates one way, and can be set by keys. No row is seen in a switch and a rebuild."""
    folder = network.folder
    authority(folder, "own", "10.0.0.11", "10.0.0.12")
    authority(folder, "other", "10.0.0.99")
    db1, db2 = servers(network, kind, f"ssl-cert={folder}/own.pem\nssl-key={folder}/own.key\n")
    db1.load("CREATE USER repl IDENTIFIED BY 'repl'; GRANT REPLICATION SLAVE ON *.* TO repl; CREATE TABLE shop.notes (note TEXT)")
    row = "INSERT INTO shop.notes VALUES ('a secret row')"
    db1.load(row)
    plain = Capture(db2, b"a secret row")
    replicate(db2, db1, ", MASTER_SSL = 0")
    wait("the control: without TLS the capture has the row", lambda: plain.hits)
    db2.sql("STOP REPLICA")
    replicate(db2, db1, f", MASTER_SSL = 1, MASTER_SSL_VERIFY_SERVER_CERT = 1, MASTER_SSL_CA = '{folder}/own-ca.pem'")
    db1.command("setup", "db")
    wait("the user", lambda: db2.sql("SELECT COUNT(*) FROM mysql.user WHERE user = 'paddock_marker'") == "2")
    capture = Capture(db2, b"a secret row")
    set_up(db1, db2)
    wait("the master has learned it", (db1.folder / "state/db-tls.json").exists)
    lead(db2, db1)
    db2.sql(row)
    wait("the row", lambda: db1.sql("SELECT COUNT(*) FROM shop.notes") == "2")
    diverge(db1)
    db1.command("rebuild", "db")
    lead(db1, db2)
    assert "by a physical copy" in db1.log() and db1.sql("SELECT COUNT(*) FROM shop.notes") == "2"
    assert capture.bytes > 1 << 20 and not capture.hits, "A ROW WAS SENT IN THE CLEAR"
    edit(db2, "password_file", f'tls_ca = "{folder}/other-ca.pem"\npassword_file')
    db2.agent.send_signal(signal.SIGHUP)
    db2.says("check tls_ca")
    assert "certificate" in db2.command("rebuild", "db", code=1)
    edit(db2, "other-ca", "own-ca")
    db2.agent.send_signal(signal.SIGHUP)
    wait("a standby", db2.is_ready)


def hosts_come_and_go(network: Network, kind: str) -> None:
    """A lost standby is replaced by a host with another address. A replica without an agent follows, and is named if it acknowledges."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    writer = Writer(lambda: [db1.ip], patience=30)
    db2.end_agent(signal.SIGTERM)
    db2.kill_server()
    db1.says("no agent of 10.0.0.12:3306 is connected")
    db3 = Database(network, 3, f"{NEEDED[db1.recipe]}server-id=3\n", kind)
    db3.configure(db3.role(db1)).start_server()
    assert "run `paddock agent setup db` there first" in db3.command("setup", "db", code=1)
    edit(db1, db2.ip, db3.ip)
    db1.agent.send_signal(signal.SIGHUP)
    assert "10.0.0.13:3306 may replicate from it now" in db1.command("setup", "db")
    assert "Filled" in db3.command("setup", "db")
    lead(db1, db3.start_agent())
    assert "demoted" not in db1.log()
    # The old standby comes back without an agent, and still acknowledges commits.
    variable = "rpl_semi_sync_replica_enabled" if db1.recipe == "mysql" else "rpl_semi_sync_slave_enabled"
    db2.start_server()
    db2.sql(f"STOP REPLICA; SET GLOBAL {variable} = ON; START REPLICA")
    db1.says(f"turn off {variable}")
    db2.sql(f"STOP REPLICA; SET GLOBAL {variable} = OFF; START REPLICA")
    lead(db1, db3)
    rows = written(writer)
    lead(db3, db1)
    assert db3.insert(1)
    wait("the row comes through the old master", lambda: rows | {1} <= db2.rows())


def hung_log(network: Network, kind: str) -> None:
    """A master whose binary log cannot be synced loses the role. Before that, a hung log on the standby does not stop the master."""
    library = network.folder / "stall.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", library], input=STALL, text=True, check=True)
    network.start_ensemble(1)
    hosts = []
    for number in (1, 2):
        logs = network.folder / f"logs{number}"
        logs.mkdir()
        needed = NEEDED[kind.split("-")[0]]
        hosts.append(Database(network, number, f"{needed}server-id={number}\nlog-bin={logs}/bin\n", kind))
        hosts[-1].environment["LD_PRELOAD"] = str(library)
    db1, db2 = hosts
    db1.configure(db1.role(db2)).start_server()
    db2.configure(db2.role(db1)).start_server()
    db1.load(SHOP)
    set_up(db1, db2)
    writer = Writer(lambda: [db1.ip], patience=60)
    written(writer)
    (network.folder / "logs2/stalled").touch()
    time.sleep(10)
    written(writer)
    assert "demoted" not in db1.log()
    (network.folder / "logs2/stalled").unlink()
    lead(db1, db2)
    (network.folder / "logs1/stalled").touch()
    # New commits still reach the log, which must not count as progress.
    wait("the verdict", lambda: Writer(lambda: [db1.ip], patience=60) and "no commit has completed" in db1.log(), pause=2)
    active([db2])
    assert db2.insert(1) and {row for row, _ in writer.acknowledged} <= db2.rows()


def replayed_last(network: Network, kind: str) -> None:
    """A MariaDB master whose last transaction has another server's id follows its successor."""
    db1, db2 = servers(network, kind)
    set_up(db1, db2)
    for number, (master, standby) in enumerate(((db1, db2), (db2, db1)), 1):
        master.sql(f"SET server_id = 77; CREATE TABLE shop.replayed{number} (n INT)")
        master.sql(f"SET server_id = 77, gtid_domain_id = 5; INSERT INTO shop.replayed{number} VALUES (1)")
        lead(standby, master)
        assert standby.insert(number)
        wait("the row", lambda master=master, number=number: number in master.rows())


def replace_lagging_agent(standby: Database, program: str) -> None:
    """The applier is stopped, so the new agent can know the lag only from its predecessor's samples in `ROLE.lag`."""
    standby.sql("STOP REPLICA SQL_THREAD")
    wait("a lag", lambda: standby.own()["lag_ms"])
    lag_ms = standby.own()["lag_ms"]
    standby.end_agent(signal.SIGUSR2)
    standby.start_agent(program)
    wait("a growing lag", lambda: standby.is_ready() and (standby.own()["lag_ms"] or 0) > lag_ms + 3000)
    standby.sql("START REPLICA SQL_THREAD")


def upgrade_and_roll_back(network: Network, kind: str, program: str) -> None:
    """The agents are replaced under load, the master's within its term. Meanwhile, each version forces a switchover from the other."""
    db1, db2 = servers(network, kind)
    for host in (db1, db2):
        edit(host, "password_file", "lossless = true\npassword_file")
        host.run(program, "agent", "setup", "db")
        host.start_agent(program)
    lead(db1, db2)
    watchers = [Watcher(host) for host in (db1, db2)]
    writers = [Pool(lambda host=host: [host.ip], patience=30) for host in (db1, db2)]
    current = str(stage.paddock_binary())
    for old, new in ((program, current), (current, program)):
        written(writers[0])
        replace_lagging_agent(db2, new)
        lead(db1, db2)
        for master, standby, writer, command in ((db2, db1, writers[1], new), (db1, db2, writers[0], old)):
            master.run(command, "agent", "switch", "db", "--force")
            lead(master, standby)
            written(writer)
        term = db1.state()["roles"]["db"]["term"]["term"]
        db1.end_agent(signal.SIGUSR2)
        active([db1.start_agent(new)])
        for host in (db1, db2):
            host.run(new, "agent", "setup", "db")
        written(writers[0])
        assert db1.state()["roles"]["db"]["term"]["term"] == term
    assert not overlaps(*watchers)
    assert not db2.insert(1)
    assert {row for writer in writers for row, _ in list(writer.acknowledged)} <= db1.rows()


def upgrade_to_lossless(network: Network, program: str) -> None:
    """A released pair without the key `lossless` becomes lossless, and asynchronous again by a reload. Neither ends a term.

    While only one host is upgraded, either can take over from the other.
    """
    db1, db2 = servers(network, "mariadb")
    for host in (db1, db2):
        host.run(program, "agent", "setup", "db")
        host.start_agent(program)
    lead(db1, db2)
    db1.end_agent(signal.SIGUSR2)
    db1.start_agent().says("db1 is configured for lossless failover, but db2 is not")
    lead(db1, db2)
    assert db1.state()["roles"]["db"]["term"]["term"] == 1
    db2.run(program, "agent", "switch", "db")
    lead(db2, db1)
    lead(db1, db2)
    assert db1.insert(2)
    wait("replication", db2.rows)
    send(db1.processes(), signal.SIGKILL)
    db1.server.wait()
    assert active([db2]).rows() == {2}
    db1.start_server()
    db1.start_agent()
    lead(db1, db2)
    term = db1.state()["roles"]["db"]["term"]["term"]
    db2.end_agent(signal.SIGUSR2)
    lead(db1, db2.start_agent())
    wait("waiting commits", lambda: db1.own().get("synchronous") and db2.is_ready())
    for host in (db1, db2):
        edit(host, "password_file", "lossless = false\npassword_file")
        host.agent.send_signal(signal.SIGHUP)
    wait("asynchronous commits", lambda: db1.sql("SELECT @@rpl_semi_sync_master_enabled") == "0")
    lead(db1, db2)
    assert db1.state()["roles"]["db"]["term"]["term"] == term and db1.insert(1)
