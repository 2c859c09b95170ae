"""The life of an ensemble under the chart and the manifests: installation, upgrades, lost pods and volumes, TLS and logins."""
import json
import pathlib
import socket
import subprocess
import urllib.request

from testkit import certificates, stage
from testkit.deployment import chart

from . import node, writer
from .images import REGISTRY
from .space import SECONDS, Space

IMAGE = f"--set=image.registry={REGISTRY}"


def image_tags(space: Space) -> set[str]:
    members = [pod["spec"] for pod in space.items("pods").values() if "hostname" in pod["spec"]]
    return {member["containers"][0]["image"].rpartition(":")[2] for member in members}


def assert_no_restarts(space: Space) -> None:
    assert not any(status["restartCount"] for status in space.containers().values()), space.containers()


def install(space: Space) -> None:
    """The page from the installation to the removal; in between all pods are deleted at once."""
    upgrade = ["helm", "upgrade", "paddock", chart.CHART, "--reuse-values", "--set"]
    space.step("Helm")
    space.wait_ready(3)
    with writer.writing(space, "paddock") as client:
        client.check("installed", 3)
        # The page's backup must work on a tree with ACLs.
        space.run("kubectl", "exec", "paddock-0", "--", "paddock", "cli", "create", "/secret", "value", "ip:192.0.2.1:cdrwa")
        assert "written" in space.step("Shell and backup")
        assert "backup.json" in space.run("tar", "-tf", "backups.tar")
        before = set(space.addresses().values())
        space.run("kubectl", "delete", "pods", "--all")
        client.check("all pods deleted", 3, keeps_session=False)
        assert not before & set(space.addresses().values())
        assert "from 3 to 5" in space.run(*upgrade, "replicaCount=5", code=1)
        space.step("Change the number of members")
        client.check("a member added", 4)
        space.run(*upgrade, "replicaCount=3")
        client.check("a member removed", 3, keeps_session=False)
        assert_no_restarts(space)
        space.run(*upgrade, "replicaCount=0")
        assert "from 3 to 1" in space.run(*upgrade, "replicaCount=1", code=1)
    space.step("Remove")
    assert len(space.items("persistentvolumeclaims")) == 4
    space.run("packaging/build", stage.paddock_binary(), space.folder / "packed", "chart")
    (packed,) = space.folder.glob("packed/*.tgz")
    space.run("helm", "install", "all", packed, "-f", chart.ALL_VALUES, "--set=metrics.serviceMonitor.enabled=false")


def upgrade(space: Space, released: pathlib.Path) -> None:
    """From the chart and the image of the last release, and back."""
    space.run("helm", "install", "paddock", released / "packaging/helm/paddock", IMAGE)
    space.wait_ready(3)
    old = image_tags(space)
    new = {space.run(stage.paddock_binary(), "--version").split()[1]}
    with writer.writing(space, "paddock") as client:
        space.step("Rolling upgrades")
        client.check("upgraded", 3)
        assert image_tags(space) == new != old
        assert_no_restarts(space)
        space.run("helm", "rollback", "paddock")
        client.check("rolled back", 3)
        assert image_tags(space) == old


def replace_volume(space: Space, pod: str) -> None:
    before = space.identities("persistentvolumeclaims")
    space.step("Replace a volume", POD=pod)
    space.wait("a new claim", lambda: space.identities("persistentvolumeclaims").get(f"data-{pod}") not in (None, before[f"data-{pod}"]))


def deleted_claim(space: Space) -> None:
    """The leader loses its volume, and then the next leader."""
    def leader() -> str | None:
        modes = {pod: space.run("kubectl", "exec", pod, "--", "zkServer.sh", "status") for pod in space.addresses()}
        return next((pod for pod, mode in modes.items() if "leader" in mode), None)

    space.step("Helm")
    space.wait_ready(3)
    with writer.writing(space, "paddock") as client:
        for _ in range(2):
            pod = space.wait("a leader", leader)
            replace_volume(space, pod)
            client.check(f"claim of {pod} deleted", 3)
        assert_no_restarts(space)


