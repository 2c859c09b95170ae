"""`paddock cli` in a real terminal (tmux). With --kind java, the server is ZooKeeper."""
import os
import re
import shutil
import signal
import subprocess

import pytest
from testkit import Server, debian, eventually, stage, zk

SECONDS = 30
CHILDREN = 10_000
# So many znodes that their listing takes seconds.
LISTED = 60_000
PASTED = 1_000


class Terminal:
    """A shell in a window of a tmux server of its own."""

    def __init__(self, folder, server, environment=None, width=100, height=30):
        self.environment = debian.environment(debian.unpacked("tmux", "tmux", "libevent-core-2.1-7", "libutempter0")) \
            if shutil.which("tmux") is None else dict(os.environ)
        folder.mkdir(parents=True, exist_ok=True)
        # The tmux of the last terminal in this folder may still be ending.
        (folder / "socket").unlink(missing_ok=True)
        self.folder = folder
        # An absolute path could exceed the length limit of a Unix socket.
        self.name = ["tmux", "-S", "./socket", "-f", "/dev/null"]
        more = {"XDG_STATE_HOME": str(folder / "state"), "TERM": "screen", "PS1": "$ ", **(environment or {})}
        variables = [word for name, value in more.items() for word in ("-e", f"{name}={value}")]
        command = f"'{stage.paddock_binary()}' cli -server {server.address}; echo ended with $?; exec sleep 1000"
        self.tmux("new-session", "-d", "-x", width, "-y", height, *variables, command)

    def tmux(self, *arguments):
        command = [*self.name, *map(str, arguments)]
        done = subprocess.run(command, cwd=self.folder, env=self.environment, input=b"", capture_output=True, timeout=SECONDS, check=True)
        return done.stdout.decode(errors="replace")

    def type(self, text):
        self.tmux("send-keys", "-l", "--", text)

    def key(self, *names):
        self.tmux("send-keys", *names)

    def enter(self, text):
        self.type(text)
        self.key("Enter")

    def screen(self, *options):
        """The text of the window, with long lines in one piece."""
        return self.tmux("capture-pane", "-p", "-J", *options).rstrip()

    def wait(self, pattern, what=None):
        """Waits until the screen has a text of this pattern; returns the match."""
        def search():
            screen = self.screen()
            found = re.search(pattern, screen, re.MULTILINE)
            assert found, f"{what or pattern!r} is not on the screen:\n{screen}"
            return found

        return eventually(search, SECONDS, pause=0.02)

    def wait_prompt(self, typed=""):
        """Waits for a prompt in the last line, with nothing but the typed text behind it."""
        return self.wait(rf"^\[zk: \S+\(CONNECTED\) \d+\]\s*{re.escape(typed)}(?:\s.*)?\Z", f"a prompt with {typed!r}")

    def __enter__(self):
        try:
            self.wait_prompt()
        except AssertionError:
            self.tmux("kill-server")
            raise
        return self

    def __exit__(self, *_):
        self.tmux("kill-server")


@pytest.fixture(scope="module")
def server(pytestconfig, tmp_path_factory):
    server = Server(pytestconfig.getoption("kind"), tmp_path_factory.mktemp("server")).start()
    with zk.Client(server.host, server.port) as client:
        client.create("/greeting", b"hello")
        client.create("/pasted")
        for parent, count in (("/many", CHILDREN), ("/large", LISTED)):
            client.create(parent)
            for start in range(0, count, 1000):
                names = (f"{parent}/node-{number:05}" for number in range(start, start + 1000))
                client.multi([(zk.CREATE, zk.create_body(name, b"data")) for name in names])
    return server


@pytest.fixture
def terminal(tmp_path, server):
    with Terminal(tmp_path, server) as terminal:
        yield terminal


def test_tab_completes_commands_and_paths_among_many_children(terminal):
    terminal.type("hist")
    terminal.key("Tab")
    terminal.wait(r"\] history")
    terminal.key("C-c")
    terminal.wait_prompt()
    terminal.type("get /man")
    terminal.key("Tab")
    terminal.wait(r"\] get /many")
    terminal.type("/")
    # The first one puts in what all names begin with.
    terminal.key("Tab")
    terminal.wait(r"\] get /many/node-0")
    terminal.key("Tab")
    terminal.wait(rf"{CHILDREN} possibilities")
    terminal.type("n")
    terminal.type("123")
    terminal.key("Tab", "Tab")
    terminal.wait(r"node-01239$")
    terminal.type("4")
    terminal.key("Tab", "Enter")
    terminal.wait(r"^data$")
    terminal.wait_prompt()


