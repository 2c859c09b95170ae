"""Other users of the host cannot read the data files, but can still run `paddock status`."""
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest
from testkit import HOST, digest, run_paddock, servers, stage, wait_for, zk

NOBODY = 65534
SECRET = b"a protected value"

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to run commands as another user")


@pytest.fixture
def folder():
    """A directory that every user can reach, under the usual umask."""
    umask = os.umask(0o022)
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as name:
        os.chmod(name, 0o755)
        yield pathlib.Path(name)
    os.umask(umask)


def as_nobody(*words):
    return subprocess.run(words, user=NOBODY, group=NOBODY, extra_groups=[], cwd="/", env={}, capture_output=True, text=True, check=False)


def protect(server):
    with zk.Client(HOST, server.port) as client:
        client.create("/secret", SECRET, [(31, "digest", digest("alice:password"))])


def exposed(folder):
    files = [path for path in folder.rglob("*") if path.is_file() and SECRET in path.read_bytes()]
    assert files
    return [path for path in files if as_nobody("/usr/bin/test", "-r", path).returncode == 0]


@pytest.mark.parametrize("is_initialized", [False, True])
def test_new_directories_are_private(folder, is_initialized):
    settings = {"preAllocSize": "1024", "dataLogDir": str(folder / "log")}
    server = servers.Server("paddock", folder / "server", settings)
    if is_initialized:
        server.config_path.write_text(server.config_text())
        run_paddock("initialize", server.config_path)
    with server:
        protect(server)
        assert not exposed(folder)
        created = [server.data_dir / "version-2", folder / "log/version-2"]
        assert [path.stat().st_mode & 0o777 for path in (*created, folder / "log")] == [0o750, 0o750, 0o755]


def test_another_user_sees_the_status_of_a_running_server(folder):
    binary = shutil.copy(stage.plain_binary(), folder)
    with servers.Server("paddock", folder / "server", {"preAllocSize": "1024"}) as server:
        for words in (("status", "--config"), ("config",)):
            done = as_nobody(binary, *words, server.config_path)
            assert done.returncode == 0 and not re.search("cannot|no data yet|no snapshot", done.stdout + done.stderr), done
        (folder / "backups").mkdir()
        (folder / "backups").chmod(0o777)
        done = as_nobody(binary, "backup", "--config", server.config_path, folder / "backups")
        assert done.returncode != 0 and "add this user to the directory's group" in done.stderr, done


def test_another_user_sees_the_code_of_a_finding_but_no_znode(folder):
    binary = shutil.copy(stage.plain_binary(), folder)
    with servers.Server("paddock", folder / "server", {"preAllocSize": "1024"}) as server:
        def exceed_the_size_limit():
            client = zk.Client(HOST, server.port)
            with pytest.raises((zk.Closed, ConnectionError)):
                client.create("/secret/hidden-child", bytes(1 << 20))
            client.abandon()
            return "hidden-child" in run_paddock("status", "--config", server.config_path).stdout

        protect(server)
        wait_for(exceed_the_size_limit, "the path in the administrator's finding", 60, 0.3)
        done = as_nobody(binary, "status", "--config", server.config_path)
        assert done.returncode == 0 and "[request-too-large]" in done.stdout and "hidden" not in done.stdout + done.stderr, done
        assert as_nobody("/bin/grep", "-rsl", "hidden-child", server.data_dir).stdout == ""


def test_the_finding_gives_the_command_that_closes_an_existing_directory(folder):
    server = servers.Server("paddock", folder / "my server", {"preAllocSize": "1024"})
    (server.data_dir / "version-2").mkdir(parents=True)

    def command():
        return re.search(r"`(chmod .*)` \[data-readable\]", run_paddock("status", "--config", server.config_path).stdout)

    with server:
        for words in (("config",), ("migrate", "check", server.address, "--config")):
            done = run_paddock(*words, server.config_path)
            assert "chmod o-rwx" in done.stdout + done.stderr, done
        protect(server)
        assert exposed(folder), "an existing directory keeps its mode"
        subprocess.run(["sh", "-c", wait_for(command, "the finding")[1]], check=True)
        assert not exposed(folder)
        wait_for(lambda: not command(), "the end of the finding")
