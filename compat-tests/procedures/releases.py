"""The earlier releases that take part in restores and growth.

0.6.0 stays in the list because it neither writes nor reads `paddock.restored` and `paddock.alone`.
"""
import pytest
from testkit import released

PROGRAMS = {"released": released.program, "0.6.0": released.program_0_6_0}
# The time limit includes the build of 0.6.0.
PARAMETERS = ["released", pytest.param("0.6.0", marks=[pytest.mark.slow, pytest.mark.timeout(3600)])]
