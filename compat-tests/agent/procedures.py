"""Plays the manual's procedures as written, and with an administrator's slips, while `invariants` watches every host.

A run creates a pair by setup or adoption, and then replaces a host, adds one, upgrades the agents or removes them. Seeds 0 to 7 play these
combinations as written. Later seeds add a slip to each procedure. Slips affect Paddock's commands and the blocks that contain them.
"""
import dataclasses
import re
from collections.abc import Callable

from testkit import labelled_blocks, stage
from testkit.deployment.pages import blocks_of
from testkit.machines.mariadb import NEEDED, SHOP, Database
from testkit.machines.network import Network, wait

from .administrator import CA, PASSWORD, Administrator, append, restart, say, write_login, write_password
from .upkeep import replicate

SLIPS = ("wrong host", "swapped", "repeated", "interrupted", "stale password")
VERIFIED_TLS = f", MASTER_SSL = 1, MASTER_SSL_VERIFY_SERVER_CERT = 1, MASTER_SSL_CA = '{CA}'"
EVENT = "CREATE TABLE shop.beats (n INT); CREATE EVENT shop.beat ON SCHEDULE EVERY 1 SECOND DO INSERT INTO shop.beats VALUES (1)"
Action = Callable[[Database], object]


@dataclasses.dataclass
class Step:
    host: Database
    action: Action
    interrupted: Action | None = None


def setup_step(admin: Administrator, host: Database) -> Step:
    return Step(host, admin.setup, admin.interrupt_setup)


def play(admin: Administrator, steps: list[Step], slip: str | None, has_status: bool = True) -> None:
    """With `has_status`, the administrator may overlook that a step was not done, and relies on `status` to say so."""
    needs_command = slip in ("interrupted", "stale password") or admin.random.random() < 0.5
    at = admin.random.choice([index for index, step in enumerate(steps) if step.interrupted or not needs_command])
    step = steps[at]
    again = [] if has_status and admin.random.random() < 0.5 else [step]
    say(f"slip: {slip} at step {at}")
    if slip == "wrong host":
        steps[at:at + 1] = [Step(admin.other(step.host), step.action), *again]
    elif slip == "swapped":
        other = admin.random.choice([index for index in range(len(steps)) if index != at])
        steps[at] = steps[other]
        steps[other] = step
    elif slip == "repeated":
        steps.insert(admin.random.randint(at + 1, len(steps)), step)
    elif slip == "interrupted" and step.interrupted:
        steps[at:at + 1] = [Step(step.host, step.interrupted), *again]
    elif slip == "stale password":
        write = admin.random.choice([write_login, write_password])
        steps.insert(at, Step(step.host, lambda host: write(host, "outdated")))
    for step in steps:
        say(f"on {step.host.name}: {step.action.__name__}")
        step.action(step.host)
        admin.invariants.check()


def steps_of(admin: Administrator, blocks: list[tuple[str, str]]) -> list[Step]:
    """The manual's `setup` and `systemctl enable` commands, in order."""
    steps = []
    for names, block in blocks:
        for name in re.findall(r"db\d", names):
            for line in block.splitlines():
                if line == "paddock agent setup db":
                    steps.append(setup_step(admin, admin.host(name)))
                elif line == "systemctl enable --now paddock-agent":
                    steps.append(Step(admin.host(name), admin.start_agent))
    assert len(steps) == 4
    return steps


def adoption_blocks(heading: str) -> list[tuple[str, str]]:
    page = (stage.ROOT / "docs/agent/adoption.md").read_text()
    return labelled_blocks(page.split(f"\n## {heading}")[1].split("\n## ")[0], "# on ")


def paste_all(admin: Administrator, blocks: list[tuple[str, str]]) -> None:
    for names, block in blocks:
        for name in re.findall(r"db\d", names):
            admin.paste(admin.host(name), block.replace('recipe = "mysql"', f'recipe = "{admin.recipe}"'))


def set_up(admin: Administrator, slip: str | None) -> None:
    """The tutorial, from the moment when both databases start with its options. The application's data is older than the binary log."""
    hosts = [admin.install_host(number, "") for number in (1, 2)]
    blocks = blocks_of(admin.recipe)
    paste_all(admin, blocks[:2])
    with admin.invariants.outage():
        for host in hosts:
            append(host.config, f'tls_ca = "{CA}"\n')
            admin.start_database(host)
            admin.invariants.watch(host)
        admin.master.load(f"SET sql_log_bin = 0; {SHOP}; {EVENT}")
        play(admin, steps_of(admin, blocks), slip)
        admin.settle()


