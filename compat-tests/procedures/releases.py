"""The earlier releases that take part in restores and growth.

0.7.0 stays in the list because it neither writes nor reads `paddock.rollback`. 0.6.0 also lacks `paddock.restored` and `paddock.alone`.
"""
import pytest
from testkit import released

PROGRAMS = {"released": released.program, "0.7.0": released.program_0_7_0, "0.6.0": released.program_0_6_0}
# The time limit includes the build of the release.
PARAMETERS = ["released", *(pytest.param(version, marks=[pytest.mark.slow, pytest.mark.timeout(3600)]) for version in ("0.7.0", "0.6.0"))]
