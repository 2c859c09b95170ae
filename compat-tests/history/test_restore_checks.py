"""`paddock restore --path` and `paddock undo` when the target server would reject a write."""
import pytest
from testkit import same, zk

from .scene import AUTH, PRIVATE, READABLE, connect, paddock, run, standalone, tree

pytestmark = pytest.mark.slow


@pytest.mark.profiles
def test_a_missing_permission_is_found_before_the_first_write(tmp_path, start):
    target = start()
    source = standalone(tmp_path / "source")
    past = connect(source)
    present = connect(target.server)
    for path in ("/data", "/newer", "/counter", "/parent"):
        past.create(path, acl=READABLE)
        present.create(path, acl=READABLE)
    for path, acl in (("/acl", READABLE), ("/private", PRIVATE)):
        past.create(path)
        present.create(path, acl=acl)
    past.set_data("/data", b"old")
    present.create("/newer/child")
    past.delete(past.create("/counter/child"))
    past.create("/parent/child")
    for path, says in [
        ("/data", "cannot restore its data"),
        ("/newer", "cannot delete its newer children"),
        ("/counter", "cannot restore its sequence counter"),
        ("/parent/child", "may not create /parent/child"),
        ("/acl", "cannot restore its ACL"),
        ("/private", "cannot read /private"),
    ]:
        words = ("restore", source.config_path, "--server", target.address, "--path", path, "--prune", "--yes")
        before = tree(present, "/")
        paddock(tmp_path, *words, code=1, says=says)
        same(tree(present, "/"), before)
        paddock(tmp_path, *words, *AUTH)
        assert [entry[:2] for entry in tree(present, path).values()] == [entry[:2] for entry in tree(past, path).values()]


def test_what_the_target_cannot_store_is_found_before_the_first_write(tmp_path, server, client):
    provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    source = standalone(tmp_path / "source", {"authProvider.x509": provider, "jute.maxbuffer": "4000000"})
    past = connect(source)
    for path in ("/ttl", "/large", "/scheme", "/ephemeral", "/ephemeral/child"):
        past.create(path)
    past.create("/ttl/child", b"", zk.OPEN, zk.TTL, zk.CREATE_TTL, 3_600_000)
    past.create("/large/child", bytes(1_500_000))
    past.create("/scheme/child", acl=((31, "x509", "CN=a"),))
    client.create("/ephemeral", flags=zk.EPHEMERAL)
    for path, says in [
        ("/ttl", "extendedTypesEnabled=true"),
        ("/large", "raise jute.maxbuffer"),
        ("/scheme", "cannot recreate the znode with its ACL"),
        ("/ephemeral/child", "cannot create /ephemeral/child"),
    ]:
        paddock(tmp_path, "restore", source.config_path, "--server", server.address, "--path", path, "--yes", code=1, says=says)
    assert sorted(client.children("/")) == ["ephemeral", "zookeeper"]


@pytest.mark.profiles
def test_an_undo_leaves_out_a_znode_whose_parent_is_now_ephemeral(start):
    testbed = start()
    client = connect(testbed.server)
    paths = [client.create(path) for path in ("/app", "/app/child")]
    first, last = (client.call(zk.DELETE, zk.delete_body(path)).zxid for path in reversed(paths))
    client.create("/app", flags=zk.EPHEMERAL)
    undo = ("undo", "/app", "--deletion", f"{first:#x}..{last:#x}")
    run(testbed, *undo, "--config", testbed.server.config_path, says="/app/child: it is below a znode that is now ephemeral")


def test_a_whole_restore_takes_no_server(tmp_path, server):
    paddock(tmp_path, "restore", server.data_dir, "--data-dir", "new", "--server", server.address, code=2, says="--path")
