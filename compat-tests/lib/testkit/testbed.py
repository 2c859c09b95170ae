"""Sets up the servers, credentials and link of the current profile, and tells clients how to connect.

    with Testbed("paddock", folder) as testbed:
        subprocess.run([program, testbed.address], env=os.environ | testbed.credentials.environment())

Every server also accepts plaintext on `Server.port`, which the harness uses for four-letter words.
"""
import contextlib
import os
import pathlib
import shutil
import signal

import profiles

from . import CustomEnsemble, Kdc, Server, certificates, debian, deps, ethernet, kdc, servers, stage, wait_for

JAAS = "java.security.auth.login.config"
KRB5 = "java.security.krb5.conf"
DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS_MODULE = "com.sun.security.auth.module.Krb5LoginModule required doNotPrompt=true"
USER = "alice"
PASSWORD = "hidden-word"
SERVICE = f"zookeeper/{servers.HOST}"
# A client pings after a third of its session timeout. A step that takes half of that time has probably waited for the ping.
SESSION_SECONDS = 120
STEP_SECONDS = SESSION_SECONDS / 3 / 2
ELECTION_SECONDS = 60
VOTERS = 3
# No profile tests failure detection, so a busy machine must not cause an election.
STABLE_LEADER = {"initLimit": "40", "syncLimit": "40", "paddock.leaderTimeoutMs": "5000", "paddock.leaderPlacement": "false"}
# Without the optimizing compiler, which the tests' JVMs omit, AES-GCM encrypts only 13 MB/s. ChaCha20 is four times as fast.
JAVA_CIPHERS = "TLS_CHACHA20_POLY1305_SHA256,TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"


