"""One seed from its first step to its verdict. It has a process of its own, whose end frees its ports for the next ones."""
import json
import os
import pathlib
import shutil
import signal
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("lib", "clients", "ensemble", "self-repair")]

import play  # noqa: E402  (the path is set up above)
import sequences  # noqa: E402
import servers  # noqa: E402
import stage  # noqa: E402
import verdict  # noqa: E402

CONTROLS = stage.WORK / "procedures-controls"


def control(sequence, folder, last_step):
    """ZooKeeper's run up to that step at least. A run in which a step failed is not kept for later."""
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


def trial(seed, folder, programs, has_control, is_frugal, keep):
    sequence, folder, began = sequences.draw(seed), pathlib.Path(folder), time.monotonic()
    shutil.rmtree(folder, ignore_errors=True)
    run = play.play(sequence, folder / "paddock", {name: pathlib.Path(file) for name, file in programs.items()})
    last_step = len(sequence["steps"]) - 1 if has_control else verdict.last_step_in_doubt(sequence, run, is_frugal)
    faults, counts = verdict.judge(sequence, run, last_step and control(sequence, folder / "zookeeper", last_step))
    if not faults and not keep:
        shutil.rmtree(folder)
    return {"faults": faults, "counts": counts, "seconds": round(time.monotonic() - began, 1)}


if __name__ == "__main__":
    # The exit handlers end the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # The trial has a session, and so one share of the cores. With one for each server the rig would starve all other work.
    os.setsid()
    servers.own_sessions = False
    print(json.dumps(trial(**json.loads(sys.argv[1]))))
