"""Tarball, Debian package and unit, without installing them."""
import os
import pathlib
import re
import socket

import pytest
from testkit import debian, servers, stage, zk
from testkit.deployment.commands import WAIT_SECONDS, run


@pytest.fixture(scope="module")
def port():
    return servers.free_port()


@pytest.fixture(scope="module")
def folder(tmp_path_factory, port):
    """The built packages. The Debian package and the tarball are unpacked, and the tarball is configured."""
    folder = tmp_path_factory.mktemp("archives")
    stage.need("dpkg-deb", "objdump", "strip")
    run("env", f"DISK_STORE={stage.disk_store_binary()}",
        stage.ROOT / "packaging/build", stage.plain_binary(), folder, "tarball", "deb", "chart")
    run("dpkg-deb", "-R", next(folder.glob("*.deb")), folder / "deb")
    run("tar", "-xzf", next(folder.glob("*.tar.gz")), cwd=folder)
    root = next(folder.glob("paddock-*/"))
    sample = (root / "conf/zoo_sample.cfg").read_text().replace("/var/lib/paddock", str(root / "data"))
    (root / "conf/zoo.cfg").write_text(sample.replace("=2181", f"={port}") + "admin.enableServer=false\n")
    return folder


def test_contents_and_checksums_are_right(folder):
    assert run("sha256sum", "-c", "SHA256SUMS", cwd=folder).count(": OK") == 3
    run("md5sum", "-c", "DEBIAN/md5sums", cwd=folder / "deb")
    assert "/etc/paddock/zoo.cfg\n" in (folder / "deb/DEBIAN/conffiles").read_text()
    for name in ("bin/zkCli.sh", "share/man/man1/paddock-server.1.gz", "share/bash-completion/completions/paddock"):
        assert (folder / "deb/usr" / name).stat().st_size
    assert run(folder / "deb/usr/bin/paddock", "version", "--features", env={}) == "disk-store\n"
    assert "libstdc++6" in (folder / "deb/DEBIAN/control").read_text() and (folder / "deb/usr/share/doc/paddock/LICENSE.rocksdb").exists()


def test_the_manual_comes_with_the_files_that_it_links_to(folder):
    manual = folder / "deb/usr/share/doc/paddock"
    pattern = r"\]\(((?:\.\./)+(?:packaging/|examples/|CHANGELOG)[^)#]*)"
    linked = [page.parent / link for page in manual.glob("docs/**/*.md") for link in re.findall(pattern, page.read_text())]
    assert linked and [file for file in linked if not file.exists()] == []
    assert os.access(manual / "examples/agent/postgresql/hook", os.X_OK)


def test_other_systems_are_refused(tmp_path):
    (tmp_path / "uname").write_text("#!/bin/sh\necho Darwin\n")
    (tmp_path / "uname").chmod(0o755)
    said = run("make", "help", cwd=stage.ROOT, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, code=2)
    assert "Linux only" in said and said.count("\n") == 1, said
    assert "packages" in run("make", "help", cwd=stage.ROOT, env={"PATH": os.environ["PATH"]})


def test_a_directory_is_not_mistaken_for_a_program(tmp_path):
    said = run("env", f"DISK_STORE={tmp_path}", stage.ROOT / "packaging/build", stage.plain_binary(), tmp_path, "tarball", code=2)
    assert f"{tmp_path} is a directory" in said


def test_tarball_serves(folder, port):
    root = next(folder.glob("paddock-*/"))
    environment = {"PATH": "/usr/bin:/bin"}
    try:
        run(root / "bin/zkServer.sh", "start", env=environment)
        assert "[zookeeper]" in run(root / "bin/zkCli.sh", "-server", f"{servers.HOST}:{port}", "ls", "/", env=environment)
    finally:
        run(root / "bin/zkServer.sh", "stop", env=environment)


