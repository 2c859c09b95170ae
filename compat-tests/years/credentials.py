"""The certificates, keytabs and access keys of all hosts. They are renewed only on disk: no process gets a signal."""
import ssl
import time

from testkit import HOST, Kdc, certificates
from testkit.clocks import DAY, MONTH
from testkit.testbed import JAAS, KERBEROS_MODULE, KRB5, SERVICE

HOLDERS = ("server", "agent", "archiver", "operator")
AGENT = "agent"
# A certificate outlives the next renewal, but not the one after it. Its period also covers the error of a wrong clock.
VALID_BEFORE = 40 * DAY
VALID_AFTER = 50 * DAY
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME. The test's own process has the real time.
NO_CHECK_TIME = 0x200000


def replace(path, text):
    new = path.with_suffix(".new")
    new.write_text(text)
    new.rename(path)


class Credentials:
    def __init__(self, folder, clocks, bucket):
        folder.mkdir()
        self.folder = folder
        self.trust_store = folder / "trusted.pem"
        self.access_key_file = folder / "aws-credentials"
        self.context = None
        self._clocks = clocks
        self._bucket = bucket
        self._authorities = []
        self._issuer = None
        self._access_keys = 0
        self.trust_new_ca()
        self.issue_from_new_ca()
        self.renew_certificates()
        self.rotate_access_key()
        # Agents must be able to authenticate to a server whose clock is wrong by hours. Tickets still expire each month.
        self.kdc = Kdc(folder / "kdc", libdefaults={"clockskew": str(DAY)})
        self.kdc.env |= clocks.variables("kdc")
        self.server_keytab = self.kdc.keytab("server.keytab", SERVICE)
        self.agent_keytab = self.kdc.keytab("agent.keytab", AGENT)
        self.kdc.start()

    def key_store(self, holder):
        return self.folder / f"{holder}.pem"

    def server_settings(self):
        jaas = self.folder / "server.jaas"
        module = f'{KERBEROS_MODULE} useKeyTab=true storeKey=true isInitiator=false keyTab="{self.server_keytab}" principal="{SERVICE}"'
        jaas.write_text(f"Server {{\n  {module};\n}};\n")
        settings = {JAAS: jaas, KRB5: self.kdc.conf, "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
        for prefix in ("ssl.", "ssl.quorum."):
            settings |= {f"{prefix}keyStore.location": self.key_store("server"), f"{prefix}trustStore.location": self.trust_store}
        return settings | {"secureClientPortAddress": HOST, "sslQuorum": "true", "admin.forceHttps": "true", "admin.needClientAuth": "true"}

    def renew_certificates(self):
        now = self._clocks.now()
        for holder in HOLDERS:
            leaf = self._issuer.issue(holder, period=(now - VALID_BEFORE, now + VALID_AFTER))
            replace(self.key_store(holder), leaf.pem.read_text())
        self._load_context()

    def trust_new_ca(self):
        # OpenSSL counts the days from the real time.
        days = round(self._clocks.now() - time.time() + 18 * MONTH) // DAY
        self._authorities.append(certificates.Authority(self.folder, f"ca{len(self._authorities)}", days=days))
        self._trust(self._authorities[-2:])

    def issue_from_new_ca(self):
        self._issuer = self._authorities[-1]

    def distrust_old_ca(self):
        self._trust(self._authorities[-1:])

    def _trust(self, authorities):
        replace(self.trust_store, "".join(authority.pem.read_text() for authority in authorities))

    def _load_context(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= NO_CHECK_TIME
        context.load_verify_locations(self.trust_store)
        context.load_cert_chain(self.key_store("operator"))
        self.context = context

    def rotate_keytabs(self):
        """`ktadd` gives a principal new keys. The servers keep their old keys too, for tickets that were already issued."""
        self.kdc.admin("ktadd", "-k", self.server_keytab, SERVICE)
        new = self.agent_keytab.with_suffix(".new")
        self.kdc.admin("ktadd", "-k", new, AGENT)
        new.rename(self.agent_keytab)

    def rotate_access_key(self):
        self._access_keys += 1
        key = f"archiver{self._access_keys}"
        self._bucket.access_keys.add(key)
        replace(self.access_key_file, f"[default]\naws_access_key_id = {key}\naws_secret_access_key = example\n")

    def revoke_old_access_key(self):
        self._bucket.access_keys.remove(f"archiver{self._access_keys - 1}")
