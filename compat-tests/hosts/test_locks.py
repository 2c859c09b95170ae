"""`paddock lock`, `elect` and `watch`, beside kazoo and Curator."""
import os
import pathlib
import signal
import socket
import subprocess

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl, make_digest_acl_credential
from testkit import deps, servers, stage
from testkit.command_testbed import PATIENT
from testkit.script_helpers import curator_jars
from testkit.testbed import SESSION_SECONDS, STEP_SECONDS

from .scene import PADDOCK, SECONDS, STUBBORN, blocks, end, is_alive, lines, read, wait_for

# Java compiles the program and loads its TLS and Kerberos classes, which takes many seconds of CPU time.
JAVA_START_SECONDS = 240
ANN = make_digest_acl_credential("ann", "word")
ONLY_ANN = ("--auth=digest:ann:word", f"--writer=digest:{ANN}")


def hold(scene, path, *options):
    """Holds the lock until its input is closed."""
    return scene.start(PADDOCK, "lock", path, *PATIENT, *options, "--", "sh", "-c", "echo held; cat", stdin=subprocess.PIPE)


def queued(scene, path, count):
    wait_for(lambda: len(scene.zk.get_children(path)) == count, f"{count} znodes below {path}", seconds=STEP_SECONDS)


@pytest.mark.profiles
def test_curator_and_the_commands_exclude_each_other(scene):
    jars = f"{curator_jars()}/*:{deps.java_server()}/*"
    log = f"-Dlogback.configurationFile={deps.HERE / 'logback.xml'}"
    flags = [*deps.SMALL_JVM, log, "-Dcompat.log=ERROR", *(f"-D{item}" for item in scene.testbed.credentials.client_properties())]
    curator = scene.start("java", *flags, "-cp", jars, stage.TESTS / "hosts" / "Contender.java", scene.address, SESSION_SECONDS * 1000,
                          stdin=subprocess.PIPE, bufsize=0)
    first, leader = hold(scene, "/lock"), scene.start(PADDOCK, "elect", "/latch", "--value", "one", *PATIENT)
    scene.wait_text(first.out, "held")
    scene.wait_text(leader.out, "elected")
    scene.wait_text(curator.out, "connected", JAVA_START_SECONDS)
    curator.stdin.write(b"try\njoin\nacquire\n")
    scene.wait_text(curator.out, "try false")
    queued(scene, "/lock", 3)
    last = hold(scene, "/lock")
    queued(scene, "/lock", 5)
    assert "acquire" not in read(curator.out)
    first.stdin.close()
    scene.wait_text(curator.out, "acquire done")
    scene.run(PADDOCK, "lock", "/lock", "--wait", "0", *PATIENT, "--", "true", code=75, says="held by")
    assert read(last.out) == ""
    queued(scene, "/latch", 4)
    curator.stdin.write(b"release\nleader\nawait\n")
    scene.wait_text(last.out, "held")
    scene.wait_text(curator.out, "leader one false")
    follower = scene.start(PADDOCK, "elect", "/latch", "--value", "two", *PATIENT)
    scene.wait_text(follower.out, "one")
    end(leader)
    scene.wait_text(curator.out, "await done")
    scene.wait_text(follower.out, "curator")
    curator.stdin.write(b"leave\n")
    scene.wait_text(follower.out, "elected")
    assert [line["leader"] for line in lines(follower.out)] == ["one", "curator", "two"]
    assert (leader.returncode, [line["event"] for line in lines(leader.out)]) == (0, ["elected", "resigned"])
    shared = ("/slots", "--slots=2", "--semaphore=curator")
    scene.wait_text((holder := hold(scene, *shared)).out, "held")
    curator.stdin.write(b"lease\ntry-lease\n")
    scene.wait_text(curator.out, "lease done\ntry-lease false")
    scene.run(PADDOCK, "lock", *shared, "--wait=0", *PATIENT, "--", "true", code=75, says="held by")
    curator.stdin.write(b"lease\n")
    queued(scene, "/slots/leases", 3)
    scene.run(PADDOCK, "lock", *shared, "--wait=0", *PATIENT, "--", "true", code=75, says="held by")
    holder.stdin.close()
    scene.wait_text(curator.out, "false\nlease done")


