"""The agent and `paddock lock` over TLS and with a SASL login."""
import subprocess

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl
from testkit import certificates, servers
from testkit.command_testbed import PATIENT

from .scene import PADDOCK, SECONDS, Link, blocks, end, wait_for

pytestmark = pytest.mark.skipif("config.getoption('kind') == 'java'", reason="ZooKeeper needs these settings as JVM flags")


def secure(scene):
    """Gives the server a TLS port. Returns the way to it, the authority, and the certificate of ann."""
    ca, port = certificates.Authority(scene.folder), servers.free_port()
    scene.settings = {"secureClientPort": str(port), "secureClientPortAddress": servers.HOST,
                      **certificates.settings(ca.issue("server"), ca)}
    return Link(port), ca, ca.issue("ann", "/CN=ann")


def enable_sasl(scene, *users):
    jaas = scene.folder / "jaas.conf"
    passwords = " ".join(f'user_{user}="word"' for user in users)
    jaas.write_text(f"Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required {passwords}; }};")
    scene.settings |= {"java.security.auth.login.config": str(jaas),
                       "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}


def reserve(scene, path, scheme, name):
    scene.zk.create(path, acl=[make_acl(scheme, name, all=True), make_acl("world", "anyone", read=True)])


def holds_over_a_new_connection(scene, link, *options):
    scene.run(PADDOCK, "lock", "/lock", *PATIENT, "--", "true", code=125, says="NO_AUTH")
    lock = (PADDOCK, "lock", "/lock", "--server", link.address, "--session-timeout", "12s", *options, "--")
    holder = scene.start(*lock, "sh", "-c", "echo held; exec sleep 300")
    scene.wait_text(holder.out, "held")
    znode = "/lock/" + scene.zk.get_children("/lock")[0]
    scene.zk.set_acls(znode, scene.zk.get_acls("/lock")[0])
    link.tell("drop")
    version = scene.zk.exists(znode).version
    waiter = scene.start(*lock, "true")
    wait_for(lambda: scene.zk.exists(znode).version >= version + 2, "proofs")
    assert waiter.poll() is None
    end(holder)
    assert (holder.returncode, waiter.wait(SECONDS)) == (143, 0)


def test_a_lock_is_held_over_tls(scene):
    link, ca, ann = secure(scene)
    reserve(scene, "/lock", "x509", "CN=ann")
    options = ("--tls", "--tls-cert", ann.certificate, "--tls-key", ann.key, "--tls-ca")
    holds_over_a_new_connection(scene, link, *options, ca.pem)
    other = certificates.Authority(scene.folder, "other").pem
    scene.run(PADDOCK, "lock", "/lock", "--server", link.address, "--wait=0", *PATIENT, *options, other, "--", "true",
              code=75, says="certificate")


def test_locks_and_agents_authenticate_with_sasl(scene):
    enable_sasl(scene, "ann")
    reserve(scene, "/lock", "sasl", "ann")
    holds_over_a_new_connection(scene, Link(scene.server.port), "--sasl-user=ann", "--sasl-password=word")
    scene.run(PADDOCK, "lock", "/lock", *PATIENT, "--sasl-user=ann", "--sasl-password=wrong", "--", "true", code=125, says="refused")
    scene.run(PADDOCK, "watch", "/lock", *PATIENT, "--sasl-user=ann", "--sasl-password=wrong", code=1, says="refused")
    (scene.folder / "password").write_text("word")
    listed = ("listed", 'writers = ["sasl:ann", "sasl:bob"]', {"anyone": 1, "ann": 31, "bob": 31})
    for name, key, rights in (("open", "", {"anyone": 31}), listed):
        scene.agent(name, f'root = "/{name}"\n{key}\n[sasl]\nuser = "ann"\npassword_file = "password"\n[role.db]\naddress = "127.0.0.1:1"')
        wait_for(lambda name=name: scene.zk.exists(f"/{name}/roles/db/candidates/{name}"), "the agent's znodes")
        for path in (f"/{name}", f"/{name}/roles/db", f"/{name}/roles/db/candidates/{name}"):
            assert {acl.id.id: acl.perms for acl in scene.zk.get_acls(path)[0]} == rights
        assert ("every client can change" in scene.run(PADDOCK, "agent", "check", f"{name}.toml")) == (name == "open")
    wait_for(lambda: "every client can change" in scene.run(PADDOCK, "agent", "status", "-c", "open.toml"), "the problem")


def sasl_users(scene):
    """Returns the identity and the connection options of ann, bob and eve."""
    names = ("ann", "bob", "eve")
    enable_sasl(scene, *names)
    return [(f"sasl:{name}", (f"--sasl-user={name}", "--sasl-password=word")) for name in names]


def tls_users(scene):
    link, ca, _ = secure(scene)
    leaves = {name: ca.issue(f"shop-{name}", f"/O=Shop:EU/CN={name}") for name in ("ann", "bob", "eve")}
    options = ("--server", link.address, "--tls", "--tls-ca", ca.pem)
    return [(f"x509:CN={name},O=Shop:EU", (*options, "--tls-cert", leaf.certificate, "--tls-key", leaf.key))
            for name, leaf in leaves.items()]


@pytest.mark.parametrize("users", [sasl_users, tls_users])
@pytest.mark.parametrize("command", [("lock",), ("elect", "--value=web1")], ids=["lock", "elect"])
def test_only_its_writers_share_or_delete_a_lock(scene, users, command):
    (ann, as_ann), (bob, as_bob), (eve, as_eve) = users(scene)
    unprotected = (PADDOCK, *command, "/locks/job", *PATIENT)
    lock = (*unprotected, "--writer", ann, "--writer", bob)
    for stranger in (as_eve, ()):
        scene.run(*lock, *stranger, "--", "true", code=125, says="must authenticate as a --writer")
        assert not scene.zk.exists("/locks")
    holder = scene.start(*lock, *as_ann, "--", "sh", "-c", "echo held; cat", stdin=subprocess.PIPE)
    scene.wait_text(holder.out, "held")
    znodes = [f"/locks/job/{name}" for name in scene.zk.get_children("/locks/job")]
    assert znodes
    for znode in znodes:
        assert scene.zk.get(znode)[0]
        scene.run(PADDOCK, "cli", *as_eve, "delete", znode, code=1, says="Insufficient permission")
        for change, *arguments in ((scene.zk.delete,), (scene.zk.set, b"eve"), (scene.zk.set_acls, scene.zk.get_acls("/")[0])):
            with pytest.raises(NoAuthError):
                change(znode, *arguments)
    scene.run(*unprotected, *as_eve, "--", "true", code=125, says="NO_AUTH")
    scene.run(*lock, "--writer", eve, *as_eve, "--", "true", code=125, says="ACL of the existing path")
    scene.run(*unprotected, "--writer", ann, *as_ann, "--", "true", code=125, says=f"the entry {bob}:cdrwa")
    scene.run(*lock, *as_bob, "--wait=0", "--", "true", code=75, says="held by")
    waiter = scene.start(*lock, *as_bob, "--", "true")
    wait_for(lambda: len(scene.zk.get_children("/locks/job")) == 2 * len(znodes), "bob's znodes")
    holder.stdin.close()
    assert (holder.wait(SECONDS), waiter.wait(SECONDS)) == (0, 0)
    with pytest.raises(NoAuthError):
        scene.zk.delete("/locks/job")


def test_the_protected_lock_of_the_manual(scene):
    secure(scene)
    enable_sasl(scene, "web1")
    script = "export PADDOCK_SASL_USER=web1 PADDOCK_SASL_PASSWORD=word\n" + blocks("docs/agent/locks.md", "sh")[1]
    assert scene.run("sh", "-ec", script) == "protected\n"


def test_an_agent_connects_over_tls(scene):
    link, ca, ann = secure(scene)
    reserve(scene, "/paddock", "x509", "CN=ann")
    config = """[role.db]\naddress = "127.0.0.11:3306"\n[[render]]\ntemplate = "{{ role('db').name }} {{ text('/a') }}"\nto = "file"\n"""
    config += f'[tls]\ncert = "{ann.certificate}"\nkey = "{ann.key}"\n'
    scene.agent("db1", config + f'ca = "{ca.pem}"', link.address)
    # The second value takes several TLS records.
    for value in ("one", "x" * 60_000, "three"):
        scene.put("/a", value)
        scene.wait_text("file", f"db1 {value}")
        link.tell("drop")
    # The error that comes first must not hide the untrusted certificate.
    link.tell("cut")
    stranger = scene.agent("db2", config + f'ca = "{certificates.Authority(scene.folder, "other").pem}"', link.address)
    scene.wait_text(stranger.log, "ensemble: ")
    link.tell("heal")
    scene.wait_text(stranger.log, "certificate")
    scene.run(PADDOCK, "agent", "may-serve", "db", "--config", "db2.toml", code=1)
    scene.run(PADDOCK, "agent", "check", "db2.toml", code=2, says="certificate")
    scene.run(PADDOCK, "agent", "check", scene.configure("db4", f'[tls]\nca = "{ca.pem}"', link.address), code=2, says="tls.cert")
    link.tell("cut")
    assert "was not checked" in scene.run(PADDOCK, "agent", "check", "db1.toml")
    scene.run(PADDOCK, "agent", "check", scene.configure("db3", '[tls]\nca = "none.pem"'), code=2, says="none.pem")
