"""Roles with hooks of their own, in an ensemble that is restored, wiped or replaced. No agent is restarted for that."""
import shutil
import signal
import time

from testkit import servers, stage
from testkit.machines.network import Host, Network, active, assert_terms_grow, wait

from .hooks import candidate, journal

REJOIN = '[ "$(cut -d" " -f1 position)" -le "$PADDOCK_TERM_START" ] || [ "$(cat source)" = "$PADDOCK_HOLDER" ] || { echo rows; exit 3; }'
HOOKS = {"position": "cat position", "rejoin": REJOIN, "follow": "echo $PADDOCK_HOLDER > source", "rebuild": "touch rebuilt"}


def pair(network: Network, top: str = "") -> list[Host]:
    roles = [f'peers = ["10.0.0.{13 - number}:1"]\nrebuild = "auto"' for number in (1, 2)]
    hosts = [candidate(network, number, top, role, **HOOKS) for number, role in enumerate(roles, 1)]
    for host in hosts:
        move(host, 1)
    return hosts


def move(host: Host, position: int) -> None:
    (host.folder / "new").write_text(f"{position} 0")
    (host.folder / "new").replace(host.folder / "position")


def restored(network: Network) -> None:
    """The old master was down during the whole later term, and comes back first."""
    network.start_ensemble(1, tick=500)
    old, new = hosts = [host.start_agent() for host in pair(network, 'session_timeout = "4s"')]
    active([old])
    wait("a standby", new.is_ready)
    backup = network.back_up(network.members[0])
    # Otherwise the old master could see the next term while it stops.
    new.agent.send_signal(signal.SIGSTOP)
    old.end_agent(signal.SIGTERM)
    new.agent.send_signal(signal.SIGCONT)
    move(active([new]), 5)
    new.end_agent()
    network.set_back(backup)
    old.start_agent().says("h2 may have newer data")
    assert "the ensemble had lost the record" in old.command("status")
    assert "in term 1002" in old.command("promote", "db", "--accept-loss")
    (new.folder / "source").write_text("")
    new.start_agent().says("may be the better copy")
    assert not (new.folder / "rebuilt").exists()
    journal(network)
    assert_terms_grow(hosts)


def wiped(network: Network) -> None:
    """A command that waits for a lock finds the new ensemble too."""
    network.start_ensemble(1, tick=500)
    hosts = [host.start_agent() for host in pair(network, 'session_timeout = "4s"')]
    web = Host(network, "web", 21).configure('[serve.web]\nneeds = ["db"]').start_agent()
    network.cli("create", "/lock")
    network.cli("create", "/lock/other-lock-0000000000")
    waiter = web.launch("lock", stage.paddock_binary(), "lock", "--server", network.members[0].address, "/lock", "--", "true")
    holder = active(hosts)
    wait("the queue", lambda: "paddock-" in network.cli("ls", "/lock"))
    network.set_back()
    wait("a new term", lambda: web.get("/serve/web")[0] == 200 and web.state()["roles"]["db"]["term"]["term"] > 1)
    assert holder.state()["roles"]["db"]["term"]["changes"][-1]["cause"] == "recovery" and waiter.wait(60) == 0
    journal(network)
    assert_terms_grow(hosts)


def recovered(network: Network) -> None:
    """Two members lose their disks, and the third has missed a switchover. Its record names the master that has the older data."""
    network.start_ensemble(tick=500)
    old, new = hosts = [host.start_agent() for host in pair(network)]
    active([old])
    wait("a standby", new.is_ready)
    stale, *others = network.members
    stale.kill()
    network.leader()
    new.command("switch", "db", "--to", new.name)
    move(active([new]), 5)
    term = new.state()["roles"]["db"]["term"]["term"]
    for member in others:
        member.kill()
        shutil.rmtree(member.data_dir / "version-2")
        member.remove_store()
    stale.launch()
    wait("the stale member", lambda: stale.log_text().count("joining the ensemble") == 2)
    for member in others:
        member.launch()
    wait("a new term", lambda: new.is_active() and new.state()["roles"]["db"]["term"]["term"] > term)
    assert "ending all sessions" in stale.log_text()
    journal(network)
    assert_terms_grow(hosts)


def replaced(network: Network) -> None:
    """The standby moves to another ensemble while the master goes on in the old one."""
    network.start_ensemble(1)
    hosts = [host.start_agent() for host in pair(network)]
    master = active(hosts)
    standby = hosts[1 - hosts.index(master)]
    wait("a standby", standby.is_ready)
    settings = {"clientPortAddress": network.members[0].host, "clientPort": 2182}
    other = servers.Server("paddock", network.folder / "other", settings)
    other.prefix = network.members[0].prefix
    other.start()

    def move_over(host: Host) -> None:
        host.config.write_text(host.config.read_text().replace(":2181", ":2182"))
        host.agent.send_signal(signal.SIGHUP)

    move_over(standby)
    standby.says(f"{master.name} may have newer data")
    time.sleep(9)
    assert not standby.is_active()
    move_over(master)
    wait("a term in the new ensemble", lambda: "holder h" in standby.command("status"), pause=1)
    active(hosts)
    journal(network)
    assert_terms_grow(hosts)


def beside_released(network: Network, program: str) -> None:
    """A released agent and this one succeed each other. After a restore the released one must not stay master with old data."""
    network.start_ensemble(1)
    old, new = pair(network)
    assert active([old.start_agent(program), new.start_agent()]) is old
    for target in (new, old):
        new.command("switch", "db", "--to", target.name)
    backup = network.back_up(network.members[0])
    new.command("switch", "db", "--to", new.name)
    move(new, 5)
    wait("the new position", lambda: new.state()["roles"]["db"]["term"]["position"] == "5")
    network.set_back(backup)
    wait("a new term", lambda: new.is_active() and new.state()["roles"]["db"]["term"]["term"] > 4)
    # An upgrade in the middle of a term.
    move(old, 5)
    new.command("switch", "db", "--to", old.name)
    before = journal(network)
    old.end_agent(signal.SIGUSR2)
    active([old.start_agent()])
    assert journal(network) == before
    assert_terms_grow([old, new])
