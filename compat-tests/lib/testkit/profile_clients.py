"""The clients of the test process for a server of a `CommandTestbed`, which exports their credentials as variables.

A server's settings decide whether a client uses TLS and SASL, so these functions also work with a server outside any profile.
"""
import ctypes
import functools
import importlib
import os
import pathlib
import ssl
import sys
import time

import kazoo.client
import kazoo.protocol.connection

from . import HOST, admin_http, debian, kdc, python_sasl, zk
from .testbed import SESSION_SECONDS, STEP_SECONDS, Testbed

SASL = 102
# Each library precedes those that need it.
KERBEROS_LIBRARIES = ("libkeyutils.so.1", "libkrb5support.so.0", "libk5crypto.so.3", "libkrb5.so.3", "libgssapi_krb5.so.2")


@functools.cache
def install_sasl():
    """Makes pure-sasl and its Kerberos binding available to this process, and returns the class of a SASL client."""
    libraries = debian.unpacked("kerberos", *kdc.PACKAGES)
    for name in KERBEROS_LIBRARIES:
        ctypes.CDLL(str(next(libraries.rglob(name))))
    sys.path.append(str(python_sasl.folder()))
    # kazoo looks for pure-sasl only when it is imported.
    importlib.reload(kazoo.protocol.connection)
    return importlib.import_module("puresasl.client").SASLClient


def address(server):
    """The address that has the profile's transport."""
    return f"{HOST}:{Testbed.client_port(server)}"


def has_tls(server):
    return "secureClientPort" in server.settings or "client.portUnification" in server.settings


def tls_context():
    context = ssl.create_default_context(cafile=os.environ["PROFILE_CA"])
    if "PROFILE_CERTIFICATE" in os.environ:
        context.load_cert_chain(os.environ["PROFILE_CERTIFICATE"], os.environ["PROFILE_KEY"])
    return context


def sasl_options(server):
    if "sessionRequireClientSASLAuth" not in server.settings:
        return None
    options = {"service": "zookeeper", "mechanism": os.environ["PROFILE_SASL"]}
    if "PROFILE_USER" in os.environ:
        options |= {"username": os.environ["PROFILE_USER"], "password": pathlib.Path(os.environ["PROFILE_PASSWORD_FILE"]).read_text()}
    return options


def admin_url(server):
    return f"{'https' if has_tls(server) else 'http'}://{HOST}:{server.settings['admin.serverPort']}"


def fetch(server, target, authorization):
    """The status and the body of an AdminServer's response."""
    tls = tls_context() if has_tls(server) else None
    return admin_http.fetch(server.settings["admin.serverPort"], target, authorization, seconds=STEP_SECONDS, tls=tls)


class WireClient(zk.Client):
    """A `zk.Client` that has logged in. It fails if a reply takes `seconds`."""

    def __init__(self, server, timeout_ms=SESSION_SECONDS * 1000, seconds=STEP_SECONDS, host=HOST, **options):
        self._server = server
        super().__init__(host, Testbed.client_port(server), timeout_ms, seconds=seconds, **options)

    def _open_session(self, *arguments):
        if has_tls(self._server):
            self.incoming.close()
            self.socket = tls_context().wrap_socket(self.socket, server_hostname=HOST)
            self.incoming = self.socket.makefile("rb", buffering=1 << 16)
        super()._open_session(*arguments)
        if options := sasl_options(self._server):
            self._log_in(install_sasl()("zk-sasl-md5" if options["mechanism"] == "DIGEST-MD5" else HOST, **options))

    def _log_in(self, sasl):
        challenge = None
        while not sasl.complete:
            response = sasl.process(challenge)
            if response or not sasl.complete:
                challenge = self.call(SASL, zk.buffer(response or b""), "SASL").body.buffer()


class Kazoo(kazoo.client.KazooClient):
    """A kazoo client. `problems` lists its slow requests and lost connections, which kazoo's recipes would hide."""

    def __init__(self, server):
        tls = {}
        if has_tls(server):
            variables = {"ca": "PROFILE_CA", "certfile": "PROFILE_CERTIFICATE", "keyfile": "PROFILE_KEY"}
            tls = {"use_ssl": True} | {option: os.environ.get(name) for option, name in variables.items()}
        super().__init__(address(server), timeout=SESSION_SECONDS, sasl_options=sasl_options(server), **tls)
        self.problems = []
        self.add_listener(self._note_state)

    def _note_state(self, state):
        if state == kazoo.client.KazooState.SUSPENDED:
            self.problems.append("kazoo lost its connection")

    def _call(self, request, result):
        began = time.monotonic()

        def note_duration(_):
            if (seconds := time.monotonic() - began) >= STEP_SECONDS:
                self.problems.append(f"{request} took {seconds:.0f} s")

        result.rawlink(note_duration)
        return super()._call(request, result)
