"""The commands that read and write znodes."""
import json
import subprocess

from testkit import wait_for, zk

from . import wire
from .rig import SECONDS, Rig
from .row import Row
from .wire import ROOT

ADD_WATCH, PERSISTENT_RECURSIVE = 106, b"\0\0\0\1"
TEMPLATE = '{% for name in children("/app") %}server {{ name }} weight={{ get("/app/" ~ name).weight }};\n{% endfor %}'


def subtree_reads(paths: list[str]) -> list[wire.Request]:
    """Only the znodes with children have to be listed."""
    parents = [path for path in paths if path.count("/") < paths[-1].count("/")]
    return wire.reads(zk.GET_CHILDREN, parents) + wire.reads(zk.GET_DATA, paths) + wire.reads(zk.GET_ACL, paths)


def get(rig: Rig, znodes: int) -> None:
    """A one-shot get in a tree of N znodes. The floor starts `true`, and opens a session for the get."""
    rig.serve_znodes(wire.tree(znodes))
    rig.measure(lambda: rig.shell("get", ROOT), times=20)
    rig.floor_of_command(wire.reads(zk.GET_DATA, [ROOT]), times=20)


def export(rig: Rig, znodes: int) -> None:
    """Exports N znodes. The floor reads their data and ACLs."""
    paths = wire.tree(znodes)
    rig.serve_znodes(paths)
    rig.measure(lambda: rig.shell("export", ROOT, "app.json"))
    rig.floor_of_command(subtree_reads(paths))


def import_file(rig: Rig, znodes: int) -> None:
    """Imports N znodes. The floor parses the file, and creates the znodes with multis."""
    client = rig.serve_znodes(wire.tree(znodes))
    rig.shell("export", ROOT, "app.json")
    rig.measure(lambda: rig.shell("import", "/copy", "app.json"))
    pipeline = wire.Pipeline(wire.multis(wire.creates(wire.tree(znodes, "/twin"))))
    rig.floor(lambda: json.loads((rig.folder / "app.json").read_bytes()), lambda: pipeline.send(client))


def copy(rig: Rig, znodes: int) -> None:
    """Copies N znodes. The floor reads their data and ACLs, and creates the copies with multis."""
    paths = wire.tree(znodes)
    rig.serve_znodes(paths)
    rig.measure(lambda: rig.shell("cp", ROOT, "/copy"))
    rig.floor_of_command(subtree_reads(paths) + wire.multis(wire.creates(wire.tree(znodes, "/twin"))))


def watch(rig: Rig, znodes: int) -> None:
    """One set, and its report by a recursive watch on N znodes. The floor receives the event, and reads the znode."""
    paths = wire.tree(znodes)
    writer = rig.serve_znodes(paths)
    with rig.connect() as watcher:
        watcher.call(ADD_WATCH, zk.buffer(ROOT) + PERSISTENT_RECURSIVE)
        rig.floor(lambda: writer.set_data(paths[-1], b"floor"), lambda: watcher.get_data(paths[-1]), times=50)
    output = rig.start("watch", "--recursive", ROOT, "--session-timeout", f"{SECONDS}s", stdout=subprocess.PIPE).stdout
    assert output and output.readline(), "the command has exited"
    values = map(wire.value, range(20))
    rig.measure(lambda: writer.set_data(paths[-1], next(values)), output.readline, times=20)


def render(rig: Rig, znodes: int) -> None:
    """Renders a line for each of N children. The floor reads them, parses their JSON, and writes the lines."""
    paths = wire.flat(znodes)
    client = rig.serve_znodes(paths)
    (rig.folder / "template").write_text(TEMPLATE)
    rig.measure(lambda: rig.paddock("render", "template"))
    pipeline = wire.Pipeline(wire.reads(zk.GET_CHILDREN, [ROOT]) + wire.reads(zk.GET_DATA, paths))
    values = {path: wire.value(number) for number, path in enumerate(paths)}

    def plain() -> None:
        rig.run("true")
        pipeline.send(client)
        (rig.folder / "file").write_text("".join(f"server {path} weight={json.loads(data)['weight']};\n" for path, data in values.items()))

    rig.floor(plain)


def lock(rig: Rig, contenders: int) -> None:
    """N commands queue for one lock, and take it in turn. The floor runs the same commands one after another."""
    client = rig.serve_znodes([ROOT])
    command = ("lock", ROOT, "--session-timeout", f"{SECONDS}s", "--")
    holder = rig.start(*command, "cat", stdin=subprocess.PIPE)
    wait_for(lambda: client.children(ROOT), "the first holder")

    def contend() -> None:
        waiters = [rig.start(*command, "true") for _ in range(contenders)]
        wait_for(lambda: client.get_data(ROOT)[1].numChildren > contenders, "all contenders", SECONDS)
        holder.communicate()
        for waiter in waiters:
            rig.finish(waiter)

    rig.measure(contend)
    rig.floor_without_client(lambda: [rig.paddock(*command, "true") for _ in range(contenders)])


ROWS = [
    Row("cli-get", get, 1000, 50_000, is_constant=True, title="`cli get`, among {} znodes"),
    Row("cli-export", export, 1000, 50_000, title="`cli export` of {} znodes"),
    Row("cli-import", import_file, 1000, 50_000, title="`cli import` of {} znodes"),
    Row("cli-cp", copy, 1000, 50_000, title="`cli cp` of {} znodes"),
    Row("watch", watch, 100, 10_000, is_constant=True, title="`watch -r`, one change among {} znodes"),
    Row("render", render, 100, 5000, title="`render` of {} znodes"),
    Row("lock", lock, 5, 50, title="`lock` with {} contenders"),
]
