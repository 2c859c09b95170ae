"""Common ZooKeeper incidents: the log and `paddock status` must name the cause, and the findings must end after the remedy.


With --long, the cause must be named within 30 s. Without it, the stage assumes an overloaded machine: it waits 120 s, and ignores
findings about a slow CPU, disk or network.
"""
import pytest

from . import diagnosis
from .incidents import INCIDENTS

GATE = ("myid_missing", "quorum_lost")


@pytest.mark.parametrize("name", [name if name in GATE else pytest.param(name, marks=pytest.mark.long) for name in INCIDENTS])
def test_the_cause_is_named_until_the_remedy(bed, name):
    diagnosis.check(INCIDENTS[name], bed)
