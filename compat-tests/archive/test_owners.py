"""An archive belongs to one ensemble, keeps its retention, and opens the members to its archiver alone."""
import hashlib
import json
import pathlib
import re
import shutil
import socket
import subprocess

import pytest
from testkit import Server, code_blocks, servers, stage, wait_for, zk

from .harness import QUICKLY, SECONDS, Archiver, get, now_ms, standalone

PAGE = stage.TESTS.parent / "docs/operating/archive.md"
ROUTES = (
    "/", "/commands/snapshot", "/commands/restore", "/commands/dump", "/commands/conf", "/commands/reload", "/metrics", "/health/live",
    "/v1/changes/?after=0", "/v1/changes/?after=0&format=log", "/v1/history/", "/v1/past/", "/v1/znodes/", "/page/history",
)


def write(server: Server, value: bytes) -> None:
    with zk.Client(server.host, server.port) as client:
        client.set_data("/w", value) if "w" in client.children("/") else client.create("/w", value)


def contents(folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
    return {file: hashlib.sha256(file.read_bytes()).digest() for file in folder.rglob("*") if file.is_file()}


def test_drills_and_strangers_change_nothing(tmp_path: pathlib.Path) -> None:
    """All ensembles have the same address, one after the other."""
    production, target = standalone(tmp_path / "production"), tmp_path / "archive"
    write(production, b"production")
    archiver = Archiver(tmp_path, [production], target, *QUICKLY, "--keep", "30d").start()
    archiver.wait_restorable(now_ms())
    drill = Server("paddock", tmp_path / "drill")
    restore = [stage.paddock_binary(), "restore", target, "--data-dir", drill.data_dir]
    said = subprocess.run(restore, capture_output=True, text=True, check=True)
    assert "--take-over line-000001" in said.stderr, said.stderr
    elsewhere = Archiver(tmp_path / "elsewhere", [standalone(tmp_path / "stranger")], target, "--take-over", "line-000001")
    assert "another archiver still writes line-000001" in elsewhere.run(*elsewhere.arguments, code=1)
    archiver.stop()
    production.stop()

    before, copy = contents(target), Server("paddock", tmp_path / "copy")
    shutil.copytree(production.data_dir, copy.data_dir)
    for other in (copy, drill):
        other.settings = {**production.settings, "dataDir": str(other.data_dir), "clientPort": other.port}
        with other:
            write(other, b"drill")
            intruder = Archiver(other.folder, [other], target, *QUICKLY, "--keep", "1s")
            assert "add --take-over line-000001" in intruder.run(*intruder.arguments, code=1)
    assert contents(target) == before

    # The disaster has come, and the option stays in the settings, from which the next drill takes it.
    with drill:
        heir = Archiver(tmp_path / "heir", [drill], target, *QUICKLY, "--take-over", "line-000001").start()
        heir.wait_restorable(now_ms())
        heir.stop()
    expected = r" WARN paddock::archive: cannot continue .* Waiting \d+ s .*\n.* WARN .* has a gap(?s:.*) INFO .* stored a base"
    assert re.search(expected, heir.log()), heir.log()
    with production:
        errors = heir.run(*heir.arguments, code=1, RUST_LOG="error")
    assert re.fullmatch(r"\S+Z ERROR paddock::archive: .* add --take-over line-000002\n", errors), errors
    assert heir.restore()["/w"].data == b"drill" and "verified" in heir.run("archive", "verify", target)
    assert json.loads(heir.run("archive", "list", "--json", target))["keep"] == "30d"


def test_a_purged_log_needs_no_option(tmp_path: pathlib.Path) -> None:
    server = standalone(tmp_path / "server")
    write(server, b"early")
    archiver = Archiver(tmp_path, [server], tmp_path / "archive", *QUICKLY, "--keep", "2 weeks").start()
    archiver.wait_for_log("stored a base")
    archiver.stop()
    write(server, b"late")
    assert get(server.settings["paddock.archive.port"], "/commands/snapshot", archiver.variables["PADDOCK_ADMIN_AUTHORIZATION"])[0] == 200
    server.stop()
    snapshots = sorted(server.data_dir.glob("*/snapshot.*"), key=lambda file: int(file.suffix[1:], 16))
    for old in [*server.data_dir.glob("*/log.*"), *snapshots[:-1]]:
        old.unlink()
    server.remove_store()
    write(server.start(), b"last")
    archiver.arguments[-2] = "1w"
    archiver.start().wait_for_log("stored a base", 2)
    archiver.wait_for_log("is now 7d (set by --keep; previously 14d)")
    archiver.stop()
    assert len(archiver.lines()) == 2 and archiver.restore()["/w"].data == b"last"
    assert "minutes or months" in archiver.run(*archiver.arguments[:-2], "1M", archiver.target, code=2)


@pytest.mark.isolated
def test_the_page_opens_nothing_to_others(tmp_path: pathlib.Path) -> None:
    """The blocks of the page as they stand, but for the hosts, the folder and the password."""
    stage.need("openssl")
    section = PAGE.read_text().split("## Set it up")[1].split("\n#")[0].replace("PASSWORD", "a-long-password")
    make_hash, lines, archive = code_blocks(section, r"\w+")
    digest = subprocess.run(["sh", "-c", make_hash], capture_output=True, text=True, check=True).stdout.strip()
    settings = dict(line.split("=", 1) for line in lines.replace("HASH", digest).splitlines())
    server = Server("paddock", tmp_path / "server", {"admin.enableServer": None, **settings}).start()
    with zk.Client(server.host, server.port) as client:
        client.auth("digest", "thief:x")
        client.create("/secret", b"the-value", acl=((31, "auth", ""),))
    script = re.sub(r"zk\d", servers.HOST, archive).replace("/mnt/archive/zookeeper", "archive").replace("\npaddock ", '\nexec "$0" ')
    archiver = servers.launch(["sh", "-c", script, stage.paddock_binary()], tmp_path, tmp_path / "archiver.log")
    wait_for(lambda: "stored a base" in (tmp_path / "archiver.log").read_text() or archiver.poll() is not None, "a base", SECONDS)
    wait_for(lambda: get(7001, "/health/ready")[0] == 200, "the probe", SECONDS)

    port, reader = int(settings["paddock.archive.port"]), "digest archiver:a-long-password"
    with socket.socket() as other_address:
        assert other_address.connect_ex(("127.0.0.2", 8080)) != 0, "the AdminServer is still on 127.0.0.1 alone"
    assert b"the-value" in get(port, "/v1/changes/?after=0&format=log", reader)[1]
    for is_root_taken in (False, True):
        for route in ROUTES:
            for login in (None, "ip", "x509", "digest thief:x", "digest archiver:wrong", "digest super:", "Basic dGhpZWY6eA=="):
                for method in ("GET", "POST"):
                    status, body = get(port, route, login, method)
                    assert status in {401, 403} and set(json.loads(body)) == {"error", "message"}, (route, login, status, body)
            if not route.startswith(("/v1/changes", "/commands/snapshot")):
                assert (get(port, route, reader)[0], get(port, route, reader, "POST")[0]) == (404, 405), route
            if route.startswith(("/v1/changes", "/v1/history", "/v1/past")):
                assert get(8080, route, "digest thief:x")[0] == 403, route
        with zk.Client(server.host, server.port) as client:
            client.auth("digest", "archiver:a-long-password" if is_root_taken else "thief:x")
            try:
                client.set_acl("/", ((31, "auth", ""),))
                assert not is_root_taken, "the archiver's login has no right among clients"
            except zk.Refused:
                assert is_root_taken
    assert digest.encode() not in get(8080, "/commands/initial_configuration")[1] + get(8080, "/commands/system_properties")[1]
