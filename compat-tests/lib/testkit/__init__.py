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
import installs
import kdc
import languages
import mock_dns
import monitoring
import profiles
import python_sasl
import released
import servers
import zkwire as zk
from admin_http import admin_settings, digest, fetch, url
from checking import run_paddock, same
from custom_ensemble import CustomEnsemble
from fences import code_blocks, labelled_blocks
from kdc import Kdc
from members import Ensemble, digests, sync
from memory_limit import memory_limit
from monitoring import mntr
from servers import HOST, Server, ServerError, four_letter, free_port
from waiting import eventually, retry, wait_for

from .writer import Writer

__all__ = [
    "HOST", "CustomEnsemble", "Ensemble", "Kdc", "Server", "ServerError", "Writer", "admin_http", "admin_settings", "certificates",
    "code_blocks", "debian", "deps", "digest", "digests", "eventually", "fences", "fetch", "four_letter", "free_port", "installs", "kdc",
    "labelled_blocks", "languages", "memory_limit", "mntr", "mock_dns", "monitoring", "profiles", "python_sasl", "released", "retry",
    "run_paddock", "same", "servers", "stage", "sync", "url", "wait_for", "zk",
]