@pytest.mark.profiles
def test_slots_are_shared_with_kazoo(scene):
    shared = ("/slots", "--slots=2", "--semaphore=kazoo")
    scene.wait_text((first := hold(scene, *shared)).out, "held")
    scene.run(PADDOCK, "lock", "/slots", "--slots=3", "--semaphore=kazoo", *PATIENT, "--", "true", code=125, says="was created with 2")
    one, other = (scene.zk.Semaphore("/slots", "kazoo", max_leases=2) for _ in range(2))
    assert one.acquire(timeout=STEP_SECONDS) and not other.acquire(blocking=False)
    scene.run(PADDOCK, "lock", *shared, "--wait=0", *PATIENT, "--", "true", code=75, says="held by")
    second = hold(scene, *shared)
    queued(scene, "/slots-__lock__", 2)
    one.release()
    scene.wait_text(second.out, "held")
    first.stdin.close()
    assert other.acquire(timeout=STEP_SECONDS) and len(other.lease_holders()) == 2


@pytest.mark.profiles
def test_kazoo_and_the_commands_exclude_each_other(scene):
    lock = scene.zk.Lock("/lock", "kazoo")
    with lock:
        scene.run(PADDOCK, "lock", "/lock", "--slots", "3", "--wait", "200ms", *PATIENT, "--", "true", code=75, says='held by "kazoo"')
        leader = scene.start(PADDOCK, "elect", "/lock", "--value", "web1", *PATIENT)
        scene.wait_text(leader.out, "kazoo")
        assert scene.zk.Election("/lock").contenders() == ["kazoo", "web1"]
    scene.wait_text(leader.out, "elected")
    assert not lock.acquire(blocking=False)
    holder = hold(scene, "/lock")
    end(leader)
    scene.wait_text(holder.out, "held")
    assert not lock.acquire(blocking=False)
    assert not scene.zk.Lock("/lock", extra_lock_patterns=["-lock-"]).acquire(blocking=False)
    holder.stdin.close()
    assert holder.wait(STEP_SECONDS) == 0 and lock.acquire(blocking=False)


@pytest.mark.profiles
def test_the_program_is_dead_before_kazoo_has_the_lock(scene):
    link = scene.breakable_link()
    faults = {
        "killed": lambda holder, _: os.killpg(holder.pid, signal.SIGKILL),
        "stopped": lambda holder, _: os.killpg(holder.pid, signal.SIGSTOP),
        "supervisor-killed": lambda _, supervisor: os.kill(supervisor, signal.SIGKILL),
        "cut-supervisor-stopped": lambda _, supervisor: os.kill(supervisor, signal.SIGSTOP),
        "cut": lambda *_: link.tell("freeze"),
    }
    holders, alive = {}, {}
    for name, fault in faults.items():
        address = link.address if name.startswith("cut") else scene.address
        options = ("--server", address, "--session-timeout", "9s")
        holders[name] = scene.start(PADDOCK, "lock", f"/{name}", *options, "--", "sh", "-c", STUBBORN, name)
        scene.wait_text(name, "\n")
        assert is_alive(scene.folder / name)
        scene.zk.handler.spawn(scene.zk.Election(f"/{name}").run, lambda name: alive.update({name: is_alive(scene.folder / name)}), name)
        fault(holders[name], int(read(scene.folder / name).split()[1]))
    wait_for(lambda: len(alive) == len(faults), "kazoo's turn")
    assert not any(alive.values()), alive
    for name, holder in holders.items():
        holder.send_signal(signal.SIGCONT)
        assert holder.wait(SECONDS) == (-signal.SIGKILL if name == "killed" else 76), name
        assert "supervisor" in name or "TERM" in read(holder.out), name


