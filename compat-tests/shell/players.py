"""Two shells that are fed line by line: Java's zkCli and `paddock cli`. Each gives the answer to one line at a time."""

import contextlib
import os
import pty
import re
import select
import subprocess
import time
import tty

from testkit import deps, stage

MAIN = "org.apache.zookeeper.ZooKeeperMain"
ENVIRONMENT = {**os.environ, "LC_ALL": "C.UTF-8", "TZ": "UTC"}
PROMPT = re.compile(rb"\[zk: [^\n]*?\(\w+\) \d+\] ")
SECONDS = 60


def java_command(server, *arguments):
    """The command line of Java's shell, which prints no log."""
    return deps.java_command(deps.DEFAULT_VERSION, MAIN, "-server", server, *arguments, log_level="OFF")


def paddock_command(server, *arguments):
    """The command line of the shell under test."""
    return [str(stage.paddock_binary()), "cli", "-server", server, *arguments]


class Player:
    """A shell; it is started again when a line has ended it."""

    def __init__(self, server):
        self.server = server
        self.process = None
        self.keyboard = None

    def start(self):
        self.keyboard, stdin = self.open_input()
        self.process = subprocess.Popen(self.command(), stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=ENVIRONMENT)
        os.close(stdin)
        for stream in (self.process.stdout, self.process.stderr):
            os.set_blocking(stream.fileno(), False)
        self.read_until(lambda out, _: PROMPT.search(out))

    def play(self, line):
        """The texts on both streams, and whether the line has ended the shell."""
        if self.process is None:
            self.start()
        self.send(line.encode() + b"\n")
        out, err = self.read_until(lambda out, _: PROMPT.search(out))
        ended = self.process.poll() is not None
        if ended:
            self.close()
        return PROMPT.sub(b"", out).decode(errors="replace"), err.decode(errors="replace"), ended

    def send(self, data):
        with contextlib.suppress(BrokenPipeError):
            os.write(self.keyboard, data)

    def read_until(self, is_complete):
        """Reads both streams until they are complete, or the shell has ended; then what is left in the pipes."""
        streams = {self.process.stdout.fileno(): b"", self.process.stderr.fileno(): b""}
        out, err = streams
        deadline = time.monotonic() + SECONDS
        opened = set(streams)
        while opened and not is_complete(streams[out], streams[err]):
            if time.monotonic() > deadline:
                raise AssertionError(f"{self.command()[0]} does not answer: {streams}")
            for stream in select.select(list(opened), [], [], 1)[0]:
                chunk = os.read(stream, 1 << 20)
                streams[stream] += chunk
                if not chunk:
                    opened.discard(stream)
        if not opened:
            self.process.wait(SECONDS)
        for stream in opened:
            while select.select([stream], [], [], 0)[0] and (chunk := os.read(stream, 1 << 20)):
                streams[stream] += chunk
        return streams[out], streams[err]

    def close(self):
        """Ends the shell."""
        if self.process:
            self.process.kill()
            self.process.wait(SECONDS)
            os.close(self.keyboard)
            self.process.stdout.close()
            self.process.stderr.close()
            self.process = None


class Java(Player):
    """Java's shell prints a prompt after each answer, also into a pipe."""

    def command(self):
        return java_command(self.server, "-waitforconnection")

    def open_input(self):
        reader, writer = os.pipe()
        return writer, reader


class Paddock(Player):
    """The shell under test prints a prompt, and continues after a malformed line, only if its input is a terminal."""

    def command(self):
        return paddock_command(self.server)

    def open_input(self):
        keyboard, terminal = pty.openpty()
        tty.setraw(terminal)
        return keyboard, terminal
