"""Plants a fault that established connections hide, reads the stated tolerance, and then fails that many servers, including the leader.

Each fault is a generator. It changes the settings, yields while the ensemble starts, changes the running system, and yields the tolerance
that `status` must state. An exact expectation keeps a constant answer of 0 from passing.
"""
import os
import random
import signal

import pytest
from testkit import certificates, eventually, wait_for

from .network import ELECTION_PORT, QUORUM_PORT, SECONDS, Network, server_line

DEAD_ADDRESS = "10.8.0.200"
RUNS = int(os.environ.get("HIDDEN_FAULTS", "60"))


class Scene:
    def __init__(self, network, seed):
        self.random = random.Random(seed)
        self.folder = network.folder
        self.hosts = network.hosts
        self.full = len(self.hosts) // 2
        self.leader = self.random.choice(self.hosts)
        # With equal histories, the follower with the largest id wins the next election, so a fault there is the most harmful.
        *others, self.successor = (host for host in self.hosts if host is not self.leader)
        self.follower = self.random.choice(others)
        self.reporter = self.random.choice(self.hosts)
        self.verdict = self.random.choice(["drop", "reject", "reject with tcp reset"])

    def restart(self, host, settings):
        host.kill()
        host.settings |= settings
        host.launch()
        host.wait_until_it_runs("status")

    def use_tls(self):
        self.authority = certificates.Authority(self.folder)
        for host in self.hosts:
            self.install(host, self.authority, [self.authority])
            host.settings |= {f"ssl.quorum.{store}Store.location": str(host.folder / f"{store}.pem") for store in ("key", "trust")}
            host.settings["sslQuorum"] = "true"

    def install(self, host, issuer, trusted):
        key = issuer.issue(f"zk{host.sid}", names=f"DNS:zk{host.sid},IP:{host.ip}").pem.read_text()
        for store, text in (("key", key), ("trust", "".join(authority.pem.read_text() for authority in trusted))):
            (host.folder / "next").write_text(text)
            (host.folder / "next").rename(host.folder / f"{store}.pem")
        if host.running():
            reloads = host.log_text().count("configuration reloaded")
            host.process.send_signal(signal.SIGHUP)
            wait_for(lambda: host.log_text().count("configuration reloaded") > reloads, "a reload", SECONDS)

    def rotate_ca(self, hosts):
        new = certificates.Authority(self.folder, "new")
        for issuer, trusted in ((self.authority, [self.authority, new]), (new, [self.authority, new]), (new, [new])):
            for host in hosts:
                self.install(host, issuer, trusted)

    def use_sasl(self):
        module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
        users = " ".join(f'user_zk{host.sid}="secret{host.sid}"' for host in self.hosts)
        for host in self.hosts:
            learner = f'username="zk{host.sid}" password="secret{host.sid}"'
            (host.folder / "jaas.conf").write_text(f"QuorumServer {{ {module} {users}; }};\nQuorumLearner {{ {module} {learner}; }};\n")
            host.settings |= {f"quorum.auth.{key}Sasl": "true" for key in ("enable", "learnerRequire", "serverRequire")}
            host.settings |= {"java.security.auth.login.config": str(host.folder / "jaas.conf"), "fips-mode": "false"}


def healthy(scene):
    yield
    yield scene.full


def complete_ca_rotation(scene):
    scene.use_tls()
    scene.use_sasl()
    yield
    scene.rotate_ca(scene.hosts)
    yield scene.full


def one_of_two_addresses_is_dead(scene):
    yield
    for host in scene.hosts:
        host.resolve(f"zk{scene.successor.sid}", DEAD_ADDRESS, scene.successor.ip)
    yield scene.full


def name_disappears(scene):
    """The servers keep the last known address."""
    yield
    for host in scene.hosts:
        host.resolve(f"zk{scene.successor.sid}")
    yield scene.full


def incoming_firewall(scene):
    yield
    scene.successor.block_new_connections("input", f"tcp dport {QUORUM_PORT}", scene.verdict)
    yield 0


def outgoing_firewall(scene):
    yield
    scene.follower.block_new_connections("output", f"tcp dport {QUORUM_PORT}", scene.verdict)
    yield scene.full - 1


def firewall_keeps_a_restarted_voter_out(scene):
    """The voter is not serving, but it can win the next election of an idle ensemble."""
    yield
    scene.successor.kill()
    for hook in ("input", "output"):
        scene.successor.block_new_connections(hook, f"tcp dport {QUORUM_PORT}", scene.verdict)
    scene.successor.launch()
    wait_for(lambda: "failover-check-failed" in scene.successor.log_text(), "a check after the start", SECONDS)
    yield 0


def partition_between_followers(scene):
    yield
    chain = "add table inet f; add chain inet f input { type filter hook input priority 0; }"
    scene.follower.nft(f"{chain}; add rule inet f input ip saddr {scene.successor.ip} drop")
    yield scene.full - 1


def election_firewall(scene):
    yield
    scene.follower.block_new_connections("input", f"ip saddr {scene.successor.ip} tcp dport {ELECTION_PORT}", scene.verdict)
    yield scene.full - 1


def dead_address(scene):
    yield
    scene.follower.resolve(f"zk{scene.successor.sid}", DEAD_ADDRESS)
    yield scene.full - 1


def name_of_another_server(scene):
    yield
    scene.follower.resolve(f"zk{scene.successor.sid}", scene.leader.ip)
    yield scene.full - 1


def ca_rotation_misses_a_host(scene):
    scene.use_tls()
    yield
    missed = scene.random.choice(scene.hosts)
    scene.rotate_ca([host for host in scene.hosts if host is not missed])
    yield 0


