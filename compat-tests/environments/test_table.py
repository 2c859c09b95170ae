"""Starts each row of the table through ZooKeeper's zkServer.sh and through Paddock's, and compares the outcomes."""
import base64
import pathlib
import re
import shutil
import subprocess
from typing import NamedTuple

import pytest
from testkit import debian, deps, servers, stage

from . import rows
from .installation import REQUIRE, Installation, variables_of

# Debian replaces ZooKeeper's zkEnv.sh by a list of its own folders. This one reads the two files as the original does.
# The other rows run only with --long.
SAMPLE = ("SERVER_JVMFLAGS with pear's-tree", "JAVA_TOOL_OPTIONS with pear's-tree", "JVMFLAGS with a quoted space",
          "JVMFLAGS with a quoted switch", "@file with escapes", "java.env with +=", "java.env with source", "java.env with questions",
          "java.env with a false last line", "java.env with a failed pipeline", "java.env with exit", "java.env with CRLF")
assert set(SAMPLE) <= {row.name for row in rows.ALL}
ROWS = [pytest.param(row, id=row.name, marks=() if row.name in SAMPLE else pytest.mark.long) for row in rows.ALL]
ZK_ENV = """JAVA='{java}'
CLASSPATH='{classes}'
[ ! -f "$ZOOCFGDIR/zookeeper-env.sh" ] || . "$ZOOCFGDIR/zookeeper-env.sh"
ZOOCFG=$ZOOCFGDIR/zoo.cfg
[ ! -f "$ZOOCFGDIR/java.env" ] || . "$ZOOCFGDIR/java.env"
SERVER_JVMFLAGS="{flags} $SERVER_JVMFLAGS"
"""


class Settings(NamedTuple):
    demands_login: bool
    super_user: str


def genuine_script(folder, classes, flags=""):
    """ZooKeeper's zkServer.sh, with this class path."""
    stage.need("java")
    folder.mkdir()
    shutil.copy(debian.unpacked("zookeeper-scripts", "zookeeper") / "usr/share/zookeeper/bin/zkServer.sh", folder)
    (folder / "zkEnv.sh").write_text(ZK_ENV.format(java=shutil.which("java"), classes=classes, flags=" ".join([*deps.SMALL_JVM, flags])))
    return folder / "zkServer.sh"


def of_zookeeper(site, script):
    """The settings that reach the JVM; None if it does not start."""
    done = site.run("bash", script, "start-foreground", ZOOCFGDIR=str(site.conf), JMXDISABLE="true")
    lines = done.stdout.splitlines()[-2:]
    if done.returncode != 0 or len(lines) < 2:
        return None
    return Settings(lines[0] == "true", base64.b64decode(lines[1]).decode())


def super_user(site, **variables):
    return site.paddock("config", site.config, "superUser", **variables).stdout.removesuffix("\n")


def of_paddock(site):
    """The settings of the running server; None if it does not start."""
    process = site.start()
    if not process:
        return None
    settings = Settings(site.demands_login(), super_user(site, **variables_of(process)))
    process.kill()
    process.wait()
    return settings


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    """ZooKeeper's zkServer.sh, with a main class that only prints its settings."""
    stage.need("javac")
    folder = tmp_path_factory.mktemp("zookeeper")
    source = pathlib.Path(__file__).with_name("QuorumPeerMain.java")
    subprocess.run(["javac", *(f"-J{flag}" for flag in deps.SMALL_JVM), "-d", folder / "classes", source], check=True)
    return genuine_script(folder / "genuine", folder / "classes")


@pytest.mark.parametrize("row", ROWS)
def test_an_environment_has_its_expected_effect(row, script, server, tmp_path):
    site = Installation(tmp_path / "site", row.variables, row.files)
    zookeeper = of_zookeeper(site, script)
    paddock = of_paddock(site)
    found = f"ZooKeeper: {zookeeper}, Paddock: {paddock}\n{site.said()[-600:]}"
    if row.expected == rows.SAME:
        assert paddock == zookeeper, found
    elif row.expected == rows.REFUSED:
        assert zookeeper and not paddock, found
    else:
        assert paddock and paddock.demands_login and paddock != zookeeper, found
    checked = site.paddock("config", site.config)
    assert (checked.returncode == 0) == bool(paddock), f"config: {checked.stderr}"
    failed_lines = [set(re.findall(r"\S+: (?:warning: a command )?has failed", text)) for text in (site.said(), checked.stderr)]
    assert failed_lines[0] == failed_lines[1], failed_lines
    assert not paddock or super_user(site) == paddock.super_user, "config has other settings than the server"
    # Without the files and flags of the row, the ensemble and zoo.cfg are fit to move.
    verdict = site.paddock("migrate", "check", server.address, "--config", site.config)
    assert verdict.returncode == (0 if paddock and paddock == zookeeper else 1), f"migrate check: {verdict.stdout}{verdict.stderr}"


@pytest.mark.long
def test_a_real_zookeeper_server_agrees_with_the_mock(tmp_path):
    for number, (flags, demands_login) in enumerate(((f"-Da=it's {REQUIRE}", True), (REQUIRE.replace("true", '"true"'), False))):
        site = Installation(tmp_path / str(number), {"FLAGS": flags}, {"java.env": 'JVMFLAGS+=" $FLAGS"\n'})
        script = genuine_script(site.folder / "bin", f"{deps.java_server()}/*", "-Djava.security.auth.login.config=jaas.conf")
        assert site.start("bash", script, "start-foreground", ZOOCFGDIR=str(site.conf), JMXDISABLE="true"), site.said()
        assert site.demands_login() == demands_login
        (site.conf / "java.env").unlink()
        checked = site.paddock("migrate", "check", f"{servers.HOST}:{site.port}", "--config", site.config)
        assert ("stop  JVM flags: " in checked.stdout) == demands_login, checked
