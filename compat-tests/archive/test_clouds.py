"""The archive in MinIO, Azurite, an emulator of Google's store and a mount of rclone. All of it runs in a network with only loopback."""
import base64
import email.utils
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import secrets
import shutil
import socket
import subprocess
import time
import urllib.parse

import pytest
from testkit import certificates, debian, servers, stage, wait_for
from testkit.object_stores import installs
from testkit.object_stores.mock import Answer, error, gateway

from .harness import QUICKLY, SECONDS, Archiver, Writes, assert_exact, ensemble, get, milliseconds, moment, now_ms, standalone

BUCKET = "archives"
SLOW_DOWN_SECONDS = 30


def start(command: list[str | pathlib.Path], folder: pathlib.Path, port: int, **variables: str) -> None:
    """Starts a server, and waits for its port."""
    log = folder / f"{pathlib.Path(command[0]).name}.log"
    process = servers.launch([str(word) for word in command], folder, log, env={**os.environ, "HOME": str(folder), **variables})

    def is_ready() -> bool:
        assert process.poll() is None, log.read_text()[-2000:]
        with socket.socket() as probe:
            return probe.connect_ex((servers.HOST, port)) == 0

    wait_for(is_ready, str(command[0]), SECONDS)


def exchange(link: http.client.HTTPConnection, method: str, path: str, headers: dict[str, str], body: bytes) -> Answer:
    try:
        link.request(method, path, body, headers)
        answer = link.getresponse()
        return answer.status, dict(answer.getheaders()), answer.read()
    finally:
        link.close()


def round_trip(folder: pathlib.Path, target: str | pathlib.Path, variables: dict[str, str]) -> Archiver:
    """Archives with a retention that removes objects, goes on after a kill, verifies and restores. Then adds backups beside the archive."""
    server = standalone(folder / "server")
    writer = Writes([server])
    archiver = Archiver(folder, [server], target, *QUICKLY, "--base-interval", "2s", "--keep", "3s", variables=variables).start()
    archiver.wait_for_log("stored a base")
    began_ms = now_ms()
    wait_for(lambda: milliseconds(archiver.lines()[0]["from"] or moment(0)) > began_ms, "the removal of the first base", SECONDS)
    archiver.kill()
    writer.wait_for_writes(5)
    archiver.arguments[-2] = "1d"
    archiver.start().wait_for_log("resuming timeline")
    live, ended_ms = writer.finish(), now_ms()
    archiver.wait_restorable(ended_ms)
    assert all(archiver.metric(f'failures_total{{task="{task}"}}') == 0 for task in ("write", "base", "retention")), archiver.log()
    archiver.stop()
    assert len(archiver.lines()) == 1 and "verified" in archiver.run("archive", "verify", target)
    assert_exact(archiver.restore(), live, ended_ms)
    first, second = (json.loads(archiver.run("backup", "--json", "--config", server.config_path, "--keep", "1", target)) for _ in range(2))
    assert second["removed"] == [first["path"]]
    assert [it["path"] for it in json.loads(archiver.run("backup", "verify", "--json", target))["backups"]] == [second["path"]]
    assert "verified" in archiver.run("archive", "verify", target)
    archiver.target = second["path"]
    assert_exact(archiver.restore(), live, ended_ms)
    archiver.target = target
    return archiver