@pytest.mark.profiles
def test_the_program_ends_with_both_processes_and_with_its_znode(scene):
    holder = scene.start(PADDOCK, "lock", "/a", *PATIENT, "--", "sh", "-c", "exec 9>a; flock 9; trap '' TERM; sleep 300 & echo $PPID; wait")
    scene.wait_text(holder.out, "\n")
    holder.send_signal(signal.SIGSTOP)
    os.kill(int(read(holder.out)), signal.SIGKILL)
    holder.kill()
    wait_for(lambda: not is_alive(scene.folder / "a"), "the program's end", seconds=STEP_SECONDS)
    # The holder notices the deletion when it renews its lease, so the session timeout is short.
    holder = scene.start(PADDOCK, "lock", "/b", "--", "sh", "-c", STUBBORN, "b")
    scene.wait_text("b", "\n")
    scene.zk.delete("/b/" + scene.zk.get_children("/b")[0])
    assert holder.wait(STEP_SECONDS) == 76 and not is_alive(scene.folder / "b")


def test_without_a_shell_the_program_ends_with_all_processes_named_paddock(scene):
    hide_shell = ("unshare", "--map-root-user", "--mount", "bash", "-ec", 'mount --bind /dev/null /bin/sh; exec "$@"', "bash")
    program = "exec 9>a; flock 9; trap '' TERM; sleep 300 & echo $PPID; wait"
    holder = scene.start(*hide_shell, PADDOCK, "lock", "/a", *PATIENT, "--", "bash", "-c", program)
    scene.wait_text(holder.out, "\n")
    supervisor = read(holder.out).strip()

    def children_named_paddock():
        found = subprocess.run(["pgrep", "--parent", str(holder.pid), os.path.basename(PADDOCK)[:15]], capture_output=True, text=True)
        return found.stdout.split()

    wait_for(lambda: children_named_paddock() == [supervisor], "another name for the third process")
    holder.send_signal(signal.SIGSTOP)
    os.kill(int(supervisor), signal.SIGKILL)
    holder.kill()
    wait_for(lambda: not is_alive(scene.folder / "a"), "the program's end")


@pytest.mark.profiles
def test_a_lock_outlasts_its_timeout_and_broken_connections(scene):
    link = scene.breakable_link()
    holder = scene.start(PADDOCK, "lock", "/lock", "--server", link.address, "--session-timeout", "9s", "--", "sleep", "300")
    name = wait_for(lambda: scene.zk.exists("/lock") and scene.zk.get_children("/lock"), "the znodes")[0]
    for version in (2, 5, 9):
        wait_for(lambda version=version: scene.zk.exists(f"/lock/{name}").version >= version, "proofs")
        link.tell("drop")
    end(holder)
    assert holder.returncode == 143
    queued(scene, "/lock", 0)


@pytest.mark.profiles
def test_a_lock_and_its_queue_survive_a_leader_change(scene):
    holder = hold(scene, "/lock")
    scene.wait_text(holder.out, "held")
    waiter = hold(scene, "/lock")
    scene.wait_text(waiter.log, "waiting for")
    scene.testbed.expects_reconnects = True
    scene.testbed.change_leader()
    scene.run(PADDOCK, "lock", "/lock", "--wait=0", *PATIENT, "--", "true", code=75, says="held by")
    assert read(waiter.out) == ""
    holder.stdin.close()
    assert holder.wait(STEP_SECONDS) == 0
    scene.wait_text(waiter.out, "held")


def test_a_handover_wakes_only_the_next_waiter(scene):
    """A waiter that is woken names the new holder."""
    contenders = []
    for count in range(1, 6):
        contenders.append(hold(scene, "/lock"))
        scene.wait_text(*((contenders[-1].log, "waiting for") if count > 1 else (contenders[0].out, "held")))
    first, second, leaving, fourth, last = contenders
    first.stdin.close()
    scene.wait_text(second.out, "held")
    # Its successor must not mistake this for a handover.
    end(leaving)
    scene.wait_text(fourth.log, f'pid {second.pid}"')
    assert read(fourth.out) == ""
    second.stdin.close()
    scene.wait_text(fourth.out, "held")
    fourth.stdin.close()
    scene.wait_text(last.out, "held")
    assert read(last.log).count("waiting for") == 1