def test_only_the_disk_store_loads_rocksdb(folder):
    root, environment = next(folder.glob("paddock-*/")), {"PATH": "/usr/bin:/bin"}
    config = (root / "conf/zoo.cfg").read_text()
    for store in ("memory", "disk"):
        (root / "conf/zoo.cfg").write_text(f"{config}paddock.store={store}\n")
        try:
            run(root / "bin/zkServer.sh", "start", env=environment)
            assert "standalone" in run(root / "bin/zkServer.sh", "status", env=environment)
            maps = pathlib.Path("/proc", (root / "data/zookeeper_server.pid").read_text().strip(), "maps").read_text()
            assert ("lib/paddock/librocksdb.so" in maps) == (store == "disk") == (root / "data/paddock-store").exists()
        finally:
            assert "STOPPED" in run(root / "bin/zkServer.sh", "stop", env=environment)


def test_without_rocksdb_only_the_disk_store_is_missing(folder):
    root = next(folder.glob("paddock-*/"))
    server = servers.Server("paddock", folder / "without-rocksdb", {"paddock.store": "memory"})
    server.program, library = root / "bin/paddock", root / "lib/paddock/librocksdb.so"
    # As on RHEL 7, the loader refuses the library.
    kept = library.rename(folder / "librocksdb.so")
    library.write_text("no library")
    try:
        with server, zk.Client(server.host, server.port) as client:
            client.create("/written")
        assert "/written" in run(server.program, "log", "print", server.data_dir / "version-2/log.1")
        assert run(server.program, "config", server.config_path, "clientPort") == f"{server.port}\n"
        said = run(server.program, "version", "--features")
        assert "cannot load RocksDB" in said and "librocksdb.so: " in said and "disk-store" not in said.splitlines(), said
        server.settings["paddock.store"] = "disk"
        server.launch()
        assert server.wait_end() == 3, server.log_tail()
        assert "librocksdb.so: " in server.log_text() and "LD_LIBRARY_PATH" in server.log_text(), server.log_tail()
    finally:
        kept.rename(library)


def test_unit_is_valid_and_hardened(folder):
    analyze, environment = "/usr/bin/systemd-analyze", None
    if not os.path.exists(analyze):
        root = debian.unpacked("systemd", "systemd", "libsystemd-shared", "libapparmor1", "libip4tc2", "libkmod2")
        analyze, environment = f"{root}{analyze}", debian.environment(root)
        environment["LD_LIBRARY_PATH"] += f":{next(root.glob('usr/lib/*/systemd'))}"
        environment["SYSTEMD_UNIT_PATH"] = f"{root}/lib/systemd/system:"
    unit = folder / "paddock.service"
    text = (folder / "deb/lib/systemd/system/paddock.service").read_text()
    unit.write_text(text.replace("=/usr/bin/paddock", f"={folder}/deb/usr/bin/paddock"))
    said = run(analyze, "verify", "--man=no", unit, env=environment)
    assert "paddock" not in said, said
    # Of 100; a unit without any hardening has 96.
    run(analyze, "security", "--offline=true", "--threshold=20", unit, env=environment)


def test_lone_member_is_ready_and_live(tmp_path):
    members = {f"server.{number}": f"{servers.HOST}:{servers.free_port()}:{servers.free_port()}" for number in (1, 2, 3)}
    server = servers.Server("paddock", tmp_path, {"initLimit": 5, "syncLimit": 2, **members})
    server.data_dir.mkdir()
    (server.data_dir / "myid").write_text("1")
    status = [stage.paddock_binary(), "status", server.config_path]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0paddock-test-{server.port}")
        manager.settimeout(WAIT_SECONDS)
        server.prefix = ["env", f"NOTIFY_SOCKET=@paddock-test-{server.port}"]
        server.launch()
        assert manager.recv(100) == b"READY=1"
        run(*status, "--live")
        run(*status, code=1)
        assert server.stop() == 0
        assert manager.recv(100) == b"STOPPING=1"
    run(*status, "--live", code=1)
