"""The manual's routine chores, each in the number of commands that its test names, and under the load of Curator and kazoo."""
import json
import os
import pathlib

import pytest
from testkit import Writer, certificates, deps, free_port, released_debug, run_paddock, zk
from testkit.object_stores import installs
from testkit.object_stores.seaweed import BUCKET, Seaweed
from testkit.script_helpers import curator_jars

from .load import Load
from .operator_site import SUPER, SUPER_DIGEST, Site, host, printed_json, relaunch


def versions(site):
    return {member["version"] for member in site.members().values()}


def assert_leader_was_last(finished, count):
    assert sorted(sid for sid, _ in finished.turns) == list(range(1, count + 1))
    assert "leader" not in [role for _, role in finished.turns[:-1]]


@pytest.mark.long
def test_one_command_upgrades_five_servers(tmp_path):
    site = Site(tmp_path, 5)
    for server in site.servers.values():
        server.program = pathlib.Path(os.environ.get("RELEASED") or released_debug.program()).resolve()
    site.start()

    def upgrade(server):
        server.stop()
        load.wait_for_writes()
        server.program = None
        server.launch()

    with Load(site.hosts(), tmp_path / "load") as load:
        finished = site.restart(upgrade, "--json")
    assert_leader_was_last(finished, 5)
    own = run_paddock("--version").stdout.split()[-1]
    assert {member["version"] for member in finished.json()["restarted"]} == {f"Paddock {own}"}
    assert site.commands == 1


def test_two_commands_grow_three_servers_to_five(tmp_path):
    site = Site(tmp_path, 3, {"reconfigEnabled": "true", "DigestAuthenticationProvider.superDigest": SUPER_DIGEST}).start()

    def start_new_server(output):
        setup = printed_json(output)
        assert setup["myid"] not in site.members()
        site.prepare(setup["myid"], setup["server_lines"]).launch()

    def configuration():
        with zk.Client(host(1), site.client_port) as client:
            return client.get_data("/zookeeper/config")[0].decode()

    first_hosts = site.hosts()
    with Load(first_hosts, tmp_path / "load") as load:
        for sid in (4, 5):
            site.run("member", "add", host(sid), "--json", *SUPER, meanwhile=start_new_server)
        assert site.commands == 2
        assert [member["is_voter"] for member in site.members().values()] == [True] * 5
        assert ";" not in configuration()
        # Only the new servers' votes keep the quorum now.
        for sid in (2, 3):
            site.servers[sid].stop()
        load.wait_for_writes()
        assert "would lose its quorum" in site.run("member", "remove", 4, *SUPER, code=1).stderr
        site.run("member", "remove", 3, *SUPER)
        assert list(site.members()) == [1, 2, 4, 5]
    assert f"connection string: {first_hosts}\n" in load.curator_log.read_text()


@pytest.mark.long
def test_three_commands_turn_on_tls(tmp_path):
    authority = certificates.Authority(tmp_path)
    site = Site(tmp_path, 5).start()
    leaf = authority.issue("zk", names=",".join(f"IP:{host(sid)}" for sid in site.servers))
    client = authority.issue("client")
    secure_port = free_port()

    def restart_with(settings, *words):
        for server in site.servers.values():
            server.settings |= settings(server)
        assert_leader_was_last(site.restart(relaunch, *words), 5)

    stores = certificates.settings(leaf, authority) | certificates.settings(leaf, authority, "ssl.quorum.")
    first_step = stores | {"secureClientPort": secure_port, "portUnification": "true"}
    secure = ("--config", site.servers[1].config_path, "--tls-cert", client.pem)
    with Load(site.hosts(), tmp_path / "plaintext"):
        restart_with(lambda server: first_step | {"secureClientPortAddress": server.host})
        restart_with(lambda _: {"sslQuorum": "true"})
    with Load(site.hosts(secure_port), tmp_path / "tls", (authority, client)):
        restart_with(lambda _: {"portUnification": None, "clientPort": None, "clientPortAddress": None}, *secure)
    assert site.commands == 3
    assert [member["problem"] for member in site.members(*secure).values()] == [None] * 5
    assert "does not answer" in site.run("member", "list", code=1).stderr


def replace_zookeeper(server):
    server.stop()
    if server.version.startswith("3.4."):
        run_paddock("migrate", "files", "--config", server.config_path, "--release", server.version)
    server.kind = "paddock"
    server.launch()


@pytest.mark.long
def test_a_check_and_one_command_migrate_from_zookeeper(tmp_path):
    site = Site(tmp_path, 3, {"4lw.commands.whitelist": "srvr,ruok,mntr,conf,envi,hash"}, kind="java").start()
    assert versions(site) == {f"ZooKeeper {deps.DEFAULT_VERSION}"}
    with Load(site.hosts(), tmp_path / "load"):
        site.run("migrate", "check", "--server", site.hosts(), "--timeout", "60")
        assert_leader_was_last(site.restart(replace_zookeeper), 3)
    assert [found.split()[0] for found in versions(site)] == ["Paddock"]
    assert site.commands == 2


@pytest.mark.long
def test_one_command_migrates_a_release_that_does_not_report_its_members(tmp_path):
    site = Site(tmp_path, 3, kind="java")
    for server in site.servers.values():
        server.version = "3.4.14"
    # Curator 5 does not work with this release.
    with Writer(site.start().servers.values()) as writer:
        assert_leader_was_last(site.restart(replace_zookeeper, "--config", site.servers[1].config_path, "--timeout", "2m"), 3)
    writer.verify()


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.seaweed, deps.java_server, curator_jars])
def test_two_commands_put_a_verified_backup_into_a_bucket(tmp_path):
    store = Seaweed(tmp_path / "store").make_bucket()
    site = Site(tmp_path, 3).start()
    url = f"s3://{BUCKET}/nightly"
    options = {"env": os.environ | store.variables, "cwd": tmp_path}
    run_paddock("backup", "verify", url, "--max-age", "1h", code=1, **options)
    with Load(site.hosts(), tmp_path / "load") as load:
        acknowledged = load.acknowledged()
        run_paddock("backup", "--config", site.servers[1].config_path, url, **options)
        run_paddock("backup", "verify", url, "--max-age", "1h", **options)
    assert not (tmp_path / "s3:").exists()
    assert "backup-" in json.dumps(json.loads(run_paddock("backup", "list", url, "--json", **options).stdout))
    restored = Site(tmp_path / "drill", 1).servers[1]
    restored.settings["server.1"] = None
    (restored.data_dir / "myid").unlink()
    run_paddock("restore", url, "--data-dir", restored.data_dir, **options)
    with zk.Client(restored.start().host, restored.port) as client:
        assert not set(acknowledged) - {f"/load/{name}" for name in client.children("/load")}