class Credentials:
    """The certificates, passwords and Kerberos realm of a profile. `settings` and `properties` are those of a server.

    If the servers have their own hosts, `names` lists these in openssl's notation, and `kdc_host` is an address that all of them reach.
    """

    def __init__(self, folder, profile, names=certificates.LOOPBACK, kdc_host=servers.HOST):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        self.folder = folder
        self.settings = {}
        self.properties = []
        self.ca = self.server_leaf = self.client_leaf = self.kdc = None
        # The ID that the client's credentials prove, for each scheme.
        self.identities = {}
        self._profile = profile
        self._names = names
        self._variables = {}
        self._client_properties = []
        if profile.transport != "plaintext":
            self._add_tls(profile.transport)
        if profile.authentication == "digest-md5":
            self._add_password()
        elif profile.authentication == "kerberos":
            self._add_kerberos(kdc_host)

    def environment(self):
        """Variables for a scenario program. An option that the profile lacks has no variable.

        PROFILE_CA                          the PEM file of the CA; the client must use TLS
        PROFILE_CERTIFICATE, PROFILE_KEY    the client's PEM files, if the server requires a certificate
        PROFILE_SASL                        DIGEST-MD5 or GSSAPI; the latter comes with KRB5_CONFIG and KRB5CCNAME
        PROFILE_USER, PROFILE_PASSWORD_FILE for DIGEST-MD5
        """
        return {name: str(value) for name, value in self._variables.items()}

    def command_environment(self):
        """The same, and the variables from which Paddock's commands take these credentials."""
        variables = self.environment()
        if self.ca:
            variables["PADDOCK_TLS_CA"] = str(self.ca.pem)
        if self.client_leaf:
            variables["PADDOCK_TLS_CERT"] = str(self.client_leaf.pem)
        if self._profile.authentication == "digest-md5":
            variables |= {"PADDOCK_SASL_USER": USER, "PADDOCK_SASL_PASSWORD_FILE": variables["PROFILE_PASSWORD_FILE"]}
        if self._profile.authentication == "kerberos":
            variables |= {"PADDOCK_SASL_KERBEROS": "true", "PADDOCK_SASL_SERVICE": SERVICE}
        return variables

    def member_settings(self, leaf):
        """The settings that require the profile's TLS between the servers and on their AdminServers too."""
        settings = certificates.settings(leaf, self.ca, "ssl.quorum.") | {"sslQuorum": "true", "admin.forceHttps": "true"}
        return settings | ({"admin.needClientAuth": "true"} if self.client_leaf else {})

    def client_properties(self):
        """System properties, as NAME=VALUE, for the Java client and for Paddock's commands."""
        return list(self._client_properties)

    def _write(self, name, text):
        path = self.folder / name
        path.write_text(text)
        return path

    def _add_tls(self, transport):
        self.ca = certificates.Authority(self.folder)
        self.server_leaf = self.ca.issue("server", names=self._names)
        self.settings |= certificates.settings(self.server_leaf, self.ca)
        self.settings["serverCnxnFactory"] = "org.apache.zookeeper.server.NettyServerCnxnFactory"
        self.settings["ssl.clientAuth"] = "need" if transport == "mutual-tls" else "none"
        self._variables["PROFILE_CA"] = self.ca.pem
        self._client_properties += [
            "zookeeper.client.secure=true",
            "zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            f"zookeeper.ssl.trustStore.location={self.ca.pem}",
        ]
        if transport == "unified":
            self.settings["client.portUnification"] = "true"
        if transport == "mutual-tls":
            self.client_leaf = self.ca.issue(USER)
            self.identities["x509"] = f"CN={USER},O=Paddock"
            self._variables |= {"PROFILE_CERTIFICATE": self.client_leaf.certificate, "PROFILE_KEY": self.client_leaf.key}
            self._client_properties.append(f"zookeeper.ssl.keyStore.location={self.client_leaf.pem}")

    def _add_sasl(self, server_module, client_module):
        self.settings |= {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "fips-mode": "false"}
        server = self._write("server.jaas", f"Server {{\n  {server_module};\n}};\n")
        client = self._write("client.jaas", f"Client {{\n  {client_module};\n}};\n")
        self.properties.append(f"{JAAS}={server}")
        self._client_properties += [f"{JAAS}={client}", "zookeeper.fips-mode=false"]

    def _add_password(self):
        self.identities["sasl"] = USER
        self._add_sasl(f'{DIGEST_MODULE} user_{USER}="{PASSWORD}"', f'{DIGEST_MODULE} username="{USER}" password="{PASSWORD}"')
        self._variables |= {"PROFILE_SASL": "DIGEST-MD5", "PROFILE_USER": USER, "PROFILE_PASSWORD_FILE": self._write("password", PASSWORD)}

    def _add_kerberos(self, host):
        self.kdc = Kdc(self.folder / "kdc", host=host).start()
        self.identities["sasl"] = f"{USER}@{self.kdc.realm}"
        keytab = self.kdc.keytab("server.keytab", SERVICE)
        cache = self.kdc.ticket_cache(USER)
        server = f'{KERBEROS_MODULE} useKeyTab=true storeKey=true isInitiator=false keyTab="{keytab}" principal="{SERVICE}"'
        self._add_sasl(server, f'{KERBEROS_MODULE} useTicketCache=true ticketCache="{cache}"')
        self.properties.append(f"{KRB5}={self.kdc.conf}")
        self._client_properties += [f"{KRB5}={self.kdc.conf}", f"zookeeper.server.principal={SERVICE}@{self.kdc.realm}"]
        self._variables |= {"PROFILE_SASL": "GSSAPI", "KRB5_CONFIG": self.kdc.conf, "KRB5CCNAME": f"FILE:{cache}"}
        self._variables["LD_LIBRARY_PATH"] = self.kdc.env["LD_LIBRARY_PATH"]


