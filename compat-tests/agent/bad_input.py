"""Wrong configurations, znodes written by hand, and hooks that misbehave."""
import contextlib
import json
import signal
import socket

from testkit.machines.application import resolve
from testkit.machines.network import Host, Network, active, sh, wait

from .hooks import NOTE, candidate, journal

MARIADB = '[role.db]\nrecipe = "mariadb"\naddress = "10.0.0.11:1"\npeers = ["10.0.0.12:1"]\n'
# They begin in line 5.
WRONG = {
    "colour = 1": ":5: colour: unknown key",
    "session_timeout = 6": ":5: session_timeout: expected a time",
    'session_timeout = "2s"': ":5: session_timeout: 2s is shorter than the ensemble allows",
    'name = "../x"': ":5: name: not a name",
    'writers = ["db1"]': ":5: writers: list one or more as SCHEME:ID",
    "site = a": ':5: site: text needs quotes, and only numbers, true and false have none; write site = "a"',
    "site = “a”": ":5: site: typographic quotes",
    '[role.a]\npath = "/x"\n[role.b]\npath = "/x"': ":8: role.b.path: role a uses /x",
    '[role.a.hooks]\npromote = "true"': ":5: role.a.hooks.demote: missing",
    '[role.a]\naddress = "$(id):1"': ":6: role.a.address: not an address",
    '[serve.a]\nneeds = "db"': ":6: serve.a.needs: expected a list",
    MARIADB + 'lossless = "yes"': ":9: role.db.lossless: expected true or false",
}


def configurations(network):
    network.start_ensemble(1)
    host = Host(network, "h1", 11)
    for text, message in WRONG.items():
        host.configure(text)
        for words in (["check", host.config], []):
            assert f"agent.toml{message}" in (said := host.command(*words, code=2)), said
    (host.folder / "own.sql").write_text(host.command("hooks", "mariadb"))
    host.configure(MARIADB + 'client = "absent-client"\nstatements = "own.sql"').start_agent().says("install it or correct its path")
    assert "another agent uses" in host.command(code=1)
    host.config.write_text(host.config.read_text().replace("/run/paddock-agent", "/run/other"))
    assert "free the port" in host.command(code=1)
    for request in (b"\0\xff" * 500, b"GET /" + b"a" * 200_000, b"GET /%ff HTTP/1.1\r\n\r\n"):
        with socket.create_connection((host.ip, 8123), 60) as link, contextlib.suppress(ConnectionError):
            link.sendall(request)
            assert link.recv(10) in (b"HTTP/1.1 4", b"")
    with contextlib.ExitStack() as idle:
        for _ in range(300):
            idle.enter_context(socket.create_connection((host.ip, 8123), 60))
        assert (host.get("/role/db/writable")[0], host.get("/serve/absent")[0]) == (503, 404)
    assert host.log().count("absent-client") == 1
    Host(network, "twin", 12).configure('name = "h1"').start_agent().says("a name of its own")


def addresses(network: Network) -> None:
    network.start_ensemble(1)
    host = Host(network, "h1", 11)
    for own, peer, key in (("0.0.0.0", "10.0.0.12", "address"), ("[::]", "db2", "address"), ("localhost", "10.0.0.12", "address"),
                           ("10.0.0.11", "127.0.0.1", "peers")):
        host.configure(f'[role.db]\naddress = "{own}:1"\npeers = ["{peer}:2"]')
        assert f"role.db.{key}: other hosts cannot connect to" in host.command("check", code=2)
    host.configure('[role.db]\naddress = "127.0.0.1:1"\npeers = ["127.0.0.1:2"]').command("check")
    assert "only behind NAT" in host.configure('[role.db]\naddress = "10.0.0.12:1"').command("check")
    # An address that comes up after the agent.
    host.configure('[dns]\nzone = "ha.test"\nlisten = "10.0.0.99:53"')
    host.config.write_text(host.config.read_text().replace("0.0.0.0:8123", "10.0.0.99:8123"))
    assert "does not have the address 10.0.0.99" in host.command("check")
    host.start_agent()
    wait("the problem", lambda: "does not have the address 10.0.0.99" in host.command("status"), pause=0.5)
    host.run("ip", "address", "add", "10.0.0.99", "dev", "eth0")
    sh("ip route add 10.0.0.99 dev h11")
    host.ip = "10.0.0.99"
    wait("no problem", lambda: host.state().get("problems") == [])
    assert resolve(host.ip, "h1.ha.test") == "10.0.0.11"


