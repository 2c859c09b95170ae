"""The agent's name server, asked by dnspython, directly and through Debian's PowerDNS."""
import contextlib
import json
import os
import random
import signal
import socket
import tempfile

import dns.exception
import dns.flags
import dns.message
import dns.query
from testkit import HOST, debian, servers

from .scene import PADDOCK, SECONDS, Link, blocks, end, packages, wait_for

ZONE = "ha.example.org."
SERVFAIL = ["SERVFAIL"]


def question(name, kind="A", **options):
    return dns.message.make_query(name if name.endswith(".") else f"{name}.{ZONE}", kind, **options)


def summary(response):
    return sorted(str(record) for records in response.answer for record in records) or [response.rcode().name]


def wait_answer(port, name, kind, expected):
    def is_there():
        with contextlib.suppress(OSError, EOFError, dns.exception.Timeout):
            return all(summary(ask(question(name, kind), HOST, 2, port)) == expected for ask in (dns.query.tcp, dns.query.udp))
    wait_for(is_there, f"{expected} for {name} {kind} on port {port}")


def table(port):
    return blocks("docs/agent/dns.md", "toml")[0].replace("8153", str(port))


def start_powerdns(scene, agent_port, version):
    root = packages()
    # The path of its control socket must be short.
    port, folder = servers.free_port(), scene.enter_context(tempfile.TemporaryDirectory())
    with open(f"{folder}/pdns.conf", "w") as config:
        config.write(blocks("docs/agent/dns.md", "ini")[0].replace("/usr/bin/paddock", PADDOCK).replace("8153", str(agent_port)))
        config.write(f"security-poll-suffix=\nlocal-address={HOST}\nlocal-port={port}\nsocket-dir={folder}\ndisable-syslog=yes\n"
                     f"module-dir={next(root.glob('usr/lib/*/pdns'))}\npipe-abi-version={version}\n")
    scene.start(root / "usr/sbin/pdns_server", f"--config-dir={folder}", env=debian.environment(root))
    return port


def test_names_follow_the_holder_also_through_powerdns(scene):
    port, link = servers.free_port(), Link(scene.server.port)
    agent = scene.agent("ns", 'addresses = ["127.0.0.21", "::1"]\n[serve.web]\nneeds = ["db"]\n' + table(port), link.address)
    first = scene.agent("db1", '[role.db]\naddress = "127.0.0.11:3306"\n[role.mail]\naddress = "ns.ha.example.org:25"')
    ports = [port, start_powerdns(scene, port, 1), start_powerdns(scene, port, 3)]

    def expect(name, kind, *expected):
        for asked in ports:
            wait_answer(asked, name, kind, list(expected))

    expect("Db.hA.example.ORG.", "A", "127.0.0.11")
    expect("db", "AAAA", "NOERROR")
    expect("_db._tcp", "SRV", f"0 0 3306 db.{ZONE}")
    expect("mail", "CNAME", f"ns.{ZONE}")
    expect("web", "A", "127.0.0.21")
    expect("ns", "AAAA", "::1")
    expect(ZONE, "NS", f"ns.{ZONE}")
    expect("nobody", "A", "NXDOMAIN")
    expect("example.org.", "A", "REFUSED")
    expect("_tcp", "A", "NOERROR")
    end(first)
    for name, kind in (("db", "A"), ("web", "A"), ("_db._tcp", "SRV")):
        expect(name, kind, "NOERROR")
    scene.agent("db2", '[role.db]\naddress = "[::1]:3307"')
    expect("db", "AAAA", "::1")
    link.tell("freeze")
    expect("db", "AAAA", *SERVFAIL)
    expect("nobody", "A", *SERVFAIL)
    link.tell("heal")
    expect("db", "SRV", f"0 0 3307 db.{ZONE}")
    agent.kill()
    wait_answer(ports[1], "db", "AAAA", SERVFAIL)


