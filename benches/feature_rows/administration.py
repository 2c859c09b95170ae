"""The commands that inspect, change and repair a deployment."""
import re

from testkit import Ensemble, wait_for

from . import wire
from .rig import SECONDS, Rig
from .row import Row
from .wire import ROOT


def config_show(rig: Rig, znodes: int) -> None:
    """Prints the settings of a server with N znodes. The floor is a one-shot get."""
    rig.serve_znodes(wire.tree(znodes))
    rig.measure(lambda: rig.paddock("config", "show", rig.server.config_path), times=10)
    rig.floor_without_client(lambda: rig.shell("get", ROOT), times=10)


def reload(rig: Rig, znodes: int) -> None:
    """Reloads the settings of a server with N znodes. The floor is a one-shot get."""
    rig.serve_znodes(wire.tree(znodes))
    rig.measure(lambda: rig.paddock("reload", rig.server.config_path), times=10)
    rig.floor_without_client(lambda: rig.shell("get", ROOT), times=10)


def member_list(rig: Rig, members: int) -> None:
    """Lists N members. The floor sends `mntr` to each with one command."""
    rig.serve_ensemble(members)
    rig.measure(lambda: rig.paddock("member", "list"), times=10)
    rig.floor_without_client(lambda: rig.shell("word", "mntr"), times=10)


def member_ok_to_stop(rig: Rig, members: int) -> None:
    """Checks whether one of N members can stop. The floor sends `mntr` to each with one command."""
    follower = rig.serve_ensemble(members).followers()[0]
    rig.measure(lambda: rig.paddock("member", "ok-to-stop", follower), times=10)
    rig.floor_without_client(lambda: rig.shell("word", "mntr"), times=10)


def restart_member(ensemble: Ensemble, sid: int) -> None:
    ensemble.servers[sid].keeps_config = True
    ensemble.servers[sid].restart()


def restart(rig: Rig, members: int) -> None:
    """A rolling restart of N members. The floor restarts them without any check, the leader last."""
    ensemble = rig.serve_ensemble(members)
    orders = rig.folder / "orders"
    orders.touch()

    def conduct() -> None:
        command = rig.start("restart", "--each", f"echo $PADDOCK_ID >> {orders.name}")
        for done in range(members):
            pending = wait_for(lambda done=done: orders.read_text().split()[done:] or command.poll() is not None, "an order", SECONDS)
            if pending is not True:
                restart_member(ensemble, int(pending[0]))
        rig.finish(command)

    def plain() -> None:
        for sid in (*ensemble.followers(), ensemble.leader()):
            rig.run("sh", "-c", "true")
            restart_member(ensemble, sid)

    rig.measure(conduct)
    rig.floor_without_client(plain)


def undo(rig: Rig, znodes: int) -> None:
    """Undoes the deletion of N znodes. The floor restarts the server, which replays the log, and creates the znodes with multis."""
    paths = wire.tree(znodes)
    wire.fill(rig.serve_znodes(paths), wire.deletes(paths))
    source = ("--config", rig.server.config_path)
    deletion = re.findall(r"--deletion (\S+)", rig.paddock("history", ROOT, "--all", *source).decode())[0]
    pipeline = wire.Pipeline(wire.multis(wire.creates(wire.tree(znodes, "/twin"))))
    rig.measure(lambda: rig.paddock("undo", ROOT, "--deletion", deletion, "--yes", *source))
    rig.floor(lambda: rig.server.restart(kill=True), lambda: pipeline.send(rig.connect()))


ROWS = [
    Row("config-show", config_show, 1000, 50_000, is_constant=True),
    Row("reload", reload, 1000, 50_000, is_constant=True),
    Row("member-list", member_list, 3, 7),
    Row("member-ok-to-stop", member_ok_to_stop, 3, 7),
    Row("restart", restart, 3, 5),
    Row("undo", undo, 1000, 50_000),
]
