"""Findings and `paddock top` explain slow service and failing requests, and stay silent about ordinary use that resembles them."""
import json
import os
import re
import signal
import subprocess
import time

import pytest
from testkit import HOST, Ensemble, Server, admin_settings, certificates, digest, free_port, run_paddock, stage, wait_for, zk

SECONDS = 120
DAY = 86400
EXISTS = 3
SLOW_DISK = """#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int file) {
    usleep(400000);
    return syscall(SYS_fdatasync, file);
}
"""


def findings(server, code):
    """Also checks that `status` exits with status 0."""
    return re.findall(rf"Finding: (.*) \[{code}\]", run_paddock("status", "--config", server.config_path).stdout)


def wait_finding(server, code, meanwhile=lambda: None):
    def question():
        meanwhile()
        return findings(server, code)

    (text,) = wait_for(question, f"the finding {code}", SECONDS, 0.5)
    return text


def top(server, *words):
    return run_paddock("top", "--config", server.config_path, "--seconds", "60", *words).stdout


def test_top_shows_errors_and_growth_by_path_and_client(tmp_path):
    def counts(measure, table):
        rows = json.loads(top(server, "--json", "--sort", measure))["tables"][table]
        return {row["key"]: round(row[measure] * 60) for row in rows}

    server = Server("paddock", tmp_path, admin_settings()).start()
    with zk.Client(HOST, server.port) as healthy, zk.Client(HOST, server.port) as faulty:
        faulty.auth("digest", b"shop:old")
        healthy.create("/private", acl=((31, "digest", digest("shop:new")),))
        faulty.create("/leak")
        leak = (zk.CREATE, zk.create_body("/leak/n", flags=zk.SEQUENTIAL))
        for _ in range(3):
            healthy.delete(healthy.create("/lock"))
            healthy.create("/member-", flags=zk.EPHEMERAL_SEQUENTIAL)
            faulty.delete(faulty.create("/leak/lock-", flags=zk.EPHEMERAL_SEQUENTIAL))
            with pytest.raises(zk.Refused):
                healthy.call(EXISTS, zk.buffer("/lock") + b"\0")
            with pytest.raises(zk.Refused):
                faulty.get_data("/private")
            with pytest.raises(zk.Refused):
                faulty.set_data("/private", b"")
            assert not faulty.multi([leak, leak])
            assert faulty.multi([leak, (zk.CREATE, zk.create_body("/leak")), leak])
    wait_for(lambda: "closeSession" in top(server, "--by", "operation"), "the last samples", SECONDS, 0.5)
    assert counts("errors", "error") == {"NO_AUTH(-102)": 6, "NODE_EXISTS(-110)": 3}
    assert counts("errors", "subtree") == {"/private": 6, "/leak": 3}
    assert counts("errors", "identity") == {"digest:shop": 9}
    assert counts("growth", "subtree") == {"/leak": 7, "/private": 1}
    assert counts("growth", "identity") == {"digest:shop": 7, f"ip:{HOST}": 1}
    assert re.search(r"ERRORS/S +GROWTH/S  ERROR\n.* 0\.10 +0  NO_AUTH", top(server, "--sort", "errors"))


def test_a_large_response_is_reported_only_if_its_client_disconnects(tmp_path):
    def list_and_disconnect(path):
        reader = zk.Client(HOST, server.port)
        reader.children(path)
        reader.abandon()

    server = Server("paddock", tmp_path, {"jute.maxbuffer": "4000000"}).start()
    with zk.Client(HOST, server.port) as client:
        for path, count in (("/fits", 1000), ("/accepted", 1100), ("/tokens", 1100)):
            client.create(path)
            assert not client.multi([(zk.CREATE, zk.create_body(f"{path}/{number:01000}")) for number in range(count)])
    for _ in range(3):
        list_and_disconnect("/fits")
        with zk.Client(HOST, server.port) as client:
            client.children("/accepted")
        dropped = zk.Client(HOST, server.port)
        dropped.children("/accepted")
        # The server closes the first connection when the session resumes on another.
        zk.Client(HOST, server.port, session=dropped.session).close()
        dropped.abandon()
    text = wait_finding(server, "response-too-large", lambda: list_and_disconnect("/tokens"))
    assert '1104420 bytes to getChildren "/tokens"' in text
    assert not re.search("/fits|/accepted", server.log_text())


