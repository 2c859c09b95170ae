"""An ensemble in which each server has its own network namespace, firewall and /etc/hosts."""
import contextlib
import json
import os
import pathlib
import subprocess
from typing import Any

from testkit import Server, debian, servers, stage, wait_for

SECONDS = 120
QUORUM_PORT = 2888
ELECTION_PORT = 3888


def sh(prefix: list[str], script: str) -> None:
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


def server_line(sid: int) -> str:
    return f"zk{sid}:{QUORUM_PORT}:{ELECTION_PORT}"


class Host(Server):
    def __init__(self, folder: pathlib.Path, sid: int, count: int) -> None:
        ids = range(1, count + 1)
        settings = {"clientPort": "2181", "initLimit": "10", "syncLimit": "5", "admin.enableServer": None, "preAllocSize": "1024"}
        # Only the test moves the leadership, even on an overloaded machine.
        settings |= {"paddock.leaderTimeoutMs": "3000", "paddock.leaderPlacement": "false"}
        super().__init__("paddock", folder / str(sid), settings | {f"server.{other}": server_line(other) for other in ids})
        self.sid = sid
        self.ip = f"10.8.0.{sid}"
        self.names = {f"zk{other}": [f"10.8.0.{other}"] for other in ids}
        self.resolve("localhost", "127.0.0.1")
        (self.folder / "nsswitch.conf").write_text("hosts: files\n")
        self.data_dir.mkdir()
        (self.data_dir / "myid").write_text(f"{sid}\n")

    def resolve(self, name: str, *addresses: str) -> None:
        self.names[name] = list(addresses)
        (self.folder / "hosts").write_text("".join(f"{ip} {each}\n" for each, ips in self.names.items() for ip in ips))

    def block_new_connections(self, hook: str, match: str, verdict: str) -> None:
        rules = (f"add table inet f; add chain inet f {hook} {{ type filter hook {hook} priority 0; }}; "
                 f"add rule inet f {hook} {match} tcp flags & (syn | ack) == syn {verdict}")
        self.nft(rules)

    def nft(self, rules: str) -> None:
        subprocess.run([*self.prefix, *debian.nft(), rules], check=True)

    def paddock(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.prefix, stage.paddock_binary(), *words], capture_output=True, text=True, timeout=SECONDS, check=False)

    def wait_until_it_runs(self, *words: str) -> None:
        wait_for(lambda: self.paddock(*words).returncode == 0, f"a successful {words} on server {self.sid}", SECONDS, 0.5)

    def table(self) -> dict[str, Any]:
        done = self.paddock("status", "--ensemble", "--json")
        assert done.stdout, done.stderr
        return json.loads(done.stdout) | {"exit_status": done.returncode}


class Network(contextlib.ExitStack):
    def __init__(self, folder: pathlib.Path, count: int) -> None:
        super().__init__()
        stage.need("ip", "nsenter", "unshare")
        if os.geteuid() != 0:
            raise stage.Missing("the namespaces require root")
        self.folder = folder
        self.hosts = [Host(folder, sid, count) for sid in range(1, count + 1)]
        _, switch = self._namespace(folder, "ip link add name switch up type bridge")
        for host in self.hosts:
            mounts = "mount --bind hosts /etc/hosts; mount --bind nsswitch.conf /etc/nsswitch.conf"
            pid, host.prefix = self._namespace(host.folder, mounts)
            sh(switch, f"ip link add name zk{host.sid} up master switch type veth peer name eth0 netns {pid}")
            sh(host.prefix, f"ip link set lo up; ip address add {host.ip}/24 dev eth0; ip link set eth0 up")
            self.callback(host.kill)

    def _namespace(self, folder: pathlib.Path, setup: str) -> tuple[int, list[str]]:
        """The process that keeps a new namespace alive, and the command prefix that enters the namespace."""
        command = ["unshare", "--net", "--mount", "sh", "-ec", f"{setup}; echo; exec sleep infinity"]
        holder = self.enter_context(servers.launch(command, folder, folder / "namespace.log", stdout=subprocess.PIPE))
        self.callback(holder.kill)
        assert holder.stdout.readline(), (folder / "namespace.log").read_text()
        return holder.pid, ["nsenter", f"--target={holder.pid}", "--net", "--mount"]

    def start(self, leader: Host, last: Host) -> None:
        """`last` joins an established leader, so a mistake in its settings cannot affect the first election."""
        first = [host for host in self.hosts if host is not last]
        for host in first:
            host.launch()
        for host in first:
            host.wait_until_it_runs("status")
        leader.wait_until_it_runs("transfer-leader", str(leader.sid))
        last.launch()
        for host in self.hosts:
            host.wait_until_it_runs("status")
