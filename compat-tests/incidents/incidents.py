"""The incidents: how to cause and remedy each one, and the facts that an operator needs. Most faults affect zk-a or its clients."""
import contextlib
import os
import re
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from testkit import certificates, debian, eventually, zk

from .diagnosis import Incident
from .testbed import CLIENT, CLIENT_ERRORS, HOSTS, SERVER_LINES, SETUP_SECONDS, Settings, Testbed, repeating, sh

SASL = 102
MIB = 1 << 20

# Setup steps, which run before the first start.


def standalone(bed: Testbed) -> None:
    bed.hosts = [bed.a]
    bed.configure(dict.fromkeys(SERVER_LINES))


def configured(settings: Settings) -> Callable[[Testbed], None]:
    return lambda bed: bed.configure(settings)


def quorum_tls(bed: Testbed) -> None:
    for host in bed.hosts:
        leaf = bed.authority.issue(host.name, names=f"DNS:{host.name},IP:{host.host}")
        host.settings |= {"sslQuorum": "true"} | certificates.settings(leaf, bed.authority, "ssl.quorum.")


def client_tls(bed: Testbed) -> None:
    bed.configure({"secureClientPort": "2281"} | certificates.settings(bed.authority.issue("server"), bed.authority))


def sasl(bed: Testbed) -> None:
    jaas = bed.folder / "jaas.conf"
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="secret"; };\n')
    bed.configure({"java.security.auth.login.config": str(jaas), "sessionRequireClientSASLAuth": "true",
                   "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"})


def small_disk(bed: Testbed) -> None:
    subprocess.run(["mount", "-o", "remount,size=256m", bed.a.data_dir], check=True)


def separate_log(bed: Testbed) -> None:
    bed.configure({"dataDir": f"{bed.a.data_dir}/one", "dataLogDir": f"{bed.a.data_dir}/two"})


# Faults. The code after `yield` is the remedy.


@contextmanager
def restarted(bed: Testbed, settings: Settings | None = None, myid: int | None = 171, hosts: str = HOSTS,
              wrapper: Sequence[str] = ()) -> Iterator[None]:
    """Restarts zk-a with a mistake, and again without it."""
    host = bed.a
    host.stop(SETUP_SECONDS)
    correct = (host.settings, host.prefix)
    host.settings = {**host.settings, **(settings or {})}
    host.prefix = [*host.prefix, *wrapper]
    host.myid.write_text(f"{myid}\n") if myid else host.myid.unlink()
    host.etc_hosts.write_text(hosts)
    host.launch()
    yield
    host.settings, host.prefix = correct
    host.myid.write_text("171\n")
    host.etc_hosts.write_text(HOSTS)
    host.relaunch()


def write_and_stop(bed: Testbed) -> None:
    with bed.a.session() as client:
        client.create("/app")
    bed.a.stop(SETUP_SECONDS)


@contextmanager
def admin_port_in_use(bed: Testbed) -> Iterator[None]:
    bed.a.stop(SETUP_SECONDS)
    script = "import signal, socket; listener = socket.create_server(('', 8080)); print(flush=True); signal.pause()"
    other = subprocess.Popen([*bed.a.prefix, sys.executable, "-c", script], stdout=subprocess.PIPE)
    assert other.stdout and other.stdout.readline()
    with restarted(bed):
        yield
        other.kill()
        other.wait()


@contextmanager
def data_not_writable(bed: Testbed) -> Iterator[None]:
    write_and_stop(bed)
    subprocess.run(["chown", "-R", "65534:65534", bed.a.data_dir / "version-2"], check=True)
    # Without its capabilities, root is subject to file permissions.
    bed.a.prefix += ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
    with restarted(bed):
        yield
        subprocess.run(["chown", "-R", "0:0", bed.a.data_dir], check=True)