def test_a_waiter_follows_a_contender_that_it_cannot_read(scene):
    scene.zk.ensure_path("/lock")
    hidden = scene.zk.create("/lock/x-lock-", acl=[make_digest_acl("ann", "word", all=True)], sequence=True, ephemeral=True)
    waiter = hold(scene, "/lock")
    scene.wait_text(waiter.log, "waiting for")
    scene.zk.delete(hidden)
    scene.wait_text(waiter.out, "held")


def test_each_candidate_reports_a_new_leader(scene):
    candidates = []
    for name in "abc":
        candidates.append(scene.start(PADDOCK, "elect", "/leader", *PATIENT, "--value", name))
        scene.wait_text(candidates[-1].out, '"leader":"a"')
    end(candidates[0])
    scene.wait_text(candidates[2].out, '{"event":"following","leader":"b"}')


@pytest.mark.profiles
def test_slots_limit_the_number_of_holders(scene):
    holders = [hold(scene, "/lock", "--slots", "2") for _ in range(2)]
    for holder in holders:
        scene.wait_text(holder.out, "held")
    for slots in "23":
        scene.run(PADDOCK, "lock", "/lock", "--slots", slots, "--wait", "0", *PATIENT, "--", "true", code=75, says="held by")
    third = hold(scene, "/lock", "--slots", "2")
    queued(scene, "/lock", 6)
    holders[1].stdin.close()
    scene.wait_text(third.out, "held")


@pytest.mark.profiles
def test_streams_and_exit_statuses_pass_through_as_the_manual_says(scene):
    lock = (PADDOCK, "lock", "/a/b", *PATIENT, "--")
    assert scene.run(*lock, "echo", "$HOME; *", "--", "--help") == "$HOME; * -- --help\n"
    program = ("sh", "-c", "cat; exec 9>left; flock 9; setsid sleep 300 & exit 7")
    assert scene.run(*lock[:-1], "--child-timeout=200ms", "--", *program, text="input", code=7, says="killed child processes") == "input"
    assert not is_alive(scene.folder / "left")
    assert int(scene.run(*lock, "printenv", "PADDOCK_TOKEN")) < int(scene.run(*lock, "printenv", "PADDOCK_TOKEN"))
    scene.run(*lock, "echo a", code=127, says="sh -c")
    scene.run(*lock, "./left", code=126, says="cannot run")
    for arguments in (["a"], ["/"], ["/a/../b"], ["/a", "--slots=0"], ["/a", "--wait=5"], ["/a", "--auth=x"], ["/a", "--server=:"]):
        scene.run(PADDOCK, "lock", *arguments, "--", "true", code=2)
    scene.run(PADDOCK, "lock", "/a", f"--server=127.0.0.1:{servers.free_port()}", "--wait=0", "--", "true", code=75, says="cannot connect")
    scene.zk.create("/secret", acl=[make_digest_acl("ann", "word", all=True)])
    scene.run(PADDOCK, "lock", "/secret", *PATIENT, "--", "true", code=125, says="--auth")
    if not scene.testbed.has_sasl:
        scene.run(PADDOCK, "lock", "/a", "--sasl-user=ann", "--sasl-password=word", *PATIENT, "--", "true", code=125, says="SASL")
    for command in (("lock", "/a"), ("elect", "/a", "--value=x")):
        scene.testbed.expect_tls(*command, "--config", scene.server.config_path, "--wait=0", "--", "true", code=75)
    scene.run(PADDOCK, "lock", "/a", "--config", scene.server.config_path, *PATIENT, "--", "true")
    scene.run(PADDOCK, "watch", "/secret", *PATIENT, code=1, says="/secret: no permission")
    scene.run(PADDOCK, "lock", "/secret", "--auth", "digest:ann:word", *PATIENT, "--", "true")
    scene.run(PADDOCK, "lock", "/c", "--server", f"{scene.address}/a", *PATIENT, "--", "true")
    assert scene.zk.exists("/a/c")
    scene.run(PADDOCK, "lock", "/c", "--server", f"{scene.address}/missing", *PATIENT, "--", "true", code=125, says="/missing")
    said = scene.run("sh", "-ec", blocks("docs/agent/locks.md", "sh")[0])
    assert all(word in said for word in ("backup with token", "deploying", "elected", "leading", "resigned")), said


