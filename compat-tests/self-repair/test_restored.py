"""Harm that strikes all servers alike: copies of running servers, older files and power cuts. The best copy leads, without a command."""
import contextlib
import re
import shutil

import pytest
from testkit import cluster as c
from testkit import disks
from testkit.cluster import Cluster

PAGE = 4096


def copy_at_work(server):
    """Copies the files by their names, as rsync does, with a write after the log: the mark tells of more than the copy has."""
    copy, mark = server.folder / "copy", server.data_dir / "version-2" / "paddock.synced"
    c.await_logged(c.create(server, c.values(f"before-copy-{server.sid}", 1)), server)
    for path in sorted(path for path in server.data_dir.rglob("*") if path.is_file()):
        if path == mark:
            late = c.create(server, c.values(f"during-copy-{server.sid}", 1))
            c.await_logged(late, server)
            c.in_step(server)
        target = copy / path.relative_to(server.data_dir)
        target.parent.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            shutil.copy2(path, target)
    return copy


def expect_service(cluster, written, warning=c.MAY_BE_MISSING):
    """All have these writes and take more, and a log has said what may be missing."""
    c.expect_values(written, *cluster.all)
    c.expect_values(c.create(cluster.all[0], c.values("afterwards", 5)), *cluster.all)
    assert any(re.search(warning, server.log_text()) for server in cluster.all), "no log says what may be missing"
    for server in cluster.all:
        c.expect_ready(server)


@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("voters", [1, 3])
def test_copies_of_running_servers_serve(tmp_path, store, voters):
    with Cluster(tmp_path, store, ["paddock"] * voters) as cluster:
        c.start(*cluster.all)
        written = c.create(cluster.all[0], c.values("item", 100))
        copies = [copy_at_work(server) for server in cluster.all]
        c.kill(*cluster.all)
        for server, copy in zip(cluster.all, copies, strict=True):
            disks.put_back(copy, server)
        c.launch(*cluster.all)
        # Each copy has the write that was made during the one before.
        for server in cluster.all[:-1]:
            written |= c.values(f"during-copy-{server.sid}", 1)
        expect_service(cluster, written, c.MAY_BE_MISSING if voters > 1 else "the copy ends with the transaction")


@pytest.mark.parametrize(("store", "third"), [("memory", "stays away"), ("disk", "comes")])
def test_one_copy_leads_two_empty_members(tmp_path, store, third):
    """If the third member stays away, the printed command gives up only what that one may have."""
    with Cluster(tmp_path, store) as cluster:
        holder, empty, last = cluster.started()
        written = c.create(holder, c.values("item", 100))
        copy = copy_at_work(holder)
        c.kill(*cluster.all)
        for server in cluster.all:
            disks.wipe(server)
        disks.put_back(copy, holder)
        c.launch(holder, empty)
        c.expect_waiting(holder, "damaged", last)
        c.expect_waiting(empty, "empty", last)
        if third == "stays away":
            c.wait_for(lambda: f"replica (member {holder.sid})" in c.waiting_line(empty), "the name of the best copy")
            c.give_up(empty)
            c.expect_values(written, holder, empty)
        last.launch()
        expect_service(cluster, written)


@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("voters", [1, 3])
def test_older_files_that_are_put_back_are_served(tmp_path, store, voters):
    """Only logs and snapshots, as a runbook for ZooKeeper has it. The other files are of the later state."""
    with Cluster(tmp_path, store, ["paddock"] * voters) as cluster:
        c.start(*cluster.all)
        written = c.create(cluster.all[0], c.values("saved", 50))
        c.await_logged(written, *cluster.all)
        saved = {path: path.read_bytes() for server in cluster.all for path in disks.history(server)}
        c.create(cluster.all[0], c.values("later", 50))
        c.in_step(*cluster.all)
        c.stop(*cluster.all)
        for server in cluster.all:
            for path in disks.history(server):
                path.unlink()
        for path, content in saved.items():
            path.write_bytes(content)
        c.launch(*cluster.all)
        expect_service(cluster, written)


@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("voters", [1, 3])
def test_the_longest_log_is_served_after_a_power_cut_without_force_sync(tmp_path, store, voters):
    """One page inside each log was not written. On the first member it is a later page than on the others."""
    with Cluster(tmp_path, store, ["paddock"] * voters, {"forceSync": "no"}) as cluster:
        c.start(*cluster.all)
        written = c.create(cluster.all[0], c.values("item", 200))
        c.await_logged(written, *cluster.all)
        c.kill(*cluster.all)
        best = disks.newest_log(cluster.all[0]).read_bytes()[:4 * PAGE]
        for server in cluster.all:
            disks.overwrite(disks.newest_log(server), (4 if server.sid == 1 else 2) * PAGE, bytes(PAGE))
        c.launch(*cluster.all)
        # The record of the last value may end on the lost page.
        expect_service(cluster, dict([item for item in written.items() if item[1] in best][:-1]))