class Testbed:
    """The running servers of a profile. `server` is the one for clients, `members` has all, and `ensemble` is None for a standalone server.

    With `require_sasl`, a profile with SASL serves no client that has not authenticated, so a scenario cannot omit the login.
    Install everything before entering: a profile with the link `ethernet` has no other network.
    """

    def __init__(self, kind, folder, settings=None, require_sasl=True, profile=profiles.CURRENT):
        self.kind = kind
        self.folder = pathlib.Path(folder)
        self.profile = profile
        self.settings = {"tickTime": "500", "maxSessionTimeout": str(SESSION_SECONDS * 1000), "preAllocSize": "4096"}
        self.settings |= profiles.STORES[profile.store] | profiles.LIMITS[profile.limits] | (settings or {})
        if require_sasl and profile.authentication != "none":
            self.settings["sessionRequireClientSASLAuth"] = "true"
        self.credentials = self.server = self.ensemble = None
        self.members = []
        self._stack = contextlib.ExitStack()

    @property
    def port(self):
        return self.client_port(self.server)

    @property
    def address(self):
        return f"{servers.HOST}:{self.port}"

    @staticmethod
    def client_port(server):
        """The port of a server that has the profile's transport."""
        return int(server.settings.get("secureClientPort") or server.port)

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self._prepare(stack)
            self.credentials = Credentials(self.folder / "credentials", self.profile)
            stack.callback(self._stop)
            self._start()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _prepare(self, stack):
        if self.kind == "java":
            deps.java_server()
        if self.profile.authentication == "kerberos":
            debian.unpacked("kerberos", *kdc.PACKAGES)
        if self.profile.link == "ethernet":
            stage.need("ip")
            if os.geteuid() != 0:
                raise stage.Missing("the link `ethernet` requires root")
            stack.enter_context(ethernet.network())

    def _start(self):
        settings = self.credentials.settings | self.settings
        options = {"properties": self.credentials.properties}
        if self.profile.server == "standalone":
            self.members = [Server(self.kind, self.folder / "server", settings, **options)]
        else:
            observers = [VOTERS + 1] if self.profile.server == "observer" else []
            settings = STABLE_LEADER | settings | ({"observerMasterPort": servers.free_port()} if observers else {})
            # All observer masters use the same port, so each voter needs its own address.
            self.ensemble = CustomEnsemble(self.kind, self.folder, VOTERS + len(observers), settings, host="127.0.0.{}".format,
                                           observers=observers, **options)
            self.members = list(self.ensemble.servers.values())
        for server in self.members:
            self.equip(server)
            server.launch()
        for server in self.members:
            server.wait_serving()
        self.server = self.ensemble.servers[self.ensemble.followers()[0]] if self.profile.server == "follower" else self.members[-1]

    def equip(self, server):
        """Gives a server, before its first start, the binary, the client port and the link of the profile."""
        if self.profile.store == "disk" and server.kind == "paddock" and not server.program:
            server.program = stage.disk_store_binary()
        if self.profile.transport in ("tls", "mutual-tls"):
            server.settings |= {"secureClientPort": servers.free_port(), "secureClientPortAddress": servers.HOST}
        if self.profile.transport != "plaintext" and server.kind == "java":
            server.settings.setdefault("ssl.ciphersuites", JAVA_CIPHERS)
        if self.profile.link == "ethernet":
            ethernet.delay(self.client_port(server))

    def _stop(self):
        for server in self.members:
            server.__exit__()
        if self.credentials.kdc:
            self.credentials.kdc.stop()

    def change_leader(self, clients=()):
        """Kills the leader, and returns when another server leads and `server` serves. A standalone server is restarted instead.

        A standalone ZooKeeper never answers a connection that it accepts while it starts, so the processes in `clients` pause meanwhile.
        """
        if not self.ensemble:
            with contextlib.ExitStack() as stack:
                for process in clients if self.kind == "java" else ():
                    process.send_signal(signal.SIGSTOP)
                    stack.callback(process.send_signal, signal.SIGCONT)
                self.server.restart(kill=True)
            return
        self.ensemble.servers[self.ensemble.leader(ELECTION_SECONDS)].kill()
        self.ensemble.leader(ELECTION_SECONDS)
        wait_for(self.server.serves, "the clients' server after the election", ELECTION_SECONDS)