@pytest.mark.parametrize(("options", "parent"), [((), "/a"), (("--semaphore=kazoo",), "/a"), (("--semaphore=curator",), "/a/leases")])
def test_a_protected_lock_needs_a_protected_parent(scene, options, parent):
    lock = (PADDOCK, "lock", "/a", *PATIENT, *options, *ONLY_ANN, "--", "true")
    if parent != "/a":
        scene.run(PADDOCK, "lock", "/a", *PATIENT, *ONLY_ANN, "--", "true")
    as_ann = (PADDOCK, "cli", "--auth=digest:ann:word")
    for right in "cda":
        scene.run(*as_ann, "create", parent, "", f"world:anyone:r{right}")
        scene.run(*lock, code=125, says="with the ACL 'digest:ann:HASH:cdrwa,world:anyone:r'")
        assert sorted(scene.zk.get_children("/")) == ["a", "zookeeper"] and not scene.zk.exists("/a/locks")
        scene.run(*as_ann, "delete", parent)
    scene.wait_text(hold(scene, "/a", *options, *ONLY_ANN).out, "held")
    with pytest.raises(NoAuthError):
        scene.zk.delete(f"{parent}/{scene.zk.get_children(parent)[0]}")


def test_a_queued_contender_checks_the_parent_again(scene):
    scene.run(PADDOCK, "lock", "/a", *PATIENT, *ONLY_ANN, "--", "true")
    scene.zk.add_auth("digest", "ann:word")
    with scene.zk.Lock("/a", "kazoo"):
        waiter = hold(scene, "/a", *ONLY_ANN)
        scene.wait_text(waiter.log, 'held by "kazoo"')
        scene.zk.set_acls("/a", OPEN_ACL_UNSAFE)
    assert (waiter.wait(SECONDS), read(waiter.out)) == (125, "")
    assert "/a is not protected" in read(waiter.log)


def test_a_digest_writer_is_compared_with_its_hash(scene):
    impostor = make_digest_acl("ann", "other", all=True)
    scene.zk.create("/shown", acl=[impostor, make_digest_acl("ann", "word", all=True)])
    scene.zk.create("/masked", acl=[impostor, make_digest_acl("ann", "word", read=True, create=True)])
    for path, says in (("/shown", "the entry digest:ann:HASH:cdrwa"), ("/masked", "admin permission")):
        scene.run(PADDOCK, "lock", path, *PATIENT, *ONLY_ANN, "--", "true", code=125, says=says)


def test_a_protected_lock_works_below_an_unreadable_znode_or_a_chroot(scene):
    scene.zk.create("/hidden", acl=[make_acl("world", "anyone", create=True)])
    scene.run(PADDOCK, "lock", "/hidden/a/b", *PATIENT, "--writer=ip:127.0.0.0/8", "--", "true")
    scene.run(PADDOCK, "lock", "/c/d", "--server", f"{scene.address}/hidden", *PATIENT, *ONLY_ANN, "--", "true")
    assert scene.zk.exists("/hidden/c/d")
    scene.run(PADDOCK, "lock", "/c", "--server", f"{scene.address}/missing", *PATIENT, *ONLY_ANN, "--", "true", code=125, says="/missing")


