"""The tool that shortens a failing seed."""
from . import plan, runs


def test_only_the_events_that_a_failure_needs_remain():
    drawn = plan.draw(1)
    needed = drawn.numbers[1:4:2]
    assert drawn.only(runs.shrink(drawn.numbers, lambda numbers: set(needed) <= set(numbers))).numbers == needed


def test_a_failure_of_the_deployment_alone_keeps_no_event():
    drawn = plan.draw(1)
    short = drawn.only(runs.shrink(drawn.numbers, lambda numbers: True))
    assert (short.shape, short.steps) == (drawn.shape, [])
    assert runs.replay_command(short).endswith("PRODUCTION_SEED=1 PRODUCTION_EVENTS=none")
