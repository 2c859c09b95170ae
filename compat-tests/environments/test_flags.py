"""JVM flags, java.env and zookeeper-env.sh in the scripts, the image, `config` and `migrate check`."""
import os
import pathlib
import re
import shutil
import sys

import pytest
from testkit import certificates, servers, stage, wait_for

from .installation import REQUIRE, SCRIPTS, Installation


def test_a_password_keeps_its_backslash(tmp_path):
    password = r"Tq7\{vR2mX"
    authority = certificates.Authority(tmp_path)
    store = tmp_path / "store.p12"
    certificates.openssl("pkcs12", "-export", "-in", authority.issue("server").pem, "-passout", f"pass:{password}", "-out", store)
    site = Installation(tmp_path, {"SERVER_JVMFLAGS": f"-Dzookeeper.ssl.keyStore.password={password}"})
    with site.config.open("a") as file:
        file.write(f"secureClientPort={servers.free_port()}\nssl.keyStore.location={store}\nssl.trustStore.location={authority.pem}\n")
    done = site.paddock("config", site.config)
    assert done.returncode == 0 and "are a part of -Dzookeeper.ssl.keyStore.password" in done.stderr, done
    assert "vR2mX" not in done.stderr


def test_every_command_warns_of_a_java_agent(tmp_path):
    site = Installation(tmp_path, files={"java.env": "SERVER_JVMFLAGS+=' -javaagent:/opt/exporter.jar=7000:rules.yaml'\nJMXPORT=9010\n"})
    started = site.script("start")
    try:
        wait_for(site.serves, "the start")
        checked = site.paddock("migrate", "check", f"{servers.HOST}:{site.port}", "--config", site.config)
    finally:
        site.script("stop")
    log = next((tmp_path / "logs").iterdir()).read_text()
    for text in (started.stderr, log, site.paddock("config", site.config).stderr, checked.stdout):
        assert text.count("-javaagent:/opt/exporter.jar has no effect") == text.count("JMXPORT: has no effect") == 1, text


def test_migrate_check_reports_flags_that_only_the_running_jvm_has(tmp_path):
    site = Installation(tmp_path)
    assert site.start(), site.said()
    flags = [REQUIRE, "-Djute.maxbuffer=4194304", "-javaagent:/opt/exporter.jar=7000", "-Dzookeeper.log.dir=/var/log", "-Xmx256m"]
    # Only its command line counts.
    servers.launch([sys.executable, "-c", "import time; time.sleep(600)", *flags, servers.JAVA_MAIN, "zoo.cfg"], site.conf, site.log)

    def findings(**variables):
        text = site.paddock("migrate", "check", f"{servers.HOST}:{site.port}", "--config", site.config, **variables).stdout
        return re.findall(r"^(\w+) +JVM flags: ZooKeeper runs with ([^,;]+)", text, re.MULTILINE)

    assert findings() == [("warn", "-javaagent:/opt/exporter.jar"), ("warn", "-Djute.maxbuffer"), ("stop", REQUIRE.split("=")[0])]
    assert findings(JVMFLAGS=" ".join(flags)) == []
    # Under a cgroup memory limit, neither command warns.
    warnings = site.paddock("config", site.config, JVMFLAGS="-Xmx256m").stderr.count("paddock.memory=384MiB")
    for variables in ({}, {"JVMFLAGS": "-Xmx256m"}):
        checked = site.paddock("migrate", "check", f"{servers.HOST}:{site.port}", "--config", site.config, **variables)
        assert checked.stdout.count("paddock.memory=384MiB") == warnings, checked


def test_environment_files_are_read_once(tmp_path):
    text = f"echo read | tee -a {tmp_path}/count\numask 077\ncd /\nset -- other\nJVMFLAGS+=' {REQUIRE}'\n"
    site = Installation(tmp_path, files={"java.env": text})
    for count, command in enumerate(([stage.paddock_binary(), "server", "zoo.cfg"], []), 1):
        process = site.start(*command)
        assert process and site.demands_login(), site.said()
        assert "Umask:\t0077" in pathlib.Path(f"/proc/{process.pid}/status").read_text()
        assert (tmp_path / "count").read_text() == "read\n" * count
        process.terminate()
        assert process.wait() == 0
    assert site.paddock("config", "zoo.cfg", "clientPort").stdout == f"{site.port}\n"
    elsewhere = shutil.copy(site.config, tmp_path)
    assert site.paddock("config", elsewhere, "sessionRequireClientSASLAuth", ZOOCFGDIR=str(site.conf)).stdout == "true\n"
    (site.conf / "java.env").write_text("ZOO_DATADIR_AUTOCREATE_DISABLE=1\n")
    assert site.paddock("config", site.config, "datadir.autocreate").stdout == "false\n"


def test_a_failed_line_is_named_and_does_not_block_stop(tmp_path):
    site = Installation(tmp_path)
    site.script("start")
    try:
        wait_for(site.serves, "the start")
        (site.conf / "java.env").write_text("A=1\nsource ./missing\n")
        refused = site.script("restart")
        assert refused.returncode == 1 and "java.env:2: has failed" in refused.stderr, refused
        assert site.script("status").returncode == 0
    finally:
        assert site.script("stop").returncode == 0
    for text, remedy in (("\ufeffA=1\n", "byte order mark"), ("A=1\r\n\r\n", "Unix line ends"), ("exit\n", "exited the shell")):
        (site.conf / "java.env").write_text(text)
        refused = site.script("start")
        assert refused.returncode == 1 and remedy in refused.stderr, refused
    (site.conf / "java.env").write_text("false\n")
    assert "java.env:1: warning: a command has failed" in site.paddock("config", site.config).stderr


