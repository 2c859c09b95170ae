"""The subtree commands of `paddock cli` on ZooKeeper and Paddock: export, import, cp, diff, tree, find, du, edit and watch."""
import json
import os
import pathlib
import signal
import subprocess
import sys

import pytest
from testkit import servers, stage, wait_for, zk

SECONDS = 60
MANY = 20_000
IN_FLIGHT_MAX = 800
SESSION_MS = 600_000
PASSWORD_HASH = "x1nq8J5GOJVPY6zgzhtTtA9izLc="  # of admin:admin
ADMIN = ("--auth", "digest:admin:admin")
ADMIN_ONLY = ((31, "digest", f"admin:{PASSWORD_HASH}"),)
READ_ONLY = ((1, "world", "anyone"), (31, "digest", f"admin:{PASSWORD_HASH}"))
SETTINGS = {"maxSessionTimeout": str(SESSION_MS)}
# Path, data, ACL. Bytes that are no UTF-8, control characters, names of other scripts.
ZNODES = (
    ("/app", None, zk.OPEN),
    ("/app/config.json", b'{\r\n\t"a": "\xc3\xbc"}\r\n', zk.OPEN),
    ("/app/empty", b"", zk.OPEN),
    ("/app/secret", b"s3cret", ADMIN_ONLY),
    ("/app/shared", b"\x1b[31mred\x00", READ_ONLY),
    ("/app/shared/\u043a\u043b\u044e\u0447 \u202e x", b"\xff\xfe\x00\x80", zk.OPEN),
    ("/app/shared/a b", b"\xe2\x80\xae", zk.OPEN),
)
BAD_FILES = {
    "unknown key": ('{"path": "/x", "dat": ""}', "unknown field `dat`"),
    "duplicate key": ('{"path": "/x", "path": "/x"}', "duplicate field"),
    "duplicate znode": ('{"path": "/ok"}', "is listed twice"),
    "missing parent": ('{"path": "/x/y"}', "must be listed before it"),
    "wrong type": ('{"path": "/x", "data": 1}', "invalid type"),
    "bad ACL": ('{"path": "/x", "acl": ["world:anyone:z"]}', "letters of cdrwa"),
    "bad path": ('{"path": "/x//y"}', "is not the path of a znode"),
    "torn file": ('{"path": "/x"', "expected"),
}


def cli(server, *words, code=0, options=(), text=True, **more):
    """Runs one command of the shell and gives its standard output, and with a code other than 0 its standard error."""
    command = [str(stage.paddock_binary()), "cli", "-server", server.address, *options, *words]
    done = subprocess.run(command, capture_output=True, timeout=SECONDS, check=False, **more)
    if done.returncode != code:
        raise AssertionError(f"{words} ended with {done.returncode} instead of {code}:\n{done.stdout[-2000:]}\n{done.stderr[-2000:]}")
    answer = done.stderr if code not in (0, 1) or (code == 1 and not done.stdout) else done.stdout
    return answer.decode() if text else answer


def content(client, root):
    """Data and ACL of every znode, by its path below `root`; ephemeral ones are left out."""
    found = zk.dump(client, root)
    return {path.removeprefix(root): (entry.data, entry.acl) for path, entry in found.items() if not entry.stat.ephemeralOwner}


def start(kind, folder):
    """A running server whose attribute `client` is an administrator's session."""
    server = servers.Server(kind, folder, SETTINGS).start()
    server.client = zk.Client(server.host, server.port, SESSION_MS)
    server.client.auth("digest", b"admin:admin")
    return server


@pytest.fixture(scope="module", params=["java", "paddock"], ids=["java_to_paddock", "paddock_to_java"])
def source(request, tmp_path_factory):
    with start(request.param, tmp_path_factory.mktemp("source")) as server:
        for path, data, acl in ZNODES:
            server.client.create(path, data, acl)
        server.client.create("/app/alive", b"", flags=zk.EPHEMERAL)
        yield server


@pytest.fixture(scope="module")
def target(source, tmp_path_factory):
    """An empty server of the other kind."""
    with start("paddock" if source.kind == "java" else "java", tmp_path_factory.mktemp("target")) as server:
        yield server


@pytest.mark.parametrize(("pattern", "marked", "warning"), [
    ("/shared*", 1, "2 deeper znodes have data"), ("/shared/*", 2, ""), ("/shared/**", 2, ""), ("/app/shared", 0, "matched no znode"),
])
def test_a_wildcard_makes_no_deeper_znode_with_data_a_container(source, pattern, marked, warning):
    command = [stage.paddock_binary(), "cli", "-server", source.address, *ADMIN, "export", "--container", pattern, "/app"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=True)
    assert sum(znode.get("container", False) for znode in json.loads(done.stdout)["znodes"]) == marked
    assert warning in done.stderr and ("warning" in done.stderr) == bool(warning)


