"""Long-running programs whose certificate and CA are replaced, without a signal."""
import time

import pytest
from testkit import HOST, admin_settings, certificates, free_port, monitoring, run_paddock, servers, stage
from testkit.secured import Client, wait_for

from .test_renewal import DAY, replace

pytestmark = pytest.mark.slow


def metric(port, name):
    lines = monitoring.page(port).splitlines()
    return next((float(line.split()[-1]) for line in lines if line.startswith(f"{name} ")), None)


def test_programs_reconnect_after_a_ca_rotation_and_report_an_expiring_certificate(site, monkeypatch):
    folder = site.folder
    own = site.ca.issue("program", period=(time.time() - 100 * DAY, time.time() + DAY)).pem
    trusted = folder / "trusted.pem"
    trusted.write_text(site.ca.pem.read_text())
    https = {**admin_settings(), "admin.forceHttps": "true", "admin.needClientAuth": "true", "admin.changes.enabled": "true"}
    server = site.server({**https, "X509AuthenticationProvider.superUser": "CN=program,O=Paddock"}).start()
    secure = f"{HOST}:{server.secure_port}"
    agent_port, archiver_port = free_port(), free_port()
    agent_file = folder / "agent.toml"
    agent_file.write_text(f'servers = "{secure}"\nname = "a"\ndir = "state"\nlisten = "{HOST}:{agent_port}"\n'
                          f'[tls]\nca = "{trusted}"\ncert = "{own}"\n')
    monkeypatch.setenv("PADDOCK_ADMIN_AUTHORIZATION", "x509")
    tls = ("--tls-ca", trusted, "--tls-cert", own)
    programs = {
        "agent": ("agent", "--config", agent_file),
        "watch": ("watch", "--server", secure, *tls, "/value"),
        "lock": ("lock", "--server", secure, *tls, "--session-timeout", "100s", "/lock", "--", "sleep", "600"),
        "archiver": ("archive", folder / "archive", "--admin-server", f"https://{HOST}:{server.settings['admin.serverPort']}", *tls,
                     "--interval", "1s", "--metrics", f"{HOST}:{archiver_port}"),
    }
    with Client(server.port, None) as client:
        client.create("/value", b"before")
    running = [servers.launch([stage.paddock_binary(), *map(str, words)], folder, folder / name) for name, words in programs.items()]

    def wait_for_logs(text, names=programs):
        for name in names:
            wait_for(lambda name=name: text in (folder / name).read_text(), f"{text!r} in the output of {name}")

    def agent(command):
        return run_paddock("agent", command, "--config", agent_file).stdout

    wait_for_logs('the certificate "CN=program,O=Paddock"')
    wait_for(lambda: "problem on a: tls: the certificate" in agent("status"), "the problem in the status")
    assert "warning: tls: the certificate" in agent("check")
    assert 0 < metric(agent_port, 'paddock_agent_certificate_expiry_seconds{store="key"}') <= DAY
    assert metric(archiver_port, "paddock_archive_certificate_problems") == 1
    replace(own, own.read_text()[:400])
    wait_for_logs("the old ones stay in use")
    server.restart()
    with Client(server.port, None) as client:
        client.set_data("/value", b"half-written")
    wait_for_logs("half-written", ["watch"])

    new = certificates.Authority(folder, "new")
    replace(trusted, new.pem.read_text())
    replace(own, new.issue("program").pem.read_text())
    wait_for_logs("certificates renewed", ["agent", "archiver"])
    leaf = new.issue("server")
    server.settings |= certificates.settings(leaf, new) | certificates.settings(leaf, new, "ssl.quorum.")
    server.stop()
    written = metric(archiver_port, "paddock_archive_written_bytes_total")
    wait_for(lambda: metric(agent_port, "paddock_agent_fresh") == 0, "the end of the agent's lease")
    server.start()
    with Client(server.port, None) as client:
        client.set_data("/value", b"after")
    wait_for_logs('"data":"after"', ["watch"])
    wait_for(lambda: metric(agent_port, "paddock_agent_fresh") == 1 and not metric(agent_port, "paddock_agent_problems"), "a sound agent")
    wait_for(lambda: metric(archiver_port, "paddock_archive_written_bytes_total") > written, "archived writes")
    wait_for(lambda: servers.four_letter(server, "cons").count("sid=") == 3, "the sessions of the agent, watch and lock")
    assert metric(archiver_port, 'paddock_archive_certificate_expiry_seconds{store="key"}') > 29 * DAY
    assert all(process.poll() is None for process in running)
