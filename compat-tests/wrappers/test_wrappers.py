"""The scripts in bin/ compared with those of Debian's ZooKeeper 3.8, and the shell completions and man pages."""
import os
import pathlib
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess

import pytest
from testkit import debian, deps, run_paddock, servers, stage, wait_for, zk

SCRIPTS = stage.ROOT / "bin"
PACKAGES = ("busybox", "zsh", "zsh-common", "fish", "fish-common", "libpcre2-32-0", "mandoc", "zookeeper")
SECONDS = 30


def told(command, environment):
    """What a program that ends by itself has said."""
    words = list(map(str, command))
    return subprocess.run(words, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS)


class Place:
    """A folder as an installation has it: conf/zoo.cfg, data and logs. Its name has blanks and letters outside of ASCII."""

    def __init__(self, folder, lines="", scripts=SCRIPTS, shell=("sh",), port=None):
        self.folder = folder / "zoo keeper ключ"
        self.conf, self.data, self.port = self.folder / "conf", self.folder / "data", port or servers.free_port()
        self.scripts, self.shell, self.host = scripts, list(shell), servers.HOST
        self.conf.mkdir(parents=True)
        # As an administrator writes it for Java, which reads the file as ISO-8859-1.
        self.escaped = escaped(self.data)
        self.write(f"dataDir={self.escaped}\nclientPort={self.port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{lines}")

    def write(self, text):
        (self.conf / "zoo.cfg").write_text(text + "".join(f"\n{key}={value}\n" for key, value in servers.STORE_SETTINGS.items()))

    def environment(self, **more):
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("ZOO", "JMX", "ZK_"))}
        own = {"PADDOCK": str(stage.paddock_binary()), "ZOOCFGDIR": str(self.conf), "ZOO_LOG_DIR": str(self.folder / "logs")}
        return {**kept, **own, **more}

    def run(self, script, *arguments, **more):
        """Exit code, standard output and standard error of a script."""
        done = told([*self.shell, self.scripts / script, *arguments], self.environment(**more))
        return done.returncode, done.stdout, done.stderr

    def serve(self, *arguments, **more):
        """Starts the server and waits until it serves: `start` waits no longer than a second."""
        answer = self.run("zkServer.sh", *(arguments or ["start"]), **more)
        if answer[0] == 0:
            wait_for(lambda: "Mode: " in word(self.port, self.host), "its service", SECONDS)
        return answer

    def pid(self):
        return int((self.data / "zookeeper_server.pid").read_text())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        """Ends a server that a failed case has left."""
        for file in self.folder.rglob("*.pid"):
            pid = file.read_text()
            if pid.isdigit() and int(pid) != os.getpid() and is_alive(int(pid)):
                os.kill(int(pid), signal.SIGKILL)


@pytest.fixture
def place(tmp_path):
    with Place(tmp_path) as place:
        yield place


def escaped(path):
    return str(path).encode("ascii", "backslashreplace").decode()


def is_alive(pid):
    """Whether the process runs; a zombie does not."""
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


@pytest.mark.parametrize("shell", ["dash", "busybox", "bash"])
def test_start_status_restart_and_stop_work_in_each_shell(tmp_path, packages, shell):
    with Place(tmp_path, shell=[packages / "bin/busybox", "sh"] if shell == "busybox" else [shell]) as place:
        pid_file = place.data / "zookeeper_server.pid"
        code, out, err = place.serve()
        assert (code, out, err) == (0, "Starting zookeeper ... STARTED\n", f"Using config: {place.conf}/zoo.cfg\n")
        first = place.pid()
        assert pid_file.read_text() == str(first)
        assert place.run("zkServer.sh", "start")[:2] == (1, f"Starting zookeeper ... already running as process {first}.\n")
        found = f"Client port found: {place.port}. Client address: 127.0.0.1. Client SSL: false.\n"
        assert place.run("zkServer.sh", "status")[:2] == (0, f"{found}Mode: standalone\n")
        assert place.run("zkServer.sh", "restart")[:2] == (0, "Stopping zookeeper ... STOPPED\nStarting zookeeper ... STARTED\n")
        second = place.pid()
        assert second != first and not is_alive(first) and is_alive(second)
        for slip in (("stop", "--config", place.conf), ("stop", "zo.cfg"), ("stopp",)):
            assert place.run("zkServer.sh", *slip)[0] != 0 and is_alive(second), slip
        assert place.run("zkServer.sh", "stop")[:2] == (0, "Stopping zookeeper ... STOPPED\n")
        assert not is_alive(second) and not pid_file.exists()
        missing = f"Stopping zookeeper ... no zookeeper to stop (could not find file {pid_file})\n"
        assert place.run("zkServer.sh", "stop")[:2] == (0, missing)
        assert place.run("zkServer.sh", "status")[:2] == (1, f"{found}Error contacting service. It is probably not running.\n")


