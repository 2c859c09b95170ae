"""A server that cannot serve holds its clients' requests for syncLimit or half the session timeout, whichever is shorter.

A short fault must therefore disconnect no client. In a permanent partition, clients must be disconnected in time to keep their sessions.
"""
import concurrent.futures
import contextlib
import http.client
import pathlib
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest
from testkit import servers, stage, sync, wait_for, zk
from testkit.chaos import HostMesh, Mesh, ProxyMesh, network
from testkit.products import jvm
from testkit.stalls import StallMeter

from . import rig
from .rig import cut_off

SECONDS = 60
SYNC_LIMIT_SECONDS = 10
# With these limits a server holds requests for longer than a case runs.
LONG_SESSION_MS = 1_000_000
LONG_LIMITS = {"syncLimit": "1000", "maxSessionTimeout": str(LONG_SESSION_MS)}
LOCAL_SESSIONS = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}
LOCK_SESSION_SECONDS = 12
LOCK_LOST = 76
# A client with the shortest session has 2 s to move, and an election needs several fsyncs in a row.
STALL_SECONDS = 0.5

Fault = Callable[[Mesh, int], None]

pytestmark = pytest.mark.usefixtures("patient")


def has_fast_failover(ensemble: Mesh) -> bool:
    """A new leader enables fast failover only after some heartbeats. If it is partitioned earlier, only syncLimit replaces it."""
    log = ensemble.servers[rig.settle(ensemble)].log_text()
    # The followers need a further heartbeat, which they do not log.
    time.sleep(0.5)
    return log.rfind("fast failover is on") > log.rfind("fast failover is off")


@contextlib.contextmanager
def started(folder: pathlib.Path, settings: dict[str, str] | None = None) -> Iterator[tuple[Mesh, int]]:
    """Yields three servers and the leader's id. A server's fsync calls block while its folder contains the file `hung`."""
    stage.need("cc")
    # Proxies need no privileges, but unlike a real network they reset the links when an outage ends.
    mesh = ProxyMesh if network.why_not() else HostMesh
    ensemble = mesh(["paddock"] * 3, folder, rig.SETTINGS | {"paddock.admin.openControl": "true"} | (settings or {}))
    try:
        library = folder / "hung_disk.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, stage.ROOT / "benches/hung_disk.c"], check=True)
        for server in ensemble.servers.values():
            server.prefix = [*server.prefix, "env", f"LD_PRELOAD={library}", f"HUNG_DISK={server.folder}/hung"]
        rig.with_admin_servers(ensemble).start()
        wait_for(lambda: has_fast_failover(ensemble), "fast failover", SECONDS)
        yield ensemble, rig.settle(ensemble)
    finally:
        ensemble.end()


def network_outage(ensemble: Mesh, leader: int) -> None:
    cut_off(ensemble, leader)
    time.sleep(2)
    ensemble.heal()


def paused_followers(ensemble: Mesh, leader: int) -> None:
    followers = [server.process for sid, server in ensemble.servers.items() if sid != leader]
    for process in followers:
        process.send_signal(signal.SIGSTOP)
    time.sleep(5)
    for process in followers:
        process.send_signal(signal.SIGCONT)


def slow_fsync(ensemble: Mesh, leader: int) -> None:
    hung = ensemble.servers[leader].folder / "hung"
    hung.touch()
    time.sleep(6)
    hung.unlink()


@pytest.mark.parametrize(("fault", "sessions"), [
    (network_outage, "global"), (paused_followers, "global"), (slow_fsync, "global"), (slow_fsync, "local"),
    *(pytest.param(fault, "local", marks=pytest.mark.long) for fault in (network_outage, paused_followers)),
])
def test_no_client_is_disconnected(tmp_path: pathlib.Path, fault: Fault, sessions: str) -> None:
    with started(tmp_path, LOCAL_SESSIONS if sessions == "local" else None) as (ensemble, leader):
        load = rig.Load(ensemble, list(ensemble.servers), 9)
        # The busy clients create ephemeral znodes, which makes their sessions global. This session can stay local.
        idle = ensemble.client(leader, 40_000)
        fault(ensemble, leader)
        rig.settle(ensemble)
        load.longest_wait_ms()
        load.end()
        sync(idle)