def test_without_bash_only_assignments_are_read(tmp_path):
    tools = tmp_path / "tools"
    tools.mkdir()
    for name in ("dirname", "readlink", "grep", "uname", "dash"):
        stage.need(name)
        (tools / name).symlink_to(shutil.which(name))
    site = Installation(tmp_path, {"PATH": str(tools)}, {"java.env": f"# SASL\n\nA='{REQUIRE}'\nexport JVMFLAGS=\"$JVMFLAGS ${{A}}\"\n"})
    command = ("dash", SCRIPTS / "zkServer.sh", "--config", site.conf, "start-foreground")
    process = site.start(*command)
    assert process and site.demands_login(), site.said()
    process.kill()
    process.wait()
    (site.conf / "java.env").write_text(f"JVMFLAGS+=' {REQUIRE}'\n")
    assert not site.start(*command) and "java.env: needs bash" in site.said(), site.said()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change the owner of a file")
def test_another_users_file_is_not_run(tmp_path):
    site = Installation(tmp_path, files={"java.env": "touch was-run\n"})
    os.chown(site.conf / "java.env", 4321, -1)
    done = site.paddock("config", site.config)
    assert done.returncode == 2 and "belongs to user 4321" in done.stderr and not (site.conf / "was-run").exists(), done
    (site.conf / "java.env").write_text('echo "run by $(id -u)"\n')
    done = site.paddock("config", site.config, ZOOCFGDIR=str(site.conf))
    assert done.returncode == 0 and "run by 4321" in done.stderr, done


def test_the_shell_reads_the_variables_of_a_client(tmp_path):
    client = 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="pear" password="ripe"; };\n'
    flag = "-Djava.security.auth.login.config=client.conf"
    site = Installation(tmp_path, files={"client.conf": client, "java.env": 'CLIENT_JVMFLAGS+=" $MORE"\n'})
    assert site.start(), site.said()
    command = (SCRIPTS / "zkCli.sh", "--config", site.conf, "-server", f"{servers.HOST}:{site.port}", "whoami")
    for variables in ({"MORE": f"-Da=it's {flag}"}, {"JAVA_TOOL_OPTIONS": flag}, {"MORE": f"'{flag}'"}):
        assert "sasl: pear" in site.run(*command, **variables).stdout, variables
    assert "sasl" not in site.run(*command, SERVER_JVMFLAGS=flag).stdout
    refused = site.run(*command, MORE='-Dzookeeper.client.secure="true"')
    assert refused.returncode != 0 and "zookeeper.client.secure has quotes" in refused.stderr, refused


class Image(Installation):
    """The entry point with the variables of the Dockerfile, below a folder that any user may write to."""

    def __init__(self, folder):
        super().__init__(folder)
        self.config.unlink()
        for name in ("elsewhere", "data", "datalog", "logs"):
            (folder / name).mkdir()
        image = re.findall(r"\b(ZOO\w+)=(\S+)", (stage.ROOT / "docker/Dockerfile").read_text())
        self.variables |= {name: f"{folder}{value}" if value.startswith("/") else value for name, value in image}
        line = f"server.7={servers.HOST}:{servers.free_port()}:{servers.free_port()};{servers.HOST}:{self.port}"
        self.variables |= {"PATH": f"{SCRIPTS}:{os.environ['PATH']}", "ZOO_ADMINSERVER_ENABLED": "false", "ZOO_SERVERS": line}

    def boot(self, *command):
        # Root would become the user of the image, who may have no access to this folder.
        same_rights = ("unshare", "--map-user=1000") if os.geteuid() == 0 else ()
        return self.start(*same_rights, stage.ROOT / "docker/docker-entrypoint.sh", *(command or ("zkServer.sh", "start-foreground")))


def test_the_image_follows_its_conf_dir(tmp_path):
    for place in ("elsewhere", "conf"):
        image = Image(tmp_path / place)
        image.variables |= {"ZOO_CONF_DIR": str(image.folder / "elsewhere"), "ZOO_MY_ID": "7"}
        flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest"
        (image.folder / place / "java.env").write_text(f"JVMFLAGS+=' {flags}'\n")
        assert image.boot() and image.demands_login(), f"with java.env in {place}: {image.said()}"
        # As `docker exec` and the health check run it, without the entry point.
        assert image.run("zkServer.sh", "status").returncode == 0


def test_the_image_takes_a_computed_id(tmp_path):
    image = Image(tmp_path / "file")
    image.variables["ZOO_STANDALONE_ENABLED"] = "false"
    (image.conf / "zookeeper-env.sh").write_text("ZOO_MY_ID=$(cat missing)\n")
    assert not image.boot() and not (image.folder / "data/myid").exists(), image.said()
    (image.conf / "zookeeper-env.sh").write_text("name=zk-6\n[[ $name =~ -([0-9]+)$ ]] && ZOO_MY_ID=$((BASH_REMATCH[1] + 1))\n")
    assert image.boot(), image.said()
    image = Image(tmp_path / "command")
    image.variables["ZOO_STANDALONE_ENABLED"] = "false"
    assert image.boot("sh", "-c", "export ZOO_MY_ID=$((6 + 1)); exec zkServer.sh start-foreground"), image.said()
