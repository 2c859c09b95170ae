"""The life of the Debian package by the commands of docs/operating/install.md, in a minimal Debian that runs systemd."""
import os

from testkit.deployment.commands import attempt, manual, run, succeeds, wait_for

EXEC = ("podman", "exec", "debian")


def inside(command, code=0):
    return run(*EXEC, "sh", "-ec", command, code=code).strip()


def step(heading, folder="/", number=0):
    return run("podman", "exec", "-w", folder, "debian", *manual("install", heading, number))


def unit(name):
    return inside(f"systemctl show --value -p {name} paddock")


def boot(bare, folder, clone, previous):
    run("cp", "-a", bare, folder)
    run("cp", "-r", clone / "target/packages", folder / "new")
    run(clone / "packaging/build", previous, folder / "old", "deb", env={**os.environ, "REVISION": "0"})
    start_systemd(folder)


def start_systemd(folder):
    # Without SYS_ADMIN systemd leaves out the unit's restrictions of the file system.
    run("podman", "run", "-d", "--name", "debian", "--network", "none", "--systemd", "always", "--cap-add", "SYS_ADMIN",
        "--rootfs", folder, "/lib/systemd/systemd")
    wait_for("systemd", lambda: attempt(*EXEC, "systemctl", "is-system-running")[1].strip() in ("running", "degraded"))


def life(bare, folder, clone, previous):
    boot(bare, folder, clone, previous)
    assert "[zookeeper]" in step("Tarball", "/new")
    assert "not started yet" in step("Debian package", "/old")
    assert inside("systemd-analyze verify --man=no paddock.service") == ""
    print("      ", inside("systemd-analyze security --threshold=20 paddock.service").splitlines()[-1])
    assert inside(f"stat -c %U /proc/{unit('MainPID')}") == "paddock"
    assert "Mode: standalone" in inside("/usr/share/paddock/bin/zkServer.sh status")
    step("Change the configuration")
    failures()
    other_directory()
    agent()

    before = unit("MainPID")
    step("Upgrade", "/new")
    assert unit("MainPID") not in (before, "0") and not inside("dpkg-query -W paddock").endswith("-0")
    assert "yes" in inside("grep -q maxClientCnxns=200 /etc/paddock/zoo.cfg; zkCli.sh get /installed")

    inside("echo paddock.store=disk >> /etc/paddock/zoo.cfg; systemctl restart paddock")
    assert "yes" in inside("ls /var/lib/paddock/paddock-store && zkCli.sh get /installed")

    step("Remove")
    assert unit("MainPID") == "0" and not (folder / "usr/bin/paddock").exists()
    inside("dpkg -i /new/*.deb; systemctl start paddock")
    assert "yes" in inside("zkCli.sh get /installed")
    step("Remove", number=1)
    left = inside("find /etc /usr /var/lib /var/log -name '*paddock*'")
    assert left == "/etc/systemd/system/paddock.service.d", left
    assert (folder / "srv/paddock/version-2").exists()


def agent():
    def hooks():
        return inside("cat /run/hooks").split()

    lines = "".join(f'{hook} = "echo {hook} >>/run/hooks"\n' for hook in ("promote", "demote", "fence"))
    inside(f"""echo 'servers = "127.0.0.1"\nsession_timeout = "12s"\n[role.job.hooks]\n{lines}' >/etc/paddock/agent.toml""")
    assert inside("systemd-analyze verify --man=no paddock-agent.service paddock-agent-fence.service paddock-agent-boot.service") == ""
    inside("systemctl enable --now paddock-agent")
    assert inside("systemctl show --value -p StartLimitIntervalUSec paddock-agent") == "0"
    wait_for("the role", lambda: "job active" in inside("systemctl status paddock-agent"))
    inside("systemctl restart paddock-agent; systemctl reload paddock-agent; sleep 10; paddock agent may-serve job")
    assert hooks() == ["demote", "promote"]
    # Agent and guard die, and the agent cannot start again.
    inside("sed -i '1i wrong = 1' /etc/paddock/agent.toml; systemctl kill -s KILL paddock-agent")
    wait_for("the fence", lambda: hooks()[-1] == "fence")


def failures():
    inside(f"kill -KILL {unit('MainPID')}")
    wait_for("the restart", lambda: unit("NRestarts") == "1" and succeeds(*EXEC, "paddock", "status"))
    inside("echo tickTime=soon >>/etc/paddock/zoo.cfg")
    inside("systemctl reload paddock", code=1)
    assert unit("ActiveState") == "active"
    inside("systemctl restart paddock", code=1)
    assert (unit("ActiveState"), unit("ExecMainStatus")) == ("failed", "2")
    inside("sed -i /soon/d /etc/paddock/zoo.cfg; systemctl reset-failed paddock")


def other_directory():
    inside("install -d -o paddock /srv/paddock; sed s,/var/lib,/srv, /etc/paddock/zoo.cfg >/srv/paddock/zoo.cfg")
    inside("echo ZOOCFG=/srv/paddock/zoo.cfg >>/etc/default/paddock")
    inside("systemctl start paddock", code=1)
    wait_for("the message", lambda: "Read-only file system" in inside("journalctl -u paddock"))
    step("Other directories")
    inside("systemctl restart paddock; sed -i /srv/d /etc/default/paddock; systemctl restart paddock; systemctl reset-failed paddock")
