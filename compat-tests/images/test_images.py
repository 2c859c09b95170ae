"""The image in the place of Confluent's and Bitnami's: their volumes, variables, commands and probes, with logins and TLS.

It needs root. The files of the image run under chroot; ZooKeeper writes the old volumes, and reads them again afterwards.
"""
import contextlib
import subprocess
from pathlib import Path

from testkit import certificates, deps, servers, stage, wait_for

from . import jail
from .jail import Container, volume

HEALTH = "/opt/bitnami/scripts/zookeeper/healthcheck.sh"
ANONYMOUS = "paddock cli --server localhost:{} "
LOGIN = {
    "ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "kafka,nifi", "ZOO_SERVER_PASSWORDS": 'one,t"w$o\\',
    "ZOO_CLIENT_USER": "nifi", "ZOO_CLIENT_PASSWORD": 't"w$o\\',
}


def with_zookeeper(folder: Path, owner: str, data: Path, log: Path, *command: str) -> str:
    """Runs one command of the shell against a ZooKeeper server that has only the rights of the owner."""
    config = volume(files={"zoo.cfg": f"dataDir={data}\ndataLogDir={log}\nclientPort=2999\nadmin.enableServer=false\n"}) / "zoo.cfg"
    user, group = map(int, owner.split(":"))
    java = ["java", *deps.SMALL_JVM, "-XX:-UsePerfData", "-cp", f"{jail.HOME}/jars/*", servers.JAVA_MAIN, str(config)]
    process = servers.launch(java, jail.HOME, folder / "java.log", user=user, group=group, extra_groups=[])
    wait_for(lambda: "Mode:" in servers.four_letter((servers.HOST, 2999), "srvr", 2), "ZooKeeper", jail.SECONDS, errors=(OSError,))
    shell = [str(stage.paddock_binary()), "cli", "--server", f"{servers.HOST}:2999", *command]
    said = subprocess.run(shell, check=True, capture_output=True, text=True, timeout=jail.SECONDS).stdout
    process.terminate()
    process.wait(jail.SECONDS)
    return said


def owners(*folders: Path) -> set[str]:
    return {f"{path.stat().st_uid}:{path.stat().st_gid}" for folder in folders for path in folder.rglob("*")}


def test_confluent_volumes_survive_a_migration_and_a_rollback(tmp_path: Path) -> None:
    data = volume("1000:1000")
    log = volume("1000:1000")
    with_zookeeper(tmp_path, "1000:1000", data, log, "create", "/old")
    variables = {"ZOOKEEPER_CLIENT_PORT": "32181", "ZOOKEEPER_TICK_TIME": "2000", "KAFKA_OPTS": "-Dzookeeper.4lw.commands.whitelist=ruok"}
    one = Container(tmp_path, variables, {"/var/lib/zookeeper/data": data, "/var/lib/zookeeper/log": log})
    one.output("cub zk-ready localhost:32181 1", code=1)
    assert "clientPort=32181\n" in one.output("paddock config")
    one.start().output(f"cub zk-ready localhost:32181 {jail.SECONDS} && /docker-healthcheck.sh && ! nc -z localhost 2181")
    assert one.output("echo ruok | nc -w 60 localhost 32181") == "imok"
    assert "[old, zookeeper]" in one.output("zookeeper-shell localhost:32181 ls /")
    one.output("echo create /new | zookeeper-shell localhost:32181")
    one.stop()
    assert owners(data, log) == {"1000:1000"}
    assert "[new, old, zookeeper]" in with_zookeeper(tmp_path, "1000:1000", data, log, "ls", "/")