def test_a_certificate_is_reported_when_its_renewal_is_overdue(tmp_path):
    def issue(name, age_days, remaining_days):
        return authority.issue(name, period=(time.time() - age_days * DAY, time.time() + remaining_days * DAY)).pem

    def config_output():
        server.config_path.write_text(server.config_text())
        return run_paddock("config", server.config_path).stderr

    stage.need("openssl")
    authority = certificates.Authority(tmp_path)
    store = tmp_path / "key.pem"
    trust = tmp_path / "trust.pem"
    trust.write_text(authority.pem.read_text() + issue("unused", 364, 1).with_suffix(".crt").read_text())
    stores = {"ssl.keyStore.location": store, "ssl.trustStore.location": trust}
    server = Server("paddock", tmp_path / "server", {"secureClientPort": free_port(), "secureClientPortAddress": HOST} | stores)
    for name, age_days, remaining_days in (("daily", 0.8, 0.2), ("decade", 3600, 15)):
        issue(name, age_days, remaining_days).rename(store)
        assert "expires" not in config_output()
    for name, age_days, remaining_days in (("stuck", 0.95, 0.05), ("yearly", 364, 1)):
        issue(name, age_days, remaining_days).rename(store)
        assert re.search(f"CN={name}.*key.pem expires at", config_output())
    server.start()
    assert "CN=yearly" in wait_finding(server, "certificate-expiring")
    issue("renewed", 0.01, 1).rename(store)
    wait_for(lambda: not findings(server, "certificate-expiring"), "the end of the finding", SECONDS, 0.5)


def test_differing_settings_are_named_until_a_reload_aligns_them(tmp_path):
    members = Ensemble("paddock", tmp_path, 4, {"syncLimit": "20"})
    odd, other, _, observer = members.servers.values()
    for server in members.servers.values():
        server.settings["server.4"] += ":observer"
    observer.settings["syncLimit"] = "40"
    odd.settings["syncLimit"] = "30"
    members.start()
    assert "server 1 differ from this server's: syncLimit is 30 there and 20 here. " in wait_finding(other, "settings-mismatch")
    odd.settings["syncLimit"] = "20"
    odd.config_path.write_text(odd.config_text())
    odd.process.send_signal(signal.SIGHUP)
    wait_for(lambda: not any(findings(server, "settings-mismatch") for server in (odd, other, observer)), "no finding", SECONDS, 0.5)


@pytest.mark.slow
def test_a_leader_with_a_lower_size_limit_does_not_blame_zookeeper(tmp_path):
    members = Ensemble("paddock", tmp_path)
    members.start()
    leader = members.servers[members.leader()]
    raised = members.servers[members.followers()[0]]
    raised.settings["jute.maxbuffer"] = "4000000"
    raised.restart()
    assert "jute.maxbuffer is 4000000 there and 1048575 here" in wait_finding(leader, "settings-mismatch")
    with pytest.raises((zk.Refused, zk.Closed)):
        zk.Client(HOST, raised.port).create("/large", bytes(1_500_000))
    wait_for(lambda: "exceeds this server's jute.maxbuffer" in leader.log_text(), "the warning", SECONDS)
    assert "known to be Paddock" not in leader.log_text()


@pytest.mark.slow
def test_only_a_tenant_that_waits_for_its_rate_is_reported(tmp_path):
    def write():
        for _ in range(5):
            limited.set_data("/limited", b"")
            ample.set_data("/ample", b"")

    settings = admin_settings()
    for name, rate in (("limited", 6), ("ample", 1000)):
        settings |= {f"paddock.tenant.{name}.match": f"/{name}", f"paddock.tenant.{name}.rate": rate}
    server = Server("paddock", tmp_path, settings).start()
    with zk.Client(HOST, server.port) as limited, zk.Client(HOST, server.port) as ample:
        limited.create("/limited")
        ample.create("/ample")
        assert "paddock.tenant.limited.rate=6" in wait_finding(server, "tenant-throttled", write)
        assert "paddock.tenant.limited.rate=6" in top(server)
    wait_for(lambda: not findings(server, "tenant-throttled"), "the end of the finding", SECONDS, 1)


@pytest.mark.slow
def test_fsyncs_below_the_warning_threshold_are_reported_if_they_stay_slow(tmp_path):
    stage.need("cc")
    library = tmp_path / "slow.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=SLOW_DISK, text=True, check=True)
    server = Server("paddock", tmp_path / "server", {"forceSync": "yes", "fsync.warningthresholdms": "3000"})
    server.prefix = ["env", f"LD_PRELOAD={library}"]
    server.start()
    with zk.Client(HOST, server.port) as client:
        assert "persistently slow" in wait_finding(server, "slow-fsync", lambda: client.set_data("/", b""))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["java", *(["released"] if os.environ.get("RELEASED") else [])])
def test_a_healthy_mixed_ensemble_has_no_finding_about_its_service(tmp_path, kind):
    members = Ensemble([kind, "paddock", "paddock"], tmp_path, settings={"initLimit": "40", "syncLimit": "20"})
    members.start()
    old, *new = members.servers.values()
    with members.client(1, 30000) as client:
        start = len(old.log_text())
        for _ in range(70):
            client.set_data("/", b"x")
            time.sleep(0.5)
    assert not re.search(r"(?m)^(?=.*(WARN|ERROR)).*(Election|election port|CnxManager)", old.log_text()[start:])
    for server in new:
        assert not re.search("settings-mismatch|follower-lagging|client-port-loopback", server.log_text())