@pytest.fixture
def packages():
    return debian.unpacked("wrappers", *PACKAGES)


@pytest.fixture
def environment(packages):
    return debian.environment(packages)


@pytest.fixture
def genuine(tmp_path, packages):
    """ZooKeeper's scripts with the jars of this machine; Debian's zkEnv.sh names folders of an installed package."""
    folder = tmp_path / "genuine" / "bin"
    shutil.copytree(packages / "usr" / "share" / "zookeeper" / "bin", folder, symlinks=True)
    (folder / "zkEnv.sh").unlink()
    jars = ":".join(map(str, sorted(deps.java_server("3.8.7").glob("*.jar"))))
    (folder / "zkEnv.sh").write_text(f"JAVA=java\nZOOCFG=$ZOOCFGDIR/zoo.cfg\nexport CLASSPATH={shlex.quote(jars)}\n"
                                     "JVMFLAGS='-Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1'\n")
    return folder


def test_output_and_exit_statuses_match_zookeepers_scripts(tmp_path, genuine):
    commands = [("stop",), ("status",), ("start",), ("start",), ("status",), ("stop",), ("stop",), ("status",), ("nonsense",)]
    both = []
    for name, scripts, shell in (("java", genuine, "bash"), ("paddock", SCRIPTS, "sh")):
        with Place(tmp_path / name, scripts=scripts, shell=[shell]) as place:
            answers = []
            for command in commands:
                code, out, err = place.run("zkServer.sh", *command)
                if command[0] == "start" and code == 0:
                    wait_for(lambda place=place: "Mode: " in word(place.port), "its service", SECONDS)
                usage = "".join(line for line in err.splitlines(True) if line.startswith(("Usage", "Using")))
                text = (out + usage).replace(str(scripts), "BIN").replace(str(place.folder), "HOME").replace(str(place.port), "PORT")
                answers.append((command, code, re.sub(r"process \d+", "process PID", text)))
            both.append(answers)
    for (command, code, text), own in zip(*both, strict=True):
        # ZooKeeper's script exits with 0 after its usage message.
        assert own == (command, 2 if command == ("nonsense",) else code, text)


def word(port, host=servers.HOST):
    try:
        return servers.four_letter((host, port), "srvr", 1)
    except OSError:
        return ""


def test_a_server_outlives_the_terminal_that_started_it(place):
    child, terminal = pty.fork()
    if child == 0:
        # Under nohup or in a background job, the server would inherit ignored signals, and the test could not fail.
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        # The shell stays, so that the terminal ends under it.
        text = f"sh {shlex.quote(str(SCRIPTS / 'zkServer.sh'))} start; sleep 60"
        os.execvpe("sh", ["sh", "-c", text], place.environment())
    output = b""
    while b"STARTED" not in output:
        ready, _, _ = select.select([terminal], [], [], SECONDS)
        assert ready, f"not started: {output!r}"
        output += os.read(terminal, 4096)
    wait_for(lambda: "Mode: " in word(place.port), "its service", SECONDS)
    # Ctrl-C, then the end of the terminal.
    os.write(terminal, b"\x03")
    os.close(terminal)
    os.waitpid(child, 0)
    assert "Mode: standalone" in word(place.port)
    assert place.run("zkServer.sh", "stop")[0] == 0


