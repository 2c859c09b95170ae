"""The work that a busy website does beside its orders: slow statements in the database, and writes to many znodes."""
import contextlib
import fcntl
import itertools
import os
import queue
import signal
import struct
import threading
import time
from collections.abc import Iterator

from kazoo.client import KazooClient
from testkit.ethernet import IFF_TUN_NO_PI, TUNSETIFF
from testkit.machines.mariadb import Database
from testkit.machines.network import Host, sh, wait

from .sites import Website

CHILDREN = 500
WRITES_PER_SECOND = 300
DISTANCE_SECONDS = 0.03


def start_slow_updates(database: Database, count: int, seconds: int) -> None:
    """The master runs the statements in parallel, and the standby repeats them one after the other. They sleep, so they need no CPU."""
    for row in range(1, count + 1):
        update = f"SET binlog_format = STATEMENT; UPDATE shop.stock SET sold = sold + 1 + SLEEP({seconds}) WHERE id = {row}"
        threading.Thread(target=database.sql, args=[update], daemon=True).start()
    wait("the slow statements", lambda: slow_updates(database) == count)


def slow_updates(database: Database) -> int:
    return int(database.sql("SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'User sleep' AND info LIKE 'UPDATE shop%'"))


def move_away_from_ensemble(hosts: list[Host]) -> None:
    """Delays the hosts' requests to the ensemble. Not every kernel has netem, so the router passes them through a TUN device."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"distance", IFF_TUN_NO_PI))
    packets: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def receive() -> None:
        while packet := os.read(device, 1 << 16):
            packets.put((time.monotonic() + DISTANCE_SECONDS, packet))

    def deliver() -> None:
        for due, packet in iter(packets.get, None):
            time.sleep(max(0, due - time.monotonic()))
            os.write(device, packet)
    for work in (receive, deliver):
        threading.Thread(target=work, daemon=True).start()
    sh("""for link in all distance; do echo 0 > /proc/sys/net/ipv4/conf/$link/rp_filter; done
        ip link set distance up; ip route add default dev distance table 100""")
    for host in hosts:
        sh(f"ip rule add iif h{host.ip.split('.')[-1]} ipproto tcp dport 2181 lookup 100")


@contextlib.contextmanager
def busy_subtree(website: Website) -> Iterator[None]:
    """The web hosts copy the busy subtree /shop, too far from the ensemble to keep up. Their site.conf shows the quiet znode /limits."""
    client = KazooClient(f"{website.tie_breaker.ip}:2181", timeout=30)
    client.start()
    with client.transaction() as multi:
        for path in ("/limits", "/shop", *(f"/shop/{number}" for number in range(CHILDREN))):
            multi.create(path, b"0")
    webs = [*website.a.webs, *website.b.webs]
    for web in webs:
        web.run("sh", "-ec", """echo '# {{ text("/limits") }}' >> /etc/paddock/site.conf.j2
            printf '[copy]\\npaths = ["/shop"]\\nkeep = 2\\n' >> /etc/paddock/agent.toml""")
        website.units[web]["paddock-agent"].send_signal(signal.SIGHUP)
        wait("the first copy", lambda web=web: "current" in web.run("ls", "/var/lib/paddock-agent/copy", code=None))
    move_away_from_ensemble(webs)
    stopping = threading.Event()

    def write() -> None:
        for number in itertools.takewhile(lambda _: not stopping.wait(1 / WRITES_PER_SECOND), itertools.count()):
            client.set_async(f"/shop/{number % CHILDREN}", b"%d" % number)
    threading.Thread(target=write, daemon=True).start()
    wait("copies that cannot keep up", lambda: website.status().count("change faster") == len(webs), pause=1)
    yield
    stopping.set()
    client.stop()
