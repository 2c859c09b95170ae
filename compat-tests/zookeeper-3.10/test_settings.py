"""Configurations of ZooKeeper 3.10: secure ports in server lines, HTTPS for Prometheus, and units of the purge interval."""

import http.client
import pathlib
import socket
import struct

import pytest
from testkit import HOST, Ensemble, Server, certificates, fetch, free_port, wait_for, zk

RECONFIG = 16
RECONFIGURABLE = {"reconfigEnabled": "true", "skipACL": "yes", "tickTime": "2000"}
PROMETHEUS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
SECONDS = 10


def ask(port, context=None, word=b"srvr"):
    """The answer to a four-letter word, with TLS if there is a context; empty if there is none."""
    try:
        with socket.create_connection((HOST, port), timeout=SECONDS) as plain:
            link = context.wrap_socket(plain, server_hostname=HOST) if context else plain
            with link, link.makefile("rb") as answer:
                link.sendall(word)
                return answer.read().decode(errors="replace")
    except OSError:
        return ""


def serves(port, context=None):
    return "Mode: " in ask(port, context)


def get(port, path="/metrics", context=None):
    """Status and body of an HTTP request; status 0 if there is no answer."""
    try:
        status, body = fetch(port, path, seconds=SECONDS, tls=context)
    except (OSError, http.client.HTTPException):
        return 0, ""
    return status, body.decode()


def scrapes(port, context=None):
    return "znode_count" in get(port, context=context)[1]


class Members(Ensemble):
    """Three reconfigurable members with stores for TLS, and with their plain ports in the server lines."""

    def __init__(self, kinds, folder):
        authority = certificates.Authority(folder)
        leaf = authority.issue("server")
        self.context = certificates.context(authority, leaf)
        super().__init__(kinds, folder, settings=RECONFIGURABLE | certificates.settings(leaf, authority))
        for server in self.servers.values():
            server.keeps_config = True
        for sid, server in self.servers.items():
            self.write_line(sid, f";{server.address}")

    def line(self, sid, end):
        quorum, election = self.ports[sid]
        return f"{HOST}:{quorum}:{election}:participant{end}"

    def write_line(self, sid, end):
        for server in self.servers.values():
            server.settings[f"server.{sid}"] = self.line(sid, end)

    def reconfigure(self, through, sid, end):
        """Returns the new configuration."""
        body = zk.buffer(f"server.{sid}={self.line(sid, end)}") + zk.buffer(None) + zk.buffer(None) + struct.pack(">q", -1)
        with self.client(through) as client:
            return client.call(RECONFIG, body, "reconfig").body.text()


def test_a_secure_port_in_a_server_line_is_served_and_kept(tmp_path):
    members = Members("paddock", tmp_path)
    first, second = members.servers[1], members.servers[2]
    in_line, in_file = free_port(), free_port()
    end = f";{first.address};{HOST}:{in_line}"
    members.write_line(1, end)
    first.settings |= {"secureClientPort": str(in_line), "secureClientPortAddress": HOST}
    second.settings |= {"secureClientPort": str(in_file), "secureClientPortAddress": HOST}
    members.start()
    text = members.reconfigure(1, 3, f";{members.servers[3].address}")
    assert end + "\n" in text and f":{in_file}" not in text, text
    version = text.rpartition("version=")[2]
    for server in (first, second):
        wait_for(lambda server=server: f"dynamic.{version}" in server.config_path.read_text(), "the rewritten zoo.cfg")
        assert end + "\n" in (server.folder / f"zoo.cfg.dynamic.{version}").read_text()
    assert "secureClientPort" not in first.config_path.read_text()
    assert f"secureClientPort={in_file}" in second.config_path.read_text()
    first.restart()
    for port in (in_line, in_file):
        wait_for(lambda port=port: serves(port, members.context), "an answer over TLS")


def test_reconfigurations_open_move_and_close_ports(tmp_path):
    members = Members("paddock", tmp_path)
    admin_ports = {sid: free_port() for sid in members.servers}
    for sid, server in members.servers.items():
        server.settings |= {"admin.enableServer": "true", "admin.serverPort": str(admin_ports[sid]), "admin.data.enabled": "true"}
    members.start()
    leader, sid, context = members.leader(), members.followers()[0], members.context
    server, secure = members.servers[sid], free_port()
    plain = server.port

    members.reconfigure(leader, sid, f";{server.address};{HOST}:{secure}")
    wait_for(lambda: serves(secure, context), "the new secure port")
    assert f"clientPort={plain}\nsecureClientPort={secure}\n" in ask(plain, word=b"conf")
    assert get(admin_ports[sid], "/v1/data/zookeeper")[0] == 200

    # The secure port takes over the number of the plain one.
    members.reconfigure(leader, sid, f";;{server.address}")
    wait_for(lambda: serves(plain, context) and not serves(secure, context), "the move of the secure port")
    assert not serves(plain)
    assert get(admin_ports[sid], "/v1/data/zookeeper")[0] == 403, "HTTP serves those whom the client port keeps out"

    with socket.create_server((HOST, free_port())) as taken:
        members.reconfigure(leader, sid, f";{HOST}:{taken.getsockname()[1]}")
        wait_for(lambda: "reopening the closed" in server.log_text() and serves(plain, context), "the return of the only port")

    members.reconfigure(leader, sid, f";{server.address}")
    wait_for(lambda: serves(plain), "the plain port")
    assert not serves(plain, context)