def test_a_mistyped_writer_creates_nothing(scene):
    for writer, code, says in (
        ("ann", 2, "SCHEME:ID, such as"), ("sasl:", 2, "SCHEME:ID, such as"), ("world:anyone", 2, "specific identity"),
        ("auth::", 2, "specific identity"), ("sasl:ann,sasl:bob", 2, "repeat --writer"), ("x509:CN=a, x509:CN=b", 2, "repeat --writer"),
        ("sasl:ann:rw", 2, "omit the permissions"), ("x509:CN=ann:cdrwa", 2, "omit the permissions"), ("digest:ann:word", 2, "openssl"),
        ("sals:ann", 125, "spelling"), ("ip:127.0.0", 125, "spelling"), ("ip:192.0.2.1", 125, "whoami"),
    ):
        scene.run(PADDOCK, "lock", "/a", *PATIENT, "--writer", writer, "--", "true", code=code, says=says)
    assert not scene.zk.exists("/a")


def orphan(scene, *options):
    """Returns when the program has exited with 7, and has left a child that copies the command's input."""
    program = "exec 8<&0 9>left; flock 9; (while [ -e /proc/$$ ]; do sleep 0.05; done; echo alone; cat <&8) & exit 7"
    holder = scene.start(PADDOCK, "lock", "/lock", "--child-timeout=5m", *options, "--", "sh", "-c", program, stdin=subprocess.PIPE)
    scene.wait_text(holder.out, "alone")
    return holder


def test_children_finish_under_the_lock(scene):
    assert scene.run(PADDOCK, "lock", "/lock", *PATIENT, "--", "sh", "-c", "(sleep 0.2; echo late) &") == "late\n"
    holder = orphan(scene, *PATIENT)
    rival = (PADDOCK, "lock", "/lock", "--wait=0", "--conflict-exit-code=3", *PATIENT)
    scene.run(*rival, "--", "true", code=3, says="held by")
    scene.run(*rival, f"--server=127.0.0.1:{servers.free_port()}", "--", "true", code=75, says="cannot connect")
    holder.communicate(b"last", SECONDS)
    assert (holder.returncode, read(holder.out), read(holder.log)) == (7, "alone\nlast", "")


def test_children_end_with_a_signal_and_with_the_lease(scene):
    holder = orphan(scene, *PATIENT)
    # A shell's background jobs ignore this signal.
    holder.send_signal(signal.SIGINT)
    assert holder.wait(SECONDS) == 7 and "killed child processes" in read(holder.log)
    holder = orphan(scene)
    holder.send_signal(signal.SIGSTOP)
    with scene.zk.Lock("/lock"):
        assert not is_alive(scene.folder / "left")
    holder.send_signal(signal.SIGCONT)
    assert holder.wait(SECONDS) == 76


def test_an_interrupt_kills_the_command_so_that_a_shell_loop_ends(scene):
    holder = scene.start(PADDOCK, "lock", "/lock", *PATIENT, "--", "cat", stdin=subprocess.PIPE, bufsize=0)
    holder.stdin.write(b"held")
    scene.wait_text(holder.out, "held")
    scene.wait_text((waiter := hold(scene, "/lock")).log, "waiting for")
    for process in (waiter, holder):
        process.send_signal(signal.SIGINT)
        assert process.wait(SECONDS) == -signal.SIGINT
    scene.run(PADDOCK, "lock", "/lock", "--wait=0", *PATIENT, "--", "sh", "-c", "exit 130", code=130)


def changes(file):
    return [[(change["type"], change["path"]) for change in line["changes"]] for line in lines(file) if line["event"] == "changed"]


@pytest.mark.profiles
def test_watch_says_what_differs_after_a_gap(scene):
    link = scene.breakable_link()
    watch = scene.start(PADDOCK, "watch", "/shop", "--recursive", "--server", link.address)
    scene.wait_text(watch.out, "initial")
    with scene.zk.transaction() as multi:
        for path in ("/shop", "/shop/a", "/shop/b"):
            multi.create(path)
    assert wait_for(lambda: changes(watch.out), "a change") == [[("created", "/shop"), ("created", "/shop/a"), ("created", "/shop/b")]]
    link.tell("freeze")
    scene.put("/shop/a", "1")
    scene.put("/shop/a", b"\xff")
    scene.zk.delete("/shop/b")
    scene.wait_text(watch.out, "stale")
    link.tell("heal")
    scene.wait_text(watch.out, '"base64":"/w=="')
    assert changes(watch.out)[1:] == [[("deleted", "/shop/b"), ("changed", "/shop/a")]]


