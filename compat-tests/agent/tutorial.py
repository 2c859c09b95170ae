"""Runs the commands of a tutorial in docs/agent on five hosts. Each has its own folder for /etc, and the test stands in for systemctl."""
import re
import signal

from testkit import stage
from testkit.deployment.pages import blocks_of
from testkit.machines.mariadb import SHOP, Database
from testkit.machines.network import Host, active, send, wait


def localized(host: Host, script: str) -> str:
    """Adapts the paths in a block of the manual to the host's directory."""
    script = script.replace("/etc/", f"{host.folder}/etc/").replace("systemctl reload shop", "touch reloaded")
    if "\nrecipe =" in script:
        script = script.replace("\nrecipe =", f'\n{host.control()}password_file = "replication.password"\nrecipe =')
    return script.replace("\nservers =", '\ndir = "state"\nrun_dir = "/run/paddock-agent"\nservers =')


def execute(host, script):
    functions = f'paddock() {{ "{stage.paddock_binary()}" "$@"; }}; systemctl() {{ echo "systemctl $*"; }}\n'
    said = host.run("sh", "-ec", functions + localized(host, script))
    if "systemctl restart m" in said:
        lacking = host.command("setup", "db", code=1)
        lines = ["log-slave-updates=1"] if host.recipe == "mariadb" else ["plugin-load-add=mysql_clone.so"]
        # MySQL 9 has GTIDs on by default.
        if host.recipe == "mysql" and host.sql("SELECT @@gtid_mode") != "ON":
            lines.append("gtid-mode=ON")
        assert "add these lines" in lacking and all(f"\n{line}\n" in lacking for line in lines), lacking
        host.kill_server()
        host.start_server()
    if "systemctl enable --now paddock-agent" in said.splitlines():
        host.start_agent()
    print(f"{host.name}: {said}", flush=True)
    return said


def run(network, kind):
    network.start_ensemble()
    options = f"mysql/{kind.split('-')[0]}.conf.d"
    db1, db2 = [Database(network, number, f"!includedir {network.folder}/db{number}/etc/{options}\n", kind) for number in (1, 2)]
    webs = [Host(network, f"web{number}", 20 + number) for number in (1, 2, 3)]
    hosts = {host.name: host for host in (db1, db2, *webs)}
    for host in hosts.values():
        for folder in ("paddock", "shop", options):
            (host.folder / "etc" / folder).mkdir(parents=True)
        host.environment["PADDOCK_AGENT_CONFIG"] = str(host.folder / "etc/paddock/agent.toml")
    db1.start_server()
    db2.start_server()
    db1.sql(SHOP + "; CREATE EVENT shop.nightly ON SCHEDULE EVERY 1 DAY DO SET @done = 1")
    assert db1.insert(1)
    blocks = blocks_of(db1.recipe)

    def until(word):
        while True:
            names, script = blocks.pop(0)
            said = [execute(hosts[name], script) for name in re.findall(r"\w+\d", names)]
            if word in script:
                return said[-1]

    def all_use(master):
        active([master])
        for web in webs:
            file = web.folder / "etc/shop/db.env"
            wait(file, lambda file=file: file.exists() and file.read_text() == f"DB_HOST={master.ip}\n")
            wait("the web host is on", lambda web=web: web.get("/serve/web")[0] == 200)

    assert "by a physical copy" in until("agent setup")
    until("[[render]]")
    all_use(db1)
    assert "holder db1 (10.0.0.11:3306)" in until("agent status")
    until("agent switch")
    all_use(db2)
    assert db2.insert(2) and not db1.insert(3)
    wait("the event has moved", lambda: db2.sql("SELECT status FROM information_schema.events WHERE event_name = 'nightly'") == "ENABLED")
    wait("db1 is in step", db1.is_ready)
    with network.cut(db2):
        send(db2.processes(), signal.SIGKILL)
        all_use(db1)
        # MySQL 8.0 does not take its socket while the process that had it is a zombie.
        db2.server.wait()
        db2.start_server()
        db2.load("INSERT INTO shop.numbers VALUES (4)")
    # The new agent enforces the expired lease. The restarted database is read-only, so it must survive a slow response.
    db2.server.send_signal(signal.SIGSTOP)
    db2.start_agent()
    wait("a failed health check", lambda: db2.own().get("state") == "failed")
    db2.server.send_signal(signal.SIGCONT)
    assert db2.server.poll() is None, db2.log()
    db2.says("only this host has: ")
    until("agent rebuild")
    assert db1.insert(5) and not blocks
    wait("equal tables", lambda: db1.rows() == db2.rows() == {1, 2, 5})
    logs = db2.folder.glob("etc/paddock/state/db-before-rebuild-*/*bin*.0*")
    assert any(re.search(rb"VALUES \(4\)|numbers.*\x04\0{7}", log.read_bytes(), re.DOTALL) for log in logs)
    (db2.folder / "wrong.cnf").write_text("[client]\nuser=nobody\npassword=wrong\n")
    execute(db2, f"echo 'defaults_file = \"{db2.folder}/wrong.cnf\"' >> /etc/paddock/agent.toml")
    db2.agent.send_signal(signal.SIGHUP)
    db2.says("password into defaults_file")
    assert db2.server.poll() is None
