"""Servers, commands and agents with the system's resolver, while one address of each name or the first name server is dead."""
import concurrent.futures
import socket
import subprocess
import time

import pytest
from testkit import HOST, CustomEnsemble, Server, admin_settings, free_port, mock_dns, run_paddock, servers, stage, wait_for

pytestmark = pytest.mark.isolated("unshare", "--user", "--map-root-user", "--net", "--mount")
each_fault = pytest.mark.parametrize("fault", ["address", "name-server"])

AAAA = 28
DEAD_ADDRESS = "2001:db8::2"
DEAD_NAME_SERVER = "127.0.0.2"
# Packets for the dead address go to a MAC address that no interface has.
LINKS = f"""link set lo up
link add near type veth peer name far
link set near up
link set far up
address add 2001:db8::1/64 dev near nodad
neighbour add {DEAD_ADDRESS} lladdr 02:00:00:00:00:02 dev near
"""


class NameServer(mock_dns.MockDns):
    """Resolves the names that start with zk."""

    def __init__(self, resolv_conf):
        super().__init__()
        self.resolv_conf = resolv_conf
        self.records = [(mock_dns.A, socket.inet_aton(HOST))]

    def look_up(self, name):
        return (mock_dns.NOERROR, self.records) if name[1:3] == b"zk" else (mock_dns.NXDOMAIN, [])

    def plant(self, fault):
        if fault == "address":
            self.records.append((AAAA, socket.inet_pton(socket.AF_INET6, DEAD_ADDRESS)))
            assert socket.getaddrinfo("zk1.test", 1)[0][4][0] == DEAD_ADDRESS
            with pytest.raises(TimeoutError):
                socket.create_connection((DEAD_ADDRESS, 1), 0.3)
        else:
            self.resolv_conf.write_text(f"nameserver {DEAD_NAME_SERVER}\nnameserver 127.0.0.1\n")


@pytest.fixture
def dns(tmp_path):
    stage.need("ip", "mount")
    subprocess.run(["ip", "-batch", "-"], input=LINKS, text=True, check=True)
    for name, text in (("resolv.conf", "nameserver 127.0.0.1\n"), ("nsswitch.conf", "hosts: files dns\n")):
        (tmp_path / name).write_text(text)
        subprocess.run(["mount", "--bind", tmp_path / name, f"/etc/{name}"], check=True)
    server = NameServer(tmp_path / "resolv.conf")
    server.start()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind((DEAD_NAME_SERVER, 53))
        yield server


@each_fault
def test_commands_reach_the_server(dns, tmp_path, fault):
    server = Server("paddock", tmp_path / "server", admin_settings() | {"admin.allowedHosts": "zk1.test"}).start()
    dns.plant(fault)
    address = f"zk1.test:{server.port}"
    commands = [
        ("cli", "--server", address, "ls", "/"),
        ("status", "--server", address),
        ("lock", "--server", address, "/lock", "--", "true"),
        ("status", "--ensemble", "--admin-server", f"zk1.test:{server.settings['admin.serverPort']}"),
        ("bench", "get", address, "--connections=2", "--keys=1", "--operations=10", "--warm-up=0s"),
    ]
    with concurrent.futures.ThreadPoolExecutor(len(commands) + 1) as pool:
        unknown = pool.submit(run_paddock, "status", "--server", "unknown.test", code=1)
        list(pool.map(lambda command: run_paddock(*command, seconds=60), commands))
    assert "cannot resolve unknown.test: DNS has no address" in unknown.result().stderr


@pytest.mark.parametrize("fault", ["no-quorum", "frozen"])
def test_every_address_of_a_name_is_tried(dns, tmp_path, fault):
    dns.records.append((mock_dns.A, socket.inet_aton("127.0.0.3")))
    first, second = (entry[4][0] for entry in socket.getaddrinfo("zk.test", 1, type=socket.SOCK_STREAM))
    server = Server("paddock", tmp_path / "server", {"clientPortAddress": second}).start()
    options = ("--server", f"zk.test:{server.port}", "--session-timeout", "12s")
    with socket.create_server((first, server.port)) as listener, concurrent.futures.ThreadPoolExecutor(1) as pool:
        listener.settimeout(60)
        for command, *words in (("cli", "ls", "/"), ("lock", "/lock", "--wait=0", "--", "true")):
            done = pool.submit(run_paddock, command, *options, *words, seconds=60)
            with listener.accept()[0] as connection:
                if fault == "no-quorum":
                    connection.close()
                done.result()


@pytest.mark.parametrize("fault", [pytest.param("address", marks=pytest.mark.slow), "name-server"])
def test_an_agent_keeps_its_role_through_a_rolling_restart(dns, tmp_path, fault):
    ensemble = CustomEnsemble("paddock", tmp_path / "ensemble", settings={"tickTime": "2000"}).start()
    hooks = tmp_path / "hooks"
    hooks.touch()
    names = ",".join(f"zk{sid}.test:{server.port}" for sid, server in ensemble.servers.items())
    (tmp_path / "agent.toml").write_text(f"""
        servers = "{names}"
        name = "db1"
        dir = "agent"
        listen = "{HOST}:{free_port()}"
        session_timeout = "10s"
        [role.db.hooks]
        promote = "echo promote >> {hooks}"
        demote = "echo demote >> {hooks}"
    """)
    agent = servers.launch([stage.paddock_binary(), "agent", "--config", tmp_path / "agent.toml"], tmp_path, tmp_path / "agent.log")
    wait_for(lambda: hooks.read_text().endswith("promote\n"), "the promotion")
    before = hooks.read_text()
    dns.plant(fault)
    for server in ensemble.servers.values():
        server.restart()
        ensemble.wait_all_serving()
    # An agent that has not reconnected demotes its service within the session timeout.
    time.sleep(10)
    assert hooks.read_text() == before
    agent.terminate()
    agent.wait(servers.STOP_SECONDS)


def failover_seconds(ensemble):
    leader = ensemble.servers[ensemble.leader()]
    leader.kill()
    began = time.monotonic()
    wait_for(lambda: len(modes := ensemble.modes()) == 2 and "leader" in modes.values(), "a new leader", seconds=30, pause=0.02)
    seconds = time.monotonic() - began
    leader.start()
    return round(seconds, 2)


@pytest.mark.slow
@each_fault
def test_failover_does_not_wait_for_a_timeout(dns, tmp_path, fault):
    settings = {"tickTime": "2000", "initLimit": "300"}
    ensemble = CustomEnsemble("paddock", tmp_path / "ensemble", settings=settings, host=lambda sid: f"zk{sid}.test").start()
    healthy = [failover_seconds(ensemble) for _ in range(3)]
    dns.plant(fault)
    faulty = [failover_seconds(ensemble) for _ in range(8)]
    print(f"failover took {healthy} s without the fault, and {faulty} s with it")
    assert max(faulty) < 5, "both the resolver's timeout and cnxTimeout are 5 s"
