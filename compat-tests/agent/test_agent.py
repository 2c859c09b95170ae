"""`paddock agent` with real databases and load balancers. The scenarios are in the other modules. Times are printed, not asserted."""
import itertools
import os

import pytest
from testkit.deployment.programs import KINDS

from . import (
    backups,
    bad_input,
    busy,
    errant,
    everyday,
    faults,
    hidden_problems,
    hooks,
    locks,
    logins,
    losses,
    postgresql,
    procedures,
    recipes,
    runbooks,
    setbacks,
    tutorial,
    unprivileged,
    upkeep,
)

FAULTS = ("switch", "master_killed", "host_cut_off", "agent_killed", "leader_killed", "site_cut_off", "quorum_lost", "disk_full",
          "host_dies", "agent_stopped", "clock_set_back", "standby_killed", "host_frozen", "agent_and_guard_killed",
          "both_killed_in_turn", "master_shut_down", "master_hangs", "cut_off_and_shut_down", "killed_and_clock_set_back",
          "agent_restarted", "stopped_and_clock_set_back", "agent_killed_and_shutdown_hangs", "cut_off_with_leader", "shutdown_hangs")
SETBACKS = ("ensemble_restored", "wiped_without_better_copy", "znodes_deleted", "ensemble_copied_back", "restored_without_better_copy",
            "ensemble_wiped", "deleted_with_master_cut_off")
# Every fourth fault befalls the ensemble's data.
FAULTS = tuple(fault for at in range(8) for fault in (*FAULTS[3 * at:3 * at + 3], *SETBACKS[at:at + 1]))
COUNT = int(os.environ.get("AGENT_FAULTS", "200"))
# 25 actions reach every kind. The first 8 runs follow the procedures as written, and the next 5 reach every kind of mistake.
ACTIONS = int(os.environ.get("AGENT_ACTIONS", "150"))
RUNS = int(os.environ.get("AGENT_RUNS", "60"))
SEED = int(os.environ.get("AGENT_SEED", "0"))
MAIN = ("mariadb", "mysql-8.4")


def long(*values):
    return [pytest.param(value, marks=pytest.mark.long) for value in values]


def setups(database, total, pairs, java):
    """The pairs share `total` faults. The last `java` pairs use ZooKeeper's servers."""
    for number in range(pairs):
        kind = "java" if number >= pairs - java else "paddock"
        mode = ("lossless", "async", "auto")[number % 3]
        first = number * len(FAULTS) // pairs
        names = list(itertools.islice(itertools.cycle(FAULTS), first, first + len(range(number, total, pairs))))
        yield pytest.param(database, kind, mode, names, id=f"{database}-{kind}-{mode}-{number}")


def test_a_killed_master_loses_no_row(network):
    faults.run(network, "mariadb", "paddock", "lossless", "master_killed", "killed_and_clock_set_back")


@pytest.mark.parametrize("database", ["mariadb", *long(*KINDS[1:])])
def test_the_tutorial_works(network, database):
    tutorial.run(network, database)


@pytest.mark.parametrize("scenario", [hooks.failover, hooks.restart, hooks.data, hooks.sites])
def test_a_role_with_hooks_has_one_holder(network, scenario):
    scenario(network)


@pytest.mark.parametrize("scenario", [bad_input.configurations, bad_input.addresses, bad_input.znodes, bad_input.bad_hooks,
                                      *long(bad_input.last_resort)])
def test_bad_input_is_handled(network, scenario):
    scenario(network)


@pytest.mark.parametrize("scenario", [setbacks.restored, setbacks.wiped, setbacks.recovered, *long(setbacks.replaced)])
def test_a_role_survives_the_ensembles_data_loss(network, scenario):
    scenario(network)


@pytest.mark.slow
@pytest.mark.parametrize("database", ["mysql-8.4", *long(*(kind for kind in KINDS if kind != "mysql-8.4"))])
def test_the_recipe_copies_exactly(network, database):
    recipes.exact(network, database)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [recipes.interrupted, recipes.adoption, recipes.mistakes, recipes.waiting_commits,
                                      recipes.crashed_events, recipes.completed_event])
