"""An ensemble whose IP packets all pass through this process, which can delay, drop or change them; and its clients.

Each member has a network namespace with a TUN device. The namespaces have no names, and end with this process and its servers.
"""
import contextlib
import ctypes
import fcntl
import heapq
import itertools
import os
import pathlib
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from measure import HERE

sys.path += [str(HERE.parent / "compat-tests" / "ensemble")]

import zkwire as zk
from members import wait_for
from servers import Server, four_letter

QUORUM, ELECTION = 2888, 3888
LIMITS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
SESSION_MS = 30000
START_SECONDS = 120
CLONE_NEWNET, TUNSETIFF, TUN_WITHOUT_HEADER = 0x40000000, 0x400454CA, 0x1001
IP_HEADER_BYTES = 20
LIBC = ctypes.CDLL(None, use_errno=True)
FAILURES = (OSError, zk.Closed, zk.Refused)


@dataclass
class Packet:
    """A TCP packet between two members."""

    source: int
    target: int
    ports: tuple[int, int]
    raw: bytearray

    @property
    def is_syn(self) -> bool:
        return bool(self.raw[IP_HEADER_BYTES + 13] & 2)

    @property
    def payload_offset(self) -> int:
        return IP_HEADER_BYTES + 4 * (self.raw[IP_HEADER_BYTES + 12] >> 4)

    def flip(self, bit: int) -> None:
        """Changes a bit of the payload, and makes TCP's checksum fit."""
        self.raw[self.payload_offset + bit // 8] ^= 1 << bit % 8
        self.raw[36:38] = bytes(2)
        segment = self.raw[IP_HEADER_BYTES:]
        summed = self.raw[12:20] + struct.pack(">HH", socket.IPPROTO_TCP, len(segment)) + segment + bytes(len(segment) % 2)
        self.raw[36:38] = struct.pack(">H", -int.from_bytes(summed, "big") % 0xFFFF)


# The delay of a packet in seconds, or None to drop it.
Rule = Callable[[Packet], float | None]


def background(work: Callable[[], object]) -> None:
    threading.Thread(target=work, daemon=True).start()


def address(sid: int) -> str:
    return f"198.18.0.{sid}"


def check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "network namespaces need root")


class Member:
    """A server and its host."""

    def __init__(self, sid: int, kind: str, folder: pathlib.Path, lines: dict[str, str]) -> None:
        check(LIBC.unshare(CLONE_NEWNET))
        self.sid = sid
        self.session_ms = SESSION_MS
        self.namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH", b"wire", TUN_WITHOUT_HEADER))
        steps = f"link set lo up\naddress add {address(sid)}/24 dev wire\nlink set wire up txqueuelen 5000\n"
        subprocess.run(["ip", "-batch", "-"], input=steps, text=True, check=True)
        self.server = Server(kind, folder / str(sid), settings={**LIMITS, **lines})
        self.server.data_dir.mkdir(parents=True)
        (self.server.data_dir / "myid").write_text(f"{sid}\n")
        self.hung_disk = self.server.folder / "hung"
        self.server.prefix = ["env", f"LD_PRELOAD={folder}/hung_disk.so", f"HUNG_DISK={self.hung_disk}"]

    def enter(self) -> None:
        """Moves this thread to its host."""
        check(LIBC.setns(self.namespace, CLONE_NEWNET))

    def leads(self) -> bool:
        return "Mode: leader" in self.ask("srvr")

    def ask(self, word: str) -> str:
        self.enter()
        try:
            return str(four_letter(self.server, word, 1))
        except OSError:
            return ""

    def client(self, session: tuple[int, bytes] = (0, bytes(16)), seen: int = 0) -> zk.Client:
        """It gives up after two thirds of the session timeout, as ZooKeeper's client does."""
        self.enter()
        return zk.Client(self.server.host, self.server.port, self.session_ms, session, self.session_ms * 2 / 3000, seen=seen)

    def proxy(self, port: int, target: tuple[str, int]) -> None:
        """Passes connections to a port of this host on. Its kernel acknowledges all bytes, whatever becomes of them."""
        self.enter()
        listener = socket.create_server(("127.0.0.1", port))

        def copy(source: socket.socket, sink: socket.socket) -> None:
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    sink.sendall(data)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        def serve(near: socket.socket) -> None:
            with near, contextlib.suppress(OSError), socket.create_connection(target) as far:
                for end in (near, far):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                background(lambda: copy(far, near))
                copy(near, far)

        def accept() -> None:
            while True:
                threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()

        background(accept)


