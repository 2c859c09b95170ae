"""The RPM: beside a package `zookeeper` in an empty root, and its life by docs/operating/install.md under systemd."""
import os
import pathlib
import re

from testkit import stage
from testkit.deployment.commands import run, succeeds, wait_for

from . import service
from .service import inside, step

WITH_RPM = stage.ROOT / "tools/with-rpm"
# What RHEL 7 has: its C++ library ends before the version that RocksDB needs.
SYSTEM = ("libc.so.6(GLIBC_2.17)(64bit)", "libstdc++.so.6()(64bit)", "libstdc++.so.6(GLIBCXX_3.4.19)(64bit)", "/bin/sh", "/bin/bash",
          "/usr/sbin/groupadd", "/usr/sbin/useradd")
ZOOKEEPER_FILES = ("/usr/lib/zookeeper/zookeeper.jar", "/usr/bin/zkCli.sh", "/usr/bin/zkServer.sh", "/etc/default/zookeeper")
# Of the keys in the units, those that the systemd of RHEL 7 reads.
KEYS_OF_219 = {
    "After", "CapabilityBoundingSet", "Description", "Documentation", "Environment", "EnvironmentFile", "ExecReload", "ExecStart",
    "ExecStopPost", "Group", "KillMode", "NoNewPrivileges", "OOMScoreAdjust", "OnFailure", "PrivateDevices", "PrivateTmp", "ProtectHome",
    "ProtectSystem", "Restart", "RestartPreventExitStatus", "RestartSec", "RestrictAddressFamilies", "StartLimitInterval",
    "SystemCallArchitectures", "SystemCallErrorNumber", "SystemCallFilter", "TimeoutStartSec", "TimeoutStopSec", "Type", "UMask", "User",
    "WantedBy", "Wants", "WatchdogSec", "WorkingDirectory", "Before", "ConditionPathExists", "RemainAfterExit", "SuccessExitStatus",
}
# The keys that it passes over: restrictions, and what the package's scripts make up for.
PASSED_OVER = (r"LockPersonality|MemoryDenyWriteExecute|Protect\w+|RemoveIPC|Restrict\w+"
               r"|ReadWritePaths|(State|Logs)Directory(Mode)?|RestartKillSignal")


def zookeeper_package(folder: pathlib.Path, program: pathlib.Path) -> pathlib.Path:
    """It stands for the rest of the system too, with the glibc of this machine unless the program is a portable one."""
    needed = set(re.findall(r"GLIBC_[\d.]+", run("objdump", "-p", program)))
    provides = " ".join([*SYSTEM, *(f"libc.so.6({version})(64bit)" for version in needed)])
    head = f"Name: zookeeper\nVersion: 3.5.9\nRelease: 1\nSummary: -\nLicense: -\nBuildArch: noarch\nProvides: {provides}\n%description\n"
    install = "".join(f'install -D -m 644 /dev/null "%{{buildroot}}{file}"\n' for file in ZOOKEEPER_FILES)
    (folder / "zookeeper.spec").write_text(f"{head}%install\n{install}%files\n" + "\n".join(ZOOKEEPER_FILES))
    run(WITH_RPM, "rpmbuild", "-bb", "-D", f"_topdir {folder}/rpmbuild", "-D", f"_dbpath {folder}/rpmbuild/db", folder / "zookeeper.spec")
    return next(folder.glob("rpmbuild/RPMS/noarch/*.rpm"))


def test_the_rpm_installs_beside_zookeeper(tmp_path: pathlib.Path) -> None:
    """Without the package's scripts, which need a system."""
    if os.geteuid() != 0:
        raise stage.Missing("rpm installs into another root as root only")
    program, root = stage.disk_store_binary(), tmp_path / "root"
    run(stage.ROOT / "packaging/build", program, tmp_path, "rpm")
    rpm = (WITH_RPM, "rpm", "--root", root, "--dbpath", "/db")
    run(*rpm, "-i", zookeeper_package(tmp_path, program))
    run(*rpm, "-i", "--noscripts", next(tmp_path.glob("paddock-*.rpm")))
    assert run(*rpm, "-q", "--provides", "--obsoletes", "--conflicts", "paddock").count("paddock") == 2
    assert "zookeeper" not in run(*rpm, "-q", "--provides", "--obsoletes", "--conflicts", "paddock")
    assert not [file for file in run(*rpm, "-ql", "paddock").splitlines() if "paddock" not in file]
    assert run(root / "usr/bin/paddock", "version", "--features", env={}) == "disk-store\n"
    units = list(root.glob("usr/lib/systemd/system/*.service"))
    assert len(units) == len(list(stage.ROOT.glob("packaging/*.service")))
    for unit in units:
        suits_systemd_219(unit.read_text())
    run(*rpm, "-e", "--noscripts", "paddock")
    assert not list(root.rglob("*paddock*"))
    assert all((root / file[1:]).exists() for file in ZOOKEEPER_FILES)


