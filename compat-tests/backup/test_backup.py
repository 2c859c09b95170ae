"""`paddock backup` from every kind of source under load, and `paddock restore` for ZooKeeper and for Paddock.

Each backup has everything that was acknowledged before it began, and both servers find the same tree in it.
"""
import contextlib
import json
import pathlib
import shutil
import signal
import subprocess

import pytest
from testkit import Ensemble, Server, Writer, deps, digest, profiles, run_paddock, servers, stage, sync, wait_for, zk
from testkit.profile_clients import WireClient, address, admin_url
from testkit.testbed import STEP_SECONDS

# Each start of ZooKeeper takes seconds of CPU time. In the other profiles, it reads only a backup of the data directory.
KINDS = ("paddock", "java") if profiles.NAME in ("plain", "disk") else ("paddock",)
SLOW_WITH_JAVA = (pytest.param("java", marks=pytest.mark.slow), "paddock")
IN_PROFILES = (pytest.param("java", marks=pytest.mark.slow), pytest.param("paddock", marks=pytest.mark.profiles))
COMMAND_SECONDS = 120
SUPER = "super:secret"
WRITES_BEFORE = 150
# A snapshot is taken while the clients write, so that a backup has a history.
SNAP_COUNT = "400"
# Each server writes its own text into it.
OWN_ZNODE = "/zookeeper/config"


@pytest.fixture
def start(start_testbed):
    """Installs ZooKeeper first, because it reads the backups after the testbed has started."""
    deps.java_server()
    return start_testbed


def paddock(*arguments, code=0, seconds=STEP_SECONDS):
    """Runs the program under test and gives its standard output, or its standard error if it must fail."""
    done = run_paddock(*arguments, code=code, seconds=seconds)
    return done.stderr if code else done.stdout


def tree_of(kind, folder, data):
    with Server(kind, folder, {"dataDir": str(data)}) as server, zk.Client(server.host, server.port) as client:
        tree = zk.dump(client)
        client.create("/it-goes-on")
    tree.pop(OWN_ZNODE, None)
    return tree


def expect_same(left, right, what):
    lines = zk.differences(left, right)
    if lines:
        raise AssertionError(f"{what}:\n" + "\n".join(lines))


def restore_on_each(folder, backups, *limit):
    """Restores the newest backup for each kind of server. All must find the same tree, which is returned."""
    trees = {}
    for kind in KINDS:
        data = folder / f"restored-{kind}-{len(limit) and limit[-1]}"
        paddock("restore", backups, "--data-dir", data, *limit)
        trees[kind] = tree_of(kind, folder / f"server-{kind}", data)
    if "java" in trees:
        expect_same(trees["java"], trees["paddock"], "ZooKeeper and Paddock find different trees")
    return trees["paddock"]


def under_load(server, folder, *source):
    """Backs the source up while clients write, and restores it. Returns what the backup says, and the tree."""
    def write(client):
        return client.create("/written-", b"x" * 400, flags=zk.SEQUENTIAL)

    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(Writer([server], write, pause=0, connect=WireClient)) for _ in range(4)]
        wait_for(lambda: all(len(writer.acknowledged) >= WRITES_BEFORE for writer in writers), "writes", COMMAND_SECONDS)
        acknowledged = [path for writer in writers for path in writer.acknowledged]
        done = run_paddock("backup", folder / "backups", "--json", *source, seconds=STEP_SECONDS)
    assert not any(writer.connections_lost for writer in writers)
    # A backup that cannot log in to its member succeeds too, but prints a note. ZooKeeper's snapshots under load cause another note.
    if not (server.kind == "java" and "--admin-server" in source):
        assert done.stderr == ""
    made = json.loads(done.stdout)
    tree = restore_on_each(folder, folder / "backups")
    missing = [path for path in acknowledged if path not in tree]
    if missing:
        raise AssertionError(f"{len(missing)} acknowledged znodes are missing, as {missing[:3]}")
    return made, tree


def restore_in_place(testbed, backups):
    """Restores all servers as the manual says, and returns the tree that a client then finds."""
    for server in testbed.members:
        (server.data_dir / "version-2").rename(server.data_dir / "version-2.before")
        server.remove_store()
        paddock("restore", backups, "--config", server.config_path)
    for server in testbed.members:
        server.launch()
    for server in testbed.members:
        server.wait_serving()
    with WireClient(testbed.server) as client:
        sync(client)
        tree = zk.dump(client)
        client.create("/it-goes-on", flags=zk.EPHEMERAL)
    del tree[OWN_ZNODE]
    return tree


