"""The kinds of health check and readiness wait that Compose files, charts and test frameworks use for ZooKeeper."""
import re
from pathlib import Path

from testkit import certificates, stage, wait_for

from .jail import SECONDS, Container, volume

URL = "http://localhost:8080/commands"
# The time limit $T is long while the server runs, and short once every check must fail.
CHECKS = (
    f"curl -s -m $T {URL}/ruok | grep error | grep -q null",
    f"/bin/bash -c 'curl -sS {URL}/ruok | grep -q ruok'",
    f"curl --head --fail --max-time $T {URL}/ruok",
    f"wget -T $T -O - {URL}/stats | grep -q server_state",
    f"wget --spider --tries=1 --timeout=$T {URL}/ruok",
    'test "$(echo ruok | nc localhost 2181)" = imok',
    "echo ruok | nc -q 1 localhost 2181 | grep -x imok",
    "echo ruok | timeout $T nc -w $T 127.0.0.1 2181 | grep -x imok",
    "echo ruok | timeout $T openssl s_client -connect localhost:3181 -crlf -quiet -cert /tls/key.pem -key /tls/key.pem | grep -x imok",
    "nc -z localhost 2181",
    "echo srvr | nc zk-0 2181 | grep ^Mode",
    "netstat -lntp | grep :2181",
    "bash -lec 'exec 5<>/dev/tcp/localhost/2181; echo srvr >&5; grep ^Mode <&5'",
    "cat /proc/net/tcp* | awk '$4 == \"0A\" { print $2 }' | grep -i :0885",
    "zkServer.sh status",
    "cd /opt/paddock && ./bin/zkServer.sh status",
    "/usr/bin/zookeeper-shell localhost:2181 ls /",
    "/usr/local/bin/cub zk-ready localhost:2181 $T",
    "ZOO_HC_TIMEOUT=$T /opt/bitnami/scripts/zookeeper/healthcheck.sh",
    "/opt/bitnami/zookeeper/bin/zkCli.sh -server localhost:2181 ls /",
)
LOG_LINES = (
    "binding to port 0.0.0.0/0.0.0.0:2181",
    "binding to port /0.0.0.0:2181",
    "binding to port 0.0.0.0/0.0.0.0:3181",
    "ZooKeeper audit is disabled.",
    "Started AdminServer on address 0.0.0.0, port 8080 and command URL /commands",
)


def chart_probes() -> set[str]:
    commands = re.findall(r"command: \[(wget.*)\]", (stage.ROOT / "packaging/kubernetes/paddock.yaml").read_text())
    assert commands
    return {command.replace(",", "") for command in commands}


def test_health_checks_pass_only_with_a_server(tmp_path: Path) -> None:
    authority = certificates.Authority(tmp_path)
    stores = volume(files={"key.pem": authority.issue("server").pem.read_text(), "ca.pem": authority.pem.read_text()})
    one = Container(tmp_path, {
        "ZOO_4LW_COMMANDS_WHITELIST": "ruok,srvr", "ZOO_TLS_CLIENT_ENABLE": "yes",
        "ZOO_TLS_CLIENT_KEYSTORE_FILE": "/tls/key.pem", "ZOO_TLS_CLIENT_TRUSTSTORE_FILE": "/tls/ca.pem",
    }, {"/tls": stores}).start().served()
    checks = (*CHECKS, *chart_probes())
    for check in checks:
        one.until(f"T=30; {check}")
    wait_for(lambda: all(line in one.log.read_text() for line in LOG_LINES), "ZooKeeper's startup lines", SECONDS)
    one.stop()
    for check in checks:
        assert one.attempt(f"T=1; {check}").returncode != 0, f"{check} passes without a server"


def test_readiness_shows_on_standard_output(tmp_path: Path) -> None:
    one = Container(tmp_path, {}).start("sh", "-c", "exec /docker-entrypoint.sh >/tmp/stdout", entrypoint=False)
    one.until("grep 'Started AdminServer' /tmp/stdout").output("zkCli.sh ls /")
    one.stop()
