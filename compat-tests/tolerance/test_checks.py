"""Connection checks run without a command, and are harmless to healthy ensembles and to servers that do not support them."""
import json
import os
import pathlib
import re
import socket

import pytest
from testkit import HOST, Ensemble, Writer, certificates, eventually, free_port, mntr, released_debug, run_paddock, wait_for
from testkit.secured import PATIENCE, Site

STABLE = {"tickTime": "2000", "initLimit": "30", "syncLimit": "30", "paddock.leaderTimeoutMs": "10000", "paddock.leaderPlacement": "false"}
FINDING = "paddock_findings_failover_check_failed"
# Three voters check every two minutes, the leader collects the results every minute, and a failing check takes some seconds.
REGULAR_CHECK_SECONDS = 120 + 60 + 30
# A busy machine causes these warnings.
OVERLOAD = re.compile(r"fsync|cpu-starvation|disk-stalled|disk-space-low")


def with_admin_servers(ensemble):
    for server in ensemble.servers.values():
        if server.kind == "paddock":
            server.settings |= {"admin.enableServer": "true", "admin.serverPort": str(free_port())}
    return ensemble


def released_program():
    path = os.environ.get("RELEASED") or released_debug.program()
    return pathlib.Path(path).resolve()


def sasl_settings(folder):
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    jaas = folder / "jaas.conf"
    jaas.write_text(f'QuorumServer {{ {module} user_zk="secret"; }};\nQuorumLearner {{ {module} username="zk" password="secret"; }};\n')
    return {"java.security.auth.login.config": str(jaas), "fips-mode": "false"}


def assert_healthy(server, tolerance, checked):
    """`checked` are the servers among which all checks must pass. No other connection may be checked."""
    table = json.loads(run_paddock("status", "--ensemble", "--json", "--config", server.config_path).stdout)
    assert table["tolerated_failures"] == tolerance, table
    assert len(table["checks"]) == len(table["members"]) * (len(table["members"]) - 1)
    for check in table["checks"]:
        assert check["outcome"] == ("passed" if {check["from"], check["to"]} <= checked else "not-checked"), table


def wait_for_findings(ensemble, counts):
    wait_for(lambda: [mntr(server)[FINDING] for server in ensemble.servers.values()] == counts, f"the findings {counts}", PATIENCE, 0.5)


def wait_for_gauge(leader, tolerance, seconds=PATIENCE):
    wait_for(lambda: mntr(leader)["paddock_failure_tolerance"] == str(tolerance), f"the tolerance {tolerance}", seconds, 0.5)
    assert mntr(leader)["paddock_failure_tolerance_configured"] == "1"


def test_a_changed_trust_store_is_checked_at_once_in_both_directions(tmp_path):
    """With TLS, the next regular check comes later than this test waits."""
    site = Site(tmp_path)
    ensemble = with_admin_servers(site.ensemble("PPP", STABLE))
    other = certificates.Authority(tmp_path, "other")
    own_store = tmp_path / "trust.pem"
    both = site.ca.pem.read_text() + other.pem.read_text()
    for store in (own_store, tmp_path / "both.pem"):
        store.write_text(both)
    for server in ensemble.servers.values():
        server.settings["ssl.quorum.trustStore.location"] = str(tmp_path / "both.pem")
    ensemble.servers[1].settings |= {"ssl.quorum.trustStore.location": str(own_store)}
    ensemble.servers[2].settings |= {"ssl.quorum.keyStore.location": str(other.issue("server").pem)}
    leader = ensemble.servers[ensemble.start().leader()]
    eventually(lambda: assert_healthy(leader, 1, {1, 2, 3}), PATIENCE)
    for trusted, findings, tolerance in ((site.ca.pem.read_text(), ["1", "1", "0"], 0), (both, ["0", "0", "0"], 1)):
        own_store.write_text(trusted)
        wait_for_findings(ensemble, findings)
        wait_for_gauge(leader, tolerance)


@pytest.mark.slow
def test_the_regular_check_finds_an_occupied_quorum_port(tmp_path):
    ensemble = with_admin_servers(Ensemble("paddock", tmp_path, settings=STABLE)).start()
    leader = ensemble.servers[ensemble.leader()]
    eventually(lambda: assert_healthy(leader, 1, {1, 2, 3}), PATIENCE)
    follower = ensemble.followers()[0]
    with eventually(lambda: socket.create_server((HOST, ensemble.ports[follower][0])), errors=(OSError,)):
        wait_for_gauge(leader, 0, REGULAR_CHECK_SECONDS)
        table = run_paddock("status", "--ensemble", "--config", leader.config_path, code=3).stdout
        assert f"cannot open a new connection to the quorum port of server {follower}" in table
    wait_for_gauge(leader, 1, REGULAR_CHECK_SECONDS)


@pytest.mark.parametrize("uses_tls", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_checks_disturb_neither_links_nor_older_servers(tmp_path, uses_tls):
    settings = Site(tmp_path).member_settings(STABLE) if uses_tls else STABLE
    ensemble = with_admin_servers(Ensemble(["java", *["paddock"] * 4], tmp_path, settings=settings))
    java, released, *current = ensemble.servers.values()
    released.program = released_program()
    checked = {2, 3, 4, 5}
    for server in current:
        server.launch()
    ensemble.wait_all_serving(PATIENCE)
    java.start(PATIENCE)
    released.start(PATIENCE)
    with Writer(current) as writer:
        eventually(lambda: assert_healthy(current[0], 2, checked), PATIENCE)
        offsets = {server: len(server.log_text()) for server in ensemble.servers.values()}
        for server in current * 4:
            assert_healthy(server, 2, checked)
        logged = [line for server, offset in offsets.items() for line in server.log_text()[offset:].splitlines()]
    writer.verify()
    disturbance = re.compile(r"WARN|ERROR|LOOKING|election port|learner|connection request")
    assert [line for line in logged if disturbance.search(line) and not OVERLOAD.search(line)] == []


@pytest.mark.slow
def test_enabling_tls_and_sasl_by_rolling_restarts_raises_no_alarm(tmp_path):
    settings = Site(tmp_path).settings | sasl_settings(tmp_path) | STABLE
    ensemble = with_admin_servers(Ensemble("paddock", tmp_path, settings=settings)).start()
    steps = [{"portUnification": "true"}, {"sslQuorum": "true"}, {"portUnification": "false"}]
    steps += [{f"quorum.auth.{key}Sasl": "true"} for key in ("enable", "learnerRequire", "serverRequire")]
    for step in steps:
        for server in ensemble.servers.values():
            server.settings |= step
            server.restart()
            ensemble.wait_all_serving(PATIENCE)
            run_paddock("status", "--ensemble", "--config", server.config_path)
            eventually(lambda server=server: assert_healthy(server, 1, {1, 2, 3}), PATIENCE)
    assert not any(re.search("failover-check-failed|peer-rejected", server.log_text()) for server in ensemble.servers.values())