def test_a_bitnami_volume_survives_a_migration_and_a_rollback(tmp_path: Path) -> None:
    disk = volume("1001:0")
    data = disk / "zookeeper/data"
    with_zookeeper(tmp_path, "1001:0", data, data, "create", "/old")
    one = Container(tmp_path, {}, {"/bitnami": disk}).start().served()
    one.output(f"{HEALTH} && /opt/bitnami/zookeeper/bin/zkCli.sh create /new")
    one.stop()
    one.output(HEALTH, code=1)
    # The volume of Bitnami's chart, at the path of the official image.
    other = Container(tmp_path, {"ZOO_MY_ID": "1"}, {"/data": disk / "zookeeper"}).start().served()
    other.output("zkCli.sh create /newer")
    other.stop()
    other.start().served().stop()
    assert owners(disk) == {"1001:0"}
    assert [path.name for path in (disk / "zookeeper").iterdir()] == ["data"]
    assert "[new, newer, old, zookeeper]" in with_zookeeper(tmp_path, "1001:0", data, data, "ls", "/")


def test_a_confluent_ensemble_serves_with_logins_and_tls_only(tmp_path: Path) -> None:
    authority = certificates.Authority(tmp_path)
    secrets = volume(files={
        "key.pem": authority.issue("server").pem.read_text(), "ca.pem": authority.pem.read_text(),
        "jaas.conf": 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="secret"; };\n'
                     'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="secret"; };\n',
        "tls.properties": "zookeeper.ssl.client.enable=true\nzookeeper.ssl.keystore.location=/etc/zookeeper/secrets/key.pem\n"
                          "zookeeper.ssl.truststore.location=/etc/zookeeper/secrets/ca.pem\n",
    })
    jaas = "-Djava.security.auth.login.config=/etc/zookeeper/secrets/jaas.conf"
    members = [Container(tmp_path, {
        "ZOOKEEPER_SERVER_ID": str(number), "ZOOKEEPER_SERVERS": "zk-0:2888:3888;zk-1:2888:3888;zk-2:2888:3888",
        "ZOOKEEPER_SECURE_CLIENT_PORT": f"219{number}", "ZOOKEEPER_ADMIN_ENABLE_SERVER": "false",
        "ZOOKEEPER_SSL_KEYSTORE_LOCATION": "/etc/zookeeper/secrets/key.pem",
        "ZOOKEEPER_SSL_TRUSTSTORE_LOCATION": "/etc/zookeeper/secrets/ca.pem",
        "EXTRA_ARGS": f"{jaas} -Dzookeeper.sessionRequireClientSASLAuth=true",
    }, {"/etc/zookeeper/secrets": secrets}) for number in (1, 2, 3)]
    members[0].start().until("/docker-healthcheck.sh").output("zkServer.sh status", code=1)
    members[1].start("/etc/confluent/docker/run")
    members[2].start("/etc/confluent/docker/run", entrypoint=False)
    for member in members:
        assert member.served().server_user() == "1000:1000"
    shell = "zookeeper-shell localhost:219{} -zk-tls-config-file /etc/zookeeper/secrets/tls.properties "
    members[0].output(f"KAFKA_OPTS={jaas} {shell.format(1)} create /shared")
    members[2].until(f"KAFKA_OPTS={jaas} {shell.format(3)} get /shared")
    assert members[2].attempt(shell.format(3) + "create /anonymous").returncode != 0
    members[0].output("! nc -z localhost 2181 && ! nc -z localhost 8080")


def test_bitnami_login_is_required_from_the_first_request(tmp_path: Path) -> None:
    one = Container(tmp_path, LOGIN, {"/bitnami/zookeeper": volume()})
    shown = one.output("paddock config")
    assert "# a new tree belongs to: kafka, nifi\n" in shown
    assert "w$o" not in shown
    one.start().until("nc -z localhost 2181")
    assert "Insufficient permission" in one.attempt(ANONYMOUS.format(2181) + "create /anonymous").stdout
    assert one.server_user() == "1001:0"
    assert one.output("zkCli.sh getAcl /zookeeper/quota").count("'sasl,") == 2
    # The operator's later choice stands.
    one.output("zkCli.sh setAcl / world:anyone:cdrwa")
    one.stop()
    one.start().served().output(ANONYMOUS.format(2181) + "create /anonymous")


