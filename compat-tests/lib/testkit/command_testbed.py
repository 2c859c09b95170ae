"""A testbed for Paddock's own commands, which receive the profile's credentials as variables, as in docs/operating/tls-setup.md.

A command that ignores the profile must fail its test. The servers therefore require SASL and HTTPS, their records of writers are checked
at the end, and `expect_tls` covers the commands that could choose a plaintext port.
"""
import collections
import functools
import json
import os
import re
import subprocess

import pytest

from . import admin_settings, certificates, disks, ethernet, four_letter, profile_clients, profiles, run_paddock, stage, wait_for
from .testbed import SESSION_SECONDS, STEP_SECONDS, VOTERS, Testbed

PATIENT = ("--session-timeout", f"{SESSION_SECONDS}s")
MEMBER_NAMES = ",".join(["DNS:localhost", *(f"IP:127.0.0.{sid}" for sid in range(1, VOTERS + 2))])


class CommandTestbed(Testbed):
    """With `needs_ensemble`, a follower replaces a standalone server. A test that breaks connections sets `expects_reconnects`."""

    def __init__(self, kind, folder, settings=None, properties=(), needs_ensemble=False):
        profile = profiles.CURRENT
        if needs_ensemble and profile.server == "standalone":
            profile = profile._replace(server="follower")
        super().__init__(kind, folder, settings, profile=profile)
        self.has_tls = profile.transport != "plaintext"
        self.has_sasl = profile.authentication != "none"
        self.expects_reconnects = False
        self._properties = properties
        self._variables = pytest.MonkeyPatch()

    def __enter__(self):
        if self.has_sasl:
            profile_clients.install_sasl()
        super().__enter__()
        for name, value in self._command_variables().items():
            self._variables.setenv(name, str(value))
        return self

    def __exit__(self, *failure):
        self._variables.undo()
        super().__exit__(*failure)
        if self.kind == "paddock":
            self._check_writers()

    @functools.cached_property
    def member_leaf(self):
        """The certificate of the quorum ports and AdminServers."""
        return self.credentials.ca.issue("member", names=MEMBER_NAMES)

    @property
    def identities(self):
        """What the profile's credentials prove, as `paddock history` prints it."""
        return [f"{scheme}:{name}" for scheme, name in sorted(self.credentials.identities.items())]

    def equip(self, server):
        super().equip(server)
        server.properties += self._properties
        server.settings |= admin_settings()
        if self.has_tls:
            server.settings |= self.credentials.member_settings(self.member_leaf)
        if self.profile.link == "ethernet":
            ethernet.delay(server.settings["admin.serverPort"])

    def _command_variables(self):
        variables = self.credentials.command_environment()
        if self.profile.store == "disk":
            # Commands that read the files of a disk store need that feature too.
            variables["PADDOCK"] = stage.disk_store_binary()
        return variables

    @functools.cached_property
    def _other_ca(self):
        return certificates.Authority(self.credentials.folder, "other").pem

    def expect_tls(self, *words, code=1):
        """In a profile with TLS, the command must reject the servers if it trusts another CA. It could not notice that over plaintext."""
        if self.has_tls:
            variables = os.environ | {"PADDOCK_TLS_CA": str(self._other_ca)}
            done = run_paddock(*words, code=code, seconds=STEP_SECONDS, cwd=self.folder, env=variables, stdin=subprocess.DEVNULL)
            assert "certificate" in done.stderr, done.stderr

    def wait_logged(self):
        """Waits until the log of `server` has what it has applied. A member may answer a write before it has logged the write."""
        if self.ensemble and self.server.running():
            applied = int(re.search(r"Zxid: (\w+)", four_letter(self.server, "srvr"))[1], 16)
            # The zxid with which an epoch begins is in no log.
            if applied & 0xFFFF_FFFF:
                wait_for(lambda: disks.synced_zxid(self.server) >= applied, "the last write in the log", STEP_SECONDS)

    def _check_writers(self):
        """Commands reconnect silently, but a server records each connection that writes."""
        connections = collections.defaultdict(set)
        for path in (path for server in self.members for path in server.data_dir.glob("paddock.writers*")):
            # A killed server can leave an incomplete last line.
            for writer in map(json.loads, path.read_text().split("\n")[:-1]):
                assert set(self.identities) <= set(writer["identities"]), f"{path} has a client without {self.identities}: {writer}"
                connections[writer["session"]].add(writer["address"])
        reconnected = {session: addresses for session, addresses in connections.items() if len(addresses) > 1}
        assert self.expects_reconnects or not reconnected, f"these sessions lost a connection: {reconnected}"
