"""Checks the rule for lost writes after each runbook procedure: sessions end, no zxid is reused, and discarded writes stay on disk.

A procedure that leaves a quorum's files alone must keep the sessions. Copying old files back, declaring a wiped server new, and starting
an empty quorum first all hide a loss from the servers. The client is then restarted, as the manual requires. Growth from one
server keeps the sessions even if the empty servers start first, unless they accept writes.
"""
from . import directories
from .checks import Watcher
from .holder import LockHolder
from .machines import Machine

# These procedures can give a quorum intact older files.
MAY_HIDE_LOSS = {"restore", "restore_one_and_empty_the_others", "standalone_and_back"}
# With forceSync=no, no file records where the log must end.
MAY_HIDE_UNSYNCED_LOSS = {"power_cut", "delete_last_log"}
# These procedures change the files of a quorum, but never put a write at risk.
HARMLESS = {"replace_disks_in_turn"}


class LossRule:
    def __init__(self, watcher: Watcher, is_enforced: bool) -> None:
        self.watcher = watcher
        self.fleet = watcher.fleet
        self.is_enforced = is_enforced
        self.holder: LockHolder | None = None
        self.lock_count = 0
        self.lost: set[str] = set()
        self.discarded: set[str] = set()
        self.stored_at_start: dict[Machine, set[str]] = {}
        self.was_alone = len(self.fleet.voters) == 1
        # These describe the steps since the last check.
        self.harmed: set[Machine] = set()
        self.started_empty: set[Machine] = set()
        self.is_new_ensemble = False
        self.is_loss_hidden = False

    def hosts(self) -> str:
        return ",".join(machine.address for machine in self.fleet.machines.values())

    def is_quorum(self, machines: set[Machine]) -> bool:
        return 2 * len(machines.intersection(self.fleet.voting)) > len(self.fleet.voters)

    def is_growing(self) -> bool:
        return self.was_alone and len(self.fleet.voters) > 1

    def note_harm(self, machine: Machine) -> None:
        self.harmed.add(machine)
        self.stored_at_start.pop(machine, None)

    def note_start(self, machines: list[Machine]) -> None:
        self.stored_at_start |= {machine: directories.stored_writes(machine) for machine in machines}
        if self.holder:
            self.started_empty |= {machine for machine in machines if not directories.history_files(machine.data_dir)}
            running = {*self.fleet.up, *machines}.intersection(self.fleet.voting)
            self.is_new_ensemble |= running <= self.started_empty and self.is_quorum(running)
            # An empty ensemble would tell the client that its session has expired, so the client learns of new servers after the growth.
            if not self.is_growing():
                self.holder.set_hosts(self.hosts())

    def note_write(self, zxid: int) -> None:
        if self.holder:
            self.holder.token = max(self.holder.token, zxid)

    def hold_lock(self) -> None:
        if self.is_enforced and not self.holder:
            self.holder = LockHolder(self.hosts())
            self.take_lock()
            self.is_loss_hidden = False

    def take_lock(self) -> None:
        # Old files can bring back the lock of a client that has been stopped.
        self.lock_count += 1
        self.holder.take_lock(f"/lock/{self.lock_count}")

    def stop_client(self) -> None:
        if self.holder:
            self.holder.end()
        self.holder = None

    def check(self) -> None:
        record = self.watcher.records[-1]
        serving = self.watcher.serving
        lost = self.watcher.acknowledged - serving[0].holds - self.lost if serving else set()
        self.lost |= lost
        may_lose = bool(lost or record["waits"]) or (self.is_quorum(self.harmed) and record["procedure"] not in HARMLESS)
        hiding = MAY_HIDE_LOSS if self.fleet.layout["force_sync"] else MAY_HIDE_LOSS | MAY_HIDE_UNSYNCED_LOSS
        is_new_history = self.is_new_ensemble and (may_lose or not self.is_growing())
        is_hidden = is_new_history or (may_lose and (self.is_loss_hidden or record["procedure"] in hiding))
        if record.get("was_emptied") or (is_hidden and record["procedure"] not in HARMLESS):
            self.stored_at_start.clear()
            self.stop_client()
        elif self.holder:
            self.check_client(bool(lost), may_lose)
            self.discarded |= lost
            self.check_files()
        self.was_alone = len(self.fleet.voters) == 1
        self.harmed.clear()
        self.started_empty.clear()
        self.is_new_ensemble = False
        self.is_loss_hidden = False

    def check_client(self, has_lost: bool, may_lose: bool) -> None:
        self.holder.set_hosts(self.hosts())
        is_kept = self.holder.has_kept_session()
        self.watcher.log(f"the lock holder has {'kept' if is_kept else 'lost'} its session")
        assert not (is_kept and has_lost), "a session continues although acknowledged writes are lost"
        assert is_kept or may_lose, "a session has ended although no write was at risk"
        if not is_kept:
            self.take_lock()
        self.holder.note_token(self.holder.retry(self.holder.set, "/lock", b"").mzxid)

    def check_files(self) -> None:
        for machine, stored in self.stored_at_start.items():
            if discarded := stored & self.discarded:
                assert discarded <= directories.stored_writes(machine), f"{machine} has deleted discarded writes"