def test_a_woken_agent_gives_no_old_answer(scene):
    port, link = servers.free_port(), Link(scene.server.port)
    agent = scene.agent("ns", table(port), link.address)
    wait_answer(port, "ns", "A", [HOST])
    agent.send_signal(signal.SIGSTOP)
    link.tell("freeze")
    wait_for(lambda: not scene.zk.exists("/paddock/hosts/ns"), "the end of the session")
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(SECONDS)
        udp.sendto(question("ns").to_wire(), (HOST, port))
        agent.send_signal(signal.SIGCONT)
        assert summary(dns.message.from_wire(udp.recv(4096))) == SERVFAIL


def test_bad_queries_and_znodes_get_an_error_or_nothing(scene):
    port, addresses = servers.free_port(), sorted(f"127.0.1.{number}" for number in range(40))
    agent = scene.agent("ns", f'session_timeout = "30s"\naddresses = {json.dumps(addresses)}\n' + table(port))
    wait_answer(port, "ns", "AAAA", ["NOERROR"])
    assert dns.query.udp(question("ns", payload=4096), HOST, SECONDS, port).flags & dns.flags.TC
    for path, name in (("/paddock/roles/db/term", "db"), ("/paddock/hosts/odd", "odd")):
        scene.put(path, '{"host": "../x", "addresses": ["$(x)"]}')
        wait_answer(port, name, "A", SERVFAIL)
    plain, chance = question("ns", use_edns=0).to_wire(), random.Random(1)
    refusals = {plain[:20]: "FORMERR", plain[:4] + b"\xff" * 8: "FORMERR", plain[:12] + b"\xc0\x0c\0\1\0\1": "FORMERR",
                plain[:2] + b"\x28" + plain[3:]: "NOTIMP", question("ns", use_edns=1).to_wire(): "BADVERS",
                question(".", "ANY").to_wire(): "REFUSED", question(ZONE, "AXFR").to_wire(): "REFUSED"}
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(SECONDS)
        udp.connect((HOST, port))
        for query, code in refusals.items():
            # The first two get nothing: too short, and a response.
            for sent in (b"\0", plain[:2] + b"\x80" + plain[3:], query):
                udp.send(sent)
            answer = udp.recv(4096)
            assert len(answer) <= len(query) and summary(dns.message.from_wire(answer)) == [code], (code, answer)
        # Two questions, an update, and a class that includes IN. Each answer has an OPT record with the DO bit of the query.
        signed = question("ns", "AAAA", want_dnssec=True).to_wire()
        odd = {signed[:5] + b"\2" + signed[6:-11] + signed[12:]: "FORMERR", signed[:2] + b"\x28" + signed[3:]: "NOTIMP",
               signed[:-12] + b"\xff" + signed[-11:]: "NOERROR"}
        for query, code in odd.items():
            for is_set in (True, False):
                udp.send(query if is_set else query[:-4] + bytes(4))
                answer = dns.message.from_wire(udp.recv(4096))
                assert (summary(answer), answer.edns, bool(answer.ednsflags & dns.flags.DO)) == ([code], 0, is_set), answer
        for _ in range(3000):
            udp.send(plain[:12] + bytes(chance.randrange(256) if chance.random() < 0.05 else byte for byte in plain[12:]))
            assert len(udp.recv(4096)) <= 512
    for _ in range(120):
        scene.enter_context(socket.create_connection((HOST, port), SECONDS)).send(b"\0")
    assert summary(dns.query.tcp(question("ns"), HOST, SECONDS, port)) == addresses
    assert len(os.listdir(f"/proc/{agent.pid}/fd")) < 100
    said = scene.run(PADDOCK, "agent", "powerdns", ZONE, f"--dns={HOST}:{port}", text="HELO\t9\nHELO\t1\nQ\n" + "x" * 10**5 + "\nAXFR\t1\n")
    assert said == "FAIL\nOK\tPaddock\nFAIL\nFAIL\nFAIL\n", said
    scene.run(PADDOCK, "agent", "--config", scene.configure("second", table(port)), code=1, says="dns.listen")
    scene.configure("ns", table(scene.server.port))
    agent.send_signal(signal.SIGHUP)
    scene.wait_text(agent.log, "the old configuration stays")
    wait_answer(port, "ns", "AAAA", ["NOERROR"])
