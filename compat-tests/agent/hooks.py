"""Roles with hooks of their own. Each hook appends a line to one journal, whose order shows who was on when."""
import json
import signal
import socket
import time

from testkit.machines.network import Host, active, send, wait

NOTE = 'echo "$PADDOCK_NAME $PADDOCK_HOOK $PADDOCK_TOKEN" >> ../journal'


def candidate(network, number, top="", role="", **hooks):
    host = Host(network, f"h{number}", 10 + number)
    lines = "".join(f"{name} = {json.dumps(line)}\n" for name, line in {"promote": NOTE, "demote": NOTE, "fence": NOTE, **hooks}.items())
    return host.configure(f'{top}\n[serve.web]\nneeds = ["db"]\n[role.db]\naddress = "{host.ip}:1"\n{role}\n[role.db.hooks]\n{lines}')


def journal(network):
    """Its text, after checking that no two hosts were on, and that each new holder had a larger token."""
    text, on, last = (network.folder / "journal").read_text(), set(), (None, 0)
    for name, hook, *token in map(str.split, text.splitlines()):
        on.discard(name)
        if hook == "promote":
            assert not on and ((name, int(token[0])) == last or int(token[0]) > last[1]), text
            on, last = {name}, (name, int(token[0]))
    return text


def others(hosts, one):
    return [host for host in hosts if host is not one]


def failover(network):
    network.start_ensemble()
    hosts = [candidate(network, number).start_agent() for number in (1, 2, 3)]
    first = active(hosts)
    wait("may-serve", lambda: first.command("may-serve", "web", code=None) == "")
    # Together with a member, which may go on answering pings.
    with network.cut(first, network.members[0].machine):
        second = active(others(hosts, first))
        status, body = first.get("/serve/web")
        assert status == 503 and json.loads(body)["cut_off_since_ms"]
        first.command("may-serve", "web", code=1)
    second.agent.send_signal(signal.SIGSTOP)
    third = active(others(hosts, second))
    assert f"{second.name} fence" in journal(network)
    second.command("may-serve", "db", code=1)
    with socket.create_connection((second.ip, 8123)) as waiting:
        waiting.sendall(b"GET /role/db/writable HTTP/1.0\r\n\r\n")
        second.agent.send_signal(signal.SIGCONT)
        assert b" 503 " in waiting.recv(100)
    # The worst case: the role is free just after a proof, and the holder does not learn of it.
    third.end_agent()
    network.cli("delete", "/paddock/roles/db/holder")
    active(others(hosts, third))
    assert f"{third.name} fence" in journal(network)


def restart(network):
    """With a long session, so that no load can end a lease."""
    network.start_ensemble(1)
    first, second = hosts = [candidate(network, number, 'session_timeout = "20s"') for number in (1, 2)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"/proc/{second.anchor.pid}/root/run/notify")
        systemd.settimeout(60)
        second.environment["NOTIFY_SOCKET"] = "/run/notify"
        first.start_agent()
        with network.cut(second):
            second.start_agent()
            assert systemd.recv(4096).startswith(b"WATCHDOG=1\nSTATUS=starting")
            wait("ready without a quorum", lambda: systemd.recv(4096).startswith(b"READY=1"))
            assert second.get("/serve/web")[0] == 503
    assert active(hosts) is first
    before = journal(network)
    for sign in (signal.SIGUSR2, signal.SIGKILL):
        first.end_agent(sign)
        active([first.start_agent()])
    good = first.config.read_text()
    for bad, why in [("colour = 1\n" + good, "agent.toml:1: colour: unknown key"), (good.replace("20s", "1s"), "1s is shorter")]:
        first.config.write_text(bad)
        first.agent.send_signal(signal.SIGHUP)
        wait(why, lambda why=why: why in first.command("status"))
    first.config.write_text(good + "[serve.more]\n")
    first.agent.send_signal(signal.SIGHUP)
    wait("the new configuration", lambda: first.get("/serve/more")[0] == 200)
    wait("the old guards end", lambda: len(first.processes()) == 2)
    send(guard := set(first.processes()) - {first.agent.pid}, signal.SIGKILL)
    wait("a new guard", lambda: len(set(first.processes()) - guard) == 2)
    first.command("fence")
    assert first.is_active() and journal(network) == before
    second.command("pause", "db")
    second.says("the role is paused")
    assert "paused" in second.command("switch", "db", code=1)
    assert first.end_agent(signal.SIGTERM) == 0
    wait("a released role", lambda: json.loads(second.command("status", "--json"))["roles"]["db"]["term"]["released"])
    time.sleep(1)
    assert json.loads(second.command("status", "--json"))["roles"]["db"]["term"]["released"] and not second.is_active()
    second.command("resume", "db")
    active([second])
    assert "fence" not in journal(network)


