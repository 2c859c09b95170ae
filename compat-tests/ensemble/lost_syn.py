"""Servers that connect to their leader while the first packet is lost: the kernel sends it again after a second, and the term goes on.

    lost_syn.py FOLDER KIND,KIND,KIND      within the namespaces of names.NAMESPACE
"""
import contextlib
import pathlib
import subprocess
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "lib")]

from members import Ensemble, wait_for  # noqa: E402

# What a server logs when it has a leader.
ELECTED = {"paddock": ": elected ", "java": "LEADER ELECTION TOOK"}
SYN_SENT = "02"
FILTER = ("tc", "filter", "add", "dev", "lo", "ingress", "protocol", "ip", "bpf", "da")


def syns_to(port):
    """A filter in classic BPF for `tc`: drops (2) each first packet of a connection to this port, and leaves all others alone (-1)."""
    steps = [
        (0x28, 0, 0, 12), (0x15, 0, 11, 0x800),  # IPv4
        (0x30, 0, 0, 23), (0x15, 0, 9, 6),  # TCP
        (0x28, 0, 0, 20), (0x45, 7, 0, 0x1FFF),  # no later fragment
        (0xB1, 0, 0, 14), (0x50, 0, 0, 27), (0x54, 0, 0, 0x12), (0x15, 0, 3, 2),  # SYN without ACK
        (0x48, 0, 0, 16), (0x15, 0, 1, port),
        (6, 0, 0, 2), (6, 0, 0, 0xFFFFFFFF),
    ]
    return f"{len(steps)}," + ",".join(" ".join(map(str, step)) for step in steps)


def open_files(server):
    names = set()
    for descriptor in pathlib.Path(f"/proc/{server.pid}/fd").glob("*"):
        with contextlib.suppress(FileNotFoundError):
            names.add(str(descriptor.readlink()))
    return names


def waits_for_answer(server, ports):
    """Whether a connection from `server` to one of these ports has sent its first packet, and got no answer."""
    for table in ("/proc/self/net/tcp", "/proc/self/net/tcp6"):
        for line in pathlib.Path(table).read_text().splitlines()[1:]:
            _, _, remote, state, _, _, _, _, _, inode, *_ = line.split()
            if state == SYN_SENT and int(remote.rpartition(":")[2], 16) in ports and f"socket:[{inode}]" in open_files(server):
                return True
    return False


def lose_one_syn(ensemble, launched):
    """Starts these servers; one loses its first packet to the leader's port."""
    ports = [quorum for quorum, _ in ensemble.ports.values()]
    for port in ports:
        subprocess.run([*FILTER, "bytecode", syns_to(port)], check=True)
    for sid in launched:
        ensemble.servers[sid].launch()
    # The servers that already run also connect to these ports, for their connection checks.
    wait_for(lambda: any(waits_for_answer(ensemble.servers[sid], ports) for sid in launched), "a connection to the leader")
    subprocess.run(["tc", "filter", "delete", "dev", "lo", "ingress"], check=True)
    began = time.monotonic()
    ensemble.wait_all_serving()
    print(f"       servers {launched} serve {time.monotonic() - began:.1f} s after the lost packet", flush=True)
    for sid, server in ensemble.servers.items():
        if server.running() and (count := server.log_text().count(ELECTED[server.kind])) != 1:
            raise AssertionError(f"server {sid} took part in {count} elections\n{server.log_tail()}")


def check(folder, kinds):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["tc", "qdisc", "add", "dev", "lo", "clsact"], check=True)
    ensemble = Ensemble(kinds, folder)
    try:
        # Two of three: without the one that loses its packet there is no quorum.
        lose_one_syn(ensemble, [1, 2])
        lose_one_syn(ensemble, [3])
    finally:
        ensemble.stop()


if __name__ == "__main__":
    check(pathlib.Path(sys.argv[1]), sys.argv[2].split(","))
