"""Where the release tests publish: a real container registry with TLS and a password, and a mock of GitHub, both on loopback."""
import base64
import contextlib
import json
import pathlib
import shlex
import threading

from testkit import debian, installs, servers, stage
from testkit.deployment.commands import run, wait_for

from .mock_github import MockGitHub

USER = "Release-Manager"
TOKEN = "token-of-the-release-test"
TOKEN_BCRYPT = "$2b$04$MgVgGrAZTlXuTwHIdp7tNeR0.IWdkLO2441FZ9VvuLAE45j6z6Iny"


def install() -> dict[str, pathlib.Path]:
    stage.need("openssl")
    root = debian.unpacked("registry", "docker-registry", "skopeo", "libgpgme11", "libassuan0", "libdevmapper1.02.1")
    return {"root": root, "registry": root / "usr/bin/docker-registry", "skopeo": root / "usr/bin/skopeo", "helm": installs.helm()}


class Site(contextlib.ExitStack):
    def __init__(self, folder: pathlib.Path, repository: str = "Some-Owner/Paddock", registry_path: str = "some-owner/paddock") -> None:
        super().__init__()
        self.tools = install()
        self.folder = folder
        self.host = f"127.0.0.1:{servers.free_port()}"
        self.image = f"{self.host}/{registry_path}"
        self.github = self.enter_context(MockGitHub(repository, TOKEN))
        threading.Thread(target=self.github.serve_forever, daemon=True).start()
        self.callback(self.github.shutdown)
        for name in ("bin", "tmp", "home"):
            (folder / name).mkdir(parents=True)
        self.login = base64.b64encode(f"{USER}:{TOKEN}".encode()).decode()
        self.credentials = folder / "reader.json"
        self.credentials.write_text(json.dumps({"auths": {self.host: {"auth": self.login}}}))
        unpacked = debian.environment(self.tools["root"])
        # Nothing else is inherited, because a real workflow's variables would point to the real GitHub.
        self.environment = {
            "PATH": f"{folder}/bin:{unpacked['PATH']}", "LD_LIBRARY_PATH": unpacked["LD_LIBRARY_PATH"], "HOME": f"{folder}/home",
            "TMPDIR": f"{folder}/tmp", "SSL_CERT_FILE": f"{folder}/cert.pem", "REGISTRY": self.host, "GITHUB_API_URL": self.github.url,
            "GITHUB_REPOSITORY": repository, "GITHUB_ACTOR": USER, "GITHUB_TOKEN": TOKEN,
        }
        self.wrap("skopeo")
        self.wrap("helm")
        self.start_registry()

    def wrap(self, tool: str) -> None:
        """The wrapper records its command line. If that matches the pattern CANCEL_AT, it terminates its caller like a cancelled job."""
        wrapper = self.folder / "bin" / tool
        wrapper.write_text(f"""#!/bin/sh
            echo "$*" >>{shlex.quote(str(self.folder / "command-lines"))}
            case "$*" in $CANCEL_AT) kill "$PPID"; exit 1 ;; esac
            exec {shlex.quote(str(self.tools[tool]))} "$@"
        """)
        wrapper.chmod(0o755)

    def start_registry(self) -> None:
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=registry",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key.pem", "-out", "cert.pem", cwd=self.folder)
        (self.folder / "htpasswd").write_text(f"{USER}:{TOKEN_BCRYPT}\n")
        (self.folder / "registry.yml").write_text(json.dumps({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(self.folder / "storage")}},
            "http": {"addr": self.host, "tls": {"certificate": "cert.pem", "key": "key.pem"}},
            "auth": {"htpasswd": {"realm": "test", "path": "htpasswd"}},
        }))
        log = self.folder / "registry.log"
        registry = servers.launch([self.tools["registry"], "serve", "registry.yml"], self.folder, log)
        self.callback(registry.wait)
        self.callback(registry.kill)
        wait_for("the registry", lambda: "listening on" in log.read_text())

    def publish(self, tag: str, packages: pathlib.Path, code: int = 0, is_tagged: bool = True, **variables: str) -> str:
        if is_tagged:
            self.github.tags.add(tag)
        (self.folder / "command-lines").touch()
        output = run(stage.ROOT / "packaging/release", "publish", tag, packages, env=self.environment | variables, code=code)
        visible = output + (self.folder / "command-lines").read_text()
        assert TOKEN not in visible and self.login not in visible and "Traceback" not in visible, visible
        assert not list((self.folder / "tmp").iterdir()), "the credentials file must be deleted"
        return output

    def tags(self, suffix: str = "") -> dict[str, str]:
        """The digest of each tag, from the registry's storage."""
        repository = self.folder / "storage/docker/registry/v2/repositories" / (self.image.partition("/")[2] + suffix)
        return {tag.name: (tag / "current/link").read_text() for tag in repository.glob("_manifests/tags/*")}

    def pull_image(self, image: str, arch: str) -> pathlib.Path:
        archive = self.folder / "pulled.tar"
        archive.unlink(missing_ok=True)
        run("skopeo", "--insecure-policy", "--override-arch", arch, "copy", "--authfile", self.credentials,
            f"docker://{image}", f"docker-archive:{archive}", env=self.environment)
        return archive

    def pull_chart(self, version: str) -> pathlib.Path:
        run("helm", "pull", "--registry-config", self.credentials, f"oci://{self.image}/charts/paddock", "--version", version,
            cwd=self.folder, env=self.environment)
        return self.folder / f"paddock-{version}.tgz"

    def download(self, tag: str) -> pathlib.Path:
        downloads = self.folder / f"downloads-{tag}"
        downloads.mkdir()
        for asset in self.github.release(tag)["assets"]:
            (downloads / asset["name"]).write_bytes(self.github.contents[asset["url"]])
        return downloads
