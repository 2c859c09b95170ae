"""The scenarios of life.py and takeover.py, each in its own Kubernetes namespace."""
import pytest
from testkit.deployment import commands

from . import life, takeover
from .space import Space

pytestmark = pytest.mark.long


@pytest.mark.parametrize("scenario", [life.install, life.deleted_claim, life.manifests, life.tls_and_metrics, life.logins_and_key_stores])
def test_the_deployment_serves(the_node, tmp_path, scenario):
    with Space(the_node, tmp_path) as space:
        scenario(space)


def test_an_upgrade_loses_no_write(the_node, tmp_path, built):
    with Space(the_node, tmp_path) as space:
        life.upgrade(space, built / "released")


@pytest.mark.parametrize("scenario", [takeover.rolling, takeover.with_a_stop, takeover.old_release, takeover.single_server,
                                      takeover.after_uninstall, takeover.without_claims])
def test_a_takeover_from_bitnami_keeps_the_data(the_node, tmp_path, scenario):
    # The stand-in for Bitnami's image mounts Java from the node.
    with Space(the_node, tmp_path, "privileged") as space:
        scenario(space)


def test_every_block_of_the_manual_has_run():
    commands.all_blocks_ran("kubernetes")
