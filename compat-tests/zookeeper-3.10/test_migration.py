"""`migrate check` finds what a migration would lose: protections, the defaults of ZooKeeper 3.10, and digests in another character set."""

import functools
import http.server
import threading

import pytest
from testkit import HOST, Ensemble, Server, certificates, mntr, run_paddock, stage, wait_for, zk

WORDS = {"4lw.commands.whitelist": "*"}
NAME = "/b\u00fccher"
MULTI_READ = 22


def check(servers, *options, code=0):
    """Runs the check with the first server's configuration, and returns its report."""
    addresses = ",".join(server.address for server in servers)
    return run_paddock("migrate", "check", addresses, "--config", servers[0].config_path, *options, code=code).stdout


def test_an_unknown_security_key_stops_the_check_but_not_the_server(tmp_path):
    with Server("paddock", tmp_path, WORDS | {"ssl.future": "false"}) as server:
        wait_for(lambda: "[unknown-security-key]" in server.log_text(), "the finding")
        assert "stop  security: Paddock would ignore the unknown key ssl.future" in check([server], code=1)
        check([server], "--accept-key", "ssl.future")
        check([server], "--to", "java", "--release", "3.9.6")
        assert "did you mean dataDir?" in run_paddock("config", server.config_path, "datadir", code=1).stderr
        assert not run_paddock("config", server.config_path, "dataLogDir", code=1).stderr


@pytest.mark.slow
def test_the_check_waits_for_a_revocation_list(tmp_path):
    authority = certificates.Authority(tmp_path)
    public = tmp_path / "public"
    public.mkdir()
    certificates.openssl("crl", "-in", authority.crl(), "-outform", "DER", "-out", public / "list")
    with http.server.ThreadingHTTPServer((HOST, 0), functools.partial(http.server.SimpleHTTPRequestHandler, directory=public)) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        leaf = authority.issue("server", extensions=f"crlDistributionPoints=URI:http://{HOST}:{site.server_port}/list")
        tls = {"sslQuorum": "true", "ssl.quorum.crl": "true"} | certificates.settings(leaf, authority, "ssl.quorum.")
        servers = list(Ensemble("paddock", tmp_path, settings=WORDS | tls).start().servers.values())
        assert "ok    addresses: " in check(servers)
        authority.revoke(leaf)
        certificates.openssl("crl", "-in", authority.crl(), "-outform", "DER", "-out", public / "list")
        assert "stop  addresses: Paddock cannot connect" in check(servers, code=1)
        site.shutdown()


@pytest.mark.long
def test_the_check_names_the_lines_that_keep_the_behavior_of_3_10(tmp_path):
    flags = ["zookeeper.ssl.future=1", "zookeeper.client.secure=false"]
    with Server("java", tmp_path, WORDS | {"admin.enableServer": None}, flags, version="3.10.0") as server:
        report = check([server], code=1)
        assert report.endswith("blocking problems: 1\n"), report
        assert all(part in report for part in ("ssl.future", "admin.enableServer=false", "maxNeverUsedIntervalMs=300000")), report


@pytest.mark.long
@pytest.mark.parametrize("kind", ["java", "paddock"])
def test_the_limits_of_a_multi_read_are_those_of_3_10(tmp_path, kind):
    limits = {"multiRead.maxOps": "3", "multiRead.maxResponseBytes": "20"}
    with Server(kind, tmp_path, limits, version="3.10.0") as server, zk.Client(HOST, server.port) as client:
        client.create("/a", b"x" * 10)

        def error(path, count):
            one = zk.GET_DATA.to_bytes(4, "big") + b"\0\xff\xff\xff\xff" + zk.buffer(path) + b"\0"
            client.submit(MULTI_READ, one * count + b"\xff\xff\xff\xff\x01\xff\xff\xff\xff")
            return client.receive().error

        assert [error("/a", 2), error("/a", 3), error("/none", 3), error("/none", 4)] == [0, -8, 0, -8]


def write(server, count):
    with zk.Client(HOST, server.port, 40_000) as client:
        for number in range(count):
            client.set_data(f"{NAME}/\u65e5\u62a5", b"x" * number)


@pytest.mark.long
@pytest.mark.parametrize("charset", ["US-ASCII", "GBK"])
@pytest.mark.parametrize("store", ["memory", "disk"])
def test_files_with_digests_in_another_character_set_are_intact(tmp_path, charset, store):
    settings = WORDS | {"snapCount": "100"}
    with Server("java", tmp_path, settings, [f"file.encoding={charset}"]) as java:
        with zk.Client(HOST, java.port) as client:
            client.create(NAME)
            client.create(f"{NAME}/\u65e5\u62a5")
        write(java, 150)
        assert f"names in {charset}," in check([java], code=1)
    run_paddock("snapshot", "verify", *java.data_dir.glob("version-2/snapshot.*"))
    run_paddock("backup", tmp_path / "backups", "--config", java.config_path)
    server = Server("paddock", tmp_path, settings | {"paddock.store": store}, clean=False)
    if store == "disk":
        server.program = stage.disk_store_binary()
    for _ in range(2):
        with server:
            assert "digest mismatch" not in server.log_text()
    assert "the data is intact" in server.log_text()


@pytest.mark.long
def test_a_rolling_restart_with_utf8_lets_the_migration_continue(tmp_path):
    ensemble = Ensemble("java", tmp_path, settings=WORDS | {"tickTime": "2000"}, properties=["file.encoding=US-ASCII"]).start()
    servers = list(ensemble.servers.values())
    with ensemble.client(1) as client:
        client.create(NAME)
        client.create(f"{NAME}/\u65e5\u62a5")
    report = check(servers, code=1)
    assert "-Dfile.encoding=UTF-8" in report and "digest passwords" in report, report
    for server in servers:
        server.properties = ["file.encoding=UTF-8"]
        server.restart()
        ensemble.wait_all_serving()
    write(servers[0], 130)
    assert "ok    character set" in check(servers)
    sid = ensemble.followers()[0]
    ensemble.servers[sid].stop()
    ensemble.servers[sid].kind = "paddock"
    ensemble.servers[sid].start()
    write(ensemble.servers[sid], 130)
    run_paddock("migrate", "verify", ",".join(server.address for server in servers), "--member", sid)
    assert mntr(ensemble.servers[sid])["digest_mismatches_count"] == "0"
