"""Exports the helpers that belong to stage scripts, so that no test depends on another stage's directory."""
import sys

from . import stage

sys.path += [str(stage.TESTS / "migration"), str(stage.TESTS / "datadir")]

import fast_failover
import workload
from names import NAMESPACE
from observer_masters import ADDRESS, FIRST_OBSERVER, Observed
from programs import curator_jars
from proxy import Proxy

__all__ = ["ADDRESS", "FIRST_OBSERVER", "NAMESPACE", "Observed", "Proxy", "curator_jars", "fast_failover", "workload"]