@contextmanager
def snapshots_missing(bed: Testbed) -> Iterator[None]:
    write_and_stop(bed)
    moved = {path: shutil.move(path, bed.folder) for path in list(bed.a.data_dir.glob("version-2/snapshot.*"))}
    with restarted(bed):
        yield
        for path, copy in moved.items():
            shutil.move(copy, path)


@contextmanager
def directories_swapped(bed: Testbed) -> Iterator[None]:
    write_and_stop(bed)
    with restarted(bed, {"dataDir": bed.a.settings["dataLogDir"], "dataLogDir": bed.a.settings["dataDir"]}):
        yield


@contextmanager
def blocked(bed: Testbed, hook: str, port: int) -> Iterator[None]:
    nft = shlex.join(debian.nft())
    bed.a.stop(SETUP_SECONDS)
    bed.a.sh(f"{nft} 'table ip firewall {{ chain rules {{ type filter hook {hook} priority 0; tcp dport {port} drop; }}; }}'")
    bed.a.launch()
    yield
    bed.a.sh(f"{nft} delete table ip firewall")


@contextmanager
def killed(bed: Testbed, names: Sequence[str]) -> Iterator[None]:
    victims = [host for host in bed.hosts if host.name in names]
    for host in victims:
        host.kill()
    yield
    for host in victims:
        host.launch()


@contextmanager
def wrong_records(bed: Testbed, records: str) -> Iterator[None]:
    """zk-a starts with these records for the other hosts. Correcting the records must be enough, without a restart."""
    bed.a.stop(SETUP_SECONDS)
    bed.a.etc_hosts.write_text(HOSTS.replace("10.7.0.2 zk-b\n10.7.0.3 zk-c", records))
    bed.a.launch()
    yield
    bed.a.etc_hosts.write_text(HOSTS)


@contextmanager
def bad_certificate(bed: Testbed, names: str = "DNS:zk-a,IP:10.7.0.1", expired: bool = False) -> Iterator[None]:
    with restarted(bed, {"ssl.quorum.keyStore.location": str(bed.authority.issue("second", names=names, expired=expired).pem)}):
        yield


@contextmanager
def disk_filled(bed: Testbed, free: int) -> Iterator[None]:
    filler = bed.a.data_dir / "filler"
    # A running server could log the free space in the middle of the allocation.
    os.kill(bed.a.pid, signal.SIGSTOP)
    with filler.open("wb") as file:
        # A write in progress can take space after the measurement. A failed allocation on tmpfs keeps no space.
        eventually(lambda: os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - free), errors=(OSError,))
    os.kill(bed.a.pid, signal.SIGCONT)
    yield
    filler.unlink()


