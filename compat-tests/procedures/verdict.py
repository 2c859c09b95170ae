"""Compares the records of a run on Paddock with those of the control, ZooKeeper."""
import collections


def uncompared(sequence):
    """The batches that either server may lose: those written during a copy, and those whose fate depends on the time of a snapshot."""
    steps = sequence["steps"]
    during_copies = {str(step[-1]) for step in steps if step[0] == "copy_under_writes"}
    return during_copies | {str(step[1]) for step in steps if step[0] == "write" and not step[3]}


def erased(sequence, record):
    """The batches of which the steps have left no more writes anywhere than this record has."""
    notes = (step[1:] for step in sequence["steps"][:record["step"]] if step[0] == "erased")
    left = ((str(batch), sum(spared)) for first, last, *spared in notes for batch in range(first, last + 1))
    return {batch for batch, count in left if (record["has"] or {}).get(batch, 0) >= count}


def losses(sequence, run):
    """For each record the batches that lack writes, and that count: not those that were given up behind real damage."""
    excused = uncompared(sequence)
    for record in run["records"]:
        if record["given_up_from"]:
            excused |= {batch for batch in record["lacks"] if int(batch) >= record["given_up_from"]}
        yield record, record["lacks"].keys() - excused


def last_step_in_doubt(sequence, run, is_frugal):
    """The step up to which the control must be played, or None. A frugal run leaves out what the control cannot turn into a failure."""
    last, known = None, set()
    for record, lost in losses(sequence, run):
        new = lost - known - (erased(sequence, record) if is_frugal else set())
        if new or record["stuck"] or (record["waits"] and not is_frugal):
            last = record["step"]
        known |= lost
    return last


def judge(sequence, run, control):
    """Returns the faults of Paddock, and the counts of what is no fault."""
    faults, counts = list(run["faults"]), collections.Counter()
    theirs = {record["step"]: record for record in control["records"]} if control else {}
    their_losses = {record["step"]: lost for record, lost in losses(sequence, control)} if control else {}
    seen, seen_by_them = set(), set()
    for record, lost in losses(sequence, run):
        where, other = f"step {record['step']} of {record['procedure']}", theirs.get(record["step"])
        counts.update(f"exception: {wait}" for wait in record["waits"])
        new, seen = lost - seen, seen | lost
        if other is None:
            if record["stuck"] or new - erased(sequence, record):
                faults.append({"kind": "no control", "text": f"{where}: ZooKeeper did not get so far: {control['faults']}"})
            elif new:
                counts["the steps erase writes everywhere; no control"] += 1
            continue
        if record["others_stuck"]:
            counts["a member with another program stops"] += 1
        elif record["stuck"] and record["serving"] < other["serving"]:
            text = f"{where}: {record['serving']} of {record['up']} serve, of ZooKeeper {other['serving']}: {record['stuck']}"
            faults.append({"kind": "stays down", "text": text})
        elif record["stuck"]:
            counts["both stop"] += 1
        elif other["stuck"]:
            counts["ZooKeeper stops, Paddock " + ("waits" if record["serving"] < record["up"] or record["waits"] else "serves")] += 1
        if other["has"] is None or record["has"] is None:
            continue
        if fewer := sorted((batch for batch in new if record["has"].get(batch, 0) < other["has"].get(batch, 0)), key=int):
            faults.append({"kind": "loses writes", "text": f"{where}: ZooKeeper has more of the batches {', '.join(fewer)}"})
        elif new:
            counts["both lose writes"] += 1
        new_for_them, seen_by_them = their_losses[record["step"]] - seen_by_them, seen_by_them | their_losses[record["step"]]
        if any(other["has"].get(batch, 0) < record["has"].get(batch, 0) for batch in new_for_them):
            counts["ZooKeeper loses writes that Paddock keeps"] += 1
    if control:
        counts["sequences with a control"] = 1
        counts.update({f"fault of ZooKeeper: {fault['kind']}" for fault in control["faults"]})
    return faults, counts
