"""A Kerberos realm, by default on the loopback address, served by MIT's KDC from Debian's packages."""
import os
import pathlib
import shutil
import socket
import subprocess
import time
import urllib.parse

import debian
import servers

PACKAGES = (
    "krb5-kdc", "krb5-admin-server", "krb5-user", "libkrb5-3", "libkrb5support0", "libk5crypto3", "libgssapi-krb5-2", "libgssrpc4",
    "libkdb5-10", "libkadm5clnt-mit12", "libkadm5srv-mit12", "libverto1", "libverto-libev1", "libev4", "libss2", "libkeyutils1",
)
ENCTYPES = ("aes256-cts-hmac-sha1-96", "aes128-cts-hmac-sha1-96", "aes256-cts-hmac-sha384-192", "aes128-cts-hmac-sha256-128")
SECONDS = 60


class Kdc:
    """`conf` is the realm's krb5.conf, `env` the environment for MIT's programs and library, `log` the file with every request."""

    def __init__(self, folder: pathlib.Path, realm: str = "EXAMPLE.COM", libdefaults: dict[str, str] | None = None,
                 host: str = servers.HOST) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        self.folder, self.realm, self.port = folder, realm, servers.free_port()
        self.host = host
        self.conf, self.log = folder / "krb5.conf", folder / "kdc.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.principals: set[str] = set()
        self.ports = {realm: self.port}
        no_dns = dict.fromkeys(("dns_lookup_kdc", "dns_lookup_realm", "dns_canonicalize_hostname", "rdns"), "false")
        self.libdefaults = {"default_realm": realm, "udp_preference_limit": "1", "qualify_shortname": '""', **no_dns, **(libdefaults or {})}
        root = debian.unpacked("kerberos", *PACKAGES)
        self.env = debian.environment(root)
        self.env["PATH"] = f"{root / 'usr/sbin'}{os.pathsep}{self.env['PATH']}"
        self.env.update(KRB5_CONFIG=str(self.conf), KRB5_KDC_PROFILE=str(folder / "kdc.conf"), KRB5CCNAME=f"FILE:{folder / 'cache'}")
        self.write_conf()
        (folder / "kdc.conf").write_text(f"""\
[kdcdefaults]
kdc_listen = {host}:{self.port}
kdc_tcp_listen = {host}:{self.port}
[dbmodules]
db_module_dir = {next(root.glob("usr/lib/*/krb5/plugins/kdb"))}
[logging]
default = FILE:{self.log}
[realms]
{realm} = {{
  database_name = {folder / "principal"}
  key_stash_file = {folder / "stash"}
  max_renewable_life = 7d
  supported_enctypes = {" ".join(f"{name}:normal" for name in ENCTYPES)}
}}
""")
        self.run("kdb5_util", "create", "-s", "-P", "master")

    def write_conf(self) -> None:
        defaults = "".join(f"{key} = {value}\n" for key, value in self.libdefaults.items())
        realms = "".join(f"{realm} = {{\n  kdc = {self.host}:{port}\n}}\n" for realm, port in self.ports.items())
        self.conf.write_text(f"[libdefaults]\n{defaults}[realms]\n{realms}")

    def run(self, *command: str | pathlib.Path) -> str:
        """The output of one of MIT's programs, which has to succeed."""
        done = subprocess.run(command, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS)
        if done.returncode != 0:
            raise servers.ServerError(f"{command} failed: {done.stderr}")
        return done.stdout

    def admin(self, *command: str | pathlib.Path) -> str:
        return self.run("kadmin.local", "-p", "admin", *command)

    def keytab(self, name: str, *principals: str) -> pathlib.Path:
        """Appends the current keys of the principals to a keytab. New principals are created."""
        for principal in principals:
            short = principal.removesuffix(f"@{self.realm}")
            if short not in self.principals:
                self.admin("addprinc", "-randkey", short)
                self.principals.add(short)
        self.admin("ktadd", "-k", self.folder / name, "-norandkey", *principals)
        return self.folder / name

    def ticket_cache(self, principal: str, lifetime: int | str | None = None, renewable: str | None = None) -> pathlib.Path:
        """Runs kinit. Durations are seconds or texts like 5m."""
        name = f"{urllib.parse.quote(principal, safe='').replace('%', '_')}-{lifetime or 'default'}"
        options = [*(["-l", str(lifetime)] if lifetime else []), *(["-r", renewable] if renewable else [])]
        cache = self.folder / f"{name}.cache"
        self.run("kinit", "-k", "-t", self.keytab(f"{name}.keytab", principal), "-c", cache, *options, principal)
        return cache

    def trust(self, other: Kdc) -> None:
        """Lets the principals of `other` get tickets for the services of this realm."""
        for kdc in (self, other):
            kdc.admin("addprinc", "-pw", "shared", f"krbtgt/{self.realm}@{other.realm}")
            kdc.ports.update({self.realm: self.port, other.realm: other.port})
            kdc.write_conf()

    def start(self) -> Kdc:
        self.process = process = servers.launch(["krb5kdc", "-n"], self.folder, self.log, env=self.env)
        deadline = time.monotonic() + SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            with socket.socket() as probe:
                if probe.connect_ex((self.host, self.port)) == 0:
                    return self
            time.sleep(0.02)
        raise servers.ServerError(f"the KDC did not start: {self.log.read_text()}")

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait(SECONDS)

    def __enter__(self) -> Kdc:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()