def test_a_failed_start_reports_its_cause(tmp_path):
    with Place(tmp_path, "tickTime=soon\n") as place:
        code, out, err = place.run("zkServer.sh", "start")
        assert (code, out) == (1, "Starting zookeeper ... FAILED TO START\n")
        assert "tickTime=soon" in err, err
        place.write(f"dataDir={place.escaped}\nclientPort={place.port}\n")
        place.data.mkdir()
        # The number of a process that is no server, as after a restart of the machine.
        (place.data / "zookeeper_server.pid").write_text(str(os.getpid()))
        assert place.serve()[0] == 0
        (place.folder / "other.pid").write_text("")
        other = place.folder / "other.pid"
        code, out, err = place.run("zkServer.sh", "start", ZOOPIDFILE=str(other))
        if code == 0:
            # On a slow machine it ends after `start` has.
            wait_for(lambda: not is_alive(int(other.read_text())), "the end of a server whose port is in use", SECONDS)
        else:
            assert out == "Starting zookeeper ... FAILED TO START\n" and str(place.port) in err, out + err
            assert not other.exists()
        assert place.run("zkServer.sh", "stop")[0] == 0
        code, out, err = place.run("zkServer.sh", "start", "/nonexistent/zoo.cfg")
        assert (code, out) == (1, "Starting zookeeper ... FAILED TO START\n")
        shutil.rmtree(place.data)
        code, out, _ = place.run("zkServer.sh", "start", ZOO_DATADIR_AUTOCREATE_DISABLE="1")
        assert (code, out) == (1, f"ZooKeeper data directory is missing at {place.data} fix the path or run initialize\n")


def test_status_finds_an_ipv6_address_and_a_dynamic_client_port(tmp_path):
    """`status` finds a server on IPv6, and one whose client port stands in the dynamic file."""
    with Place(tmp_path / "six") as place:
        place.write(f"dataDir={place.escaped}\nclientPort={place.port}\nclientPortAddress=::1\n")
        place.host = "::1"
        assert place.serve()[0] == 0
        code, out, err = place.run("zkServer.sh", "status")
        assert code == 0 and "Client address: ::1." in out, out + err
        assert place.run("zkServer.sh", "stop")[0] == 0
    with Place(tmp_path / "dynamic") as place:
        dynamic = place.conf / "zoo.cfg.dynamic"
        peers = f"{servers.free_port()}:{servers.free_port()}"
        dynamic.write_text(f"server.1=127.0.0.1:{peers}:participant;127.0.0.1:{place.port}\r\n")
        place.write(f"\ufeffinitLimit=10\r\nsyncLimit=5\r\nstandaloneEnabled=false\r\ndataDir={place.escaped}\r\ndynamicConfigFile={escaped(dynamic)}\r\n")
        assert place.run("zkServer-initialize.sh", "--myid=1") == (0, "Using myid of 1\n", "")
        assert place.serve()[0] == 0
        wait_for(lambda: place.run("zkServer.sh", "status")[0] == 0, "the leadership of the only member", SECONDS)
        assert place.run("zkServer.sh", "status")[1].splitlines()[1] == "Mode: leader"
        code, out, _ = place.run("zkServer-initialize.sh", "--force")
        assert code == 1 and "is in use by a running server" in out, out
        assert place.run("zkServer.sh", "stop")[0] == 0


