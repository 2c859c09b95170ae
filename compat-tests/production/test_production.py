"""A seed draws a deployment and its events, and the same promises must hold after each. docs/internals/testing.md describes them.

PRODUCTION_SEEDS    the number of fresh seeds, which count up from SEED
PRODUCTION_SEED     the seeds to replay instead, separated by commas
PRODUCTION_EVENTS   the numbers of the events to keep, separated by commas, or `none`
PRODUCTION_SHRINK   with `true`, a failing seed is played again with fewer events until each remaining one is needed

A seed fixes the deployment and the events, but not their exact timing, so a failure may need several replays.
"""
import os
import re

import pytest
from testkit.plugin import SEED

from . import plan, runs
from .play import FAILED, NOT_JUDGED, PASSED

# The rest of a violation's text may quote a command's output.
COMPARED_CHARACTERS = 30
# Wiped, crashed and full members with TLS and the disk store; a leak, lost server lines, an old copy and a new address with the memory
# store. Both have tight volumes.
GATE_SEEDS = (1897, 156266)
REPLAYED = [int(seed) for seed in re.findall(r"\d+", os.environ.get("PRODUCTION_SEED", ""))]
SEEDS = REPLAYED or range(SEED, SEED + int(os.environ.get("PRODUCTION_SEEDS") or 1))


def first_violation(output):
    """The kind of the first violation, without the numbers that differ between runs."""
    found = re.search(r"VIOLATION: (.*)", output)
    return found and re.sub(r"\d+", "", found[1])[:COMPARED_CHARACTERS]


def expect_promises(drawn, folder):
    status, output = runs.run(drawn, folder / "run")
    if status == PASSED:
        return
    if status == NOT_JUDGED:
        pytest.skip(f"seed {drawn.seed} is not judged, because the machine stalled in {runs.ATTEMPTS} attempts")
    report = f"{drawn}\n{output}\nThe logs are in {folder / 'run'}. To replay the seed:\n  {runs.replay_command(drawn)}\n"
    if os.environ.get("PRODUCTION_SHRINK") != "true":
        pytest.fail(f"{report}Add PRODUCTION_SHRINK=true to drop the events that the failure does not need.", pytrace=False)

    def fails_alike(numbers):
        print(f"trying the events {numbers}", flush=True)
        other_status, other_output = runs.run(drawn.only(numbers), folder / "shrinking")
        return other_status == FAILED and first_violation(other_output) == first_violation(output)

    short = drawn.only(runs.shrink(drawn.numbers, fails_alike))
    pytest.fail(f"{report}These events suffice:\n{short}\n  {runs.replay_command(short)}", pytrace=False)


@pytest.mark.parametrize("number", GATE_SEEDS)
def test_a_fixed_deployment_keeps_its_promises(tmp_path, number):
    expect_promises(plan.draw(number), tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("number", SEEDS)
def test_a_random_deployment_keeps_its_promises(tmp_path, number):
    drawn = plan.draw(number)
    if kept := os.environ.get("PRODUCTION_EVENTS"):
        drawn = drawn.only([int(word) for word in re.findall(r"\d+", kept)])
    expect_promises(drawn, tmp_path)
