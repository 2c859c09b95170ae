"""A private network in which chosen loopback ports have Ethernet's packet size and a round trip of 2 ms.

Loopback's large packets and socket buffers hide deadlocks between a client and its server. Not every kernel has netem, so routing rules
send the packets of these ports through a TUN device, and a process returns them after a delay. Addresses do not change, so certificates
and Kerberos principals need no other names. As a program, this module is that process.
"""
import collections
import contextlib
import ctypes
import fcntl
import os
import pathlib
import select
import struct
import subprocess
import sys
import time

ROUND_TRIP_SECONDS = 0.002
PACKET_BYTES = 1500
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN_NO_PI = 0x1001
# With only an IPv6 address on the device, getaddrinfo(AI_ADDRCONFIG) would reject 127.0.0.1, and Kerberos would not find its KDC.
ROUTES = f"""\
link set lo up
link set wire addrgenmode none
link set wire mtu {PACKET_BYTES} txqueuelen 20000 up
route add 127.0.0.0/8 dev wire src 127.0.0.1 table 100
rule add pref 100 lookup local
rule del pref 0
"""
SYSCTLS = {
    "conf/wire/route_localnet": "1",
    "conf/wire/accept_local": "1",
    "conf/wire/rp_filter": "0",
    "conf/all/rp_filter": "0",
    # The defaults of most Linux releases. A new connection must not inherit the buffer sizes that an earlier one has reached.
    "tcp_rmem": "4096 131072 6291456",
    "tcp_wmem": "4096 16384 4194304",
    "tcp_no_metrics_save": "1",
}


def ip(commands):
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)


def delay(port):
    """Sends the TCP traffic of a port over the link. Only a thread inside `network` may call this."""
    ip("".join(f"rule add pref 10 iif lo ipproto tcp {side} {port} lookup 100\n" for side in ("dport", "sport")))


@contextlib.contextmanager
def network():
    """Moves this thread, and the threads and processes that it starts, into a new network namespace. Nothing can be downloaded there."""
    libc = ctypes.CDLL(None, use_errno=True)
    with contextlib.ExitStack() as stack:
        outside = stack.enter_context(open("/proc/thread-self/ns/net", "rb"))
        if libc.unshare(CLONE_NEWNET) != 0:
            raise PermissionError(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
        stack.callback(libc.setns, outside.fileno(), CLONE_NEWNET)
        device = stack.enter_context(open("/dev/net/tun", "r+b", buffering=0))
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"wire", IFF_TUN_NO_PI))
        for name, value in SYSCTLS.items():
            pathlib.Path("/proc/sys/net/ipv4", name).write_text(value)
        ip(ROUTES)
        # The process ends when its standard input is closed, so it cannot outlive this one.
        command = [sys.executable, "-I", __file__, str(device.fileno())]
        # With autogroups, its own session keeps busy clients from lengthening the delay.
        stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[device.fileno()], start_new_session=True))
        yield


def relay(device):
    os.set_blocking(device, False)
    queue = collections.deque()
    while sys.stdin not in select.select([device, sys.stdin], [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
        due = time.monotonic() + ROUND_TRIP_SECONDS / 2
        with contextlib.suppress(BlockingIOError):
            for _ in range(64):
                queue.append((due, os.read(device, PACKET_BYTES)))
        now = time.monotonic()
        while queue and queue[0][0] <= now:
            os.write(device, queue.popleft()[1])


if __name__ == "__main__":
    relay(int(sys.argv[1]))
