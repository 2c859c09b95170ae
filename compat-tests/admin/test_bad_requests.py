"""Malformed, huge, slow and countless requests: each gets its answer or its end, and others are served."""
import contextlib
import select
import socket
import time

from testkit import wait_for, zk

from .rig import SECONDS, ask, peak_mib

UPLOAD = b"POST /commands/restore HTTP/1.1\r\nAuthorization: ip\r\n"


def status(link):
    return int(link.recv(12, socket.MSG_WAITALL)[9:])


def test_malformed_and_huge_requests_are_rejected(rig):
    server = rig.server()
    for sent, expected in (
        (bytes(range(256)), 400),
        (b"GET /%ff HTTP/1.1\r\n\r\n", 400),
        (b"GET /?" + b"a&" * 5000 + b" HTTP/1.1\r\n\r\n", 400),
        (b"GET / HTTP/1.1\r\nHost: evil.example\r\nHost: localhost\r\n\r\n", 400),
        (b"GET / HTTP/1.1\r\nA: " + b"a" * 100_000, 431),
        (b"GET / HTTP/1.1\r\n" + b"A: b\r\n" * 500, 431),
        (UPLOAD + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", 400),
        (UPLOAD + b"Content-Length: -1\r\n\r\n", 400),
        (UPLOAD + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", 400),
        (b"POST /commands/restore HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n" + bytes(500_000), 401),
    ):
        assert (sent[:70], status(rig.socket(server, sent))) == (sent[:70], expected)
    as_netcat = rig.socket(server, b"GET /commands/ruok HTTP/1.0\n\n")
    as_netcat.shutdown(socket.SHUT_WR)
    assert status(as_netcat) == 200


def test_slow_requests_time_out(rig):
    server = rig.server({"admin.idleTimeout": 2000})
    silent, stalled = rig.socket(server), rig.socket(server, UPLOAD + b"Content-Length: 9\r\n\r\nx")
    never_reads = rig.socket(server, b"GET /metrics HTTP/1.1\r\n\r\n" * 1000)
    dripping, deadline = rig.socket(server, b"GET / HTTP/1.1\r\nA: "), time.monotonic() + SECONDS
    for link in (dripping, never_reads):
        with contextlib.suppress(ConnectionError):
            while time.monotonic() < deadline:
                link.sendall(b"a")
                time.sleep(0.1)
            raise AssertionError("a connection is kept for ever")
    assert (silent.recv(1), status(stalled), list(server.data_dir.glob("version-2/*upload*"))) == (b"", 408, [])


def test_a_full_port_still_answers_probes(rig):
    server = rig.server({"admin.idleTimeout": 600_000})
    before, closed = peak_mib(server), select.poll()
    for _ in range(700):
        closed.register(rig.socket(server, b"GET / HTTP/1.1\r\nA: " + b"a" * 30_000), select.POLLIN)
    ask(server, "/health/ready").expect(200)
    rig.client(server).create("/served")
    wait_for(lambda: len(closed.poll(0)) == 701 - 512, "the end of the oldest connections", SECONDS)
    assert peak_mib(server) - before < 80, (before, peak_mib(server))


def test_unread_answers_are_bounded(rig):
    server = rig.server({"admin.idleTimeout": 600_000})
    client = rig.client(server, timeout_ms=40_000)
    for number in range(24):
        client.submit(zk.EXISTS, zk.buffer(f"/{number}" + "x" * 1_000_000) + b"\1")
        client.receive()
    links = [rig.socket(server, b"GET /commands/wchc HTTP/1.1\r\n\r\n") for _ in range(4)]
    assert sorted(map(status, links)) == [200, 200, 200, 503]
    ask(server, "monitor").expect(200)
    for link in links:
        link.close()
    wait_for(lambda: ask(server, "wchc").status == 200, "room", SECONDS)