@contextmanager
def disk_full(bed: Testbed) -> Iterator[None]:
    client = bed.a.session()
    with disk_filled(bed, 0):
        with contextlib.suppress(*CLIENT_ERRORS):
            for _ in range(200):
                client.set_data("/", bytes(MIB // 2))
        yield
    bed.a.relaunch()


@contextmanager
def tree_memory_full(bed: Testbed) -> Iterator[None]:
    with bed.a.session() as client:
        client.create("/app")
        grow = partial(client.create, "/app/n", bytes(100_000), flags=zk.SEQUENTIAL)
        with contextlib.suppress(zk.Refused):
            for _ in range(200):
                grow()
        with repeating(grow):
            yield
        for name in client.children("/app"):
            client.delete(f"/app/{name}")


@contextmanager
def leaked_connections(bed: Testbed, count: int) -> Iterator[None]:
    clients: list[zk.Client] = []

    def connect() -> None:
        for client in clients:
            client.submit(zk.PING)
            client.receive()
        while len(clients) < count:
            clients.append(zk.Client(bed.a.host, 2181, seconds=3))

    with repeating(connect):
        yield
    for client in clients:
        client.close()


@contextmanager
def open_files_exhausted(bed: Testbed) -> Iterator[None]:
    with restarted(bed, wrapper=["prlimit", "--nofile=256"]), leaked_connections(bed, 300):
        yield


@contextmanager
def link_saturated(bed: Testbed) -> Iterator[None]:
    """Keeps about four seconds of writes queued on the link to zk-a."""
    sh("tc qdisc add dev zk-a root tbf rate 1mbit burst 16k latency 100ms")
    with bed.b.session() as writer, bed.a.session() as reader:
        def write() -> None:
            for _ in range(10 - len(writer.children("/")) + len(reader.children("/"))):
                writer.create("/n", bytes(50_000), flags=zk.SEQUENTIAL)

        with repeating(write):
            yield
            sh("tc qdisc del dev zk-a root")


# Clients, which repeat their mistake until the remedy stops them.


def large_request(bed: Testbed) -> None:
    client = bed.a.session()
    with contextlib.suppress(*CLIENT_ERRORS):
        client.set_data("/", bytes(1_500_000))
    # A real client reconnects, so its session does not expire.
    zk.Client(bed.a.host, 2181, session=client.session).close()


@contextmanager
def silent_clients(bed: Testbed) -> Iterator[None]:
    clients = []
    with repeating(lambda: clients.append(bed.a.session(4000))):
        yield


def tls_handshake(bed: Testbed) -> None:
    with socket.create_connection((bed.a.host, 2181), 5) as connection:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(connection, server_hostname="zk-a")


def wrong_password(bed: Testbed, user: str = "kafka") -> None:
    with bed.a.session() as client:
        nonce = re.findall(r'nonce="[^"]+"', client.call(SASL, zk.buffer("")).body.text())[0]
        client.call(SASL, zk.buffer(f'charset=utf-8,username="{user}",realm="zk-sasl-md5",{nonce},nc=00000001,cnonce="abc",'
                                        f'digest-uri="zookeeper/zk-sasl-md5",response={"0" * 32},qop=auth'))


def client_incident(action: Callable[[Testbed], object], facts: Sequence[str], *setup: Callable[[Testbed], object]) -> Incident:
    return Incident(lambda bed: repeating(partial(action, bed)), [CLIENT, *facts], setup, quiet_seconds=60)


ZK_A = r"zk-a|10\.7\.0\.1\b|\b171\b"
TIMEOUT = "timed out|timeout"
INCIDENTS = {
    # Clients are repeatedly refused, disconnected or expired. These cases take longest, so they start first.
    "too_many_connections": Incident(partial(leaked_connections, count=70), [CLIENT, "maxClientCnxns", r"\b60\b"], quiet_seconds=60),
    "request_too_large": client_incident(large_request, ["jute.maxbuffer", "1,?048,?575"]),
    "sessions_expire": Incident(silent_clients, [CLIENT, "session", "expired", r"4,?000 ms|\b4 s"], quiet_seconds=66),
    "client_zxid_ahead": client_incident(lambda bed: zk.Client(bed.a.host, 2181, seen=0x3528), ["zxid", "0x3528"], standalone),
    "plaintext_on_tls_port": client_incident(lambda bed: zk.Client(bed.a.host, 2281),
                                             ["2281|secureClientPort", r"plain|(not|without)( \w+)? TLS"], standalone, client_tls),
    "tls_on_plaintext_port": client_incident(tls_handshake, ["2181|clientPort", "TLS"], standalone),
    "sasl_required": client_incident(lambda bed: bed.a.session().children("/"), ["SASL", "require"], standalone, sasl),
    "sasl_password_wrong": client_incident(wrong_password, ["kafka", "password"], standalone, sasl),
    # A host resource runs out.
    "tree_memory_full": Incident(tree_memory_full, ["paddock.maxTreeBytes", r"4(\.0)? MiB|4194304"],
                                 [standalone, configured({"paddock.maxTreeBytes": "4MiB"})], quiet_seconds=60),
    "open_files_exhausted": Incident(open_files_exhausted, ["open.file|file descriptor", r"\b256\b", "ulimit|NOFILE"],
                                     [standalone, configured({"maxClientCnxns": "0"})]),
    "disk_nearly_full": Incident(partial(disk_filled, free=2 * MIB), ["/data", r"\b[12](\.\d+)? Mi?B", "free"], [small_disk]),
    "disk_full": Incident(disk_full, ["/data", r"no space|is full|\b0 \w+ free"], [standalone, small_disk]),
    "link_saturated": Incident(link_saturated, [r"\b171\b", "lags", "bandwidth"], quiet_seconds=20),
    # A peer connection fails.
    "own_name_on_loopback": Incident(partial(restarted, hosts=HOSTS.replace("10.7.0.1", "127.0.1.1")), ["zk-a", "127.0.1.1"]),
    "election_port_blocked": Incident(partial(blocked, hook="input", port=3888), [ZK_A, ":3888", TIMEOUT]),
    "quorum_port_blocked": Incident(partial(blocked, hook="output", port=2888), [r"(zk-[bc]|10\.7\.0\.[23]):2888", TIMEOUT]),
    "follower_killed": Incident(partial(killed, names=["zk-a"]), [r"\b171\b", "zk-a:3888", "refused"]),
    "quorum_lost": Incident(partial(killed, names=["zk-b", "zk-c"]), ["quorum", r"\b172\b|zk-b", r"\b173\b|zk-c"]),
    "quorum_tls_off": Incident(partial(restarted, settings={"sslQuorum": "false"}), [ZK_A, "sslQuorum"], [quorum_tls]),
    "peer_name_unknown": Incident(partial(wrong_records, records=""), ["zk-[bc]", "resolve|look ?up|not known"]),
    "peer_address_stale": Incident(partial(wrong_records, records="10.7.0.42 zk-b\n10.7.0.43 zk-c"),
                                   ["zk-[bc]", "10.7.0.4[23]", f"no route|{TIMEOUT}"]),
    "peer_certificate_expired": Incident(partial(bad_certificate, expired=True), [f"{ZK_A}|second.pem", "certificate", "expired"],
                                         [quorum_tls]),
    "peer_certificate_misnamed": Incident(partial(bad_certificate, names="DNS:other.example"), [ZK_A, "certificate", "name|other.example"],
                                          [quorum_tls]),
    # The configuration contradicts the other servers, or the server's own data.
    "extra_server_line": Incident(partial(restarted, settings={"server.174": "zk-d:2888:3888"}), [r"server\.174", "differ"]),
    "server_lines_lost": Incident(partial(restarted, settings=dict.fromkeys(SERVER_LINES)), ["standalone", "ensemble", r"server\S* line"]),
    "tick_time_differs": Incident(partial(restarted, settings={"tickTime": "100"}), ["tickTime", r"\b100\b", "differ"], quiet_seconds=60),
    "client_port_on_localhost": Incident(partial(restarted, settings={"clientPortAddress": "localhost"}),
                                         ["clientPortAddress", "localhost"]),
    "duplicate_id": Incident(partial(restarted, myid=172, settings={"quorumListenOnAllIPs": "true"}), [r"\b172\b", "myid"]),
    "directories_swapped": Incident(directories_swapped, ["/data/(one|two)", "dataDir", "dataLogDir"], [standalone, separate_log]),
    # The server cannot start.
    "myid_missing": Incident(partial(restarted, myid=None), ["/data/myid", "missing|not exist|no such"]),
    "myid_of_another_server": Incident(partial(restarted, myid=172), ["myid", r"\b172\b", "zk-b"]),
    "myid_not_listed": Incident(partial(restarted, myid=175), ["myid", r"\b175\b", r"server\.|server line"]),
    "admin_port_in_use": Incident(admin_port_in_use, ["8080", "in use"], [standalone, configured({"admin.serverPort": "8080"})]),
    "data_not_writable": Incident(data_not_writable, ["/data/version-2", "permission denied|not writable"], [standalone]),
    "snapshots_missing": Incident(snapshots_missing, ["/data", r"no (\w+ )?snapshot|snapshot.* missing"], [standalone]),
}
