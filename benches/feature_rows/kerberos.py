"""Kerberos authentication, with MIT's KDC. The KDC's CPU time does not count."""
from testkit import HOST, Kdc

from .rig import Rig
from .row import Control, Row

SERVICE = f"zookeeper/{HOST}"
MODULE = "com.sun.security.auth.module.Krb5LoginModule required doNotPrompt=true useKeyTab=true storeKey=true isInitiator=false"
LOGIN = ("--sasl-kerberos", "--sasl-service", SERVICE)
SESSIONS_AT_ONCE = 100


def serve(rig: Rig, requires_sasl: bool) -> None:
    kdc = rig.enter_context(Kdc(rig.folder / "kdc"))
    jaas = rig.folder / "jaas.conf"
    jaas.write_text(f'Server {{ {MODULE} keyTab="{kdc.keytab("server.keytab", SERVICE)}" principal="{SERVICE}"; }};\n')
    rig.variables |= {"KRB5_CONFIG": str(kdc.conf), "KRB5CCNAME": f"FILE:{kdc.ticket_cache('alice')}"}
    settings = {
        "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "sessionRequireClientSASLAuth": str(requires_sasl).lower(),
    }
    rig.serve(settings, [f"java.security.auth.login.config={jaas}", f"java.security.krb5.conf={kdc.conf}"])


def logins(rig: Rig, sessions: int) -> None:
    """The server's cost for N sessions that authenticate and read. As many sessions before them warm the JVM up."""
    serve(rig, requires_sasl=True)

    def authenticate() -> None:
        for _ in range(sessions // SESSIONS_AT_ONCE):
            rig.paddock("bench", "get", "-c", SESSIONS_AT_ONCE, "-o", 1, "-k", 1, "-n", SESSIONS_AT_ONCE, "--warm-up", "0s", *LOGIN)

    authenticate()
    rig.measure_server(authenticate)


def command(rig: Rig, commands: int) -> None:
    """N one-shot gets with a ticket cache. The floor is the same command without authentication."""
    serve(rig, requires_sasl=False)
    rig.measure(lambda: [rig.paddock("cli", *LOGIN, "get", "/") for _ in range(commands)])
    rig.floor_without_client(lambda: [rig.shell("get", "/") for _ in range(commands)])


ROWS = [
    Row("kerberos-logins", logins, 100, 1000, Control.ZOOKEEPER),
    Row("kerberos-command", command, 2, 20),
]