def test_bitnami_member_waits_for_its_name(tmp_path: Path) -> None:
    one = Container(tmp_path, {"ZOO_SERVER_ID": "1", "ZOO_SERVERS": "late:2888:3888,zk-1:2888:3888"}).start().until("nc -z localhost 2181")
    # With the default number of attempts, the server exits after two seconds.
    with contextlib.suppress(subprocess.TimeoutExpired):
        one.process.wait(4)
    (one.root / "etc/hosts").write_text(f"{jail.HOSTS}127.0.0.14 late\n")
    one.until("nc -z late 3888").stop()


def pod(folder: Path, number: int, authority: certificates.Authority) -> Container:
    """A pod as Bitnami's chart has it: read-only, not root, with passwords in files, and with stores that an init container makes."""
    leaf = authority.issue(f"zk-{number}", names=f"{certificates.LOOPBACK},DNS:zk-{number}")
    secrets = {"tls.crt": leaf.certificate.read_text(), "tls.key": leaf.key.read_text(), "ca.crt": authority.pem.read_text(), "word": "w\n"}
    home = "/opt/bitnami/zookeeper"
    mounts = {path: volume("1001:0") for path in ("/tmp", "/bitnami/zookeeper", f"{home}/conf", f"{home}/logs", "/stores")}
    variables = {
        "ZOO_SERVER_ID": str(number + 1), "ZOO_SERVERS": "zk-0:2888:3888::1 zk-1:2888:3888::2 zk-2:2888:3888::3 ", "ZOO_DATA_LOG_DIR": "",
        "ZOO_PORT_NUMBER": f"218{number}", "ZOO_TLS_PORT_NUMBER": f"318{number}", "ZOO_ADMIN_SERVER_PORT_NUMBER": f"808{number}",
        "ZOO_CFG_clientPortAddress": "0.0.0.0", "ZOO_LOG_LEVEL": "ERROR", "ALLOW_ANONYMOUS_LOGIN": "no", **LOGIN,
        "ZOO_ENABLE_QUORUM_AUTH": "yes", "ZOO_QUORUM_LEARNER_USER": "peer", "ZOO_QUORUM_SERVER_USERS": "peer",
        "ZOO_QUORUM_LEARNER_PASSWORD_FILE": "/secrets/word", "ZOO_QUORUM_SERVER_PASSWORDS_FILE": "/secrets/word",
    }
    for side in ("CLIENT", "QUORUM"):
        variables[f"ZOO_TLS_{side}_ENABLE"] = "true"
        for kind in ("KEY", "TRUST"):
            variables[f"ZOO_TLS_{side}_{kind}STORE_FILE"] = f"/stores/{kind}.jks"
            variables[f"ZOO_TLS_{side}_{kind}STORE_PASSWORD_FILE"] = "/secrets/word"
    made = Container(folder, variables, {**mounts, "/secrets": volume(files=secrets)}, user=1001, read_only=True)
    made.output("""set -e
        openssl pkcs12 -export -out /tmp/both.p12 -inkey /secrets/tls.key -in /secrets/tls.crt -passout pass:w
        keytool -importkeystore -destkeystore /stores/KEY.jks -deststorepass w -srckeystore /tmp/both.p12 -srcstoretype PKCS12
        keytool -import -noprompt -keystore /stores/TRUST.jks -storepass w -file /secrets/ca.crt""")
    return made