class Minio:
    """With TLS, a region, a bucket with Object Lock, and a user who has the manual's permissions and must ask for encryption."""

    def __init__(self, folder: pathlib.Path) -> None:
        installs.isolate()
        (folder / "certs").mkdir(parents=True)
        self.folder, self.port, self.authority = folder, servers.free_port(), certificates.Authority(folder)
        leaf, self.password, secret = self.authority.issue("minio"), secrets.token_hex(16), secrets.token_hex(16)
        shutil.copy(leaf.certificate, folder / "certs/public.crt")
        shutil.copy(leaf.key, folder / "certs/private.key")
        start([installs.minio(), "server", "--address", f"{servers.HOST}:{self.port}", "--certs-dir", "certs", "data"], folder, self.port,
              MINIO_ROOT_USER="root", MINIO_ROOT_PASSWORD=self.password, MINIO_BROWSER="off", MINIO_UPDATE="off",
              MINIO_SITE_REGION="eu-central-1", MINIO_KMS_SECRET_KEY=f"mine:{base64.b64encode(secrets.token_bytes(32)).decode()}")
        objects = [f"arn:aws:s3:::{BUCKET}/*"]
        is_plain = {"Null": {"s3:x-amz-server-side-encryption": True}}
        (folder / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": [f"arn:aws:s3:::{BUCKET}"]},
            {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "Resource": objects},
            {"Effect": "Deny", "Action": ["s3:PutObject"], "Resource": objects, "Condition": is_plain},
        ]}))
        self.client("ready", "own")
        self.client("mb", "--with-lock", "--region", "eu-central-1", f"own/{BUCKET}")
        self.client("retention", "set", "--default", "GOVERNANCE", "1d", f"own/{BUCKET}")
        self.client("admin", "user", "add", "own", "archiver", secret)
        self.client("admin", "policy", "create", "own", "archiver", "policy.json")
        self.client("admin", "policy", "attach", "own", "archiver", "--user", "archiver")
        self.variables = {
            "AWS_ENDPOINT_URL": f"https://{servers.HOST}:{self.port}", "AWS_REGION": "eu-central-1",
            "AWS_CA_BUNDLE": str(self.authority.pem),
            "AWS_ACCESS_KEY_ID": "archiver", "AWS_SECRET_ACCESS_KEY": secret, "AWS_SERVER_SIDE_ENCRYPTION": "AES256",
        }

    def client(self, *arguments: str) -> str:
        variables = {"HOME": str(self.folder), "SSL_CERT_FILE": str(self.authority.pem), "PATH": os.environ["PATH"],
                     "MC_HOST_own": f"https://root:{self.password}@{servers.HOST}:{self.port}"}
        command = [str(installs.minio_client()), *arguments]
        done = subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True, timeout=SECONDS, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.minio, installs.minio_client, installs.debian_programs])