class Rig:
    """The members, and the rule for their packets."""

    def __init__(self, kind: str, count: int, folder: pathlib.Path) -> None:
        subprocess.run(["cc", "-shared", "-fPIC", "-o", folder / "hung_disk.so", HERE / "hung_disk.c"], check=True)
        lines = {f"server.{sid}": f"{address(sid)}:{QUORUM}:{ELECTION}" for sid in range(1, count + 1)}
        self.members = {sid: Member(sid, kind, folder, lines) for sid in range(count, 0, -1)}
        self.rule: Rule = lambda _: 0
        background(self.carry)

    def carry(self) -> None:
        queue: list[tuple[float, int, Packet]] = []
        order, devices = itertools.count(), [member.device for member in self.members.values()]
        while True:
            for device in select.select(devices, [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
                raw = bytearray(os.read(device, 1 << 16))
                if raw[0] == 0x45 and raw[9] == socket.IPPROTO_TCP and raw[19] in self.members:
                    packet = Packet(raw[15], raw[19], struct.unpack_from(">HH", raw, IP_HEADER_BYTES), raw)
                    if (delay := self.rule(packet)) is not None:
                        heapq.heappush(queue, (time.monotonic() + delay, next(order), packet))
            while queue and queue[0][0] <= time.monotonic():
                packet = heapq.heappop(queue)[2]
                os.write(self.members[packet.target].device, packet.raw)

    def add_proxies(self) -> None:
        """Each member reaches the others through a proxy on its own host."""
        for member, other in itertools.permutations(self.members.values(), 2):
            ports = [port * 10 + other.sid for port in (QUORUM, ELECTION)]
            member.server.settings[f"server.{other.sid}"] = f"127.0.0.1:{ports[0]}:{ports[1]}"
            for near, far in zip(ports, (QUORUM, ELECTION), strict=True):
                member.proxy(near, (address(other.sid), far))

    def start(self) -> list[Member]:
        """Returns the leader, and then the others by falling number."""
        for member in self.members.values():
            member.enter()
            member.server.launch()
        self.wait_all_serving()
        time.sleep(3)
        return sorted(self.members.values(), key=lambda member: not member.leads())

    def wait_all_serving(self) -> None:
        wait_for(lambda: all("Mode: " in member.ask("srvr") for member in self.members.values()), "every member to serve", START_SECONDS)


class User:
    """Writes, if it should, and reads ten times a second. After a lost connection it takes its session to the next of its members."""

    def __init__(self, members: list[Member], writes: bool = True) -> None:
        self.members, self.writes = members, writes
        self.successes = [time.monotonic()]
        self.losses = 0
        self.epochs: set[int] = set()
        background(self.work)
        wait_for(lambda: len(self.successes) > 1, "an answer", START_SECONDS)

    def work(self) -> None:
        session, seen = (0, bytes(16)), 0
        for member in itertools.cycle(self.members):
            client = None
            try:
                client = member.client(session, seen)
                session = client.session
                while True:
                    if self.writes:
                        self.epochs.add(client.call(zk.SET_DATA, zk.set_data_body("/", bytes(20))).zxid >> 32)
                    seen = client.call(zk.GET_DATA, zk.buffer("/") + b"\0").zxid
                    self.successes.append(time.monotonic())
                    time.sleep(0.1)
            except zk.Expired:
                session = (0, bytes(16))
            except FAILURES:
                if client:
                    client.abandon()
                    self.losses += 1
            time.sleep(0.1)

    def pause(self, since: float) -> float:
        """The longest time without success."""
        times = [since, *(at for at in self.successes if at > since), time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


def users_of(members: list[Member], writes: bool = True) -> list[User]:
    """One for each of these members."""
    return [User(members[first:] + members[:first], writes) for first in range(len(members))]
