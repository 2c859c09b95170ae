"""The tools as users call them: exit codes, messages and options of the shell, the limits of `import`, and `restore`."""
import json
import os
import pty
import resource
import subprocess
import time

from testkit import Server, run_paddock, stage

SECONDS = 120
# The bytes of a request that creates /big/a with the open ACL, without its data.
CREATE_BYTES = 8 + 4 + len("/big/a") + 4 + 27 + 4


def paddock(*words, code=0, env=None, **more):
    """Runs the program, checks its exit code, and returns both outputs as one text."""
    return run_paddock(*words, code=code, env={**os.environ, **(env or {})}, stderr=subprocess.STDOUT, **more).stdout


def cli(server, *words, **more):
    return paddock("cli", "--server", server.address, *words, **more)


def export(*znodes):
    return json.dumps({"znodes": [{"path": "/"}, *znodes]})


def test_quit_keeps_the_exit_status(server):
    cli(server, input="create /no/parent\nquit\nls /\n", code=1)
    cli(server, input="nosuch\nquit\n", code=127)
    cli(server, input="create /no/parent\nls /\nquit\n")
    cli(server, "quit")


def on_terminal(server, lines):
    """Types lines into a shell on a terminal; returns its exit code and its messages."""
    near, far = pty.openpty()
    os.write(near, lines.encode())
    command = [stage.paddock_binary(), "cli", "--server", server.address]
    code = subprocess.run(command, stdin=far, stdout=subprocess.DEVNULL, stderr=far, timeout=SECONDS, check=False).returncode
    os.close(far)
    with open(near, "rb", buffering=0) as screen:
        text = b""
        try:
            while chunk := screen.read(4096):
                text += chunk
        except OSError:
            pass  # Linux reports the end of a terminal as EIO.
    return code, text.decode()


def test_a_terminal_gets_advice_and_a_script_gets_zkcli_messages(server):
    code, text = on_terminal(server, "rm /a\ncd /a\ncreate /a/b/c\nexit\nls /\nquit\n")
    assert code == 1, "exit ends the shell with the code of the command before it"
    assert "Command not found: rm; `delete PATH`" in text and "chroot" in text and "addWatch" not in text, text
    assert "Node does not exist: /a; `create -p`" in text, text
    assert cli(server, "create", "/a/b/c", code=1) == "Node does not exist: /a/b/c\n"
    assert cli(server, "rm", code=127).endswith("Command not found: Command not found rm\n")
    assert "Command not found" not in cli(server, input="exit\nrm\n")


def test_create_makes_parents(server):
    cli(server, "create", "/a", "kept")
    assert cli(server, "create", "-p", "-s", "/a/b/c/n-", "1", "world:anyone:cr") == "Created /a/b/c/n-0000000000\n"
    assert cli(server, input="get /a\nget /a/b\ngetAcl /a/b/c\n") == "kept\n\n'world,'anyone\n: cr\n"
    assert "Node already exists" in cli(server, "create", "-p", "/a/b", code=1)


def test_all_commands_take_the_same_connection_options(server, tmp_path):
    variable = {"PADDOCK_SERVER": server.address}
    bench = ("bench", "get", "-c", "1", "-k", "1", "-n", "1", "-w", "0", "--session-timeout", "10s")
    for command in (("cli", "--session-timeout", "10s"), bench, ("migrate", "check", "--timeout", "5s")):
        rest = ("ls", "/") if command[0] == "cli" else ()
        json.loads(paddock(*command, "--json", "--server", server.address, *rest))
        json.loads(paddock(*command, "--json", *rest, env=variable))
    assert json.loads(cli(server, "ls", "--json", "/")) == json.loads(cli(server, "--output", "json", "ls", "/"))
    # Arguments take precedence over the variable, but conflict with the option.
    wrong = {"PADDOCK_SERVER": "host:port"}
    paddock(*bench, server.address, env=wrong)
    paddock("backup", "--data-dir", server.data_dir, tmp_path / "backups", env=wrong)
    paddock("backup", "--data-dir", server.data_dir, "--server", server.address, tmp_path / "backups", code=2)
    assert "standalone server" in paddock("backup", tmp_path / "backups", env=variable, code=2)
    (tmp_path / "empty").write_text("\n")
    assert "is empty" in cli(server, "--sasl-user", "a", "--sasl-password-file", tmp_path / "empty", "ls", "/", code=2)


