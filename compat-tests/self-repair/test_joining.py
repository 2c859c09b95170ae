"""Members that are empty because they are new, and members of a release, need no step of an operator."""
import json
import pathlib
import shutil

import pytest
from testkit import cluster as c
from testkit import disks, released, zk
from testkit.cluster import Cluster
from testkit.script_helpers import reconfig

RECONFIG = {"reconfigEnabled": "true", "skipACL": "yes", "standaloneEnabled": "false"}
# Where paddock.synced records the inode numbers and birth times of the original files.
FILE_IDENTITIES_OFFSET = 512


def test_the_first_start_needs_only_a_quorum(tmp_path):
    with Cluster(tmp_path) as cluster:
        *first, late = cluster.all
        c.start(*first)
        written = c.create(first[0], c.values("early", 20))
        # Also their second election needs no third member.
        c.kill(*first)
        c.start(*first)
        late.start()
        c.expect_values(written, late)
        c.expect_vote(cluster, late)


def leave_out(members, new):
    """Takes the line of a new member from the others. Returns it."""
    key = f"server.{new.sid}"
    for server in members:
        server.settings[key] = None
    return {key: new.settings[key]}


@pytest.mark.parametrize("voters", [1, 3])
def test_member_is_added_by_reconfig(tmp_path, voters):
    """With one voter before, the new configuration has no quorum without the new member."""
    with Cluster(tmp_path, kinds=["paddock"] * (voters + 1), settings=RECONFIG) as cluster:
        for server in cluster.all:
            server.keeps_config = True
            for other in cluster.all:
                role = "observer" if other.sid > voters else "participant"
                server.settings[f"server.{other.sid}"] += f":{role};{other.address}"
        *old, new = cluster.all
        (key, line), = leave_out(old, new).items()
        c.start(*old)
        written = c.create(old[0], c.values("early", 20))
        new.start()
        joining = f"{key}={line.replace('observer', 'participant')}"
        c.insist(old[0], lambda client: reconfig.reconfig(client, joining))
        c.wait_for(lambda: cluster.modes().get(new.sid) in ("leader", "follower"), "a vote for the new member", c.SECONDS)
        c.expect_values(written, *cluster.all)
        c.expect_vote(cluster, new)


@pytest.mark.parametrize("when", ["first", "last"])
def test_member_is_added_by_rolling_restarts(tmp_path, when):
    with Cluster(tmp_path, kinds=["paddock"] * 4) as cluster:
        *old, new = cluster.all
        line = leave_out(old, new)
        c.start(*old)
        written = c.create(old[0], c.values("early", 20))
        if when == "first":
            new.start()
        for server in reversed(cluster.leader_first(old)):
            server.settings.update(line)
            server.stop()
            server.launch()
            # Otherwise it does not see three of four that have a leader before the last restart.
            if when == "first":
                written |= c.create(server, c.values(f"after-{server.sid}", 5))
        if when == "last":
            c.serving(*old)
            new.launch()
        c.expect_values(written, *cluster.all)
        c.expect_vote(cluster, new)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_standalone_server_grows_into_an_ensemble(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        old, second, third = cluster.all
        lines = cluster.lines(old.sid)
        old.settings.update(dict.fromkeys(lines))
        written = c.create(old.start(), c.values("early", 20))
        old.stop()
        old.settings.update(lines)
        c.start(old, second)
        third.start()
        c.expect_values(written, *cluster.all)
        c.expect_vote(cluster, third)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_members_start_one_at_a_time(tmp_path, store):
    """As tools do that wait for the probe of each: an ensemble of one grows to three, and then each member gets a new volume."""
    with Cluster(tmp_path, store, settings={"standaloneEnabled": "false"}) as cluster:
        old, *new = cluster.all
        lines = leave_out([old], new[0]) | leave_out([old], new[1])
        written = c.create(old.start(), c.values("early", 20))
        old.stop()
        old.settings.update(lines)
        old.launch()
        for server in new:
            server.launch()
            c.expect_ready(server)
            written |= c.create(server, c.values(f"grown-{server.sid}", 5))
        for server in cluster.all:
            server.stop()
            disks.wipe(server)
            server.launch()
            c.expect_ready(server)
        c.expect_values(written, *cluster.all)


def test_released_members_with_the_disk_store_go_on(tmp_path):
    """Two members start on what one left, and the third is new. The test `released` does that for the memory store."""
    for release in released.records("disk-member", tmp_path / "records"):
        settings = {"extendedTypesEnabled": "true", "znode.container.checkIntervalMs": "3600000"}
        with Cluster(tmp_path / "cluster", "disk", settings=settings) as cluster:
            owner = cluster.servers[int((release / "data/myid").read_text())]
            other, new = (server for server in cluster.all if server is not owner)
            for file in filter(pathlib.Path.is_file, (release / "data").glob("*/**/*")):
                name = str(file.relative_to(release / "data"))
                for server in (owner,) if "paddock-store" in name or "paddock.store" in name else (owner, other):
                    (server.data_dir / name).parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(file, server.data_dir / name)
            for server in (owner, other):
                # The recorded member was killed. With the identities of its files, these copies would have no vote.
                disks.overwrite(server.data_dir / "version-2/paddock.synced", FILE_IDENTITIES_OFFSET, bytes(8))
            c.start(owner, other)
            new.start()
            stats = {path: znode["stat"] for path, znode in json.loads((release / "listing.json").read_text())["znodes"].items()}
            for server in cluster.all:
                assert lasting(c.insist(server, stats_of)) == lasting(stats), f"{release} on member {server.sid}"
            assert not (owner.data_dir / "version-2.damaged").exists()


def stats_of(client):
    client.auth("digest", "reader:secret")
    return {path: list(entry.stat) for path, entry in zk.dump(client).items()}


def lasting(stats):
    """Without what changes when the recorded sessions expire, and without the list of members."""
    return {path: stat for path, stat in stats.items() if path not in ("/", "/zookeeper/config") and not path.startswith("/owned-")}