def test_print_cmd_version_and_start_foreground_work(place):
    other = {"ZOOCFGDIR": "/nonexistent"}
    file = place.conf / "zoo.cfg"
    for arguments in (["--config", place.conf, "print-cmd"], ["print-cmd", file]):
        code, out, err = place.run("zkServer.sh", *arguments, **other)
        assert code == 0 and f'server "{file}"' in out and err == f"Using config: {file}\n", out + err
    assert re.match(r"Apache ZooKeeper, version 3\.9\.\d+-paddock-\S+, built on ", place.run("zkServer.sh", "version")[1])
    command = ["sh", str(SCRIPTS / "zkServer.sh"), "start-foreground"]
    process = servers.launch(command, place.folder, place.folder / "log", env=place.environment())
    wait_for(lambda: "Mode: " in word(place.port), "its service", SECONDS)
    process.terminate()
    assert process.wait(SECONDS) == 0


def test_zkcli_runs_a_command_and_returns_its_exit_status(place):
    assert place.serve()[0] == 0
    address = f"{servers.HOST}:{place.port}"
    assert place.run("zkCli.sh", "-server", address, "create", "/with blank", "two words")[0] == 0
    code, out, err = place.run("zkCli.sh", "-server", address, "get", "/with blank")
    assert code == 0 and out.splitlines()[-1] == "two words", out + err
    assert place.run("zkCli.sh", "-server", address, "get", "/missing")[0] == 1
    assert place.run("zkServer.sh", "stop")[0] == 0


def test_the_scripts_find_the_binary(place):
    """The program is found beside the script, in the build of a clone, and on the PATH; links to the script are followed."""
    clone = place.folder / "clone"
    shutil.copytree(SCRIPTS, clone / "bin")
    (place.folder / "link.sh").symlink_to(clone / "bin" / "zkServer.sh")
    place.scripts = place.folder
    for near in (clone / "bin", clone / "target" / "release", place.folder / "path"):
        near.mkdir(parents=True, exist_ok=True)
        (near / "paddock").symlink_to(stage.paddock_binary())
        path = f"{place.folder / 'path'}:/usr/bin:/bin"
        code, out, err = place.run("link.sh", "print-cmd", PADDOCK="", PATH=path)
        assert code == 0 and os.path.samefile(shlex.split(out)[0], near / "paddock"), out + err
        (near / "paddock").unlink()
    code, _, err = place.run("link.sh", "print-cmd", PADDOCK="", PATH="/usr/bin:/bin")
    assert code == 1 and "set PADDOCK to it" in err, err


def test_zkcleanup_removes_the_same_files_as_zookeeper(tmp_path, genuine):
    """zkCleanup.sh removes from the directory of a running server what ZooKeeper's removes from a copy of it."""
    with Place(tmp_path, "snapCount=40\n") as place:
        assert place.serve()[0] == 0
        files = place.data / "version-2"
        with zk.Client(servers.HOST, place.port) as client:
            count = 0
            while len(list(files.glob("snapshot.*"))) < 7:
                client.create(f"/n{count}")
                count += 1
        # Files of a running server may be renamed while they are copied.
        assert place.run("zkServer.sh", "stop")[0] == 0
        copy = Place(tmp_path / "copy", scripts=genuine, shell=["bash"])
        # ZooKeeper's script knows no escapes.
        copy.write(f"dataDir={copy.data}\n")
        shutil.copytree(place.data, copy.data)
        assert place.serve()[0] == 0
        code, out, err = place.run("zkCleanup.sh", "-n", 4)
        assert code == 0
        removed = {line.rpartition("/")[2] for line in out.splitlines() if line.startswith("Removing file: ")}
        code, genuine_out, genuine_err = copy.run("zkCleanup.sh", "-n", 4)
        assert code == 0, genuine_out + genuine_err
        # The server may have written another snapshot since the copy was made.
        genuinely = {line.rpartition("/")[2] for line in genuine_out.splitlines() if line.startswith("Removing file: ")}
        assert genuinely and genuinely <= removed, (removed, genuinely)
        assert not any((files / name).exists() for name in removed)
        assert len(list(files.glob("snapshot.*"))) >= 4
        for arguments, message in ((["-n", 2], "count should be greater than or equal to 3"), (["-n", "x"], "'x'"), ([], "--count")):
            code, _, err = place.run("zkCleanup.sh", *arguments)
            assert code == 1 and message in err, err
        assert place.serve("restart")[0] == 0
        with zk.Client(servers.HOST, place.port) as client:
            client.get_data(f"/n{count - 1}")
        assert place.run("zkServer.sh", "stop")[0] == 0


