"""A frozen dataDir must block only the threads that use it. The transaction log is on another file system, as ZooKeeper's guide advises."""
import contextlib
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator

from testkit import Ensemble, servers, stage, wait_for, zk

SECONDS = 20
# Freezes at the first line of input, and thaws when the input ends, so also if the test is killed.
VOLUME_SCRIPT = 'mount -o loop "$1" "$0" && echo && read -r _ && fsfreeze -f "$0" && { trap "" PIPE; echo; read -r _; fsfreeze -u "$0"; }'


@contextlib.contextmanager
def volume(server: servers.Server) -> Iterator[subprocess.Popen[bytes]]:
    """Puts the server's dataDir on a loop device in a private mount namespace, and yields the process that can freeze it."""
    stage.need("unshare", "nsenter", "taskset", "fsfreeze", "mkfs.ext4")
    image = server.folder / "volume"
    server.data_dir.mkdir(exist_ok=True)
    subprocess.run(["mkfs.ext4", "-q", "-d", server.data_dir, image, "64M"], check=True, stdout=subprocess.DEVNULL)
    command = ["unshare", "--mount", "sh", "-c", VOLUME_SCRIPT, str(server.data_dir), str(image)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True) as keeper:
        assert keeper.stdout
        if not keeper.stdout.readline():
            raise stage.Missing("a frozen file system needs root and a loop device")
        # With one processor the server has one async worker, so a single blocked call stops all timers.
        server.prefix = ["nsenter", f"--target={keeper.pid}", "--mount", "taskset", "-c", str(min(os.sched_getaffinity(0)))]
        server.settings["dataLogDir"] = str(server.folder / "log")
        yield keeper


def freeze(keeper: subprocess.Popen[bytes]) -> None:
    assert keeper.stdin and keeper.stdout
    keeper.stdin.write(b"\n")
    assert keeper.stdout.readline(), "fsfreeze failed"


def test_sessions_expire_while_the_data_dirs_are_frozen(tmp_path, settings):
    """All servers are frozen, so a leader change cannot hide a stalled timer."""
    ensemble = Ensemble("paddock", tmp_path, settings=settings | {"syncLimit": "20"})
    with contextlib.ExitStack() as stack:
        keepers = [stack.enter_context(volume(server)) for server in ensemble.servers.values()]
        follower = ensemble.start().followers()[0]
        waiter = ensemble.client(follower)
        for keeper in keepers:
            freeze(keeper)
        holder = ensemble.client(follower, timeout_ms=6000)
        holder.create("/lock", flags=zk.EPHEMERAL)
        assert "lock" in waiter.children("/")
        holder.abandon()
        wait_for(lambda: "lock" not in waiter.children("/"), "the expiry of the lock holder's session", SECONDS)


def test_probes_answer_while_an_upload_waits_for_a_frozen_data_dir(tmp_path, settings):
    port = servers.free_port()
    admin = {"admin.enableServer": "true", "admin.serverAddress": servers.HOST, "admin.serverPort": str(port)}
    server = servers.Server("paddock", tmp_path, settings | admin | {"admin.restore.enabled": "true"})
    with socket.socket() as upload:
        with volume(server) as keeper:
            server.start()
            freeze(keeper)
            upload.settimeout(SECONDS)
            upload.connect((servers.HOST, port))
            upload.sendall(b"POST /commands/restore HTTP/1.1\r\nHost: localhost\r\nAuthorization: ip\r\nContent-Length: 1\r\n\r\nx")
            for _ in range(10):
                time.sleep(0.1)
                with urllib.request.urlopen(f"http://{servers.HOST}:{port}/health/ready", timeout=SECONDS) as answer:
                    assert answer.status == 200
        # The upload was admitted, and is rejected after the thaw because it is not a snapshot.
        assert upload.recv(100).startswith(b"HTTP/1.1 500")
