"""Seeded sequences of what operators' runbooks do, with ZooKeeper as the control, while a client holds a lock (loss_rule.py).

Wherever Paddock does not serve or lacks an acknowledged write, the same sequence is played on ZooKeeper. Paddock fails if it has fewer
writes, if it stays down where ZooKeeper serves, or if its members have different trees. It may wait for four reasons, which the test
checks against the steps, and ends with the command that the member names:

    absent          a member without a vote waits for a voter that does not run
    damage          a file has unreadable bytes in front of acknowledged txns, or a log between others is missing
    other_history   a member has acknowledged writes that the serving ensemble lacks, and stays out with its files
    unmounted       the dataLogDir of most voters is empty, though they have had a log

Odd seeds use the disk store. The directory of a failed test has a steps.log. ZooKeeper's results are cached in .work/procedures-controls,
which must be removed after a change to what a step does.
"""
import json
import os

import pytest
from testkit import cluster, deps, released, stage

from . import directories, machines, play, sequences, verdict

CONTROLS = stage.WORK / "procedures-controls"
# None of these seeds needs the released binary.
GATE_SEEDS = {2, 14, 49}
SEEDS = sorted(GATE_SEEDS.union(range(1, int(os.environ.get("SEQUENCES", "20")) + 1)))


def control(sequence, folder, last_step):
    """ZooKeeper's run up to that step at least. A run in which a step failed is not cached."""
    file = CONTROLS / f"{sequence['seed']}-{sequences.fingerprint(sequence)}.json"
    if file.exists() and (kept := json.loads(file.read_text()))["records"][-1]["step"] >= last_step:
        return kept
    run = play.play(sequence, folder, {}, last_step)
    if run["records"] and run["records"][-1]["step"] == last_step:
        CONTROLS.mkdir(parents=True, exist_ok=True)
        draft = file.with_suffix(f".{os.getpid()}")
        draft.write_text(json.dumps(run))
        draft.rename(file)
    return run


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=() if seed in GATE_SEEDS else pytest.mark.long) for seed in SEEDS])
def test_a_runbook_sequence_works_as_well_as_on_zookeeper(tmp_path, pytestconfig, seed):
    sequence = sequences.draw(seed)
    programs = {"this": cluster.program(sequence["layout"]["store"])}
    if "released" in sequences.programs(sequence):
        programs["released"] = released.program()
    deps.java_server()
    directories.rsync_environment()
    machines.share_classes(tmp_path / "classes")

    run = play.play(sequence, tmp_path / "paddock", programs)
    assert not run["faults"], json.dumps(run["faults"])
    last_step = verdict.last_step_in_doubt(sequence, run, pytestconfig.getoption("frugal", False))
    if (every := pytestconfig.getoption("control", 0)) and seed % every == 0:
        last_step = len(sequence["steps"]) - 1
    faults, counts = verdict.judge(sequence, run, last_step and control(sequence, tmp_path / "zookeeper", last_step))
    print(f"seed {seed}: {dict(counts)}")
    assert not faults, json.dumps(faults)