def test_minio_works_with_encryption_through_a_proxy(tmp_path: pathlib.Path) -> None:
    minio, port = Minio(tmp_path / "minio"), servers.free_port()
    (tmp_path / "proxy.conf").write_text(f"Listen {servers.HOST}\nPort {port}\nBasicAuth user word\nLogLevel Connect\nTimeout 600\n")
    start([installs.debian_programs() / "usr/bin/tinyproxy", "-d", "-c", "proxy.conf"], tmp_path, port)
    variables = {**minio.variables, "HTTPS_PROXY": f"http://user:word@{servers.HOST}:{port}"}
    variables |= {"AWS_SERVER_SIDE_ENCRYPTION": "aws:kms", "AWS_SSE_KMS_KEY_ID": "mine"}
    archiver = round_trip(tmp_path, f"s3://{BUCKET}/a b+ü/zk", variables)
    assert "SSE-KMS" in minio.client("stat", f"own/{BUCKET}/a b+ü/zk/line-000001/progress.json")

    def tunnels() -> int:
        return (tmp_path / "tinyproxy.log").read_text().count(f"CONNECT {servers.HOST}")

    before = tunnels()
    archiver.run("archive", "verify", archiver.target)
    # Eight segments are fetched at once.
    assert 1 <= tunnels() - before <= 8 < archiver.lines()[0]["segments"], tunnels() - before
    for wrong, advice in (
        ({"AWS_SERVER_SIDE_ENCRYPTION": "", "AWS_SSE_KMS_KEY_ID": ""}, "set AWS_SERVER_SIDE_ENCRYPTION"),
        ({"AWS_REGION": "us-west-2"}, "Check that AWS_REGION"),
        ({"AWS_CA_BUNDLE": str(certificates.Authority(tmp_path, "other").pem)}, "name its certificate in AWS_CA_BUNDLE"),
    ):
        said = archiver.run(*archiver.arguments, code=1, **wrong)
        assert advice in said and variables["AWS_SECRET_ACCESS_KEY"] not in said and "word@" not in said, said
    assert "proxy of HTTPS_PROXY" in archiver.run("archive", "list", archiver.target, code=1, HTTPS_PROXY=f"{servers.HOST}:{port}")


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.minio, installs.minio_client])
def test_throttled_requests_are_retried(tmp_path: pathlib.Path) -> None:
    """For 30 s from the archiver's start, and again under the archiver, a `verify` and a restore."""
    minio, ends = Minio(tmp_path / "minio"), [time.monotonic() + SLOW_DOWN_SECONDS]

    def route(method: str, path: str, headers: dict[str, str], body: bytes) -> Answer:
        if time.monotonic() < ends[-1]:
            return error(503, "SlowDown")
        link = http.client.HTTPSConnection(servers.HOST, minio.port, context=certificates.context(minio.authority))
        return exchange(link, method, path, headers, body)

    server = standalone(tmp_path / "server")
    variables = {**minio.variables, "AWS_ENDPOINT_URL": f"http://{gateway(route)}"}
    writer, archiver = Writes([server]), Archiver(tmp_path, [server], f"s3://{BUCKET}/zk", *QUICKLY, variables=variables).start()
    archiver.wait_for_log("SlowDown")
    assert get(archiver.port, "/health/ready")[0] == 503 and archiver.metric("ready") == 0
    writer.wait_for_writes(5)
    archiver.wait_restorable(middle_ms := now_ms() + 1000 * SLOW_DOWN_SECONDS + 5000)
    assert get(archiver.port, "/health/ready")[0] == 200

    ends.append(time.monotonic() + SLOW_DOWN_SECONDS)
    command = [stage.paddock_binary(), "archive", "verify", archiver.target]
    with subprocess.Popen(command, env=archiver.variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as verify:
        restored = archiver.restore("--to-time", moment(middle_ms))
        said = verify.communicate(timeout=2 * SECONDS)[0]
    assert time.monotonic() > ends[-1] and "503 (SlowDown). Each request is retried" in said and "verified" in said, said
    live, ended_ms = writer.finish(), now_ms()
    assert_exact(restored, live, middle_ms)
    archiver.wait_restorable(ended_ms)
    archiver.stop()
    assert len(archiver.lines()) == 1 and archiver.log().count("write: works again") == 2, archiver.log()
    assert_exact(archiver.restore(), live, ended_ms)


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.azurite])
def test_an_archive_in_azure_is_restored(tmp_path: pathlib.Path) -> None:
    port, key = servers.free_port(), secrets.token_bytes(64)
    command = ["--blobHost", servers.HOST, "--blobPort", str(port), "--location", "blobs", "--disableTelemetry", "--silent"]
    start([installs.azurite(), *command], tmp_path, port, AZURITE_ACCOUNTS=f"account:{base64.b64encode(key).decode()}")
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items())
    signed += f"/account/account/{BUCKET}\nrestype:container"
    headers["Authorization"] = f"SharedKey account:{base64.b64encode(hmac.digest(key, signed.encode(), hashlib.sha256)).decode()}"
    assert exchange(http.client.HTTPConnection(servers.HOST, port), "PUT", f"/account/{BUCKET}?restype=container", headers, b"")[0] == 201
    variables = {
        "AZURE_STORAGE_ACCOUNT_NAME": "account", "AZURE_STORAGE_ACCOUNT_KEY": base64.b64encode(key).decode(),
        "AZURE_STORAGE_ENDPOINT": f"http://{servers.HOST}:{port}/account", "AZURE_MSI_ENDPOINT": f"http://{servers.HOST}:{port}/unused",
    }
    archiver = round_trip(tmp_path, f"az://{BUCKET}/a b/zk", variables)
    assert "never run two archivers" not in archiver.log()
    assert "Create the bucket" in archiver.run("archive", "list", "az://missing", code=1)
    assert "Check the" in archiver.run("archive", "list", archiver.target, code=1, AZURE_STORAGE_ACCOUNT_KEY="d3Jvbmc=")


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.fake_gcs])
def test_an_archive_in_googles_store_is_restored(tmp_path: pathlib.Path) -> None:
    port, token = servers.free_port(), secrets.token_hex(16)
    (tmp_path / "seed" / BUCKET).mkdir(parents=True)
    options = ["-scheme", "http", "-host", servers.HOST, "-port", str(port), "-public-host", f"{servers.HOST}:{port}"]
    start([installs.fake_gcs(), *options, "-backend", "memory", "-data", "seed"], tmp_path, port)

    def metadata(_: str, path: str, headers: dict[str, str], __: bytes) -> Answer:
        assert "service-accounts/default/token" in path and headers["metadata-flavor"] == "Google", path
        return 200, {}, json.dumps({"access_token": token, "expires_in": 3600}).encode()

    def route(method: str, path: str, headers: dict[str, str], body: bytes) -> Answer:
        """The emulator checks no token, takes writes and deletes only in its JSON interface, and has no error codes."""
        if headers.get("authorization") != f"Bearer {token}":
            return error(401, "AuthenticationRequired")
        name = urllib.parse.quote(urllib.parse.unquote(path.split("/", 2)[-1]), safe="")
        condition = "&ifGenerationMatch=0" if headers.get("x-goog-if-generation-match") == "0" else ""
        method, path = {
            "PUT": ("POST", f"/upload/storage/v1/b/{BUCKET}/o?uploadType=media&name={name}{condition}"),
            "DELETE": ("DELETE", f"/storage/v1/b/{BUCKET}/o/{name}"),
        }.get(method, (method, path))
        status, answered, content = exchange(http.client.HTTPConnection(servers.HOST, port), method, path, {}, body)
        return error(404, "NoSuchKey") if status == 404 else (status, {"ETag": '"1"'} if method == "POST" else answered, content)

    service = gateway(metadata)
    variables = {"GOOGLE_BASE_URL": f"http://{gateway(route)}", "GCE_METADATA_HOST": service, "GCE_METADATA_IP": service}
    assert "never run two archivers" not in round_trip(tmp_path, f"gs://{BUCKET}/zk", variables).log()


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.rclone, installs.debian_programs])
def test_a_mount_needs_no_hard_links(tmp_path: pathlib.Path) -> None:
    """Also for the other commands that write a new file."""
    mount, helpers = tmp_path / "mount", debian.environment(installs.debian_programs())
    if not os.access("/dev/fuse", os.W_OK) or os.geteuid():
        raise stage.Missing("root and /dev/fuse")
    mount.mkdir()
    (tmp_path / "remote").mkdir()
    command = [str(installs.rclone()), "mount", "--config=", "--cache-dir=cache", "--vfs-cache-mode=writes", "remote", str(mount)]
    rclone = servers.launch(command, tmp_path, tmp_path / "rclone.log", env=helpers)
    try:
        wait_for(lambda: mount.is_mount() or rclone.poll() is not None, "the mount", SECONDS)
        assert mount.is_mount(), (tmp_path / "rclone.log").read_text()
        archiver = round_trip(tmp_path, mount / "archive", {})
        assert "never run two archivers" in archiver.log()
        server = ("--server", archiver.members[0].address)
        members = ensemble(tmp_path / "members")
        archiver.run("backup", "--server", members.servers[1].address, mount / "backups")
        archiver.run("cli", *server, "export", "/w", mount / "w.json")
        assert "exists" in archiver.run("cli", *server, "export", "/w", mount / "w.json", code=1)
        archiver.run("cli", *server, "set", "/w", "changed")
        archiver.run("restore", archiver.target, *server, "--path", "/w", "--yes", "--save", mount / "saved.json")
        assert "changed" in (mount / "saved.json").read_text()
    finally:
        subprocess.run(["umount", "--lazy", mount], check=False)
        rclone.terminate()