def test_watch_runs_one_program_at_a_time(scene):
    scene.put("/rate", "0")
    program = "mkdir running || touch overlaps; cat; until [ -e go ]; do sleep 0.1; done; rmdir running; exit 1"
    watch, once = scene.start(PADDOCK, "watch", "/rate", "--", "sh", "-c", program), scene.start(PADDOCK, "watch", "/rate", "--once")
    scene.wait_text(watch.out, "initial")
    wait_for(lambda: scene.put("/rate", "1") or once.poll() == 0, "the end of --once")
    assert len(lines(once.out)) == len(lines(watch.out)) == 1
    scene.put("/rate/child")
    (scene.folder / "go").touch()
    scene.wait_text(watch.out, '"children":["child"]')
    assert "failed" in read(watch.log) and not (scene.folder / "overlaps").exists()
    scene.wait_text(scene.start(PADDOCK, "watch", "/rate", "--timeout", "100ms", "--", "sleep", "300").log, "was killed")


def test_watch_once_succeeds_only_after_a_change(scene):
    def start(*options):
        return scene.start(PADDOCK, "watch", "/go", *PATIENT, *options)

    def is_handling_signals(process):
        return any(read(name) == "signals\n" for name in pathlib.Path(f"/proc/{process.pid}/task").glob("*/comm"))

    for options, sign, code in ((["--once"], signal.SIGINT, -2), (["--once"], signal.SIGTERM, -15), ([], signal.SIGTERM, 0)):
        watch = start(*options)
        wait_for(lambda watch=watch: is_handling_signals(watch), "the signal handler")
        watch.send_signal(sign)
        assert watch.wait(SECONDS) == code
    interrupted, once = start("--once", "--", "sh", "-c", "echo began; sleep 300"), start("--once")
    wait_for(lambda: scene.put("/go", "\x9b\u202e") or (once.poll() == 0 and read(interrupted.out)), "the end of --once")
    assert read(once.out).isascii() and lines(once.out)[0]["changes"][0]["data"] == "\x9b\u202e"
    interrupted.terminate()
    assert interrupted.wait(SECONDS) == -signal.SIGTERM


def test_watch_repeats_a_failed_run_until_the_program_has_every_change(scene):
    scene.put("/shop/a", "1")
    program = "if [ -e broken ]; then cat >>failed; exit 1; fi; cat"
    (scene.folder / "broken").touch()
    watch = scene.start(PADDOCK, "watch", "/shop", "--recursive", *PATIENT, "--", "sh", "-c", program)
    scene.wait_text(watch.log, "trying again")
    (scene.folder / "broken").unlink()
    scene.wait_text(watch.out, '"initial"}\n')
    (scene.folder / "broken").touch()
    scene.put("/shop/a", "2")
    scene.put("/shop/brief")
    scene.wait_text("failed", "/shop/brief")
    scene.zk.delete("/shop/brief")
    scene.wait_text("failed", "deleted")
    (scene.folder / "broken").unlink()
    scene.wait_text(watch.out, '"changed"}\n')
    changes = lines(watch.out)[1]["changes"]
    assert [(change["type"], change["path"]) for change in changes] == [("deleted", "/shop/brief"), ("changed", "/shop/a")]


def test_a_single_attempt_names_a_hung_server(scene):
    with socket.create_server((servers.HOST, 0)) as hung:
        address = f"{servers.HOST}:{hung.getsockname()[1]}"
        scene.run(PADDOCK, "lock", "/a", "--server", address, "--wait=0", "--", "true", code=75, says=f"{address} accepts connections")