def running_pair(admin: Administrator, is_mutual: bool, needs_restart: bool = False) -> None:
    """Two writable servers that replicate by file position over verified TLS. The application writes to db2."""
    lines = "gtid-mode=OFF\n"
    if admin.recipe == "mariadb":
        lines = "log-bin\nsync-binlog=1\ngtid-strict-mode=1\n" + ("" if needs_restart else "log-slave-updates=1\n")
    db2, db1 = (admin.install_host(number, f"server-id={number}\n{lines}") for number in (2, 1))
    for host in admin.hosts:
        admin.start_database(host)
        host.sql("SET sql_log_bin = 0; CREATE USER repl IDENTIFIED BY 'repl' REQUIRE SSL; GRANT REPLICATION SLAVE ON *.* TO repl")
    options = VERIFIED_TLS + (", MASTER_USE_GTID = no" if admin.recipe == "mariadb" else "")
    replicate(db1, db2, options)
    if is_mutual:
        replicate(db2, db1, options)
    db2.sql(f"{SHOP}; {EVENT}")
    admin.invariants.watch(db2)
    paste_all(admin, adoption_blocks("Describe the pair")[:1])


def follow_adopt(admin: Administrator, host: Database) -> None:
    """Takes the steps that `adopt` prints for MariaDB before `setup`."""
    said = host.command("adopt", "db")
    say(said)
    for name, step in re.findall(r"\d\. on (.*?): (?!paddock|systemctl)(.*)", said):
        target = admin.other(admin.master) if "no application writes" in name else admin.host(name)
        if lines := re.search(r"add (.*?) to my.cnf", step):
            append(target.cnf, "\n".join(lines[1].split()) + "\n")
        statements = "".join(re.findall(r"(?:SET GLOBAL|STOP|START) [^;]*;", step))
        if "only if the application writes to it" in step and target is not admin.master:
            statements = ""
        if ", and restart it" in step:
            assert "log-slave-updates" in step, "A NEEDLESS RESTART"
            with admin.invariants.outage():
                restart(target)
                target.sql(statements or "DO 0")
        elif statements:
            target.sql(statements)


def prepare_pair(admin: Administrator) -> None:
    for host in admin.hosts:
        assert "will remain the master" not in host.command("adopt", "db"), "ADOPT NAMES ONE OF TWO WRITERS"
    if admin.recipe == "mysql":
        blocks = adoption_blocks("Turn on GTIDs")
        paste_all(admin, blocks[:1])
        admin.invariants.watch(admin.host("db1"))
        paste_all(admin, blocks[1:])
    else:
        for host in admin.random.sample(admin.hosts, 2):
            follow_adopt(admin, host)
        admin.invariants.watch(admin.host("db1"))
    assert "10.0.0.12:3306 accepts the writes, and will remain the master" in admin.host("db1").command("adopt", "db")


def adopt(admin: Administrator, slip: str | None) -> None:
    running_pair(admin, admin.flip("mutual replication"), admin.flip("MariaDB needs a restart"))
    prepare_pair(admin)
    blocks = adoption_blocks("Start the agents")
    play(admin, steps_of(admin, blocks), slip)
    if slip:
        admin.settle()
    paste_all(admin, blocks[2:])
    admin.settle()
    admin.master.sql("DROP USER repl")


def add_host(admin: Administrator, slip: str | None) -> None:
    """The new host has no TLS keys and starts writable."""
    old = list(admin.hosts)
    lines = re.sub(r".*read-only.*\n", "", NEEDED[admin.recipe])
    is_prepared = slip == "interrupted"
    new = admin.install_host(3, f"{lines}server-id=3\n", has_ca=is_prepared or admin.flip("the new host has the CA"))
    admin.start_database(new, "its-own" if slip != "stale password" and admin.flip("another administrator password") else PASSWORD)
    if is_prepared and admin.recipe == "mariadb":
        append(new.cnf, "read-only=1\n")
    config = admin.master.config.read_text().replace(admin.master.ip, new.ip).replace(str(admin.master.folder), str(new.folder))
    new.config.write_text(re.sub(r"tls_ca.*\n", "", config))
    write_password(new)
    admin.update_peers(new)
    admin.invariants.watch(new)
    steps = [Step(host, admin.update_peers) for host in old]
    play(admin, [*steps, setup_step(admin, admin.master), setup_step(admin, new), Step(new, admin.start_agent)], slip)
    admin.settle()
    switch(admin, new)


