"""`migrate check` on members with TLS that listen on 127.0.0.2 and 127.0.0.3, and so connect from 127.0.0.1."""
import subprocess

import pytest
from testkit import CustomEnsemble, certificates, servers, stage, wait_for

VERIFICATION = "ssl.quorum.clientHostnameVerification"


class Spread(CustomEnsemble):
    """Two members. Each certificate has the address of its server line and `more_names`."""

    def __init__(self, kind, folder, more_names, settings=None, **options):
        super().__init__(kind, folder, 2, {"sslQuorum": "true", **(settings or {})}, host=lambda sid: f"127.0.0.{sid + 1}", **options)
        authority = certificates.Authority(folder)
        for sid, server in self.servers.items():
            leaf = authority.issue(f"member{sid}", names=f"IP:127.0.0.{sid + 1},{more_names}")
            server.settings.update(certificates.settings(leaf, authority, "ssl.quorum."))

    def findings(self, change=str):
        """The lines about addresses, for the zoo.cfg of server 1 after `change`."""
        file = self.servers[1].folder / "checked.cfg"
        file.write_text(change(self.servers[1].config_text()))
        addresses = ",".join(server.address for server in self.servers.values())
        done = subprocess.run([stage.paddock_binary(), "migrate", "check", addresses, "--config", file], capture_output=True, text=True,
                              timeout=120, check=False)
        return [line for line in done.stdout.splitlines() if " addresses: " in line]


def assert_both_directions_stop(lines):
    assert len(lines) == 2, lines
    assert lines[0].startswith("stop  addresses: this member connects to server 2 from 127.0.0.1,"), lines
    assert lines[1].startswith("stop  addresses: a member is connected from 127.0.0.1,"), lines


def test_source_addresses_in_the_certificates_pass(tmp_path):
    ensemble = Spread("paddock", tmp_path, "DNS:localhost").start()
    assert [line[:2] for line in ensemble.findings()] == ["ok"]
    without_myid = ensemble.findings(lambda text: text.replace("/data\n", "/elsewhere\n"))
    assert without_myid[0].startswith("warn  addresses: the certificates were not tried"), without_myid


def test_other_source_addresses_stop_the_check(tmp_path):
    ensemble = Spread("paddock", tmp_path, "DNS:*.example.test", {VERIFICATION: "false"}).start()
    assert [line[:2] for line in ensemble.findings()] == ["ok"]
    assert_both_directions_stop(ensemble.findings(lambda text: text.replace(f"{VERIFICATION}=false\n", "")))


@pytest.mark.long
def test_an_ensemble_that_needs_reverse_dns_stops_the_check(tmp_path):
    """It runs on ZooKeeper, and a Paddock member is indeed kept out."""
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 node.example.test\n")
    ensemble = Spread("java", tmp_path, "DNS:*.example.test", {"fips-mode": "false"}, properties=[f"jdk.net.hosts.file={hosts}"]).start()
    assert_both_directions_stop(ensemble.findings())
    first = ensemble.servers[1]
    first.kill()
    replaced = servers.Server("paddock", first.folder, first.settings, clean=False)
    replaced.launch()
    wait_for(lambda: "has neither the address 127.0.0.1" in replaced.log_path.read_text(), "the refusal", 60)