def test_bitnami_pods_serve_with_logins_and_tls(tmp_path: Path) -> None:
    authority = certificates.Authority(tmp_path)
    pods = [pod(tmp_path, number, authority) for number in range(3)]
    assert "only the forms" in pods[0].output("keytool -list", code=2)
    # A pod must be ready before it has a quorum.
    pods[0].start("/entrypoint.sh", "/run.sh", entrypoint=False).until(f"ZOO_HC_TIMEOUT=2 {HEALTH}")
    for later in pods[1:]:
        later.start("/entrypoint.sh", "/run.sh", entrypoint=False)
    pods[2].served().until("zkCli.sh -server localhost:2182 getAcl / | grep sasl")
    assert "Insufficient permission" in pods[2].attempt(ANONYMOUS.format(2182) + "create /anonymous").stdout
    pods[1].served().output("zkCli.sh -server localhost:3181 --tls-ca /stores/TRUST.jks --tls-cert /stores/KEY.jks create /secure")
    pods[0].until("test ! -e /bitnami/zookeeper/data/paddock.root-acl-due")


def test_commands_can_edit_the_configuration(tmp_path: Path) -> None:
    line = "echo 4lw.commands.whitelist=conf,srvr >>"
    scripts = "/etc/confluent/docker"
    for variables, script in (
        ({}, f"{line}/opt/bitnami/zookeeper/conf/zoo.cfg; exec /opt/bitnami/scripts/zookeeper/run.sh"),
        ({}, f"export ZOOKEEPER_CLIENT_PORT=2181; {line}{scripts}/zookeeper.properties.template; exec {scripts}/run"),
        ({"ZOOKEEPER_CLIENT_PORT": "2181"}, f"{scripts}/configure; {line}/etc/kafka/zookeeper.properties; exec {scripts}/launch"),
    ):
        one = Container(tmp_path, variables).start("bash", "-ec", script).served()
        assert "dataDir=/data" not in (settings := one.output("echo conf | nc -w 60 localhost 2181")), settings
        assert "clientPort=2181" in settings, settings
        one.stop()


def test_a_members_volume_serves_alone_only_after_its_myid_is_deleted(tmp_path: Path) -> None:
    data, log = volume(files={"myid": "1\n"}), volume()
    mounts = {"/data": data, "/datalog": log}
    Container(tmp_path, {}, mounts).start().served().stop()
    lines = "".join(f"server.{sid}=zk-{sid}:2888:3888:participant\n" for sid in (1, 2, 3))
    (data / "version-2/paddock.members").write_text(f"currentEpoch=0\nmyid=1\n{lines}version=0\n")
    Container(tmp_path, {}, mounts).start().until("grep -e --accept-membership /data/paddock.waiting").stop()
    (data / "myid").unlink()
    Container(tmp_path, {}, mounts).start().served().stop()


def test_nothing_starts_empty_or_open(tmp_path: Path) -> None:
    old = volume()
    first = Container(tmp_path, {"ZOO_DATA_LOG_DIR": "/data"}, {"/data": old}).start().served()
    assert first.server_user() == "1000:1000"
    first.stop()
    config = volume(files={"zoo.cfg": "dataDir=/data\nclientPort=2181\n"})
    above = volume()
    for name in ("data", "log"):
        (above / name).mkdir(mode=0o755)
    confluent = {"ZOOKEEPER_CLIENT_PORT": "2181"}
    for variables, mounts, code, text in (
        (confluent, {"/var/lib/zookeeper": above}, 3, "has mounted anonymous volumes"),
        (LOGIN, {"/data": old}, 2, "ZOO_ENABLE_AUTH asks for client authentication"),
        ({}, {"/conf": config, "/data/data": old}, 3, "/data/data/version-2"),
        ({}, {"/conf": config, "/bitnami/zookeeper/data": old}, 3, "contains data from Bitnami's image"),
    ):
        one = Container(tmp_path, variables, mounts)
        assert text in one.start().refusal(code)
        assert text in one.output("paddock config", code=2)
        assert one.output("/docker-entrypoint.sh echo a shell opens").endswith("a shell opens\n")
    # What the message advises, and then a wipe.
    for pattern in ("*", "*/*"):
        jail.run("rm", "-r", *above.glob(pattern))
        Container(tmp_path, confluent, {"/var/lib/zookeeper": above}).start().served().stop()