def suits_systemd_219(unit: str) -> None:
    first: dict[str, str] = {}
    for key, value in re.findall(r"^(\w+)=(.*)", unit, re.MULTILINE):
        first.setdefault(key, value)
        assert key in KEYS_OF_219 or re.fullmatch(PASSED_OVER, key), f"what does systemd 219 do without {key}?"
        assert not key.startswith("Exec") or value.lstrip("-").startswith("/"), f"{key}={value} has no absolute path"
        assert key != "SystemCallFilter" or value.startswith("~"), f"{key}={value} allows no call where the groups are unknown"
        assert value != "infinity", f"{key}={value} would mean the default"
    assert first["Type"] in ("simple", "notify", "oneshot") and first.get("ProtectSystem", "full") == "full", first


def main_pid(unit: str = "paddock") -> str:
    return str(inside(f"systemctl show -p MainPID {unit}").removeprefix("MainPID="))


def life(bare: pathlib.Path, folder: pathlib.Path, packages: pathlib.Path, program: pathlib.Path) -> None:
    run("cp", "-a", bare, folder)
    run("cp", "-r", packages, folder / "new")
    run(stage.ROOT / "packaging/build", program, folder / "old", "rpm", env={**os.environ, "REVISION": "0"})
    run("cp", zookeeper_package(folder / "old", program), folder / "zookeeper.rpm")
    service.start_systemd(folder)
    inside("rpm -i /zookeeper.rpm")
    assert "not started yet" in step("RPM", "/old")
    assert inside(f"stat -c %U /proc/{main_pid()}") == "paddock"
    assert inside("stat -c '%U %G %a' /etc/paddock/zoo.cfg /var/lib/paddock").splitlines() == ["root paddock 640", "paddock paddock 750"]
    assert "Mode: standalone" in inside("/usr/share/paddock/bin/zkServer.sh status")
    step("Change the configuration")
    hooks = "".join(f'{hook} = "echo {hook} >>/run/hooks"\n' for hook in ("promote", "demote", "fence"))
    (folder / "etc/paddock/agent.toml").write_text(f'servers = "127.0.0.1"\nsession_timeout = "30s"\n[role.job.hooks]\n{hooks}')
    inside("systemctl enable --now paddock-agent")
    wait_for("the role", lambda: "job active" in inside("systemctl status paddock-agent"))

    before = main_pid()
    step("Upgrade", "/new", number=1)
    assert main_pid() not in (before, "0") and inside("rpm -q --qf %{release} paddock") != "0"
    assert "yes" in inside("grep -q maxClientCnxns=200 /etc/paddock/zoo.cfg; paddock cli get /installed")
    wait_for("the agent's new program", lambda: inside(f"readlink /proc/{main_pid('paddock-agent')}/exe || true") == "/usr/bin/paddock")
    wait_for("the role", lambda: succeeds(*service.EXEC, "paddock", "agent", "may-serve", "job"))
    assert inside("cat /run/hooks").split() == ["demote", "promote"]
    inside("systemctl stop paddock-agent; echo paddock.store=disk >>/etc/paddock/zoo.cfg; systemctl restart paddock")
    assert "yes" in inside("ls /var/lib/paddock/paddock-store && paddock cli get /installed")

    step("Remove", number=2)
    assert main_pid() == "0"
    assert inside("find /usr /etc/systemd -name '*paddock*'") == ""
    inside("rpm -V zookeeper; rpm -i /new/paddock-*.rpm; cp /etc/paddock/zoo.cfg.rpmsave /etc/paddock/zoo.cfg; systemctl start paddock")
    assert "yes" in inside("paddock cli get /installed")
