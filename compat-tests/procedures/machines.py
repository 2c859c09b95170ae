"""The members of one run: their programs, their configuration, and what the rig knows of their data."""
import contextlib
import os
import pathlib
import re
import signal

from testkit import Ensemble, cluster, deps, servers, stage, wait_for

from .sequences import SNAP_COUNT

TICK_MS, INIT_LIMIT = 100, 15
# A JVM on a busy machine needs longer.
JAVA_LIMITS = {"initLimit": "60", "syncLimit": "40"}
SETTINGS = {
    "tickTime": str(TICK_MS), "initLimit": str(INIT_LIMIT), "syncLimit": "15", "maxSessionTimeout": "600000",
    "snapCount": str(SNAP_COUNT), "preAllocSize": "16", "skipACL": "yes", "paddock.drainTimeMs": "0",
    "fastleader.maxNotificationInterval": "1000",
}
SMALL_JVM = ("-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")
CLASSES = stage.DEPS / f"zookeeper-{deps.DEFAULT_VERSION}.jsa"
JVM = (*SMALL_JVM, f"-XX:SharedArchiveFile={CLASSES}")


def share_classes(folder):
    """Makes an archive of ZooKeeper's classes, once: most of the control's time goes into starts of the JVM."""
    with deps.exclusive(CLASSES.name):
        if not CLASSES.exists():
            ensemble = Ensemble("java", folder, jvm=SMALL_JVM)
            ensemble.servers[1].jvm += (f"-XX:ArchiveClassesAtExit={CLASSES}",)
            ensemble.start()
            cluster.create(ensemble.servers[1], cluster.values("item", 1))
            ensemble.stop()


class Machine(servers.Server):
    """One member. It keeps its folder when its name, its id or its program changes."""

    def __init__(self, folder, sid, settings):
        super().__init__("paddock", folder, settings, jvm=JVM)
        self.sid = sid
        self.ports = (servers.free_port(), servers.free_port())
        self.program_name = None
        # The steps want it to run. It may have ended by itself.
        self.is_up = False
        self.config_is_stale = True
        self.log_offset = 0
        # The acknowledged writes that its files may have.
        self.holds = set()
        # Since the last check: no step has changed its files; the first batch behind real damage; its dataLogDir is a bare mount point.
        self.is_intact = True
        self.damaged_batch = None
        self.is_unmounted = False
        # The name of the newest log file, if a step has deleted it since the last check.
        self.deleted_log = None

    def __str__(self):
        return f"member {self.sid} ({self.folder.name})"

    @property
    def log_dir(self):
        return pathlib.Path(self.settings.get("dataLogDir") or self.data_dir)

    @property
    def directories(self):
        """dataDir and, if it is another one, dataLogDir, by the names that they have in a copy."""
        return {"data": self.data_dir} | ({"log": self.log_dir} if self.log_dir != self.data_dir else {})

    def set_directories(self, data_dir, log_dir=None):
        self.data_dir = data_dir
        self.settings.update({"dataDir": str(data_dir), "dataLogDir": log_dir and str(log_dir)})

    def write_id(self):
        for directory in self.directories.values():
            directory.mkdir(exist_ok=True)
        (self.data_dir / "myid").write_text(f"{self.sid}\n")

    def line(self, role):
        return f"{self.host}:{self.ports[0]}:{self.ports[1]}:{role};{self.address}"

    def dynamic_file(self):
        """The one that the server has named in zoo.cfg, unless an operator has written the server lines since."""
        found = not self.config_is_stale and re.search("^dynamicConfigFile=(.*)$", self.config_path.read_text(), re.MULTILINE)
        return found[1] if found else None

    def ask(self, word):
        try:
            return servers.four_letter(self, word, servers.POLL_ANSWER_SECONDS * 4) if self.running() else ""
        except OSError:
            return ""

    def mode(self):
        found = re.search("^Mode: (.*)$", self.ask("srvr"), re.MULTILINE)
        return found[1] if found else None

    def log_since_start(self):
        return self.log_path.read_bytes()[self.log_offset:].decode(errors="replace")