def one_host_lacks_the_new_ca(scene):
    scene.use_tls()
    yield
    new = certificates.Authority(scene.folder, "new")
    for host in scene.hosts:
        if host is not scene.follower:
            scene.install(host, scene.authority, [scene.authority, new])
    scene.install(scene.successor, new, [scene.authority, new])
    yield scene.full - 1


def wrong_password(scene):
    scene.use_sasl()
    jaas = scene.successor.folder / "jaas.conf"
    jaas.write_text(jaas.read_text().replace(f"secret{scene.follower.sid}", "outdated"))
    yield
    yield scene.full - 1


def extra_server_line(scene):
    yield
    scene.restart(scene.successor, {"server.9": server_line(9)})
    yield scene.full - 1


def missing_server_line(scene):
    scene.reporter = scene.random.choice([host for host in scene.hosts if host is not scene.follower])
    yield
    scene.restart(scene.successor, {f"server.{scene.follower.sid}": None})
    yield 0


def leader_lacks_a_server_line(scene):
    """The leader answers no query from the server that it does not list."""
    scene.reporter = scene.successor
    del scene.leader.settings[f"server.{scene.successor.sid}"]
    yield
    yield scene.full - 1


FAULTS = (
    healthy, complete_ca_rotation, one_of_two_addresses_is_dead, name_disappears, incoming_firewall, outgoing_firewall, election_firewall,
    dead_address, name_of_another_server, ca_rotation_misses_a_host, one_host_lacks_the_new_ca, wrong_password, extra_server_line,
    missing_server_line, leader_lacks_a_server_line, firewall_keeps_a_restarted_voter_out, partition_between_followers,
)
# A server that lists only itself and the leader cannot join, so that fault is not hidden.
CASES = [(fault, count) for count in (5, 3) for fault in FAULTS if (fault, count) != (missing_server_line, 3)]


def run(folder, fault, count, seed):
    with Network(folder, count) as network:
        scene = Scene(network, seed)
        steps = fault(scene)
        next(steps)
        network.start(scene.leader, last=scene.successor)
        expected = next(steps)

        def check_table():
            table = scene.reporter.table()
            is_checked = all(check["outcome"] != "not-checked" for check in table["checks"])
            # A check uses the previous address if a name lookup is slow. All other faults must be seen at the first attempt.
            if table["tolerated_failures"] > expected and is_checked and fault not in (dead_address, name_of_another_server):
                raise RuntimeError(f"status promises too much: {table}")
            assert (table["tolerated_failures"], table["exit_status"]) == (expected, 0 if expected == scene.full else 3), table
            if expected == scene.full:
                assert [check["outcome"] for check in table["checks"]] == ["passed"] * count * (count - 1)
            else:
                codes = {code for member in table["members"] for code in member["findings"] or ()}
                assert codes & {"failover-check-failed", "membership-mismatch", "peer-unreachable"}, table

        eventually(check_table, SECONDS, 2)
        if expected == scene.full:
            assert not any("failover-check-failed" in host.log_text() for host in scene.hosts)
        # The faulty servers survive, because their failure would remove the fault.
        bystanders = [host for host in scene.hosts if host not in (scene.leader, scene.successor, scene.follower)]
        for host in [scene.leader, *bystanders][:expected]:
            host.kill()
        survivors = [host for host in scene.hosts if host.running()]
        wait_for(lambda: any(host.paddock("cli", "create", "-s", "/after").returncode == 0 for host in survivors), "a write", SECONDS, 0.5)


@pytest.mark.parametrize(("fault", "count"), [(complete_ca_rotation, 3), (incoming_firewall, 3), (wrong_password, 5), (dead_address, 3)])
def test_the_ensemble_survives_what_status_promises(tmp_path, seed, fault, count):
    run(tmp_path, fault, count, seed)


@pytest.mark.long
@pytest.mark.parametrize(("number", "fault", "count"), [(number, *CASES[number % len(CASES)]) for number in range(RUNS)])
def test_every_fault_on_three_and_five_servers(tmp_path, seed, number, fault, count):
    run(tmp_path, fault, count, seed + number)


@pytest.mark.slow
def test_a_server_that_a_follower_does_not_list_promises_no_more_than_holds(tmp_path):
    """The reporter gets no answers from that follower, and sees it alternately as serving and as unresponsive."""
    with Network(tmp_path, 5) as network:
        leader, reporter, *_, last = network.hosts
        del last.settings["server.2"]
        network.start(leader, last)
        assert max(reporter.table()["tolerated_failures"] for _ in range(4)) <= 1
        leader.kill()
        last.wait_until_it_runs("cli", "create", "-s", "/after")


@pytest.mark.slow
def test_a_quorum_port_that_is_open_for_a_check_does_not_disturb_transfers(tmp_path):
    """The leader's check connections do not arrive, so the followers' quorum ports are still open during each transfer."""
    with Network(tmp_path, 4) as network:
        *voters, observer = network.hosts
        for host in network.hosts:
            host.settings["server.4"] += ":observer"
        network.start(voters[0], last=observer)
        for leader, successor in [(voters[0], voters[1]), (voters[1], voters[2]), (voters[2], voters[0])] * 2:
            leader.block_new_connections("output", f"tcp dport {QUORUM_PORT}", "reject with tcp reset")
            assert "failover-check-failed" in observer.table()["members"][leader.sid - 1]["findings"]
            leader.nft("flush ruleset")
            epoch = int((successor.data_dir / "version-2/currentEpoch").read_text())
            assert successor.paddock("transfer-leader", str(successor.sid)).returncode == 0
            observer.wait_until_it_runs("status", "--ensemble")
            assert {int((host.data_dir / "version-2/currentEpoch").read_text()) for host in voters} == {epoch + 1}