def data(network):
    network.start_ensemble(1)
    rejoin = '[ "$(cut -d" " -f1 position)" -le "$PADDOCK_TERM_START" ] || { echo rows 8 and 9; exit 3; }'
    hooks = {"position": "cat position", "rejoin": rejoin, "rebuild": "echo 7 0 > position", "follow": "echo $PADDOCK_HOLDER_HOST >source"}
    first, second = [candidate(network, number, **hooks) for number in (1, 2)]
    (first.folder / "position").write_text("9")
    (second.folder / "position").write_text("7 60")
    active([first.start_agent()])
    second.start_agent().says("lags more than max_lag")
    assert second.get("/role/db/readable")[0] == 503 and (second.folder / "source").read_text().strip() == first.ip
    assert "max_lag" in second.command("switch", "db", "--wait", "1s", code=1)
    # What systemd does when the agent and its guard are gone.
    send(first.processes(), signal.SIGKILL)
    good = first.config.read_text()
    first.config.write_text(good + "broken")
    first.command("fence")
    first.config.write_text(good)
    assert "h1 fence" in journal(network)
    wait("a free role", lambda: "no holder" in second.command("status"), pause=1)
    time.sleep(5)
    assert not second.is_active() and "max_lag" in second.command("status")
    second.command("promote", "db", "--accept-loss")
    first.start_agent().says("only this host has: (see the agent's log")
    assert "rows 8 and 9" in first.log()
    assert "another host" in second.command("rebuild", "db", code=1)
    first.config.write_text(first.config.read_text().replace("[role.db]", '[role.db]\nrebuild = "auto"'))
    first.agent.send_signal(signal.SIGHUP)
    wait("a rebuilt standby", lambda: first.is_ready() and first.get("/role/db/readable")[0] == 200)
    for command in ("check", "status"):
        assert "no standby replaces a lost holder automatically" in first.command(command)
    journal(network)


def sites(network):
    network.start_ensemble(1)
    far, near = [candidate(network, number, f'site = "{site}"', 'prefer = "a"') for number, site in ((1, "b"), (2, "a"))]
    web = Host(network, "web", 21).configure('site = "a"\nproof = "write"\n[serve.web]\nneeds = ["db"]\nsame_site = true').start_agent()
    near.start_agent().says("standby")
    assert active([far.start_agent(), near]) is near
    wait("on in the active site", lambda: web.get("/serve/web")[0] == 200)
    web.command("switch", "db", "--to", "h1")
    web.says("active in another site")
    time.sleep(9)
    assert active([far, near]) is far
    far.config.write_text(far.config.read_text().replace("prefer", "failback = true\nprefer"))
    far.agent.send_signal(signal.SIGHUP)
    active([near])
    journal(network)


def elections(network, rounds):
    """Kills the leader in three rounds of four, else a follower."""
    network.start_ensemble()
    holder = active([candidate(network, number).start_agent() for number in (1, 2)])
    before = journal(network)
    for number in range(int(rounds)):
        member = network.leader() if number % 4 else others(network.members, network.leader())[0]
        member.kill()
        killed = time.time() * 1000
        wait("a proof", lambda killed=killed: holder.state()["last_heard_ms"] > killed)
        member.start()
        time.sleep(number % 10 / 10)
        assert journal(network) == before, f"a demotion in round {number}"