class Fleet:
    """The machines by their names. `programs` has the file of "this" and "released"; without it all run ZooKeeper."""

    def __init__(self, folder, layout, programs, settings):
        self.folder, self.layout, self.programs = folder, layout, programs
        self.settings = SETTINGS | settings | {
            "forceSync": None if layout["force_sync"] else "no",
            "reconfigEnabled": "true" if layout["reconfig"] else None,
            "db.autocreate": None if layout["autocreate"] else "false",
        }
        self.machines, self.aside = {}, set()
        self.built = 0
        self.has_log_dir = layout["log_dir"]
        self.declare(layout["voters"], layout["observers"], len(layout["voters"]) == 1)
        for machine in self.machines.values():
            self.use_program(machine, layout["program"])

    def __getitem__(self, name):
        return self.machines[name]

    def build(self, name):
        self.built += 1
        sid = max((machine.sid for machine in self.machines.values()), default=0) + 1
        machine = self.machines[name] = Machine(self.folder / f"machine-{self.built}", sid, self.settings)
        machine.set_directories(machine.data_dir, machine.folder / "log" if self.has_log_dir else None)
        machine.write_id()
        self.use_program(machine, "this")
        return machine

    def declare(self, voters, observers, is_standalone):
        """The members of each configuration that is written from now on. Others are forgotten, unless they were set aside."""
        self.voters, self.observers, self.is_standalone = list(voters), list(observers), is_standalone
        for name in voters + observers:
            if name not in self.machines:
                self.build(name)
        self.aside -= set(voters + observers)
        self.machines = {name: machine for name, machine in self.machines.items() if name in {*voters, *observers, *self.aside}}
        self.rewrite_configs()

    def rewrite_configs(self):
        for machine in self.machines.values():
            machine.config_is_stale = True

    def use_program(self, machine, name):
        machine.program_name = name if self.programs else "zookeeper"
        machine.kind = "java" if machine.program_name == "zookeeper" else "paddock"
        machine.program = self.programs.get(machine.program_name)
        machine.settings["paddock.store"] = self.layout["store"]

    @property
    def up(self):
        return [machine for machine in self.machines.values() if machine.is_up]

    @property
    def voting(self):
        return [self[name] for name in self.voters]

    def can_elect(self):
        return sum(machine.running() for machine in self.voting) > len(self.voters) // 2

    def configure(self, machine):
        dynamic_file = machine.dynamic_file()
        lines = {"dynamicConfigFile": dynamic_file, "standaloneEnabled": str(self.is_standalone).lower()}
        if not dynamic_file and not self.is_standalone:
            for name in self.voters + self.observers:
                lines[f"server.{self[name].sid}"] = self[name].line("participant" if name in self.voters else "observer")
        machine.settings = {key: value for key, value in machine.settings.items() if not key.startswith("server.")} | lines
        machine.config_is_stale = False

    def start(self, machines):
        """Returns when each answers or has ended, so that the order of starts is the same for a JVM and for Paddock."""
        for machine in machines:
            self.configure(machine)
            machine.log_offset = machine.log_path.stat().st_size if machine.log_path.exists() else 0
            machine.launch()
            machine.is_up = True
        for machine in machines:
            # One that never answers is found by the next check.
            with contextlib.suppress(AssertionError):
                wait_for(lambda machine=machine: machine.ask("ruok") or not machine.running(), "an answer", cluster.SECONDS / 2)

    def stop(self, machines, sign=signal.SIGKILL):
        """All at once, so that the rest has no election."""
        for machine in machines:
            if machine.running():
                os.kill(machine.pid, sign)
        for machine in machines:
            if machine.process:
                machine.wait_end()
            machine.is_up = False
