"""`paddock cli` compared with zkCli. cases/ has the commands, and differences.py has every difference with its reason."""
import collections
import pathlib
import re
import subprocess
import time
import types

import pytest
from testkit import digest, servers

from . import differences, players

HERE = pathlib.Path(__file__).resolve().parent
OLDER = "3.8.7"
PASSWORD = "super:admin"
PROPERTIES = (
    "zookeeper.extendedTypesEnabled=true",
    "zookeeper.enforceQuota=true",
    "zookeeper.DigestAuthenticationProvider.superDigest=" + digest(PASSWORD),
)
ONE_SHOTS = (
    ["ls", "/"],
    ["ls", "/nope"],
    ["create", "/one-shot", "two words"],
    ["create", "/one-shot", "x"],
    ["get", "/one-shot"],
    ["set", "/one-shot", "1", "-v", "9"],
    ["delete", "/one-shot"],
    ["nonsense"],
    ["ls"],
)
# A script's first line, and whether its second line takes effect in zkCli and in Paddock's shell.
SCRIPTS = (
    ("# a comment", True, True),
    ("get /none", True, True),
    ("get /zookeeper a b", True, True),
    ("set -v x /none 1", False, False),
    ("connect HOST/stage/", False, False),
    ("addauth digest", False, False),
    ("addauth nosuch x", False, False),
    ("nosuch", True, False),
    ("ls", True, False),
    ("create relative", True, False),
    ("deleteall /none /other", True, False),
    ("delete -v 1 -v 2 /none", True, False),
    ('addauth digest ""', True, False),
)
EVENT = re.compile(r"^WatchedEvent (.*)$")
Answer = collections.namedtuple("Answer", "out err events")


class Member(servers.Server):
    """An ensemble of one server, which takes reconfigurations."""

    def __init__(self, kind, folder, **more):
        self.ports = [servers.free_port() for _ in range(3)]
        client, quorum, election = self.ports
        line = f"{servers.HOST}:{quorum}:{election}:participant;{servers.HOST}:{client}"
        settings = {"standaloneEnabled": "false", "reconfigEnabled": "true", "initLimit": "10", "syncLimit": "5", "server.1": line}
        # A shell that has ended leaves its ephemeral znodes, which must not expire in the middle of only one shell's transcript.
        settings |= {"minSessionTimeout": "900000", "maxSessionTimeout": "900000"}
        super().__init__(kind, folder, settings=settings, properties=PROPERTIES, **more)
        self.settings.update(clientPort=None, clientPortAddress=None)
        self.host, self.port = servers.HOST, client
        self.data_dir.mkdir(parents=True, exist_ok=True)
        (self.data_dir / "myid").write_text("1\n")

    def fill(self, line):
        """A line of a case with the addresses of this server."""
        _, quorum, election = self.ports
        return line.replace("HOST", self.address).replace("QUORUM", str(quorum)).replace("ELECTION", str(election))


def lines():
    """All commands, in the order of the files."""
    text = "".join((HERE / "cases" / f"{name}.txt").read_text() for name in ("transcript", "more"))
    return [line for line in text.splitlines() if line and not line.startswith("#")]


def normal(server, line, out, err):
    """An answer without times, zxids and ports; watch events, which come at any moment, are set apart."""
    for port, name in zip(server.ports, ("CLIENT", "QUORUM", "ELECTION"), strict=True):
        out, err = (text.replace(f":{port}", f":{name}") for text in (out, err))
    events, kept, blank = [], [], 0
    for text in out.splitlines():
        if event := EVENT.match(text):
            events.append(re.sub(r"zxid: (?!-1)\d+", "zxid: Z", event.group(1)))
            blank -= 1
        elif text == "WATCHER::":
            blank -= 1
        elif text.strip() == "":
            blank += 1
        else:
            kept.append(text)
    if line.startswith("config -c") and kept:
        kept[0] = " ".join(",".join(sorted(word.split(","))) for word in kept[0].split())
    if line.startswith("whoami"):
        kept.sort()
    if line in ("stat /", "ls -s /"):
        # They count what was created before.
        kept = [text for text in kept if not text.startswith(("pZxid", "cversion"))]
    if line.startswith("getEphemerals"):
        kept = ["[" + ", ".join(sorted(text.strip("[]").split(", "))) + "]" for text in kept]
    seen = {}

    def zxid(match):
        return match.group(0) if int(match.group(0), 16) == 0 else seen.setdefault(match.group(0), f"0xZ{len(seen)}")

    texts = []
    for text in ("\n".join(kept + ["(blank)"] * max(blank, 0)), err.strip("\n")):
        text = re.sub(r"0x[0-9a-f]+", zxid, text)
        text = re.sub(r"time = (?!Thu Jan 01 00:00:00 UTC 1970)\w{3} \w{3} \d\d \d\d:\d\d:\d\d UTC \d{4}", "time = T", text)
        text = re.sub(r"(?m)^version=[0-9a-f]+|^[0-9a-f]{9,}(?= )", "version=V", text)
        texts.append(re.sub(r"(?m)^\d+ - ", "N - ", text))
    return Answer(*texts, events)


def play(player, server, ends=None):
    """The answers to all commands, and after which of them the shell ended. With `ends`, it is started again after those."""
    answers, ended = [], set()
    for number, line in enumerate(lines()):
        out, err, has_ended = player.play(server.fill(line))
        answers.append(normal(server, line, out, err))
        if has_ended:
            ended.add(number)
        elif ends and number in ends:
            player.close()
    player.close()
    return answers, ended


