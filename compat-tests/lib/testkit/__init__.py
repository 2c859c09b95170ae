"""The shared code of the process tests: `from testkit import Ensemble, Writer, wait_for, zk`.

The stage scripts and the benches import some of these modules by their top-level names. Those modules are therefore stored outside this
directory, and only exported here.
"""
import sys

import stage

sys.path += [str(stage.TESTS / "ensemble"), str(stage.TESTS / "clients")]

import admin_http
import certificates
import debian
import deps
import fences
import languages
import monitoring
import servers
import zkwire as zk
from checking import run_paddock, same
from custom_ensemble import CustomEnsemble
from members import Ensemble, sync
from memory_limit import memory_limit
from monitoring import mntr
from servers import Server, four_letter, free_port
from waiting import eventually, retry, wait_for

from .writer import Writer

__all__ = [
    "CustomEnsemble", "Ensemble", "Server", "Writer", "admin_http", "certificates", "debian", "deps", "eventually", "fences", "four_letter",
    "free_port", "languages", "memory_limit", "mntr", "monitoring", "retry", "run_paddock", "same", "servers", "stage", "sync",
    "wait_for", "zk",
]