@pytest.mark.parametrize("fault", [network_outage, *(pytest.param(one, marks=pytest.mark.long) for one in (paused_followers, slow_fsync))])
def test_a_latch_keeps_its_leadership(tmp_path: pathlib.Path, fault: Fault) -> None:
    """Curator is connected to the leader. Its LeaderLatch gives up the leadership at any lost connection."""
    with started(tmp_path) as (ensemble, leader):
        curator = jvm.Product("curator", tmp_path / "curator", ensemble)
        user = curator.start_user("CuratorUser", ensemble.servers[leader].address)
        user.lead()
        rig.transfer(ensemble, leader)
        # A slow fsync shows only if there are writes.
        rig.Load(ensemble, ensemble.followers(), 2)
        fault(ensemble, leader)
        user.writeAtLast()
        assert user.history() == "CONNECTED leader", user.history()


def next_leader(ensemble: Mesh, old: int) -> int:
    def elected() -> list[int]:
        return [sid for sid, mode in ensemble.modes().items() if mode == "leader" and sid != old]

    return wait_for(elected, "a new leader", SECONDS)[0]


def readiness(server: servers.Server) -> int:
    with contextlib.closing(http.client.HTTPConnection(server.host, server.settings["admin.serverPort"], timeout=SECONDS)) as link:
        link.request("GET", "/health/ready")
        return link.getresponse().status


def test_a_server_that_holds_requests_answers_none(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, settings=LONG_LIMITS) as (ensemble, old):
        reader, pinger = (ensemble.client(old, LONG_SESSION_MS, seconds=SECONDS) for _ in range(2))
        cut_off(ensemble, old)
        # The old leader's lease has ended before another server leads.
        ensemble.client(next_leader(ensemble, old)).set_data("/", b"new")
        reader.submit(zk.GET_DATA, zk.buffer("/") + b"\0")
        pinger.submit(zk.PING)
        with contextlib.suppress(zk.Closed, OSError):
            ensemble.client(old, seconds=2)
            raise AssertionError("the partitioned server accepted a new session")
        readable, _, _ = select.select([reader.socket, pinger.socket], [], [], 2)
        assert not readable, f"the partitioned server sent a reply or closed a connection: {[link.recv(64) for link in readable]}"
        assert readiness(ensemble.servers[old]) == 503
        ensemble.heal()
        assert reader.receive().body.buffer() == b"new"
        assert pinger.receive().error == 0
        wait_for(lambda: readiness(ensemble.servers[old]) == 200, "readiness after the partition")


def ping_until_closed(client: zk.Client) -> float:
    """Returns the time at which the server closed the connection."""
    deadline = time.monotonic() + SECONDS
    try:
        while time.monotonic() < deadline:
            client.submit(zk.PING)
            client.receive()
            time.sleep(0.2)
    except (zk.Closed, ConnectionError):
        return time.monotonic()
    raise AssertionError("the server still answers pings")


def loss_error(what: str, stalls: StallMeter) -> AssertionError:
    """An expired session or a lost lock is the fault that these tests look for, so only a measured stall allows another attempt."""
    error = rig.TooSlow if stalls.longest_seconds >= STALL_SECONDS else AssertionError
    return error(f"the machine's longest stall was {stalls.longest_seconds:.2f} s, and {what}")


def move_when_closed(ensemble: Mesh, old: int, client: zk.Client) -> float | None:
    """Resumes the session on the new leader when the connection closes. Returns the time of the close, or None after an expiry."""
    closed = ping_until_closed(client)
    try:
        ensemble.client(next_leader(ensemble, old), client.timeout_ms, client.session).set_data(f"/{client.timeout_ms}", b"moved")
    except zk.Expired:
        return None
    return closed


@pytest.mark.parametrize("timeouts", [(4, 10), pytest.param((4, 6, 10, 20, 30, 40), marks=pytest.mark.long)], ids=["short", "all"])
def test_sessions_outlive_a_partition(tmp_path: pathlib.Path, timeouts: tuple[int, ...]) -> None:
    """Each client owns an ephemeral znode, as a lock holder does, and relies on the server to close the connection."""
    with concurrent.futures.ThreadPoolExecutor(len(timeouts)) as pool, started(tmp_path) as (ensemble, old):
        moves = {}
        with StallMeter(tmp_path) as stalls:
            for timeout in timeouts:
                client = ensemble.client(old, timeout * 1000, seconds=SECONDS)
                client.create(f"/{client.timeout_ms}", flags=zk.EPHEMERAL)
                moves[timeout] = pool.submit(move_when_closed, ensemble, old, client)
            # The partition starts between these two times: the lower bound uses the first, and the upper bound the second.
            before_cut = time.monotonic()
            began = cut_off(ensemble, old)
            expired = [timeout for timeout, move in moves.items() if move.result() is None]
        if expired:
            raise loss_error(f"the sessions with timeouts of {expired} s expired", stalls)
        for timeout, move in moves.items():
            waited = move.result() - began
            limit = min(timeout / 2, SYNC_LIMIT_SECONDS)
            report = f"session timeout {timeout} s: disconnected after {waited:.1f} s, expected {limit:.0f} s"
            print(f"       {report}")
            assert move.result() - before_cut > limit - 1.5, report
            if waited > limit + 1.5:
                raise rig.TooSlow(report)