def test_a_running_server_that_rejoins_with_only_a_secure_port_closes_its_plaintext_port(tmp_path):
    members = Members("paddock", tmp_path).start()
    leader = members.leader()
    sid = members.followers()[0]
    server = members.servers[sid]
    secure = free_port()
    with members.client(leader) as client:
        client.call(RECONFIG, zk.buffer(None) + zk.buffer(str(sid)) + zk.buffer(None) + struct.pack(">q", -1), "reconfig")
    wait_for(lambda: f"server.{sid}=" not in ask(server.port, word=b"conf") and serves(server.port), "the removed server to follow")
    members.reconfigure(leader, sid, f";;{HOST}:{secure}")
    wait_for(lambda: serves(secure, members.context) and not serves(server.port), "only the secure port to be served")


def test_a_member_with_zookeeper_3_9_is_sent_no_secure_port(tmp_path):
    members = Members(["paddock", "paddock", "java"], tmp_path)
    first = members.servers[1]
    for sid in (1, 2):
        members.servers[sid].launch()
    leader = members.servers[members.leader()]
    members.servers[3].start()
    with pytest.raises(zk.Refused):
        members.reconfigure(1, 1, f";{first.address};{HOST}:{free_port()}")
    wait_for(lambda: "may not support a secure port" in leader.log_text(), "the reason for the refusal")
    members.reconfigure(1, 1, f";{first.address}")


def metrics_server(folder, authority, keys):
    stores = certificates.settings(authority.issue(folder.name), authority, "metricsProvider.ssl.")
    keys = {"className": PROMETHEUS, "httpHost": HOST, **keys}
    return Server("paddock", folder, stores | {f"metricsProvider.{key}": str(value) for key, value in keys.items()})


def test_prometheus_is_served_over_https(tmp_path):
    authority, stranger = certificates.Authority(tmp_path), certificates.Authority(tmp_path, "stranger")
    known, anonymous = certificates.context(authority, authority.issue("scraper")), certificates.context(authority)
    port, plain = free_port(), free_port()
    with metrics_server(tmp_path / "only", authority, {"httpsPort": port}) as server:
        assert scrapes(port, known)
        assert not any(scrapes(port, other) for other in (None, anonymous, certificates.context(authority, stranger.issue("other"))))
        wait_for(lambda: "serving metrics" in server.log_text(), "the log line for the metrics port")
        assert server.log_text().count("serving metrics") == 1
        assert 'paddock_certificate_expiry_seconds{store="metrics_key"' in get(port, context=known)[1]
    with metrics_server(tmp_path / "two", authority, {"httpsPort": port, "httpPort": plain, "ssl.need.client.auth": "false"}):
        assert scrapes(port, anonymous) and scrapes(plain)
        assert not scrapes(port) and not scrapes(plain, known)
    with metrics_server(tmp_path / "one", authority, {"httpsPort": port, "httpPort": port}):
        assert scrapes(port, known) and scrapes(port)


def test_a_broken_store_for_prometheus_stops_the_start(tmp_path):
    server = metrics_server(tmp_path / "server", certificates.Authority(tmp_path), {"httpsPort": free_port()})
    pathlib.Path(server.settings["metricsProvider.ssl.keyStore.location"]).write_text("no store")
    server.launch()
    assert server.wait_end() == 2 and "metricsProvider.ssl.keyStore.location" in server.log_text(), server.log_tail()


def test_purges_follow_an_interval_with_a_unit(tmp_path):
    settings = {"autopurge.purgeInterval": "200ms", "paddock.historyAge": "0", "snapCount": "2", "preAllocSize": "16"}
    with Server("paddock", tmp_path, settings) as server, zk.Client(server.host, server.port) as client:
        # The purge at the start finds nothing, so this line comes from a later one.
        wait_for(lambda: client.set_data("/", b"x") and "purged path=" in server.log_text(), "a purge")