def znodes(network):
    network.start_ensemble(1)
    host = active([candidate(network, 1).start_agent()])
    path, good = "/paddock/roles/db/term", host.state()["roles"]["db"]["term"]
    wrong = {"not a JSON object": "text", "more than 65536 bytes": "x" * 100_000, "the field term": "{}"}
    for field, value in {"host": "../x", "address": "a';DO 1;'b:1", "site": "a\x1b[2J", "start": "$(id)", "timeout_ms": 0}.items():
        wrong[f"the field {field}"] = json.dumps({**good, field: value})
    for why, text in wrong.items():
        network.cli("set", path, text)
        host.says(f"{path}: {why}")
        assert not host.is_active() and host.get("/serve/web")[0] == 503
    assert f"unknown: {path}" in host.command("status")
    network.cli("delete", path)
    active([host])
    network.cli("setAcl", path, "world:anyone:ra")
    host.says("give credentials in auth_file")
    wait("off without rights", lambda: not host.is_active())
    network.cli("setAcl", path, "world:anyone:cdrwa")
    active([host])
    journal(network)
    owner = candidate(network, 2, 'root = "/private"\nauth_file = "auth"')
    (owner.folder / "auth").write_text("digest:agent:secret\n")
    owner.start_agent().says('"h2":{"address"')
    assert "auth_file" in candidate(network, 3, 'root = "/private"').command("pause", "db", code=1)


def bad_hooks(network):
    network.start_ensemble(1)
    failing = candidate(network, 1, promote=f"{NOTE}; sleep 1000 & yes | head -c 5000000; exit 7").start_agent()
    hanging = candidate(network, 2, role='hook_timeout = "3s"', promote=f"{NOTE}; sleep 1000 & sleep 1000").start_agent()
    failing.says("hook promote failed (exit status: 7)")
    hanging.says("hook promote did not finish within 3s")
    assert max(map(len, failing.log().splitlines())) < 66_000
    for host in (failing, hanging):
        assert host.end_agent(signal.SIGTERM) == 0
        wait("no process is left", lambda host=host: not host.processes())
    stuck = active([candidate(network, 3, promote=f"{NOTE}; touch on", demote="[ ! -e on ] || sleep 1000").start_agent()])
    with network.cut(stuck):
        active([candidate(network, 4).start_agent()])
    assert "h3 fence" in journal(network)


def last_resort(network):
    """Each host has a role of its own."""
    network.start_ensemble(1)
    fences = {"exit 1": "db\n", "sleep 1000": "db\n", "true": "", "rm /run/paddock-agent/db.lease; exit 1": "db\n"}
    role = "last_resort = 'echo $PADDOCK_ROLE >> on'"
    hosts = [candidate(network, number, f'root = "/{number}"\nsession_timeout = "12s"', role, promote="touch on", demote="[ ! -e on ]",
                       fence=fence).start_agent() for number, fence in enumerate(fences)]
    for host in hosts:
        active([host]).end_agent()
    wait("the guard ends after a good fence", lambda: not hosts[2].processes())
    wait("fence is repeated", lambda: hosts[0].log().count("MAY STILL BE ON") >= 4)
    wait("one run for each bad fence", lambda: [(host.folder / "on").read_text() for host in hosts] == list(fences.values()))
