"""Incidents, and the mistakes that an operator makes while handling them. Each incident begins and ends with all servers serving.

The clock does not advance between incidents. A server or the restored backup therefore always knows the latest epoch, because
otherwise Paddock promises increasing zxids only after some hours.
"""
import json
import shutil
import time

from testkit import cluster, wait_for

from . import slips, waits
from .backup_jobs import KEEP
from .deployment import SECONDS, Source, describe


class Operator:
    """The seeded choices within an incident."""

    def __init__(self, site, jobs, chance):
        self.site = site
        self.jobs = jobs
        self.chance = chance
        self.is_backup_due = False

    def maybe(self, share=0.5):
        return self.chance.random() < share

    def shuffled(self, members):
        return self.chance.sample(members, len(members))

    def split(self):
        """The largest minority of the voters, and a bare majority. An observer comes last in either group."""
        voters = self.shuffled(self.site.fleet.voting)
        groups = voters[:len(voters) // 2], voters[len(voters) // 2:]
        self.chance.choice(groups).extend(machine for machine in self.site.members if machine not in voters)
        return groups

    def between_steps(self):
        """The backup job runs at most once within a procedure, so that its retention leaves the three backups of `history`."""
        if self.is_backup_due and self.maybe(0.25):
            self.is_backup_due = False
            self.jobs.attempt_backup(self.chance.choice(self.site.members))

    def history(self):
        """Writes three batches, of which the last is to be undone. Returns sources for the state after each batch."""
        site = self.site
        # Frequent base snapshots let the short retention remove earlier points.
        kind = self.chance.choice(["backup", "zxid", "time", *([] if self.jobs.has_frequent_bases else ["archive"] * 3)])
        sources = []
        for number in range(3):
            site.write()
            options = ("--to-zxid", hex(site.zxid))
            if kind == "time" and number == 1:
                options = ("--to-time", time.strftime("%FT%TZ", time.gmtime(time.time())))
                time.sleep(1.05 - time.time() % 1)
            backup = site.back_up(*KEEP)
            # A disk store may have no older snapshot, and its backup then has only the last state.
            has_point = int(json.loads((backup.path / "backup.json").read_text())["first_zxid"], 16) <= site.zxid
            if kind == "archive":
                sources.append(Source(site.archive, options, site.state))
            elif kind == "backup" or (site.fleet.layout["store"] == "disk" and not has_point):
                sources.append(backup)
            else:
                sources.append(Source(site.backups, options, site.state))
        self.jobs.await_archived()
        if self.maybe(0.3):
            self.jobs.stop_archiver()
        self.is_backup_due = True
        return sources

    def right_and_wrong(self):
        earlier, right, later = self.history()
        wrong = self.chance.choice([earlier, later, None]) or self.site.foreign_backup()
        self.site.write()
        return right, wrong

    def restore(self, members, source):
        for machine in self.shuffled(members):
            self.between_steps()
            if self.maybe(0.35):
                slip = self.chance.choice(slips.ALL)
                self.site.log(f"{slip.__name__} on", [machine])
                slip(self.site, machine, source)
            else:
                self.site.restore([machine], source)

    def start(self, first=()):
        """Starts the stopped servers in any order after `first`. Some of them may crash during the election or synchronization."""
        stopped = [machine for machine in self.shuffled(self.site.members) if not machine.is_up and machine not in first]
        for machine in [*first, *stopped]:
            self.between_steps()
            self.site.start([machine])
            time.sleep(self.chance.choice([0, 0, 0, 0.4]))
        if stopped and self.maybe(0.25):
            time.sleep(self.chance.uniform(0, 0.4))
            crashed = self.chance.sample(stopped, self.chance.randint(1, len(stopped)))
            self.site.kill(crashed)
            self.site.start(crashed)

    def roll_back(self, source):
        self.restore(self.site.members, source)
        self.start()
        self.site.expect(source.state, keeps_sessions=False)

    def expect_replaced(self, members, source):
        for machine in members:
            self.site.expect_finding("restore-replaced", [machine], source.state)

    def write_without(self, stale):
        """Makes writes that `stale` lack, and stops all servers. Returns the stale state, and a backup of the writes if the job has run."""
        site = self.site
        state = site.state
        site.kill(stale)
        site.await_service()
        site.write()
        is_backed_up, is_archived = self.chance.choice([(True, False), (False, True), (True, True)])
        backup = site.back_up(*KEEP) if is_backed_up else None
        if is_archived:
            site.write()
            self.jobs.await_archived()
        if is_backed_up and self.maybe(0.7):
            self.jobs.stop_archiver()
            site.write()
            backup = site.back_up(*KEEP)
        site.kill(site.members)
        self.is_backup_due = True
        return state, backup


def with_consent(source):
    """An earlier time shows by itself that the operator intends a rollback, but a zxid does not."""
    return source if "--to-time" in source.options else source._replace(options=(*source.options, "--rollback"))


def restore_the_wrong_state_everywhere(site, operator):
    """Only the output of `restore` can reveal this mistake. Clients write before the operator restores again."""
    right, wrong = operator.right_and_wrong()
    operator.roll_back(wrong)
    operator.roll_back(right)


def forget_hosts(site, operator):
    _, right, _ = operator.history()
    forgotten, majority = operator.split()
    before = site.state
    if operator.maybe():
        site.kill(forgotten)
    operator.restore(majority, with_consent(right))
    operator.start()
    site.expect(right.state, keeps_sessions=False, may_diverge=forgotten)
    for machine in forgotten:
        site.expect_finding("data-loss", [machine], before)


def seed_a_failed_majority(site, operator):
    """The operator wants a repair, and restores the last backup instead of starting the new disks empty."""
    backup = site.back_up(*KEEP)
    site.write()
    _, majority = operator.split()
    site.lose_disks(majority)
    operator.restore(majority, backup)
    operator.start()
    cluster.give_up(site.await_newer_writes([machine for machine in majority if machine in site.fleet.voting]))
    site.expect(site.state, keeps_sessions=False)
    operator.expect_replaced(majority, backup)


def restore_the_wrong_state_on_a_minority(site, operator):
    right, wrong = operator.right_and_wrong()
    minority, majority = operator.split()
    # The minority's state may be the later one.
    operator.restore(majority, with_consent(right))
    operator.restore(minority, wrong)
    operator.start()
    site.expect(right.state, keeps_sessions=False)
    operator.expect_replaced(minority, wrong)


def restore_only_a_minority(site, operator):
    right, wrong = operator.right_and_wrong()
    minority, majority = operator.split()
    if operator.maybe():
        site.kill(majority)
    operator.restore(minority, wrong)
    operator.start()
    site.expect(site.state, keeps_sessions=True)
    operator.expect_replaced(minority, wrong)
    if operator.maybe(0.3):
        operator.roll_back(right)


def restore_each_host_in_turn(site, operator):
    _, right, _ = operator.history()
    for machine in operator.shuffled(site.members):
        operator.restore([machine], right)
        operator.start()
        site.expect(site.state, keeps_sessions=True)
        operator.expect_replaced([machine], right)


def restore_three_different_states(site, operator):
    sources = operator.history()
    site.write()
    members = operator.shuffled(site.members)
    groups = [(members[number::3], source) for number, source in enumerate(sources)]
    for group, source in groups:
        operator.restore(group, source)
    operator.start()
    site.await_service()
    served = site.served(members[0])
    assert served in [source.state for source in sources], f"wrong data: nobody has restored {describe(served)}"
    site.expect(served, keeps_sessions=False)
    for group, source in groups:
        if source.state != served:
            operator.expect_replaced(group, source)


def restore_into_the_wrong_directory(site, operator):
    """These servers start empty. If a host was forgotten too, the restore has no majority."""
    _, right, _ = operator.history()
    minority, majority = operator.split()
    forgotten = [majority.pop(0)] if operator.maybe() else []
    site.kill(site.members)
    operator.restore(majority, right)
    for machine in minority:
        site.move_aside(machine)
        operator.jobs.drill(right.path, *right.options)
    operator.start()
    site.expect(site.state if forgotten else right.state, keeps_sessions=False)
    if forgotten:
        operator.expect_replaced(majority, right)


def skip_the_restore_on_a_majority(site, operator):
    _, right, _ = operator.history()
    minority, majority = operator.split()
    site.kill(site.members)
    for machine in majority:
        site.move_aside(machine)
    operator.restore(minority, right)
    if operator.maybe():
        site.start(majority)
        site.await_service()
    operator.start(first=minority)
    site.expect(right.state, keeps_sessions=False)


def repeat_the_restore_after_the_start(site, operator):
    """The twice restored server and the servers that missed the last writes are a majority, which must wait for the other servers."""
    _, right, _ = operator.history()
    operator.roll_back(right)
    stale, (repeated, *_) = operator.split()
    site.kill(stale)
    site.await_service()
    site.write()
    site.kill(site.members)
    operator.restore([repeated], right)
    site.start(operator.shuffled([repeated, *stale]))
    cluster.expect_no_service(repeated, *stale)
    operator.start()
    site.expect(site.state, keeps_sessions=True)
    operator.expect_replaced([repeated], right)


def forget_the_log_directory(site, operator):
    """With `--data-dir`, the command cannot see that dataLogDir still has the transactions that were to be undone."""
    _, right, _ = operator.history()
    site.kill(site.members)
    for machine in site.members:
        site.move_aside(machine, ("data", "store"))
        if len(site.members) == 1:
            (machine.data_dir / "myid").unlink(missing_ok=True)
        done = site.run("restore", right.path, *right.options, "--data-dir", machine.data_dir)
        if done.returncode != 0:
            slips.expect_refusal(site, done, "dataLogDir|--data-log-dir")
            site.restore([machine], right)
    site.start(site.members)

    def has_settled():
        return all(machine.mode() for machine in site.members) or not all(machine.running() for machine in site.members)
    wait_for(has_settled, "service or an error", SECONDS)
    if refusing := [machine for machine in site.members if not machine.running()]:
        for machine in refusing:
            error = waits.said(machine)
            site.expect_message("restore" in error and str(machine.log_dir) in error, f"the error does not name the old log: {error}")
        operator.roll_back(right)
    else:
        site.expect(right.state, keeps_sessions=False)


def recover_although_a_backup_is_newer(site, operator):
    """Most disks are lost. The operator continues with stale data, and may notice only after the retention has passed."""
    stale, lost = operator.split()
    state, backup = operator.write_without(stale)
    site.lose_disks(lost)
    operator.start(first=stale)
    site.expect(state, keeps_sessions=False)
    site.expect_finding("data-loss", site.members)
    if backup and operator.maybe():
        operator.jobs.expire()
        done, _ = operator.jobs.drill(site.backups)
        site.expect_message(backup.path.name in done.stdout, f"`restore` does not name the backup with the lost writes: {done.stdout}")
        operator.roll_back(backup)


def give_up_on_hosts_that_return(site, operator):
    stale, (lost, *absent) = operator.split()
    state, _ = operator.write_without(stale)
    before = site.state
    site.lose_disks([lost])
    site.start([*stale, lost])
    wait_for(lambda: "--give-up" in cluster.waiting_line(lost), "the advice to give up", SECONDS)
    site.repair(lost, "--give-up")
    site.expect(state, keeps_sessions=False)
    site.expect_finding("data-loss", site.fleet.up)
    operator.start()
    site.expect(site.state, keeps_sessions=True, may_diverge=absent)
    for machine in absent:
        site.expect_finding("data-loss", [machine], before)


def force_a_stale_survivor(site, operator):
    fleet = site.fleet
    voters, observers = fleet.voters, fleet.observers
    name = operator.chance.choice(voters)
    survivor = fleet[name]
    state, _ = operator.write_without([survivor])
    site.lose_disks([machine for machine in site.members if machine is not survivor])
    site.repair(survivor, "--force-new-ensemble")
    fleet.aside = set(fleet.machines)
    fleet.declare([name], [], is_standalone=False)
    site.start([survivor])
    site.expect(state, keeps_sessions=False)
    site.expect_finding("data-loss", [survivor])
    site.kill([survivor])
    fleet.declare(voters, observers, is_standalone=False)
    operator.start(first=[survivor])
    site.expect(site.state, keeps_sessions=True)


def start_empty_before_the_restore(site, operator):
    """All disks are lost. Clients write to the new, empty ensemble, and both jobs store that state as the newest."""
    site.write()
    backup = site.back_up(*KEEP)
    operator.jobs.await_archived()
    timeline = operator.jobs.archiver.newest_timeline()
    site.lose_disks(site.members)
    zxid = site.zxid
    site.zxid = 0
    site.start(site.members)
    site.expect(set(), keeps_sessions=False)
    operator.jobs.expire()
    for kept in (backup.path, timeline):
        done, state = operator.jobs.drill(kept.parent)
        site.expect_message(state == backup.state or kept.name in done.stdout, f"`restore` does not name {kept.name}: {done.stdout}")
    site.zxid = max(site.zxid, zxid)
    operator.roll_back(backup)


def restore_from_an_incomplete_copy(site, operator):
    """After a rollback, the operator copies the backups and the archive, but the newest part of each lacks a file."""
    _, right, _ = operator.history()
    operator.roll_back(right)
    backup = site.back_up(*KEEP)
    operator.jobs.await_archived()
    operator.jobs.stop_archiver()
    backup_file = operator.chance.choice(["backup.json", "version-2/snapshot.*"])
    for newest, pattern in ((backup.path, backup_file), (operator.jobs.archiver.newest_timeline(), "base.*")):
        copy = shutil.copytree(newest.parent, site.folder / f"copy-{next(site.numbers)}")
        for path in (copy / newest.name).glob(pattern):
            path.unlink()
        done, state = operator.jobs.drill(copy)
        is_named = newest.name in done.stdout.replace(f"--take-over {newest.name}", "")
        assert state == site.state or is_named, f"wrong data: `restore` skips {newest.name} silently: {done.stdout}"
    site.lose_disks(site.members)
    operator.roll_back(backup)


def refetch_without_another_server(site, operator):
    (machine,) = site.members
    site.kill([machine])
    done = site.run("repair", "--config", machine.config_path, "--refetch", "--yes")
    site.expect_message(done.returncode != 0, f"`repair --refetch` needs no consent to the loss: {done.stdout}")
    operator.start()
    site.expect(site.state, keeps_sessions=True)


def possible(site):
    """The incidents that can happen to this deployment. The number of entries is the weight."""
    found = [restore_the_wrong_state_everywhere, start_empty_before_the_restore, restore_from_an_incomplete_copy]
    if site.fleet.has_log_dir:
        found += [forget_the_log_directory] * 2
    if site.fleet.is_standalone:
        return [*found, refetch_without_another_server]
    return [
        *found, *[forget_hosts, restore_the_wrong_state_on_a_minority, restore_only_a_minority, recover_although_a_backup_is_newer] * 2,
        restore_each_host_in_turn, restore_three_different_states, restore_into_the_wrong_directory, skip_the_restore_on_a_majority,
        repeat_the_restore_after_the_start, give_up_on_hosts_that_return, force_a_stale_survivor, seed_a_failed_majority,
    ]
