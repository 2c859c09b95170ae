"""Exports the helpers that belong to stage scripts, so that no test depends on another stage's directory."""
import contextlib
import sys
from collections.abc import Iterator

from . import stage

sys.path += [str(stage.TESTS / "migration"), str(stage.TESTS / "datadir")]

import fast_failover
import histories
import reconfig
import workload
from names import NAMESPACE
from observer_masters import ADDRESS, FIRST_OBSERVER, Observed
from programs import curator_jars
from proxy import Proxy

__all__ = [
    "ADDRESS", "FIRST_OBSERVER", "NAMESPACE", "Observed", "Proxy", "curator_jars", "fast_failover", "histories", "reconfig", "workload",
]


@contextlib.contextmanager
def modules_of(name: str) -> Iterator[None]:
    """Makes a stage's modules importable only within the block, because `chaos` and `products` both have a module `faults`."""
    sys.path.insert(0, str(stage.TESTS / name))
    yield
    sys.path.remove(str(stage.TESTS / name))
    sys.modules.pop("faults", None)
