"""Normal operation must cause no finding, and neither a persistent fault nor a client may flood or forge the output."""
import contextlib
import re
import socket
import struct
import time

import pytest
from testkit import eventually, wait_for, zk

from . import diagnosis, incidents
from .testbed import CLIENT, CLIENT_ERRORS, SETUP_SECONDS, Testbed, repeating

PORTS = (2181, 2281, 2888, 3888, 7000, 8080)
ALL_LISTENERS = {"admin.serverAddress": "0.0.0.0",
                 "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"}
HTTP_PROBES = (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", b"HEAD / HTTP/1.0\r\n\r\n", b"OPTIONS / HTTP/1.0\r\n\r\n")


def stays_clean(bed: Testbed) -> None:
    """Watches for twice the time that a finding needs to appear. The log reveals findings that have already ended."""
    try:
        for _ in range(4):
            time.sleep(5)
            diagnosis.assert_clean(bed)
        logged = {code for host in bed.hosts for line in host.warnings() for code in re.findall(r" \[([a-z-]+)\]$", line)}
        assert logged <= set(diagnosis.OVERLOAD if bed.busy else ()), f"the log has the findings {logged}"
    finally:
        diagnosis.report(bed)


@pytest.mark.long
def test_a_first_start_causes_no_finding(bed: Testbed) -> None:
    for host in bed.hosts:
        host.launch()
        time.sleep(2)
    bed.wait_serving(*bed.hosts)
    stays_clean(bed)


@pytest.mark.long
def test_a_rolling_restart_causes_no_finding(bed: Testbed) -> None:
    """Clients connect throughout, so a server rejects some of them while it stops or has no leader."""
    bed.start()
    with contextlib.ExitStack() as clients:
        for host in bed.hosts:
            clients.enter_context(repeating(lambda host=host: host.session().close()))
        for host in bed.hosts:
            host.stop(SETUP_SECONDS)
            time.sleep(3)
            host.launch()
            bed.wait_serving(*bed.hosts)
    stays_clean(bed)


@pytest.mark.long
def test_a_leadership_transfer_causes_no_finding(bed: Testbed) -> None:
    bed.start()
    for number, host in enumerate(bed.hosts, 171):
        done = host.paddock("transfer-leader", str(number))
        assert done.returncode == 0, done
        wait_for(host.leads, f"the leadership of {host.name}", bed.seconds)
        bed.wait_serving(*bed.hosts)
    stays_clean(bed)


@pytest.mark.long
def test_a_crashed_client_causes_no_finding(bed: Testbed) -> None:
    bed.start()
    client = bed.a.session(4000)
    client.create("/lock", flags=zk.EPHEMERAL)
    client.abandon()
    with bed.b.session() as other:
        wait_for(lambda: "lock" not in other.children("/"), "the session's expiry", bed.seconds, 1)
    stays_clean(bed)


@pytest.mark.long
def test_an_intended_loopback_port_causes_no_finding(bed: Testbed) -> None:
    """A plaintext port on loopback is intended beside a TLS port, and in an ensemble that has clients."""
    incidents.client_tls(bed)
    bed.start()
    bed.a.settings["clientPortAddress"] = "localhost"
    bed.a.relaunch()
    time.sleep(25)
    with bed.b.session() as client, repeating(lambda: client.children("/")):
        bed.a.settings["secureClientPort"] = None
        bed.a.relaunch()
        time.sleep(25)
        assert bed.a.paddock("status").returncode == 0
        assert "client-port-loopback" not in bed.a.log_text()


@pytest.mark.long
@pytest.mark.parametrize(("payloads", "tls"), [((b"",), False), (HTTP_PROBES, False), ((b"", HTTP_PROBES[0]), True)],
                         ids=["tcp", "http", "quorum_tls"])
def test_probes_cause_no_finding(bed: Testbed, payloads: tuple[bytes, ...], tls: bool) -> None:
    def probe() -> None:
        for address, payload in [((host.host, port), payload) for host in bed.hosts for port in PORTS for payload in payloads]:
            # HAProxy ends a probe with a reset, and Kubernetes with a normal close.
            for reset in (0, 1):
                with contextlib.suppress(OSError), socket.create_connection(address, 0.2) as connection:
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", reset, 0))
                    if payload:
                        connection.sendall(payload)
                        connection.recv(1024)

    bed.configure(ALL_LISTENERS)
    incidents.client_tls(bed)
    if tls:
        incidents.quorum_tls(bed)
    bed.start()
    with repeating(probe):
        stays_clean(bed)


@pytest.mark.long
@pytest.mark.parametrize("name", ["follower_killed", "quorum_tls_off", "too_many_connections"])
def test_the_warning_rate_is_limited(bed: Testbed, name: str) -> None:
    """In two minutes, a server must log each finding about twice, and little else."""
    incident = incidents.INCIDENTS[name]
    diagnosis.prepare(incident, bed)
    with incident.fault(bed):
        time.sleep(25)
        for host in bed.hosts:
            host.log_start = len(host.log_text())
        time.sleep(120)
        diagnosis.report(bed)
        diagnosis.named_cause(bed, incident.facts)
        for host in bed.hosts:
            if host.running():
                count = len(diagnosis.findings(bed, host))
                print(f"{host.name} logged {len(host.warnings())} warnings for {count} findings")
                assert count <= len(host.warnings()) <= 3 * max(count, 1)


@pytest.mark.long
def test_many_bad_connections_cause_few_findings(bed: Testbed) -> None:
    """Ten thousand addresses must cause no more findings than the first few hundred."""
    ahead = zk.buffer(struct.pack(">iqiq", 0, 1 << 40, 4000, 0) + zk.buffer(bytes(16)))
    payloads = (ahead, b"\x16\x03\x01\x02\x00", b"\x7f\xff\xff\xff", zk.buffer("short"))

    def connect(numbers: range) -> list[diagnosis.Finding]:
        for number in numbers:
            source = (f"127.1.{number // 250}.{number % 250 + 1}", 0)
            with socket.create_connection(("127.0.0.1", 2181), bed.seconds, source) as connection, contextlib.suppress(ConnectionError):
                connection.sendall(payloads[number % len(payloads)])
                connection.recv(1024)
        time.sleep(3)
        return diagnosis.findings(bed, bed.a)

    incidents.standalone(bed)
    # The server shares the test's network namespace, where every loopback address can be a client.
    bed.a.prefix.remove("--net")
    bed.a.host = "127.0.0.1"
    bed.start()
    few = connect(range(200))
    many = connect(range(200, 10_000))
    diagnosis.report(bed)
    assert 0 < len(many) <= len(few) <= len(payloads), (few, many)
    assert len(bed.a.warnings()) < 50, f"{len(bed.a.warnings())} warnings"


def test_client_text_is_escaped(bed: Testbed) -> None:
    text = "marker\nFORGED\x1b[2J\rFORGED\x9b"

    def send() -> None:
        with contextlib.suppress(*CLIENT_ERRORS), bed.a.session() as client:
            client.auth(text, text)
        incidents.wrong_password(bed, text)

    def status_with_text() -> str:
        status = bed.a.paddock("status")
        assert "marker" in status.stdout, f"no finding quotes the client: {status.stdout}"
        return status.stdout + status.stderr

    incidents.standalone(bed)
    incidents.sasl(bed)
    bed.start()
    with repeating(send):
        status = eventually(status_with_text, bed.seconds, 1)
        eventually(lambda: diagnosis.named_cause(bed, [CLIENT, "marker"]), bed.seconds, 1)
    print(status)
    for line in (status + bed.a.log_text()).split("\n"):
        assert line.isprintable() and not line.startswith("FORGED"), repr(line)