def test_without_holding_clients_are_disconnected_early(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, settings=LONG_LIMITS | {"paddock.holdConnections": "false"}) as (ensemble, old):
        client = ensemble.client(old, LONG_SESSION_MS, seconds=SECONDS)
        began = cut_off(ensemble, old)
        waited = ping_until_closed(client) - began
        if waited > 2.5:
            raise rig.TooSlow(f"disconnected after {waited:.1f} s")


def launch_lock(folder: pathlib.Path, address: str, name: str) -> subprocess.Popen[bytes]:
    """The program creates the file `name`, unless the program of another holder of this lock still runs."""
    program = ["flock", "--nonblock", "exclusive", "sh", "-c", f"touch {name}; sleep 600"]
    options = ["--server", address, "--session-timeout", f"{LOCK_SESSION_SECONDS}s"]
    return servers.launch([stage.paddock_binary(), "lock", *options, "/lock", "--", *program], folder, folder / f"{name}.log")


def test_a_partitioned_lock_ends_before_its_session(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as (ensemble, old):
        holder = launch_lock(tmp_path, ensemble.servers[old].address, "holder")
        wait_for((tmp_path / "holder").exists, "the first holder")
        successor = launch_lock(tmp_path, ensemble.servers[ensemble.followers()[0]].address, "successor")
        cut_off(ensemble, old)
        wait_for(lambda: (tmp_path / "successor").exists() or successor.poll() is not None, "the next holder", SECONDS)
        assert (tmp_path / "successor").exists(), "the lock was granted while the first holder's program still ran"
        assert holder.wait(SECONDS) == LOCK_LOST


def partition_the_server_in_use(ensemble: Mesh) -> None:
    """Makes the only client's server the leader and partitions it. Returns when an unrenewed lease would have ended."""
    own, = (sid for sid, server in ensemble.servers.items() if "sid=0x" in servers.four_letter(server, "cons"))
    rig.transfer(ensemble, own)
    wait_for(lambda: has_fast_failover(ensemble), "fast failover", SECONDS)
    cut_off(ensemble, own)
    time.sleep(LOCK_SESSION_SECONDS)


def test_a_lock_moves_to_another_server(tmp_path: pathlib.Path) -> None:
    """The lease lasts half the session timeout, so `paddock lock` must not wait until the server closes the connection."""
    with started(tmp_path) as (ensemble, _):
        holder = launch_lock(tmp_path, ensemble.address, "holder")
        wait_for((tmp_path / "holder").exists, "the holder")
        with StallMeter(tmp_path) as stalls:
            partition_the_server_in_use(ensemble)
        if holder.poll() is not None:
            log = (tmp_path / "holder.log").read_text()
            assert holder.returncode == LOCK_LOST, log
            raise loss_error(f"the lock was lost: {log}", stalls)


@pytest.mark.long
def test_a_master_agent_moves_to_another_server(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as (ensemble, _):
        hooks = tmp_path / "hooks"
        hooks.touch()
        (tmp_path / "agent.toml").write_text(f"""
            name = "one"
            servers = "{ensemble.address}"
            listen = "{servers.HOST}:{servers.free_port()}"
            session_timeout = "{LOCK_SESSION_SECONDS}s"
            dir = "state"
            run_dir = "run"
            [role.mailer.hooks]
            promote = "echo promote >> '{hooks}'"
            # The guard repeats a failing hook for ever, and may run it after the case's folder has been deleted.
            demote = "echo demote >> '{hooks}' || true"
        """)
        agent = servers.launch([stage.paddock_binary(), "agent", "--config", "agent.toml"], tmp_path, tmp_path / "agent.log")
        try:
            wait_for(lambda: "promote" in hooks.read_text(), "the promotion", SECONDS)
            partition_the_server_in_use(ensemble)
            assert agent.poll() is None
            assert "demote" not in hooks.read_text().partition("promote")[2], (tmp_path / "agent.log").read_text()
        finally:
            # After SIGKILL the agent's guard process would outlive the case.
            agent.terminate()
            agent.wait(SECONDS)
