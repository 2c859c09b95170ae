"""ZooKeeper's own SASL tests, unchanged from its published test jar, against server processes.

The tests start servers within their JVM. The classes in java/ come first on the class path and start processes instead. Kerberos tests
bring their own KDC, Apache Kerby. Left out, since they start no server: SaslClientTest, KerberosTicketRenewalTest, MiniKdcTest.

With `--kind java`, the servers are ZooKeeper's.
"""
import os
import pathlib
import subprocess
import xml.etree.ElementTree

import pytest
from testkit import deps, servers, stage

HERE = pathlib.Path(__file__).resolve().parent
CLASSES = (
    "SaslAuthTest", "EnforceAuthenticationTest", "test.SaslAuthDesignatedClientTest", "test.SaslAuthDesignatedServerTest",
    "test.SaslAuthFailDesignatedClientTest", "test.SaslAuthFailFipsModeTest", "test.SaslAuthFailTest",
    "test.SaslAuthMissingClientConfigTest", "test.SaslAuthRequiredFailNoSASLTest", "test.SaslAuthRequiredFailWrongSASLTest",
    "test.SaslAuthRequiredMultiClientTest", "test.SaslAuthRequiredTest", "test.SaslSuperUserTest", "test.SaslDigestAuthOverSSLTest",
    "test.SaslKerberosAuthOverSSLTest", "server.quorum.auth.QuorumDigestAuthTest", "server.quorum.auth.QuorumAuthObserverTest",
    "server.quorum.auth.QuorumAuthUpgradeTest", "server.quorum.auth.QuorumKerberosAuthTest",
    "server.quorum.auth.QuorumKerberosHostBasedAuthTest",
)
# What a test sets only when its server already runs. That cannot reach another process, so it is set from the start.
LATE_PROPERTIES = {
    "test.SaslSuperUserTest": ["zookeeper.superUser.1=other_super"],
    "test.SaslAuthDesignatedClientTest": ["zookeeper.letAnySaslUserDoX=anyone"],
}
# The tests' time limits do not allow for starting processes; this one for each class takes their place.
CLASS_SECONDS = 600


@pytest.fixture(scope="module")
def work(tmp_path_factory):
    return tmp_path_factory.mktemp("shared")


@pytest.fixture(scope="module")
def class_path(work):
    """Compiles java/, makes the key stores that the jar lacks, and returns the class path."""
    copy = ["-f", str(HERE / "pom.xml"), "dependency:copy-dependencies"]
    jars = deps.fetched("zookeeper-suite", lambda folder: deps.maven(*copy, f"-DoutputDirectory={folder}"))
    subprocess.run(["javac", "-proc:none", "-d", work / "classes", "-cp", f"{deps.java_server()}/*", *HERE.glob("java/*.java")], check=True)
    (work / "ssl").mkdir()
    for arguments in (
        "-genkeypair -keystore testKeyStore.jks -keypass testpass -keyalg EC -dname CN=localhost -ext san=dns:localhost,ip:127.0.0.1",
        "-exportcert -keystore testKeyStore.jks -file certificate",
        "-importcert -keystore testTrustStore.jks -file certificate -noprompt",
    ):
        command = ["keytool", *arguments.split(), "-storetype", "JKS", "-storepass", "testpass"]
        subprocess.run(command, cwd=work / "ssl", check=True, capture_output=True)
    return f"{work / 'classes'}:{deps.java_server()}/*:{jars}/*"


def server_command(kind):
    if kind == "java":
        return deps.java_command(deps.DEFAULT_VERSION, servers.JAVA_MAIN)
    return [*servers.STORE_PREFIX, str(stage.paddock_binary()), "server"]


@pytest.mark.long
@pytest.mark.parametrize("name", CLASSES)
def test_every_test_of_the_class_passes(tmp_path, work, class_path, pytestconfig, name):
    """Runs one class in a JVM of its own, since each sets system properties."""
    properties = [f"build.test.dir={tmp_path}", f"test.data.dir={work}", f"logback.configurationFile={deps.HERE / 'logback.xml'}"]
    properties += ["junit.jupiter.execution.timeout.mode=disabled", "zookeeper.admin.enableServer=false"]
    # As in ZooKeeper's build: the digest of super:test.
    properties += ["zookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="]
    properties += LATE_PROPERTIES.get(name, [])
    command = ["java", *deps.SMALL_JVM, "--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED"]
    command += [f"-D{one}" for one in properties]
    command += ["-cp", class_path, "org.junit.platform.console.ConsoleLauncher", "--reports-dir", "."]
    environment = {**os.environ, "SERVER_COMMAND": "\n".join(server_command(pytestconfig.getoption("kind")))}
    junit = servers.launch([*command, "-c", f"org.apache.zookeeper.{name}"], tmp_path, tmp_path / "junit.log", env=environment)
    try:
        junit.wait(CLASS_SECONDS)
    finally:
        # Lets the JVM end its servers.
        junit.terminate()
        junit.wait()
    tests = [test for report in tmp_path.glob("TEST-*.xml") for test in xml.etree.ElementTree.parse(report).iter("testcase")]
    assert tests and any(tmp_path.glob("servers/*.log")), f"{name} started no server: see {tmp_path / 'junit.log'}"
    failed = [f"{test.get('name')}: {outcome.text or outcome.tag:.1500}"
              for test in tests for outcome in test if outcome.tag in ("failure", "error", "skipped")]
    assert not failed, "\n".join(failed)
