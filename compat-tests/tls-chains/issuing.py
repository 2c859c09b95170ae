"""Chains of certificates and revocation lists, made by openssl from a description."""
import dataclasses
import functools
import itertools
import pathlib
import time

from testkit import certificates

CA = "basicConstraints=critical,CA:TRUE\n"
KEYS = {
    "P-256": ("EC", "ec_paramgen_curve:P-256"),
    "P-384": ("EC", "ec_paramgen_curve:P-384"),
    "P-521": ("EC", "ec_paramgen_curve:P-521"),
    "RSA": ("RSA", "rsa_keygen_bits:2048"),
    "RSA-1024": ("RSA", "rsa_keygen_bits:1024"),
    "RSA-PSS": ("RSA-PSS", "rsa_keygen_bits:2048"),
    "RSA-PSS-384": ("RSA-PSS", "rsa_pss_keygen_md:sha384", "rsa_pss_keygen_mgf1_md:sha384", "rsa_pss_keygen_saltlen:48"),
    "Ed25519": ("ED25519",),
    "Ed448": ("ED448",),
}
HOUR = 3600


@dataclasses.dataclass(frozen=True)
class List:
    """The revocation list that the distribution point of a certificate has."""

    revokes: bool = False
    scheme: str = "http"
    is_missing: bool = False
    is_forged: bool = False
    # Hours from now.
    issued: int = -1
    due: int = 24
    extensions: str = ""
    digest: str = "sha256"


@dataclasses.dataclass(frozen=True)
class Certificate:
    """`extensions` and `signing` are in openssl's notation. Without extensions the certificate has version 1."""

    extensions: str = ""
    subject: str | None = None
    key: str = "P-256"
    signing: str = ""
    # Hours from now.
    valid: tuple[int, int] | None = None
    list: List | None = None
    # The name of the issuer, with the signature of another key.
    is_forged: bool = False


@dataclasses.dataclass(frozen=True)
class Issued:
    certificate: pathlib.Path
    key: pathlib.Path
    subject: str
    kind: str


def stamp(hours):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + hours * HOUR))


class Issuer:
    """Writes into one folder, which `url` serves. Certificates at one depth share their keys, and equal tops of chains are made once."""

    def __init__(self, folder, url):
        self.folder = folder
        self.url = url
        self.numbers = itertools.count(1)
        self.key = functools.cache(self._key)
        self.chain = functools.cache(self._chain)

    def _key(self, kind, owner):
        path = self.folder / f"{kind}-{owner}.key"
        algorithm, *options = KEYS[kind]
        words = [word for option in options for word in ("-pkeyopt", option)]
        certificates.openssl("genpkey", "-algorithm", algorithm, *words, "-out", path)
        certificates.openssl("pkey", "-in", path, "-pubout", "-out", path.with_suffix(".public"))
        return path

    def _chain(self, descriptions):
        """The certificates of `descriptions`, the root first."""
        above = self.chain(descriptions[:-1]) if descriptions[:-1] else ()
        return (*above, self.issue(descriptions[-1], above[-1] if above else None, len(above)))

    def issue(self, wanted, issuer, depth):
        number = next(self.numbers)
        subject = wanted.subject or f"/O=Orchard/CN=n{number}.orchard.test"
        own = Issued(self.folder / f"{number}.crt", self.key(wanted.key, depth), subject, wanted.key)
        extensions = wanted.extensions
        list_path = own.certificate.with_suffix(".crl")
        list_url = f"{self.url}/{list_path.name}" if wanted.list and wanted.list.scheme == "http" else list_path.as_uri()
        if wanted.list:
            extensions = f"crlDistributionPoints=URI:{list_url}\n{extensions}"
        options = ["-out", own.certificate]
        if extensions:
            own.certificate.with_suffix(".ext").write_text(extensions)
            options += ["-extfile", own.certificate.with_suffix(".ext")]
        signer = self.twin(issuer) if wanted.is_forged else issuer
        if wanted.valid:
            request = own.certificate.with_suffix(".csr")
            certificates.openssl("req", "-new", "-key", own.key, "-subj", subject, "-out", request)
            options += ["-in", request, "-startdate", stamp(wanted.valid[0]), "-enddate", stamp(wanted.valid[1]), "-notext", "-preserveDN"]
            self.ca("", *options, *(["-cert", signer.certificate] if signer else ["-selfsign"]), "-keyfile", (signer or own).key)
        else:
            options += ["-subj", subject, "-set_serial", str(number), *wanted.signing.split()]
            by_ca = signer and ["-force_pubkey", own.key.with_suffix(".public"), "-CA", signer.certificate, "-CAkey", signer.key]
            certificates.openssl("x509", "-new", *options, *(by_ca or ["-key", own.key]))
        if wanted.list and not wanted.list.is_missing:
            self.publish(wanted.list, number, issuer, list_path, list_url)
        return own

    def twin(self, ca):
        """A CA with the name of `ca` and another key."""
        return self.issue(Certificate(CA, ca.subject, ca.kind), None, "twin")

    def publish(self, wanted, serial, issuer, path, url):
        signer = self.twin(issuer) if wanted.is_forged else issuer
        digits = f"{serial:X}"
        index = f"R\t{stamp(24)[2:]}\t{stamp(-2)[2:]}\t{digits.zfill(len(digits) + len(digits) % 2)}\tunknown\t/CN=revoked\n"
        options = ["-gencrl", "-md", wanted.digest, "-crl_lastupdate", stamp(wanted.issued), "-crl_nextupdate", stamp(wanted.due)]
        options += ["-cert", signer.certificate, "-keyfile", signer.key, "-out", path, *(["-crlexts", "list"] if wanted.extensions else [])]
        self.ca(index if wanted.revokes else "", *options, sections=f"[list]\n{wanted.extensions.replace('$URL', url)}\n")

    def ca(self, index, *options, sections=""):
        (self.folder / "index").write_text(index)
        config = self.folder / "ca.cnf"
        config.write_text(
            f"[ca]\ndefault_ca=own\n[own]\ndatabase={self.folder}/index\nnew_certs_dir={self.folder}\nserial={self.folder}/serial\n"
            f"rand_serial=yes\ndefault_md=sha256\npolicy=any\n[any]\nO=optional\nCN=optional\n{sections}"
        )
        certificates.openssl("ca", "-batch", "-config", config, *options)