def test_export_and_import_keep_data_and_acls(source, target, tmp_path):
    wanted = content(source.client, "/app")
    file = tmp_path / f"{source.kind}.json"
    refused = cli(source, "export", "/app", str(file), code=1)
    assert "/app/secret" in refused and not file.exists(), "a hidden znode is named"
    cli(source, "export", "/app", str(file), options=ADMIN)
    assert "--force" in cli(source, "export", "/app", str(file), code=1, options=ADMIN), "an existing file is kept"
    assert cli(source, "export", "/app", options=ADMIN) == file.read_text(), "standard output gets the same"
    assert "alive" not in file.read_text(), "ephemeral ones are left out"
    refused = cli(target, "import", "/copy", str(file), code=1)
    assert "does not let this session create its children" in refused, "an ACL that shuts out the import"
    assert "copy" not in target.client.children("/"), "nothing was written"
    with open(file, "rb") as pipe:
        cat = subprocess.Popen(["cat"], stdin=pipe, stdout=subprocess.PIPE)
        cli(target, "import", "/copy", options=ADMIN, stdin=cat.stdout)
        cat.wait(SECONDS)
    assert content(target.client, "/copy") == wanted, "the copy"
    # Editors and other systems change the encoding of a file, which must not change its znodes.
    text = file.read_text()
    for name, raw in (
        ("bom", b"\xef\xbb\xbf" + text.encode()),
        ("crlf", text.replace("\n", "\r\n").encode()),
        ("utf-16", text.encode("utf-16")),
        ("jq", json.dumps(json.loads(text), indent=2).encode()),
    ):
        changed = tmp_path / f"{name}.json"
        changed.write_bytes(raw)
        answer = json.loads(cli(target, "import", "--output", "json", "/copy", str(changed), options=ADMIN))
        assert (answer["created"], answer["unchanged"]) == (0, len(wanted)), name


def test_import_explains_a_bad_file_and_writes_nothing(target, tmp_path):
    for name, (line, part) in BAD_FILES.items():
        file = tmp_path / "bad.json"
        file.write_text('{"znodes": [\n{"path": "/"},\n{"path": "/ok"},\n' + line + "\n]}")
        why = cli(target, "import", "/bad", str(file), code=1)
        assert part in why and " at line " in why, f"{name}: {why}"
    file.write_text('{"znodes": [{"path": "/", "acl": ["nosuch:x:r"]}]}')
    assert "refuses the ACL nosuch:x:r" in cli(target, "import", "/bad", str(file), code=1), "an unknown scheme"
    file.write_text(json.dumps({"znodes": [{"path": "/"}, {"path": "/large", "data": "x" * (1 << 20)}]}))
    assert "/bad/large is too large" in cli(target, "import", "/bad", str(file), code=1), "a large value"
    file.write_text('{"znodes": [{"path": "/"}]}')
    assert "parent of /bad/x" in cli(target, "import", "/bad/x", str(file), code=1), "no parent"
    assert "bad" not in target.client.children("/"), "nothing was written"


def test_cp_overwrites_only_on_request_and_diff_lists_the_differences(source, target):
    other = f"{target.address}/twin"
    cli(source, "diff", "/app", other, code=2, options=ADMIN)
    cli(source, "cp", "/app", other, options=ADMIN)
    assert cli(source, "diff", "/app", other, options=ADMIN) == ""
    target.client.set_data("/twin/empty", b"x")
    target.client.delete("/twin/shared/a b")
    target.client.create("/twin/new")
    target.client.set_acl("/twin/config.json", READ_ONLY)
    lines = cli(source, "diff", "/app", other, code=1, options=ADMIN).splitlines()
    assert lines == ["! /config.json  (acl)", "! /empty  (data)", "> /new", "< /shared/a b"]
    refused = cli(source, "cp", "/app", other, code=1, options=ADMIN)
    assert "2 znodes exist and differ" in refused, "nothing is overwritten"
    cli(source, "cp", "--overwrite", "/app", other, options=ADMIN)
    assert cli(source, "diff", "/app", other, code=1, options=ADMIN) == "> /new\n", "only the new one is left"
    assert "cannot be copied into itself" in cli(source, "cp", "/app", "/app/x", code=1, options=ADMIN), "into itself"
    # The same server by another name: the copy must not copy itself.
    cli(source, "cp", "/app", f"localhost:{source.port}/app/inner", options=ADMIN)
    assert sorted(source.client.children("/app/inner")) == ["config.json", "empty", "secret", "shared"], "one level"
    for path in sorted(zk.dump(source.client, "/app/inner"), reverse=True):
        source.client.delete(path)