def manifests(space: Space) -> None:
    """A member without a quorum is not ready, is not restarted, and finds the others at their new addresses."""
    space.step("Manifests")
    space.wait_ready(3)
    with writer.writing(space, "paddock") as client:
        space.run("kubectl", "scale", "statefulset", "paddock", "--replicas=1")
        space.wait("a lone pod that is not ready", lambda: [status["ready"] for status in space.containers().values()] == [False])
        probe = space.items("pods")["paddock-0"]["spec"]["containers"][0]["livenessProbe"]["exec"]["command"]
        space.run("kubectl", "exec", "paddock-0", "--", *probe)
        space.run("kubectl", "scale", "statefulset", "paddock", "--replicas=3")
        client.check("the quorum lost and found", 3, keeps_session=False)
        assert_no_restarts(space)
    space.run("kubectl", "apply", "--dry-run=server", "-f", chart.MANIFESTS / "paddock-tls-metrics.yaml")


def tls_and_metrics(space: Space) -> None:
    node.write_secret(space.folder, f"DNS:secure-paddock.{space.domain},DNS:*.secure-paddock-headless.{space.domain}")
    space.step("TLS and metrics")
    space.wait_ready(3)
    with writer.writing(space, "secure-paddock", **writer.tls(space.folder)) as client:
        space.run("kubectl", "rollout", "restart", "statefulset", "secure-paddock")
        client.check("restarted", 3)
    address = space.addresses()["secure-paddock-0"]
    with urllib.request.urlopen(f"http://{address}:9141/metrics", timeout=60) as page:
        assert b"znode_count" in page.read()
    for closed in (2181, 8080):
        with socket.socket() as probe:
            assert probe.connect_ex((address, closed)) != 0, closed


def shell_from_outside(address: str, *arguments: str) -> subprocess.CompletedProcess:
    command = [stage.paddock_binary(), "cli", "--server", address, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS)


def logins_and_key_stores(space: Space) -> None:
    """The passwords have the signs that a shell, YAML or JAAS would read."""
    password = "a\"b\\c'd$(e)*#"
    space.step("Logins", ALICE=password, BOB="second", MEMBERS=password[::-1])
    space.wait_ready(3)
    with writer.writing(space, "guarded-paddock", **writer.login("bob", "second")) as client:
        client.check("with logins", 3)
    assert "written" in space.run("kubectl", "exec", "guarded-paddock-0", "--", "zkCli.sh", "ls", "/")
    service = f"guarded-paddock.{space.domain}"
    assert "written" in shell_from_outside(service, "--sasl-user=alice", f"--sasl-password={password}", "ls", "/").stdout
    for refused in ([], ["--sasl-user=alice", "--sasl-password=second"]):
        assert shell_from_outside(service, *refused, "ls", "/").returncode != 0
    space.uninstall("guarded")

    store = node.write_secret(space.folder, f"DNS:stores-paddock.{space.domain}").jks()
    space.run("keytool", "-importcert", "-noprompt", "-file", "ca.crt", "-keystore", "trust", "-storepass", "trusted")
    space.run("kubectl", "create", "secret", "generic", "stores", f"--from-file=key={store}", "--from-file=zookeeper.truststore.jks=trust")
    values = {"enabled": True, "existingSecret": "stores", "existingSecretKeystoreKey": "key",
              "keystorePassword": certificates.PASSWORD, "truststorePassword": "trusted"}
    space.run("helm", "install", "stores", chart.CHART, IMAGE, "--set=replicaCount=1", f"--set-json=tls.client={json.dumps(values)}")
    space.wait_ready(1)
    with writer.writing(space, "stores-paddock", **writer.tls(space.folder)) as client:
        client.check("with key stores", 1)
