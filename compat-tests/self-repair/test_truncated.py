"""A member saves the transactions that it truncates, because they can be the last copy of acknowledged writes."""
import pytest
from testkit import cluster as c
from testkit import disks
from testkit.cluster import Cluster


def lose_writes_unnoticed(cluster):
    """The old copy of a stopped member looks intact. It elects a leader with a member that has missed the writes."""
    intact, copied, behind = cluster.started()
    c.await_logged(c.create(intact, c.values("old", 5)), copied, behind)
    copied.stop()
    old = copied.data_dir.copy(copied.folder / "copy")
    copied.start()
    behind.stop()
    lost = c.create(intact, c.values("lost", 5))
    c.kill(intact, copied)
    disks.put_back(old, copied)
    c.start(copied, behind)
    return intact, lost


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_truncated_writes_can_be_printed(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        intact, lost = lose_writes_unnoticed(cluster)
        assert not c.read(intact.start(), list(lost))
        tail, = (intact.data_dir / "version-2.truncated").iterdir()
        assert str(tail) in intact.log_text(), intact.log_tail()
        printed = c.succeed(intact, "log", "print", tail)
        assert all(path in printed for path in lost), printed


def test_a_member_rejoins_if_it_cannot_save_the_truncated_writes(tmp_path):
    with Cluster(tmp_path) as cluster:
        intact, _ = lose_writes_unnoticed(cluster)
        (intact.data_dir / "version-2.truncated").touch()
        c.expect_values(c.values("old", 5), intact.start())
        assert "cannot save the transactions" in intact.log_text(), intact.log_tail()
