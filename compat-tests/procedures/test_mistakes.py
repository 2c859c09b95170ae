"""Seeded sequences of incidents in which the operator makes mistakes, while scheduled backups and an archiver run with retention.

Each incident must end with the intended data, or with an error or finding that names the mistake. No acknowledged write may lose its last
copy, except with a failed disk. Odd seeds use the disk store. The directory of a failed test has a steps.log with each command's output.
"""
import os
import random

import pytest

from . import mistakes
from .backup_jobs import BackupJobs
from .deployment import Deployment


def play(site, chance, incidents):
    jobs = BackupJobs(site, has_frequent_bases=chance.random() < 0.3)
    operator = mistakes.Operator(site, jobs, chance)
    site.begin()
    for number, incident in enumerate(incidents, 1):
        jobs.await_archived()
        site.log(f"INCIDENT {incident.__name__}")
        incident(site, operator)
        # An archiver that keeps running needs several seconds to notice that the history has changed.
        if operator.maybe(0.6):
            jobs.stop_archiver()
        if number == len(incidents) or operator.maybe():
            jobs.expire()
    jobs.stop_archiver()
    site.check_copies()
    for source in (site.backups, site.archive):
        done, state = jobs.drill(source)
        assert state == site.state, f"wrong data: the newest state in {source.name} is not the ensemble's: {done.stdout}"


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, int(os.environ.get("SEQUENCES", "20")) + 1))
def test_a_mistake_sequence_never_silently_costs_data(tmp_path, seed):
    chance = random.Random(seed)
    voters = chance.choice([1, 3, 3, 3, 3, 3, 3, 5])
    observers = int(voters == 3 and chance.random() < 0.15)
    with Deployment(tmp_path, voters, observers, ("memory", "disk")[seed % 2], has_log_dir=chance.random() < 0.3) as site:
        site.log(f"seed {seed}: {site.fleet.layout}")
        play(site, chance, chance.choices(mistakes.possible(site), k=chance.choice([1, 1, 2, 2, 3])))


@pytest.mark.parametrize("incident", [mistakes.seed_a_failed_majority, mistakes.recover_although_a_backup_is_newer])
def test_a_common_mistake_costs_no_data(tmp_path, incident):
    with Deployment(tmp_path) as site:
        play(site, random.Random(0), [incident])