def test_ctrl_c_interrupts_a_long_listing(terminal):
    terminal.enter("ls -R /")
    terminal.wait(r"/large/node-")
    terminal.key("C-c")
    terminal.wait_prompt()
    assert "/zookeeper" not in terminal.screen(), "the listing has come to its end"
    terminal.enter("get /greeting")
    terminal.wait(r"^hello$")


def test_ctrl_c_interrupts_a_command_that_waits_for_a_silent_server(terminal, server):
    os.kill(server.pid, signal.SIGSTOP)
    try:
        terminal.enter("get /greeting")
        terminal.key("C-c")
        terminal.wait(r"^\[zk: \S+ 1\]", "the next prompt")
    finally:
        os.kill(server.pid, signal.SIGCONT)
    terminal.wait("connected again")
    terminal.enter("get /greeting")
    terminal.wait(r"^hello$")


def test_resizing_the_window_keeps_the_typed_line(terminal):
    line = "get /a-path-that-is-so-long-that-it-needs-a-second-line-in-a-narrow-window"
    terminal.type(line)
    terminal.wait_prompt(line)
    terminal.tmux("resize-window", "-x", 60, "-y", 20)
    terminal.type("-and")
    terminal.wait(r"-and\s*\Z")
    terminal.tmux("resize-window", "-x", 120, "-y", 40)
    terminal.type("-more")
    terminal.wait_prompt(f"{line}-and-more")
    terminal.key("C-c")
    terminal.wait_prompt()


def test_every_pasted_line_runs(tmp_path, server):
    lines = tmp_path / "lines"
    with Terminal(tmp_path, server) as terminal:
        lines.write_text("".join(f"create /pasted/n{number} 'value {number}'\n" for number in range(PASTED)))
        terminal.tmux("load-buffer", lines)
        terminal.tmux("paste-buffer")
        terminal.wait(rf"\(CONNECTED\) {PASTED}\]\s*\Z", "the prompt after the last line")
        with zk.Client(server.host, server.port) as client:
            assert len(client.children("/pasted")) == PASTED
            data, _ = client.get_data(f"/pasted/n{PASTED - 1}")
            assert data == f"value {PASTED - 1}".encode(), data


def test_an_event_and_a_reconnect_keep_the_typed_line(terminal, server):
    terminal.enter("get -w /greeting")
    terminal.wait(r"^hello$")
    terminal.type("get /gree")
    terminal.wait_prompt("get /gree")
    with zk.Client(server.host, server.port) as client:
        client.set_data("/greeting", b"hello")
    terminal.wait(r"type:NodeDataChanged path:/greeting")
    terminal.wait_prompt("get /gree")
    server.kill()
    terminal.wait("lost the connection")
    terminal.wait(r"\] get /gree\s*\Z", "the typed text")
    server.start()
    terminal.wait("connected again")
    terminal.type("ting")
    terminal.key("Enter")
    terminal.wait(r"\] get /greeting\s+hello$")


def test_the_history_is_saved_privately_and_without_passwords(tmp_path, server):
    with Terminal(tmp_path, server) as terminal:
        terminal.enter("addauth digest alice:secret")
        terminal.enter("get /greeting")
        terminal.wait(r"^hello$")
        terminal.wait_prompt()
        terminal.key("C-d")
        terminal.wait("ended with 0")
    file = tmp_path / "state" / "paddock" / "history"
    assert file.read_text() == "get /greeting\n" and file.stat().st_mode & 0o777 == 0o600
    with Terminal(tmp_path, server) as terminal:
        terminal.key("Up")
        terminal.wait_prompt("get /greeting")


def test_input_is_coloured_unless_no_color_is_set(tmp_path, server):
    for name, environment, has_colours in (("with", {}, True), ("without", {"NO_COLOR": "1"}, False)):
        with Terminal(tmp_path / name, server, environment) as terminal:
            terminal.type("get")
            terminal.wait(r"\] get")
            assert bool(re.search(r"\x1b\[[\d;]*m", terminal.screen("-e"))) == has_colours, terminal.screen("-e")