@pytest.mark.parametrize("kind", IN_PROFILES)
def test_a_data_directory_backup_restores_to_any_transaction(tmp_path, start, kind):
    """With a history: the backup is restored to the transaction before a mistake too."""
    testbed = start({"snapCount": SNAP_COUNT}, kind)
    made, tree = under_load(testbed.server, tmp_path, "--config", testbed.server.config_path)
    for server in testbed.members:
        server.stop()
    served = tmp_path / "served"
    shutil.copytree(made["path"], served)
    expect_same(tree, tree_of("java", tmp_path / "server-of-copy", served), "the folder of the backup holds another tree")
    if made["first_zxid"] == made["last_zxid"]:
        raise AssertionError("the backup has no history")
    middle = sorted(entry.stat.czxid for entry in tree.values())[len(tree) * 3 // 4]
    first = int(made["first_zxid"], 16)
    limit = max(middle, first)
    earlier = restore_on_each(tmp_path, tmp_path / "backups", "--to-zxid", hex(limit))
    expected = {path for path, entry in tree.items() if entry.stat.czxid <= limit}
    if set(earlier) != expected:
        raise AssertionError(f"restored to {hex(limit)}: {len(earlier)} znodes instead of {len(expected)}")
    expect_same(tree, restore_in_place(testbed, tmp_path / "backups"), "the restored servers have another tree")


@pytest.mark.parametrize("kind", IN_PROFILES)
def test_an_ensemble_backup_has_all_acknowledged_writes(tmp_path, start, kind):
    """Over the quorum port of the leader, which must not lose its other learners by that."""
    testbed = start({"snapCount": SNAP_COUNT}, kind, needs_ensemble=True)
    members = testbed.ensemble
    leader = members.leader()
    # A profile with a standalone server prescribes no member, so the command may choose.
    asked = testbed.members if profiles.CURRENT.server == "standalone" else [testbed.server]
    source = ["--server", ",".join(map(address, asked))]
    if testbed.has_tls:
        source += ["--tls-cert", testbed.member_leaf.pem]
    _, tree = under_load(members.servers[leader], tmp_path, *source)
    if members.leader() != leader or len(members.modes()) != len(members.servers):
        raise AssertionError(f"the ensemble has changed: {members.modes()}")
    testbed.expect_tls("backup", "refused", *source)
    members.stop()
    if kind == "java":
        restored_ensemble(tmp_path, tree)


def restored_ensemble(folder, tree):
    """Servers of both kinds that were restored from one backup are one ensemble with its tree."""
    members = Ensemble(["java", "paddock", "java"], folder / "restored-members")
    for server in members.servers.values():
        paddock("restore", folder / "backups", "--data-dir", server.data_dir)
    try:
        members.start()
        for sid in members.servers:
            with members.client(sid) as client:
                found = zk.dump(client)
            found.pop(OWN_ZNODE, None)
            expect_same(tree, found, f"server {sid} of the restored ensemble has another tree")
    finally:
        members.stop()


@pytest.mark.parametrize("kind", IN_PROFILES)
def test_only_a_member_in_sync_is_backed_up(tmp_path, start, kind):
    """A follower has all acknowledged writes in its backup. One that is cut off has none, also while it still serves."""
    # The follower keeps its role for longer than the backup's session lasts.
    testbed = start({"syncLimit": "40"}, kind, needs_ensemble=True)
    members = testbed.ensemble
    source = testbed.server
    others = [server for server in testbed.members if server is not source]
    made, _ = under_load(members.servers[members.leader()], tmp_path, "--config", source.config_path)
    testbed.expect_tls("backup", "unchecked", "--config", source.config_path, code=0)
    for server in others:
        server.process.send_signal(signal.SIGSTOP)
    try:
        # The command waits 15 s for the answer to its sync.
        refusal = paddock("backup", tmp_path / "backups", "--config", source.config_path, "--keep", "1", code=1, seconds=COMMAND_SECONDS)
    finally:
        for server in others:
            server.kill()
    if "not in sync" not in refusal or not pathlib.Path(made["path"]).exists():
        raise AssertionError(refusal)


@pytest.mark.parametrize("kind", SLOW_WITH_JAVA)
def test_a_member_that_requires_sasl_is_backed_up(kind: str, tmp_path: pathlib.Path) -> None:
    """A member that rejects the backup's session for lack of credentials is not taken for a partitioned member."""
    members = Ensemble(kind, tmp_path / "members", 2, {
        "sessionRequireClientSASLAuth": "true",
        "authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    }, properties=[f"java.security.auth.login.config={tmp_path / 'jaas.conf'}"])
    (tmp_path / "jaas.conf").write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret"; };')
    try:
        members.start()
        done = run_paddock("backup", tmp_path / "backups", "--config", members.servers[1].config_path, seconds=COMMAND_SECONDS)
        assert "may require the SASL options" in done.stderr, done.stderr
    finally:
        members.stop()


@pytest.mark.slow
def test_restores_reuse_no_epoch(tmp_path):
    """No epoch comes twice: neither one that followed the backup, nor one that followed an earlier restore of it."""
    members, epochs = Ensemble(["paddock", "paddock", "java"], tmp_path / "members"), []

    def run_once():
        members.start()
        with members.client(1) as client:
            path = f"/round-{len(epochs)}"
            client.create(path)
            epochs.append(client.get_data(path)[1].czxid >> 32)
        members.stop()

    try:
        run_once()
        paddock("backup", tmp_path / "backups", "--config", members.servers[1].config_path, "--accept-stale")
        run_once()
        for _ in range(2):
            for server in members.servers.values():
                shutil.rmtree(server.data_dir / "version-2")
                shutil.rmtree(server.data_dir / "paddock-store", ignore_errors=True)
                paddock("restore", tmp_path / "backups", "--data-dir", server.data_dir)
            run_once()
    finally:
        members.stop()
    if epochs != sorted(set(epochs)):
        raise AssertionError(f"the epochs were {epochs}")


@pytest.mark.parametrize("kind", IN_PROFILES)
def test_an_admin_server_backup_has_all_acknowledged_writes(tmp_path, monkeypatch, start, kind):
    testbed = start({"DigestAuthenticationProvider.superDigest": digest(SUPER)}, kind)
    server = testbed.server
    url = admin_url(server)
    if testbed.has_sasl:
        # A server that requires SASL gives its snapshot only to a super user.
        assert "super user" in paddock("backup", tmp_path / "refused", "--admin-server", url, code=1)
        monkeypatch.setenv("PADDOCK_AUTH", f"digest:{SUPER}")
    under_load(server, tmp_path, "--admin-server", url)
    made = json.loads(paddock("backup", tmp_path / "quiet", "--json", "--admin-server", url))
    status = servers.four_letter(server, "srvr")
    if f"Node count: {made['znodes']}\n" not in status:
        raise AssertionError(f"{made['znodes']} znodes in the backup, and in the server:\n{status}")
    if not testbed.ensemble:
        refusal = paddock("backup", tmp_path / "quiet", "--server", testbed.address, code=2)
        if "standalone" not in refusal:
            raise AssertionError(refusal)


def test_a_full_disk_leaves_no_partial_backup(tmp_path):
    """A disk that is full leaves nothing under the name of a backup, and the next backup has room again."""
    target = tmp_path / "small"
    target.mkdir(parents=True)
    with Server("paddock", tmp_path / "source") as server, zk.Client(server.host, server.port) as client:
        for number in range(40):
            client.create(f"/{number}", b"x" * 100_000)
        script = 'mount -t tmpfs -o size=3m tmpfs "$1" || exit 77; "$2" backup "$1" --data-dir "$3"; code=$?; ls -A "$1"; exit $code'
        command = ["bash", "-c", script, "full", str(target), str(stage.paddock_binary()), str(server.data_dir)]
        command = ["unshare", "--map-root-user", "--mount", *command]
        done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_SECONDS)
    if done.returncode == 77 or "unshare" in done.stderr:
        raise stage.Missing(f"no mount namespace: {done.stderr.strip()}")
    if done.returncode != 1 or "too full" not in done.stderr or done.stdout.split() != [".lock"]:
        raise AssertionError(f"ended with {done.returncode}: {done.stdout}{done.stderr}")


@pytest.mark.parametrize("kind", SLOW_WITH_JAVA)
def test_restore_refuses_an_idle_server_whose_data_directory_was_moved(tmp_path, kind):
    with Server(kind, tmp_path / "server") as server:
        paddock("backup", "--config", server.config_path, tmp_path / "backups")
        restore = ("restore", tmp_path / "backups", "--config", server.config_path)
        # Self-repair must not recreate the directory before the restore checks it.
        server.process.send_signal(signal.SIGSTOP)
        server.data_dir.rename(tmp_path / "moved")
        try:
            assert "in use by a running server" in paddock(*restore, code=1)
        finally:
            server.kill()
        paddock(*restore)


def without_log_dir(server):
    """A copy of the server's configuration in which `dataLogDir` is misspelled."""
    copy = server.config_path.with_name("misspelled.cfg")
    copy.write_text(server.config_path.read_text().replace("dataLogDir", "datalogDir"))
    return copy


def test_tools_refuse_a_configuration_with_the_wrong_log_directory(tmp_path):
    log_dir = tmp_path / "txns"
    (tmp_path / "link").symlink_to(log_dir)
    backup = ("backup", tmp_path / "backups")
    with Server("paddock", tmp_path / "server", {"dataLogDir": str(log_dir)}) as server, zk.Client(server.host, server.port) as client:
        client.create("/newest")
        for command in (backup, ("history", "/newest"), ("migrate", "files", "--release=3.9.6", "--to=java")):
            assert f"log is in {log_dir}," in paddock(*command, "--config", without_log_dir(server), code=1)
        assert "create" in paddock("history", "/newest", "--from", server.data_dir)
        for source in (("--config", server.config_path), ("--data-dir", server.data_dir, "--data-log-dir", tmp_path / "link")):
            assert "transaction log" not in run_paddock(*backup, *source, code=0).stderr
    # After the loss of the log disk, the snapshots are still worth a backup.
    shutil.rmtree(log_dir)
    assert "no transaction log" in run_paddock(*backup, "--config", without_log_dir(server), code=0).stderr


@pytest.mark.slow
def test_a_backup_of_zookeeper_warns_if_it_finds_no_log(tmp_path):
    backup = ("backup", tmp_path / "backups", "--config")
    with Server("java", tmp_path / "server", {"dataLogDir": str(tmp_path / "txns")}) as server, zk.Client(server.host, server.port):
        assert "no transaction log" in run_paddock(*backup, without_log_dir(server), code=0).stderr
        assert "no transaction log" not in run_paddock(*backup, server.config_path, code=0).stderr