def clean(server):
    """Leaves the server as it was at the start."""

    def run(*arguments, script=""):
        command = players.paddock_command(server.address, *arguments)
        return subprocess.run(command, input=script, capture_output=True, text=True, check=True).stdout

    lines = [f"addauth digest {PASSWORD}"]
    lines += [f"deleteall /{name}" for name in run("ls", "/").strip("[]\n").split(", ") if name != "zookeeper"]
    lines += [f"delete {path}" for path in reversed(run("ls", "-R", "/zookeeper/quota").splitlines()[1:])]
    run(script="\n".join(lines))


def compare(theirs, ours, reasons):
    """Each difference must have a reason, and each reason must explain a difference."""
    unexplained = []
    used = []
    for line, java, paddock in zip(lines(), theirs, ours, strict=True):
        if java[:2] == paddock[:2]:
            continue
        if why := next((reason for reason in reasons if reason.fits(line, java, paddock)), None):
            used.append(why)
        else:
            unexplained.append(f"{line}\n  theirs: {java[:2]}\n  ours:   {paddock[:2]}")
    assert not unexplained, "\n".join(unexplained)
    assert [reason for reason in reasons if reason not in used] == []


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    return Member("java", tmp_path_factory.mktemp("java")).start()


@pytest.fixture(scope="module")
def transcripts(server):
    """The answers of both shells on one ZooKeeper server, and the commands after which zkCli exited."""
    zkcli, ends = play(players.Java(server.address), server)
    clean(server)
    paddock, _ = play(players.Paddock(server.address), server, ends)
    return types.SimpleNamespace(zkcli=zkcli, paddock=paddock, ends=ends)


def test_both_shells_print_the_same_answers(transcripts):
    compare(transcripts.zkcli, transcripts.paddock, differences.SHELLS)


@pytest.mark.parametrize(("kind", "reasons"), [
    pytest.param("java", differences.OLDER_SERVER, id=OLDER, marks=pytest.mark.slow),
    pytest.param("paddock", differences.PADDOCK_SERVER, id="paddock"),
])
def test_other_servers_give_the_same_answers(tmp_path, transcripts, kind, reasons):
    other = Member(kind, tmp_path, version=OLDER).start()
    answers, _ = play(players.Paddock(other.address), other, transcripts.ends)
    compare(transcripts.paddock, answers, reasons)


def test_both_shells_print_the_same_watch_events(transcripts):
    """Each watch has its events in both shells. Java's shell ends at times, and its watches with it."""

    def count(answers):
        return collections.Counter(event for answer in answers for event in answer.events if "type:None" not in event)

    assert count(transcripts.zkcli) == count(transcripts.paddock)


def one_shot(command):
    """Last line of standard output, standard error, exit code, and seconds."""
    began = time.monotonic()
    done = subprocess.run(command, capture_output=True, text=True, env=players.ENVIRONMENT, timeout=players.SECONDS)
    return done, time.monotonic() - began


@pytest.mark.slow
def test_one_shot_commands_have_the_same_answers_and_exit_statuses(server):
    """Scripts take the last line, standard error and the exit code."""
    answers = []
    for command in (players.java_command, players.paddock_command):
        answers.append([])
        for arguments in ONE_SHOTS:
            done, _ = one_shot(command(server.address, *arguments))
            greeting = ("Connecting to", "WATCHER::", "WatchedEvent")
            printed = [line for line in done.stdout.splitlines() if line and not line.startswith(greeting)]
            answers[-1].append((arguments, printed, done.stderr.splitlines()[-1:], done.returncode))
    for java, paddock in zip(*answers, strict=True):
        assert java == paddock


@pytest.mark.slow
@pytest.mark.parametrize(("line", "in_zkcli", "in_paddock"), SCRIPTS)
def test_scripts_stop_where_the_manual_says(server, line, in_zkcli, in_paddock):
    script = f"{server.fill(line)}\ncreate -s /next-\n"
    for command, continues in ((players.java_command, in_zkcli), (players.paddock_command, in_paddock)):
        done = subprocess.run(command(server.address), input=script, capture_output=True, text=True, timeout=players.SECONDS, check=False)
        assert ("Created /next-" in done.stderr) == continues, done
        # zkCli's status after rejected credentials depends on a race.
        assert command is players.java_command or (done.returncode == 0) == continues, done


def test_a_one_shot_command_is_ten_times_as_fast_as_in_zkcli(server):
    get = ("get", "/zookeeper/config")
    java = one_shot(players.java_command(server.address, *get))[1]
    paddock = min(one_shot(players.paddock_command(server.address, *get))[1] for _ in range(5))
    print(f"one-shot get: {paddock * 1000:.0f} ms, Java's shell {java * 1000:.0f} ms", flush=True)
    assert paddock <= java / 10


def test_an_idle_shell_reconnects_and_keeps_its_watches(tmp_path):
    server = Member("paddock", tmp_path).start()
    shell = players.Paddock(server.address)
    shell.play("create /lost 1")
    shell.play("get -w /lost")
    server.keeps_config = True
    server.restart(kill=True)
    _, err = shell.read_until(lambda _, err: b"connected again" in err)
    assert b"lost the connection" in err
    shell.send(b"set /lost 2\n")
    shell.read_until(lambda out, _: b"type:NodeDataChanged path:/lost" in out)
    shell.close()