def test_import_finds_the_size_limit_before_it_writes(tmp_path):
    for limit in (5_000, 1_500_000):
        with Server("paddock", tmp_path / str(limit), {"jute.maxbuffer": str(limit)}) as server:
            too_large = export({"path": "/first"}, {"path": "/a", "data": "x" * (limit - CREATE_BYTES + 1)})
            for flags in (["--dry-run"], []):
                why = cli(server, "import", *flags, "/big", input=too_large, code=1)
                assert "/big/a is too large" in why and f"{limit + 1} bytes" in why and "jute.maxbuffer" in why, why
            assert cli(server, "ls", "/") == "[zookeeper]\n"
            cli(server, "import", "/big", input=export({"path": "/a", "data": "x" * (limit - CREATE_BYTES)}))
            assert "/bigger/a is too large" in cli(server, "cp", "/big", "/bigger", code=1)


def test_import_refuses_a_wrong_stream_at_its_first_bytes(tmp_path):
    def limit_files():
        resource.setrlimit(resource.RLIMIT_FSIZE, (10 << 20, 10 << 20))

    with Server("paddock", tmp_path) as server, open("/dev/zero", "rb") as endless:
        assert "at line 1 column 1" in cli(server, "import", "/x", stdin=endless, preexec_fn=limit_files, code=1)
        assert "at line 1 column 1" in cli(server, "import", "/x", "/dev/zero", preexec_fn=limit_files, code=1)


def test_import_counts_what_it_wrote_before_a_refusal(server):
    cli(server, input="create /q\ncreate /q/closed x world:anyone:r\n")
    znodes = export(*({"path": path} for path in ("/a", "/closed", "/closed/child", "/b")))
    why = cli(server, "import", "--keep", "/q", input=znodes, code=1)
    assert "cannot write /q/closed/child" in why and "\n4 of 5 znodes are written" in why, why
    assert cli(server, "ls", "/q") == "[a, b, closed]\n"


def test_restore_takes_the_time_that_log_print_shows(tmp_path):
    with Server("paddock", tmp_path / "server") as server:
        cli(server, "create", "/wanted")
        # Times are printed in whole seconds.
        time.sleep(1.1)
        cli(server, "delete", "/wanted")
        paddock("backup", "--config", server.config_path, tmp_path / "backups")
    for number, zone in enumerate(("EST5", "NPT-5:45")):
        lines = paddock("log", "print", "--path", "/wanted", *server.data_dir.glob("version-2/log.*"), env={"TZ": zone})
        moment = lines.split("  ")[1]
        target = tmp_path / f"restored-{number}"
        said = paddock("restore", tmp_path / "backups", "--data-dir", target, "--to-time", moment, env={"TZ": zone})
        assert f"as of {moment}" in said and "no time zone" not in said, said
        assert "/wanted" in paddock("snapshot", "print", *target.glob("version-2/snapshot.*"))


def test_restore_refuses_a_time_without_a_zone_unless_the_machine_is_on_utc(tmp_path):
    restore = ("restore", tmp_path, "--data-dir", tmp_path / "restored", "--to-time")
    said = paddock(*restore, "2026-07-01 09:25", code=2, env={"TZ": "EST5"})
    assert '"2026-07-01 09:25-05:00" for local time, or "2026-07-01 09:25Z" for UTC' in said, said
    for moment, zone in (("2026-07-01 09:25-05:00", "EST5"), ("2026-07-01 09:25Z", "EST5"), ("2026-07-01 09:25", "UTC")):
        said = paddock(*restore, moment, code=1, env={"TZ": zone})
        assert "backup" in said and "time zone" not in said, said


def test_restore_leaves_the_other_files_of_a_server_alone(tmp_path):
    data = tmp_path / "data"
    settings = {"audit.enable": "true", "paddock.audit.file": str(data / "trail.log"), "dataLogDir": str(data / "logs/txn")}
    with Server("paddock", tmp_path, settings) as server:
        cli(server, "create", "/a")
        paddock("backup", "--config", server.config_path, tmp_path / "backups")
    kept = ["trail.log.1", "zookeeper_audit.log", "zookeeper_audit.log.2.gz", "repair-1"]
    for name in [*kept, "trail.logo"]:
        (data / name).write_text("kept")
    restore = ("restore", tmp_path / "backups", "--config", server.config_path)
    (data / "version-2").rename(data / "version-2.before")
    if (data / "paddock-store").exists():
        (data / "paddock-store").rename(tmp_path / "paddock-store.before")
    assert "it holds trail.logo. " in paddock(*restore, code=1)
    (data / "trail.logo").unlink()
    assert "it holds version-2. " in paddock(*restore, code=1), "the old log still blocks it"
    (data / "logs/txn/version-2").rename(data / "logs/txn/version-2.before")
    paddock(*restore)
    assert "/a" in (data / "trail.log").read_text() and all((data / name).read_text() == "kept" for name in kept)
