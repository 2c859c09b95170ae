"""What the cases share: JAAS files, a realm, servers that use them, and a client that computes DIGEST-MD5 by itself."""
import functools
import hashlib
import itertools
import os
import re

from testkit import Ensemble, Kdc, commands, debian, secured, servers, stage, zk
from testkit.secured import KINDS

SASL = 102
NO_AUTH, INVALID_ACL, AUTH_FAILED, SASL_REQUIRED = -102, -114, -115, -124
JAAS, KRB5 = "java.security.auth.login.config", "java.security.krb5.conf"
DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS_MODULE = "com.sun.security.auth.module.Krb5LoginModule required doNotPrompt=true"
PASSWORD = "hidden-word"
SETTINGS = {
    "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "fips-mode": "false",
    "preAllocSize": "1024",
    "maxSessionTimeout": str(secured.PATIENCE * 1000),
}
REQUIRED = {"sessionRequireClientSASLAuth": "true"}
STEPS = [f"quorum.auth.{name}" for name in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
CREATOR = [(31, "auth", "")]


def users(*names):
    return DIGEST_MODULE + "".join(f'\n  user_{name}="{PASSWORD}"' for name in names)


def password(user, text=PASSWORD):
    return f'{DIGEST_MODULE} username="{user}" password="{text}"'


def shifted_clock(offset):
    """The variables that shift the wall clock of one process."""
    library = next(debian.unpacked("faketime", "libfaketime").glob("usr/lib/*/faketime/libfaketimeMT.so.1"))
    return {"LD_PRELOAD": str(library), "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            "FAKETIME_DISABLE_SHM": "1"}


class Site:
    """The folder of a case."""

    def __init__(self, folder):
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.numbers = folder, itertools.count()
        self.krb5_conf = folder / "kdc" / "krb5.conf"

    @functools.cached_property
    def kdc(self):
        return Kdc(self.krb5_conf.parent).start()

    def file(self, text):
        path = self.folder / f"file-{next(self.numbers)}"
        path.write_text(text, encoding="utf-8")
        return path

    def jaas(self, **sections):
        return self.file("".join(f"{name} {{\n  {module};\n}};\n" for name, module in sections.items()))

    def keytab(self, principal):
        """A login module with the key of the principal."""
        path = self.kdc.keytab(f"{next(self.numbers)}.keytab", principal)
        return f'{KERBEROS_MODULE} useKeyTab=true storeKey=true keyTab="{path}" principal="{principal}"'

    def properties(self, **sections):
        return [f"{JAAS}={self.jaas(**sections)}", f"{KRB5}={self.krb5_conf}"]

    def server(self, module, settings=None, kind="paddock"):
        """A standalone server, not started."""
        folder = self.folder / f"{kind}-{next(self.numbers)}"
        return servers.Server(kind, folder, SETTINGS | (settings or {}), self.properties(Server=module))

    def paddock(self, *words, says="", fails=False, **variables):
        """Runs a command, checks its outcome, and returns what it printed."""
        done = commands.run(stage.paddock_binary(), *words, env=os.environ | {"KRB5_CONFIG": str(self.krb5_conf)} | variables)
        output = done.stdout + done.stderr
        assert done.returncode >= 0 and bool(done.returncode) == fails and says in output and PASSWORD not in output, done
        return output


class Client(secured.Client):
    def __init__(self, server, **options):
        super().__init__(server.port, None, **options)

    def step(self, token):
        return self.call(SASL, zk.buffer(token)).body.buffer()

    def log_in(self, user, text=PASSWORD, act_as=None):
        nonce, act_as = re.search('nonce="(.*?)"', self.step(b"").decode())[1], act_as or user
        a1 = hashlib.md5(f"{user}:zk-sasl-md5:{text}".encode("latin-1")).digest() + f":{nonce}:own:{act_as}".encode()
        hashes = [hashlib.md5(part).hexdigest() for part in (a1, b"AUTHENTICATE:zookeeper/zk-sasl-md5")]
        response = hashlib.md5(f":{nonce}:00000001:own:auth:".join(hashes).encode()).hexdigest()
        self.step(f'charset=utf-8,username="{user}",realm="zk-sasl-md5",nonce="{nonce}",nc=00000001,cnonce="own",qop=auth,'
                  f'digest-uri="zookeeper/zk-sasl-md5",response={response},authzid="{act_as}"')
        return self


def new_ensemble(site, letters, mechanism, settings=None):
    """Members that require SASL of each other, not started."""
    server, learner = (users("zk"), password("zk")) if mechanism == "digest" else [site.keytab(f"zk/{servers.HOST}")] * 2
    common = {"initLimit": "60", "syncLimit": "40", "quorum.auth.kerberos.servicePrincipal": "zk/_HOST", **dict.fromkeys(STEPS, "true")}
    properties = site.properties(Server=users("alice", "bob"), QuorumServer=server, QuorumLearner=learner)
    kinds = [KINDS[letter] for letter in letters]
    return Ensemble(kinds, site.folder, settings=SETTINGS | common | (settings or {}), properties=properties)