def test_tree_find_and_du_show_the_readable_znodes(source):
    hidden = cli(source, "tree", "/app", code=1)
    assert (len(hidden.splitlines()), "secret" in hidden) == (len(ZNODES), False), "what may be read is drawn"
    drawing = cli(source, "tree", "/app", options=ADMIN)
    assert len(drawing.splitlines()) == len(ZNODES) + 1, "lines of tree"
    assert drawing.splitlines()[-1].startswith("    └── "), "last line"
    assert cli(source, "find", "--name", "*.json", "/app", options=ADMIN) == "/app/config.json\n", "find by name"
    assert cli(source, "find", "--ephemeral", "/", options=ADMIN) == "/app/alive\n", "find ephemeral ones"
    found = json.loads(cli(source, "find", "--output", "json", "--value", "s3", "/app", options=ADMIN))
    assert [item["path"] for item in found] == ["/app/secret"], "find by value"
    total = json.loads(cli(source, "du", "--output", "json", "/app", options=ADMIN))[-1]
    assert (total["znodes"], total["bytes"]) == (len(ZNODES) + 1, sum(len(data or b"") for _, data, _ in ZNODES))
    assert "Node does not exist: /nosuch" in cli(source, "tree", "/nosuch", code=1), "no such znode"


def test_edit_does_not_overwrite_a_concurrent_change(source):
    edit = {"VISUAL": "", "EDITOR": f"{sys.executable} -c 'import sys; open(sys.argv[1], \"a\").write(\"more\\n\")'"}
    cli(source, "edit", "/app/empty", env={**os.environ, **edit})
    assert source.client.get_data("/app/empty")[0] == b"more"
    other = f"{stage.paddock_binary()} cli -server {source.address} set /app/empty theirs"
    edit["EDITOR"] = f"{other} && echo mine >"
    answer = cli(source, "edit", "/app/empty", code=1, env={**os.environ, **edit})
    assert source.client.get_data("/app/empty")[0] == b"theirs", "the other change stays"
    kept = pathlib.Path(answer.strip().rsplit(" ", 1)[1])
    assert kept.read_text() == "mine\n", "the text is kept"
    kept.unlink()
    source.client.set_data("/app/empty", b"")


def test_watch_reports_the_changes_that_an_expired_session_missed(source, tmp_path):
    command = [str(stage.paddock_binary()), "cli", "-server", source.address, "-timeout", "4000", "watch", "-n", "5", "/seen"]
    source.client.create("/seen")
    source.client.create("/seen/old")
    log = tmp_path / f"watch-{source.kind}"
    with open(log, "wb") as notes:
        watching = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=notes, text=True)
    try:
        wait_for(lambda: "watching /seen: 2" in log.read_text(), "the watch", SECONDS)
        source.client.create("/seen/a", b"1")
        assert watching.stdout.readline() == "created /seen/a\n", "first line"
        source.client.set_data("/seen/a", b"2")
        assert watching.stdout.readline() == "changed /seen/a\n", "second line"
        # The process hears nothing until the server has ended its session.
        os.kill(watching.pid, signal.SIGSTOP)
        wait_for(lambda: servers.four_letter(source, "cons").count("sid=0x") < 2, "the session's end", SECONDS)
        source.client.create("/seen/b")
        source.client.set_data("/seen/a", b"3")
        source.client.delete("/seen/old")
        os.kill(watching.pid, signal.SIGCONT)
        rest = watching.communicate(timeout=SECONDS)[0].splitlines()
        assert rest == ["changed /seen/a", "created /seen/b", "deleted /seen/old"], "what was missed"
    finally:
        watching.kill()


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.slow)])
def test_an_interrupted_import_resumes(kind, tmp_path):
    """The import is interrupted by Ctrl-C, and then by a server crash."""
    target = start(kind, tmp_path / "server")
    file = tmp_path / "many.json"
    lines = ",\n".join(f'{{"path": "/{number:06}", "data": "{number}"}}' for number in range(MANY))
    file.write_text('{"znodes": [{"path": "/"},\n' + lines + "]}")
    command = [str(stage.paddock_binary()), "cli", "-server", target.address, "import", "/many", str(file)]
    importing = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    wait_for(lambda: "many" in target.client.children("/") and target.client.children("/many"), "the first znodes", SECONDS)
    importing.send_signal(signal.SIGINT)
    why = importing.communicate(timeout=SECONDS)[1]
    if importing.returncode:
        assert "run the same command again to resume" in why, f"it says where: {why}"
    # On a slow disk, the import ends without its last replies. Those creates must not pass for progress of the next import.
    there = len(target.client.children("/many")) + IN_FLIGHT_MAX
    importing = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    wait_for(lambda: importing.poll() is not None or len(target.client.children("/many")) > there, "more znodes", SECONDS)
    # A Java server that starts accepts connections and leaves them without an answer, for which a client waits 30 s.
    if target.kind == "paddock":
        target.restart(kill=True)
    why = importing.communicate(timeout=SECONDS)[1]
    assert importing.returncode == 0, f"it goes on to the end: {why}"
    answer = json.loads(cli(target, "import", "--output", "json", "/many", str(file)))
    assert (answer["created"], answer["unchanged"]) == (0, MANY + 1), "all are there"
    back = tmp_path / f"back-{target.kind}.json"
    cli(target, "export", "/many", str(back))
    assert len(json.loads(back.read_text())["znodes"]) == MANY + 1, "the export"