def test_initialize_deletes_data_only_with_force(tmp_path):
    """zkServer-initialize.sh makes what a start with db.autocreate=false needs, and deletes data only by force."""
    with Place(tmp_path, "db.autocreate=false\n") as place:
        assert place.run("zkServer.sh", "start")[0] == 1
        code, out, _ = place.run("zkServer-initialize.sh")
        assert code == 1 and out.startswith("ZooKeeper data directory already exists at "), out
        assert place.run("zkServer-initialize.sh", "--force", "--myid", "7")[0] == 0
        assert (place.data / "myid").read_text() == "7\n"
        assert place.serve()[0] == 0
        assert place.run("zkServer.sh", "stop")[0] == 0
        code, out, _ = place.run("zkServer-initialize.sh", "--help")
        assert code == 1 and "--configfile" in out


def paddock(*arguments):
    return run_paddock(*arguments, seconds=SECONDS).stdout


def test_bash_completes_a_command(tmp_path):
    script = tmp_path / "paddock.bash"
    script.write_text(paddock("completions", "bash"))
    text = f"source {script}; COMP_WORDS=(paddock ben) COMP_CWORD=1; _paddock paddock ben paddock; printf '%s\\n' \"${{COMPREPLY[@]}}\""
    assert told(["bash", "-c", text], None).stdout == "bench\n"


def test_fish_completes_a_command(tmp_path, environment):
    script = tmp_path / "paddock.fish"
    script.write_text(paddock("completions", "fish"))
    done = told(["fish", "--no-config", "-c", f"source {script}; complete -C 'paddock ben'"], environment)
    assert done.stdout.startswith("bench\t"), done


def test_zsh_completes_a_command(tmp_path, packages, environment):
    """An interactive zsh with nothing but the completions: a tab ends the word."""
    home = tmp_path / "zsh"
    home.mkdir()
    (home / "_paddock").write_text(paddock("completions", "zsh"))
    functions = [home, *(path for path in (packages / "usr/share/zsh/functions").rglob("*") if path.is_dir())]
    modules = next(packages.glob("usr/lib/*/zsh/*"))
    (home / ".zshenv").write_text(f"module_path=({modules})\nfpath=({' '.join(map(str, functions))})\n")
    (home / ".zshrc").write_text("PS1='ready> '\nautoload -U compinit\ncompinit -u -D\n")
    child, terminal = pty.fork()
    if child == 0:
        os.execvpe("zsh", ["zsh", "-d", "-i"], {**environment, "ZDOTDIR": str(home), "TERM": "dumb"})
    try:
        read_until(terminal, "ready> ")
        os.write(terminal, b"paddock ben\t")
        read_until(terminal, "bench")
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
        os.close(terminal)


def read_until(terminal, text):
    output = ""
    while text not in output:
        ready, _, _ = select.select([terminal], [], [], SECONDS)
        assert ready, f"{text!r} does not come: {output!r}"
        output += os.read(terminal, 4096).decode(errors="replace")


def test_the_man_pages_are_valid(tmp_path, environment):
    folder = tmp_path / "man1"
    paddock("man", "--directory", folder)
    pages = sorted(folder.glob("*.1"))
    assert {"paddock.1", "paddock-server.1", "paddock-purge.1"} <= {page.name for page in pages}
    done = told(["mandoc", "-T", "lint", "-W", "error", *pages], environment)
    assert (done.returncode, done.stdout) == (0, "")
    shown = told(["mandoc", "-T", "ascii", folder / "paddock-purge.1"], environment)
    assert "paddock purge /var/lib/zookeeper -n 5\n" in shown.stdout, shown.stdout
