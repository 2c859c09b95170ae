"""Certificates and stores for tests, made by openssl and keytool."""

import ssl
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

PASSWORD = "changeit"
LOOPBACK = "DNS:localhost,IP:127.0.0.1"
KEYS = {"ec": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["rsa:2048"]}


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


def openssl(*arguments: str | Path) -> str:
    return _run("openssl", *arguments)


def keytool(*arguments: str | Path) -> str:
    return _run("keytool", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", *arguments)


@dataclass(frozen=True)
class Leaf:
    """A certificate, its key, and `pem`, a key store with both."""

    certificate: Path
    key: Path
    pem: Path

    def pkcs12(self) -> Path:
        store = self.pem.with_suffix(".p12")
        openssl("pkcs12", "-export", "-in", self.pem, "-name", self.pem.stem, "-passout", f"pass:{PASSWORD}", "-out", store)
        return store

    def jks(self) -> Path:
        store = self.pem.with_suffix(".jks")
        source = ["-srckeystore", str(self.pkcs12()), "-srcstorepass", PASSWORD]
        keytool("-importkeystore", "-noprompt", *source, "-deststoretype", "JKS", "-destkeystore", store, "-deststorepass", PASSWORD)
        return store


class Authority:
    """A CA with its files in `folder/name`. `pem` is its certificate, and so a trust store."""

    def __init__(self, folder: Path | str, name: str = "ca", key: str = "ec", days: int = 30) -> None:
        self.folder = Path(folder).absolute() / name
        self.folder.mkdir(parents=True)
        self.pem = self.folder / "authority.pem"
        self.key = self.folder / "authority.key"
        self._config = self.folder / "authority.cnf"
        (self.folder / "index").touch()
        self._config.write_text(
            f"[ca]\ndefault_ca=own\n[own]\ndatabase={self.folder}/index\nnew_certs_dir={self.folder}\nserial={self.folder}/serial\n"
            "rand_serial=yes\ndefault_md=sha256\nunique_subject=no\npolicy=any\n[any]\nO=optional\nCN=optional\n"
        )
        files: list[str | Path] = ["-keyout", self.key, "-out", self.pem]
        # Python's default context rejects a CA without this extension.
        usage = ["-addext", "keyUsage=critical,keyCertSign,cRLSign"]
        openssl("req", "-x509", "-newkey", *KEYS[key], "-nodes", *usage, *files, "-subj", f"/O=Paddock/CN={name}", "-days", str(days))

    def _ca(self, *arguments: str | Path) -> None:
        openssl("ca", "-batch", "-config", self._config, "-cert", self.pem, "-keyfile", self.key, *arguments)

    def issue(
        self, name: str, subject: str | None = None, names: str | None = LOOPBACK, expired: bool = False, key: str = "ec",
        extensions: str = "", usage: str = "serverAuth,clientAuth", period: tuple[float, float] | None = None,
    ) -> Leaf:
        """A certificate for servers and clients. `names` and `extensions` are in openssl's notation, and `period` is in Unix seconds."""
        leaf = Leaf(*(self.folder / f"{name}.{suffix}" for suffix in ("crt", "key", "pem")))
        request, lines = self.folder / f"{name}.csr", self.folder / f"{name}.ext"
        subject = subject or f"/O=Paddock/CN={name}"
        openssl("req", "-utf8", "-newkey", *KEYS[key], "-nodes", "-keyout", leaf.key, "-out", request, "-subj", subject)
        lines.write_text(f"extendedKeyUsage={usage}\n" + (f"subjectAltName={names}\n" if names else "") + extensions)
        validity = ["-startdate", "200101000000Z", *(["-enddate", "210101000000Z"] if expired else ["-days", "30"])]
        if period:
            start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(seconds)) for seconds in period)
            validity = ["-startdate", start, "-enddate", end]
        self._ca("-notext", "-preserveDN", "-in", request, "-extfile", lines, "-out", leaf.certificate, *validity)
        leaf.pem.write_text(leaf.key.read_text() + leaf.certificate.read_text())
        return leaf

    def revoke(self, leaf: Leaf) -> None:
        self._ca("-revoke", leaf.certificate)

    def crl(self) -> Path:
        """Writes the list of what has been revoked so far."""
        path = self.folder / "authority.crl"
        self._ca("-gencrl", "-crldays", "30", "-out", path)
        return path


def settings(leaf: Leaf, ca: Authority, prefix: str = "ssl.") -> dict[str, str]:
    """Keys of zoo.cfg for Paddock and ZooKeeper."""
    return {f"{prefix}keyStore.location": str(leaf.pem), f"{prefix}trustStore.location": str(ca.pem)}


def context(ca: Authority, leaf: Leaf | None = None) -> ssl.SSLContext:
    """The context of a client that trusts `ca` and presents `leaf`."""
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.load_verify_locations(ca.pem)
    if leaf:
        client.load_cert_chain(leaf.pem)
    return client
