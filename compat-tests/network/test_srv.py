"""Connection strings that name DNS SRV records."""
import socket
import struct
import subprocess

import pytest
from testkit import HOST, Ensemble, free_port, mock_dns, run_paddock, servers, stage, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.isolated("unshare", "--user", "--map-root-user", "--net", "--mount")]
SERVICE = "dns-srv://_zk._tcp.test"


def wire(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])


class Directory(mock_dns.MockDns):
    """Lists zk.test with each of `ports`."""

    ports = ()

    def look_up(self, name):
        if name == wire("zk.test"):
            return mock_dns.NOERROR, [(mock_dns.A, socket.inet_aton(HOST))]
        if name == wire("_zk._tcp.test") and self.ports:
            return mock_dns.NOERROR, [(mock_dns.SRV, struct.pack(">HHH", 0, 0, port) + wire("zk.test")) for port in self.ports]
        return mock_dns.NXDOMAIN, []


@pytest.fixture
def dns(tmp_path):
    stage.need("ip", "mount")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name, text in (("resolv.conf", "nameserver 127.0.0.1\nsearch test\n"), ("nsswitch.conf", "hosts: files dns\n")):
        (tmp_path / name).write_text(text)
        subprocess.run(["mount", "--bind", tmp_path / name, f"/etc/{name}"], check=True)
    directory = Directory()
    directory.start()
    return directory


def test_commands_find_the_servers_and_sessions_follow_the_records(dns, tmp_path):
    ensemble = Ensemble("paddock", tmp_path).start()
    first, second = (ensemble.servers[sid] for sid in ensemble.followers())
    config = tmp_path / "agent.toml"
    config.write_text(f'servers = "{SERVICE}"\nname = "a"\ndir = "agent"\nlisten = "{HOST}:{free_port()}"\n')

    def launch(*words):
        return servers.launch([stage.paddock_binary(), *map(str, words)], tmp_path, tmp_path / f"{words[0]}.log")

    def wait_for_output(name, text):
        wait_for(lambda: text in (tmp_path / f"{name}.log").read_text(), f"{text!r} from {name}")

    # The agent outlasts missing records, as at boot.
    launch("agent", "--config", config)
    wait_for_output("agent", "DNS has no SRV record")
    assert "DNS has no SRV record" in run_paddock("status", "--server", SERVICE, code=2).stderr

    dns.ports = [free_port(), first.port]
    run_paddock("cli", "-server", SERVICE, "create", "/app")
    run_paddock("cli", "-server", "dns-srv://_zk._tcp/app", "create", "/value", "before")
    run_paddock("cli", "-server", first.address, "diff", "/app", f"{SERVICE}/app")
    launch("watch", "--server", f"{SERVICE}/app", "/value")
    wait_for_output("watch", "before")

    dns.ports = [second.port]
    first.stop()
    run_paddock("cli", "-server", SERVICE, "set", "/app/value", "after")
    wait_for_output("watch", '"data":"after"')
    assert "Mode: follower" in run_paddock("status", "--server", SERVICE).stdout
    wait_for(lambda: "hosts  a" in run_paddock("agent", "status", "--config", config).stdout, "the agent")
