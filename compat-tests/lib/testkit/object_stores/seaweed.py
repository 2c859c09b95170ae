"""SeaweedFS from conda-forge as the S3 server. It opens many ports, so it runs only in a network with nothing but loopback."""
import atexit
import json
import pathlib
import secrets
import socket
import subprocess
import urllib.request

from testkit import certificates, servers, wait_for

from . import installs

START_SECONDS = 120
BUCKET = "archives"


class Seaweed:
    """A server with one bucket, and with TLS. `variables` lead to it."""

    def __init__(self, folder: pathlib.Path) -> None:
        installs.isolate()
        self.folder = folder
        (folder / "data").mkdir(parents=True)
        authority = certificates.Authority(folder)
        leaf = authority.issue("s3")
        self.secret = secrets.token_urlsafe(24)
        identity = {"name": "archiver", "credentials": [{"accessKey": "archiver", "secretKey": self.secret}], "actions": ["Admin"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        self.ports = {f"{part}.port{kind}": servers.free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
        self.command = [
            str(installs.seaweed()), "server", "-dir=data", f"-ip={servers.HOST}", "-master.volumeSizeLimitMB=512", "-volume.max=100",
            "-master.electionTimeout=1s", "-master.telemetry=false",
            "-volume.minFreeSpace=0.01", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", f"-s3.cert.file={leaf.certificate}",
            f"-s3.key.file={leaf.key}", *(f"-{name}={port}" for name, port in self.ports.items()),
        ]
        self.variables = {
            "AWS_ENDPOINT_URL": f"https://{servers.HOST}:{self.ports['s3.port']}",
            "AWS_CA_BUNDLE": str(authority.pem),
            "AWS_ACCESS_KEY_ID": "archiver",
            "AWS_SECRET_ACCESS_KEY": self.secret,
        }
        self.process = self.launch()
        atexit.register(self.remove_sockets)

    def remove_sockets(self) -> None:
        """No option moves all of them out of /tmp."""
        for port in self.ports.values():
            for path in pathlib.Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                path.unlink(missing_ok=True)

    def launch(self) -> subprocess.Popen[bytes]:
        return servers.launch(self.command, self.folder, self.folder / "weed.log")  # type: ignore[no-any-return]

    def wait_ready(self) -> Seaweed:
        def is_ready() -> bool:
            assert self.process.poll() is None, (self.folder / "weed.log").read_text()[-2000:]
            with socket.socket() as probe:
                return probe.connect_ex((servers.HOST, self.ports["s3.port"])) == 0

        wait_for(is_ready, "the S3 server", START_SECONDS)
        return self

    def make_bucket(self) -> Seaweed:
        self.wait_ready()
        request = urllib.request.Request(f"http://{servers.HOST}:{self.ports['filer.port']}/buckets/{BUCKET}/", method="POST")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=START_SECONDS).close()
        return self

    def restart(self) -> None:
        self.process.kill()
        self.process.wait()
        self.process = self.launch()
        self.wait_ready()