@pytest.mark.parametrize("database", KINDS)
def test_the_recipe_keeps_the_data(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize(("database", "scenario"), [
    *itertools.product(KINDS[:2], [unprivileged.physical, unprivileged.private_files]),
    ("mariadb", unprivileged.dump), ("mysql-8.4", unprivileged.physical),
])
def test_the_recipe_rebuilds_an_unprivileged_server(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [recipes.dump, recipes.locks_of_a_copy, recipes.read_only_as_a_word, errant.former_master,
                                      errant.failed_mend])
def test_special_cases_of_mariadb_are_handled(network, scenario):
    scenario(network)


@pytest.mark.long
@pytest.mark.parametrize(("database", "scenario"), [
    *itertools.product(KINDS, [losses.weak_options, losses.filtered_standby, losses.crash_with_myisam]),
    *itertools.product(KINDS[:2], [losses.privileged_account, losses.privileged_routine, losses.full_log_volume, losses.statement_limit]),
])
def test_the_recipe_distrusts_a_standby_that_may_lack_rows(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [postgresql.run, postgresql.own_hooks], ids=["patroni", "own_hooks"])
def test_postgresql_fails_over(network, scenario):
    scenario(network)


@pytest.mark.long
def test_elections_cause_no_failover(network):
    hooks.elections(network, 100)


@pytest.mark.long
def test_idle_agents_are_measured(network):
    faults.idle(network)


@pytest.mark.long
def test_a_lock_on_java_servers_has_one_holder(network):
    locks.sites(network, "java", 20)


@pytest.mark.long
@pytest.mark.parametrize(("database", "kind", "mode", "names"), [
    *setups("mariadb", COUNT, 6, java=2), *setups("mysql-8.4", COUNT, 6, java=2), *setups("mysql-9", COUNT // 4, 3, java=0),
    *setups("mariadb-11.8", COUNT // 4, 3, java=0),
])
def test_a_pair_survives_faults(network, database, kind, mode, names):
    faults.run(network, database, kind, mode, *names)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["lossless", "async"])
@pytest.mark.parametrize("database", MAIN)
def test_a_busy_pair_survives_faults(network, database, mode):
    busy.run(network, database, mode)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
@pytest.mark.parametrize("role", ["master", "standby"])
def test_backups_disturb_nothing(network, database, role):
    steps = [(kind, host, "nothing") for kind, host in backups.kinds(database) if host == role]
    backups.run(network, database, "lossless", *steps, ("snapshot_under_backup_lock", role, "agents_reloaded"))


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_backups_of_the_standby_lose_no_row(network, database):
    names = ("receiver_stopped_and_master_killed", "agent_shut_down", "slow_statement_and_master_killed", "host_dies")
    steps = [("dump_with_stopped_applier", "standby", fault) for fault in names]
    locking = [("dump_stalled_in_system_tables", "standby", "master_killed"), ("dump", "standby", "agent_shut_down")]
    backups.run(network, database, "lossless", *locking, *steps)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_backups_of_the_master_do_not_prevent_fencing(network, database):
    names = ("host_cut_off", "agent_and_guard_killed", "stopped_and_clock_set_back")
    backups.run(network, database, "lossless", *itertools.product(backups.SNAPSHOTS, ["master"], names))


@pytest.mark.long
@pytest.mark.parametrize(("database", "part"), [*itertools.product(["mariadb"], range(10)), *itertools.product(["mysql-8.4"], range(4))])
def test_backups_overlap_with_faults(network, database, part):
    steps = backups.draw(database, SEED, FAULTS, 100)[10 * part:10 * part + 10]
    backups.run(network, database, ("lossless", "auto")[part % 2], *steps)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [hidden_problems.read_only_transactions, hidden_problems.forgotten_lock,
                                      hidden_problems.revoked_idle_standby, hidden_problems.exhausted_connections])
@pytest.mark.parametrize("database", MAIN)
def test_a_hidden_problem_is_reported(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [runbooks.restore, runbooks.ensemble_outage])
@pytest.mark.parametrize("database", MAIN)
def test_the_runbook_works(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_the_sql_of_a_released_agent_is_handled(network, database, previous):
    runbooks.released_statements(network, database, previous)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_custom_sql_with_the_old_events_of_a_released_agent_is_handled(network, database, previous):
    runbooks.released_statements(network, database, previous, has_old_events=True)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_the_stored_events_of_a_released_agent_are_upgraded(network, database):
    runbooks.replace_old_events(network, database)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_writes_resume_after_a_downtime(network, database):
    faults.run(network, database, "paddock", "lossless", *["switch", "master_killed", "host_dies"] * 4)


@pytest.mark.long
@pytest.mark.parametrize(("number", "mode"), [(0, "lossless"), (1, "auto"), (2, "async")])
@pytest.mark.parametrize("database", MAIN)
def test_a_pair_survives_everyday_actions(network, database, number, mode):
    everyday.run(network, database, mode, *everyday.draw(SEED, ACTIONS)[number * ACTIONS // 3:(number + 1) * ACTIONS // 3])


@pytest.mark.long
@pytest.mark.parametrize(("database", "scenario"), [
    *itertools.product(MAIN, [upkeep.tls, upkeep.hosts_come_and_go, upkeep.hung_log, busy.site_failover]),
    *itertools.product(KINDS, [busy.statement_texts]),
    *(pytest.param(database, logins.run, id=f"{database}-logins") for database in MAIN),
    ("mysql-8.4", upkeep.live_pair), ("mariadb", upkeep.replayed_last), ("mariadb-11.8", upkeep.replayed_last),
])
def test_a_pair_survives_maintenance(network, database, scenario):
    scenario(network, database)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_an_upgrade_and_a_rollback_of_released_agents_lose_no_row(network, database, previous):
    upkeep.upgrade_and_roll_back(network, database, previous)


@pytest.mark.long
@pytest.mark.parametrize("scenario", [setbacks.beside_released, recipes.upgrade, upkeep.upgrade_to_lossless])
def test_this_agent_succeeds_a_released_agent(network, scenario, previous):
    scenario(network, previous)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
def test_missteps_in_procedures_are_refused(network, database):
    procedures.missteps(network, database)


@pytest.mark.long
@pytest.mark.parametrize("database", MAIN)
@pytest.mark.parametrize("number", range(RUNS))
def test_procedures_tolerate_operator_mistakes(network, database, number, previous):
    procedures.run(network, database, str(number), previous)