def replace_host(admin: Administrator, slip: str | None) -> None:
    lost = admin.other(admin.master)
    admin.stop_agent(lost)
    lost.kill_server()
    admin.hosts.remove(lost)
    add_host(admin, slip)


def switch(admin: Administrator, successor: Database) -> None:
    """Proves that the standby can take over, and that TLS also works in the other direction."""
    invariants = admin.invariants
    with invariants.outage():
        invariants.may_write.add(successor)
        say(successor.command("switch", "db", "--to", successor.name))
        invariants.master = successor
        invariants.may_write = {successor}
    admin.settle()


def upgrade(admin: Administrator, slip: str | None) -> None:
    admin.program = str(stage.paddock_binary())
    standby = admin.other(admin.master)
    steps = [Step(standby, admin.upgrade_agent), Step(admin.master, admin.upgrade_agent), setup_step(admin, admin.master)]
    play(admin, steps, slip)
    admin.settle()
    switch(admin, standby)


def remove_agents(admin: Administrator, slip: str | None) -> None:
    block = next(block for _, block in adoption_blocks("Remove the agent") if f"{admin.recipe} -e" in block)

    def release(host: Database) -> None:
        assert ("Repeat this on the master" in admin.paste(host, block)) == (host is not admin.master)

    def release_partly(host: Database) -> None:
        admin.paste(host, "&&".join(block.split("&&")[:admin.random.choice([3, 4])]))

    with admin.invariants.outage():
        play(admin, [Step(admin.master, release, release_partly), Step(admin.other(admin.master), admin.stop_agent)], slip, False)
    # Writes must continue after the last lease has expired.
    count = len(admin.invariants.rows)
    wait("more writes", lambda: admin.invariants.violations or len(admin.invariants.rows) > count + 50)
    admin.invariants.check_replicas(admin.hosts)


def run(network: Network, kind: str, seed_text: str, previous: str) -> None:
    seed = int(seed_text)
    admin = Administrator(network, kind, seed)
    first = (set_up, adopt)[seed % 2]
    second = (replace_host, add_host, upgrade, remove_agents)[seed // 2 % 4]
    slips = [SLIPS[(seed + shift) % len(SLIPS)] if seed >= 8 else None for shift in (0, 2)]
    # Lossless failover supports only two hosts.
    admin.is_lossless = second is not add_host
    if second is upgrade:
        admin.program = previous
        slips[0] = None
    for procedure, slip in zip((first, second), slips, strict=True):
        say(f"procedure: {procedure.__name__}, {slip or 'as written'}")
        procedure(admin, slip)


def missteps(network: Network, kind: str) -> None:
    """Mistakes that the seeded slips do not make, or make only by chance."""
    admin = Administrator(network, kind, 0)
    running_pair(admin, is_mutual=False)
    prepare_pair(admin)
    master, replica = admin.hosts
    for options in ([], ["--replace-data"]):
        assert f"replicates from {master.ip}:3306" in replica.command("setup", "db", *options, code=1)
    assert not any(admin.traces(replica))
    replica.sql("STOP REPLICA")
    assert "is not running" in replica.command("adopt", "db")
    admin.setup(master)
    assert "START REPLICA" in replica.command("setup", "db", code=1)
    replica.sql("START REPLICA")
    admin.setup(replica)
    # A failed repetition must not make the agent demote the master.
    write_password(master, "outdated")
    master.command("setup", "db", code=1)
    write_password(master)
    for host in admin.hosts:
        admin.start_agent(host)
    admin.settle()
    replace_host(admin, None)
    # The standby's agent outlives a master that was made writable by hand.
    standby = admin.other(admin.master)
    side = "source" if admin.recipe == "mysql" else "master"
    with admin.invariants.outage():
        standby.command("pause", "db")
        admin.stop_agent(admin.master)
        admin.master.load("SET sql_log_bin = 0; DROP DATABASE paddock_agent")
        admin.master.sql(f"SET GLOBAL rpl_semi_sync_{side}_enabled = OFF, GLOBAL read_only = OFF")
    standby.command("resume", "db")
    wait("the refusal", lambda: re.search("accepts writes without holding|beyond position", standby.log()) or admin.invariants.violations)
    admin.invariants.check_replicas(admin.hosts)
