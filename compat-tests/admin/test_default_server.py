"""Without an option or a variable, a command uses its default port or the package's zoo.cfg. The test has its own /etc and ports."""
import json
import os
import pathlib
import subprocess

import pytest
from testkit import HOST, certificates, digest, run_paddock
from testkit.namespaces import OWN_HOST

pytestmark = pytest.mark.isolated(*OWN_HOST)

PACKAGE_FILE = pathlib.Path("/etc/paddock/zoo.cfg")
NOTICE = f"using {PACKAGE_FILE}"


@pytest.fixture(autouse=True)
def _own_host(tmp_path):
    assert os.getpid() == 1, "a test changes /etc, so it must have its own namespaces"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    (tmp_path / "etc/paddock").mkdir(parents=True)
    (tmp_path / "etc/hosts").write_text(f"{HOST} localhost\n")
    subprocess.run(["mount", "--bind", tmp_path / "etc", "/etc"], check=True)


def run(*words, code=0, **variables):
    return run_paddock(*words, code=code, env=os.environ | variables)


def test_the_file_of_the_package_is_the_last_resort(rig, tmp_path):
    packaged = rig.server({"admin.enableServer": "false"})
    rig.client(packaged).create("/packaged")
    without_default_port = (["scrub"], ["reload"], ["history", "/packaged"], ["backup", tmp_path / "backups"], ["config", "show"])
    for command in (*without_default_port, ["archive", tmp_path / "archive"], ["migrate", "check"], ["restore", "--path", "/a"]):
        assert "PADDOCK_CONFIG" in run(*command, code=2).stderr, command

    assert "--server" in run("restore", packaged.data_dir, "--path", "/a", code=2).stderr
    for command in (["undo", "/a", "--deletion", "0x1..0x2"], ["restore", "--path", "/a"]):
        assert "--admin-server" in run(*command, "--server", packaged.address, code=1).stderr

    PACKAGE_FILE.write_text(packaged.config_text())
    with_default_port = (["top"], ["sessions"], ["status", "--ensemble"], ["changes", "--no-follow"], ["member", "list"])
    for command in (*without_default_port, *with_default_port):
        assert run(*command).stderr.count(NOTICE) == 1, command
    assert NOTICE in json.loads(run("reload", "--json").stderr)["message"]
    assert NOTICE not in run("cli", "ls", "/", code=1).stderr, "a client command keeps its default port"
    assert NOTICE not in run("restore", tmp_path / "backups", code=2).stderr, "the target of a whole restore is never implied"
    assert NOTICE in run("sessions", PADDOCK_SERVER=packaged.address).stderr

    other = rig.server()
    session = rig.client(packaged).session[0]
    for command in (["expire-session", session], ["history", "/packaged"]):
        assert NOTICE not in run(*command, code=1, PADDOCK_SERVER=other.address).stderr, "the variable names another ensemble"
        assert NOTICE not in run(*command, code=1, PADDOCK_SERVER=other.address, PADDOCK_CONFIG=str(PACKAGE_FILE)).stderr
    assert not run("reload", PADDOCK_CONFIG=str(other.config_path)).stderr

    session = rig.client(rig.server({"admin.serverPort": None})).session[0]
    listed = run("sessions")
    assert " plaintext\n" in listed.stdout
    assert hex(session) in listed.stdout and NOTICE not in listed.stderr, "an open default port takes precedence"


@pytest.mark.parametrize("is_https", [False, True])
def test_the_local_socket_of_the_package_replaces_its_default_port(rig, is_https):
    settings = {"admin.serverPort": None}
    if is_https:
        settings |= {"admin.forceHttps": "true", "ssl.quorum.keyStore.location": certificates.Authority(rig.folder, "ca").issue("zk").pem}
    packaged = rig.server(settings)
    PACKAGE_FILE.write_text(packaged.config_text())
    session = rig.client(packaged).session[0]
    run("cli", "--server", packaged.address, "setAcl", "/", "ip:192.0.2.1:cdrwa")

    assert "standalone" in run("transfer-leader", code=1).stderr, "the command is authorized, but there is no other member"
    run("expire-session", session, "--admin-server", HOST, code=1)
    for command in (["top"], ["sessions"], ["status", "--ensemble"], ["changes", "--no-follow"], ["expire-session", session]):
        assert NOTICE in run(*command).stderr, command


def test_a_client_port_leads_only_to_its_own_admin_server(rig):
    settings = {"admin.serverPort": None, "DigestAuthenticationProvider.superDigest": digest("super:s")}
    members = rig.ensemble(settings=settings).servers.values()
    *others, owner = sorted(members, key=lambda member: "Started AdminServer" in member.log_text())
    reload = ["reload", "--auth", "digest:super:s", "--server"]
    assert str(owner.config_path) in run(*reload, owner.address).stdout
    partial = run(*reload, f"{others[0].address},{owner.address}", "--json", code=1)
    missing, reloaded = json.loads(partial.stdout)["servers"]
    assert missing["server"] == others[0].address
    assert "--admin-server" in missing["error"]
    assert reloaded["error"] is None
    assert owner.log_text().count("configuration reloaded") == 2
    run("top", "--server", f"{others[0].address},{owner.address}")

    assert f"Client port found: {owner.port}." in run("status", "--admin-server", HOST).stdout
    run("cli", "create", "/a", PADDOCK_ADMIN_SERVER=HOST)
    run("status", "--live", code=1, PADDOCK_ADMIN_SERVER=HOST)

    # The file of one member never takes the place of another member that a variable names.
    file = {"PADDOCK_CONFIG": str(others[0].config_path), "PADDOCK_AUTH": "digest:super:s"}
    assert str(owner.config_path) in run("reload", PADDOCK_SERVER=owner.address, **file).stdout
    assert f"Client port found: {owner.port}." in run("status", PADDOCK_ADMIN_SERVER=HOST, **file).stdout
    for command in ("reload", "scrub", "top", "sessions"):
        assert "--admin-server" in run(command, code=1, PADDOCK_SERVER=others[1].address, **file).stderr, command
    assert "configuration reloaded" not in others[0].log_text()
    assert str(others[0].config_path) in run("reload", PADDOCK_SERVER=others[0].address, **file).stdout

    owner.config_path.write_text("")
    emptied = run("reload", owner.config_path, code=1).stderr
    assert "dataDir" in emptied
    assert "8080" not in emptied
