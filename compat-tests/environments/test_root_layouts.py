"""Ordinary jobs that root's protection must allow, each beside the harm that it resembles."""
import contextlib
import ctypes
import os
import re
import shutil
import signal
import socket
import subprocess

import pytest
from testkit import servers, stage, wait_for

from .installation import SCRIPTS, Installation
from .test_root import CONFIG, SECRET, USER, give, owners, public, serve, state, succeed, used_site, vault

__all__ = ["public", "vault"]
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="the commands must run as root")
RESTORE = f"restore ../backups {CONFIG}"
INITIALIZE = "initialize zoo.cfg --myid 1 --force"
TRUST = "PADDOCK_TRUST_CONFIG=true"
# Runs a command under a filter that kills it if it changes its user or groups, like systemd's SystemCallFilter=~@privileged.
FILTER = """
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#define KILL(call) BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_##call, 0, 1), BPF_STMT(BPF_RET, SECCOMP_RET_KILL_PROCESS)
int main(int count, char **words) {
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), KILL(setuid), KILL(setresuid), KILL(setgroups), KILL(capset),
                                  KILL(fchown), KILL(fchownat), BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
    struct sock_fprog program = {sizeof rules / sizeof *rules, rules};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) || execv(words[1], words + 1);
}
"""


def configure(site, *lines):
    with site.config.open("a") as file:
        print(*lines, sep="\n", file=file)


@contextlib.contextmanager
def started(site):
    done = site.script("start")
    assert done.returncode == 0, done
    pid = next(site.folder.rglob("*.pid")).read_text()
    try:
        wait_for(site.serves, "the start")
        yield pid
    finally:
        if site.serves():
            os.kill(int(pid), 9)


@contextlib.contextmanager
def hung(folder):
    """Covers the directory with a file system that never answers."""
    if not os.access("/dev/fuse", os.W_OK):
        raise stage.Missing("/dev/fuse")
    libc = ctypes.CDLL(None)
    with open("/dev/fuse", "r+b", buffering=0) as device:
        options = f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0,allow_other"
        assert libc.mount(b"hung", bytes(folder), b"fuse", 0, options.encode()) == 0
        try:
            yield
        finally:
            libc.umount2(bytes(folder), 2)


@pytest.mark.parametrize("line", [RESTORE, INITIALIZE], ids=["restore", "initialize"])
def test_root_writes_a_new_disk_and_keeps_it(public, line):
    site = used_site(public / "site")
    (public / "mount/lost+found").mkdir(parents=True)
    (public / "log").mkdir()
    give(site.conf, public / "log")
    for data in (public / "missing/data", public / "mount"):
        configure(site, f"dataDir={data}", f"dataLogDir={public}/log")
        said = succeed(site, line)
        assert f"{data} belongs to root" in said and "log belongs" not in said, said
        assert (data / "version-2").is_dir() and (data.stat().st_uid, owners(data), owners(public / "log")) == (0, {0}, {USER})


@pytest.mark.parametrize("line", [RESTORE, INITIALIZE], ids=["restore", "initialize"])
def test_a_new_disk_gives_no_access_to_roots_other_directories(public, vault, line):
    site = used_site(public / "site")
    used = shutil.copytree(site.folder / "data", public / "used")
    (vault / "empty").mkdir()
    give(site.conf)
    before = state(used), state(vault)
    for data, log in [(used, used), (public / "new", used), (vault / "empty", used), (vault / "new", vault / "new"),
                      (public / "missing/../vault/new", public / "missing/../vault/new")]:
        configure(site, f"dataDir={data}", f"dataLogDir={log}")
        done = site.paddock(*line.split())
        assert done.returncode == 1 and (state(used), state(vault)) == before, done
        assert TRUST in done.stderr and not re.search(rf"chown|correct the owner|own ({public}|{vault})\.", done.stderr), done


def test_a_piped_configuration_restores_as_the_owner(public):
    site = used_site(public / "site")
    shutil.rmtree(site.folder / "data/version-2")
    give(site.folder / "data")
    done = site.run("sh", "-c", 'cat zoo.cfg | "$0" restore ../backups --config /dev/stdin', stage.paddock_binary())
    assert done.returncode == 0 and owners(site.folder / "data") == {USER}, done


def test_root_trusts_only_a_user_who_controls_the_program(public):
    site = used_site(public / "site")
    (site.conf / "java.env").write_text('echo "user $(id -u)"\n')
    (site.folder / "data").chmod(0o700)
    site.config.chmod(0o664)
    give(site.conf)
    folder = shutil.copytree(SCRIPTS, public / "bin")
    folder.chmod(0o1777)
    binary = [shutil.copy(stage.plain_binary(), folder / "program"), "purge", "zoo.cfg", "-n", "3"]
    script = [folder / "zkCleanup.sh", "--config", site.conf, "-n", "3"]

    def trusts(command):
        done = site.run(*command)
        assert (done.returncode == 0) == ("user 0" in done.stdout + done.stderr), done
        return done.returncode == 0

    assert not trusts(binary) and not trusts(script)
    give(script[0])
    assert trusts(script) and not trusts(binary)
    os.chown(folder, USER + 1, 0)
    assert not trusts(binary)
    os.chown(folder, USER, 0)
    assert trusts(binary)


@pytest.mark.parametrize("line", [RESTORE, INITIALIZE], ids=["restore", "initialize"])
def test_a_new_directory_in_a_trusted_users_installation_belongs_to_that_user(public, line):
    site = used_site(public / "site")
    (public / "home").mkdir()
    program = shutil.copy(stage.plain_binary(), public / "home/program")
    configure(site, f"dataDir={public}/home/data")
    give(site.conf, public / "home")
    done = site.run(program, *line.split())
    assert done.returncode == 0 and owners(public / "home/data") == {USER}, done


def test_a_file_is_replaced_through_a_link_into_the_users_directory(public, vault):
    site = Installation(public / "site")
    serve(site)
    (site.conf / "shared").mkdir()
    for name, target in (("own", "shared/file"), ("roots", vault / "file")):
        (site.conf / name).symlink_to(target)
    give(site.conf)
    (vault / "file").write_text(SECRET)
    for text in ("first", "second"):
        (site.conf / "template").write_text(text)
        succeed(site, f"render {CONFIG} template --to own")
        assert (site.conf / "shared/file").read_text().strip() == text
    succeed(site, f"cli {CONFIG} export --force / own")
    assert site.paddock(*f"render {CONFIG} template --to roots".split()).returncode == 5
    assert (vault / "file").read_text() == SECRET and (site.conf / "own").is_symlink()


def test_roots_password_file_serves_only_the_setting_that_root_chose(public, vault):
    secret = vault / "password"
    secret.write_text(SECRET)
    site = Installation(public / "site", files={"java.env": f"export PADDOCK_SASL_USER=pear PADDOCK_SASL_PASSWORD_FILE={secret}\n"})
    serve(site)
    give(site.conf)
    said = site.paddock("cli", *CONFIG.split(), "ls", "/", PADDOCK_TLS_PASSWORD_FILE=str(secret), JVMFLAGS=f"-Da={secret}").stderr
    assert f"for user {USER}" in said, said
    secret.write_text("ripe")
    succeed(site, f"cli {CONFIG} --sasl-password-file {secret} ls /")
    succeed(site, f"cli {CONFIG} ls /", PADDOCK_SASL_PASSWORD_FILE=str(secret))


def test_a_refused_configuration_fails_with_a_command_that_works(public):
    site = Installation(public / "site")
    other = site.conf.rename(site.folder / "it's $(other)")
    site.conf.mkdir()
    (other / "zoo.cfg").write_text(re.sub("java.security.*|authProvider.*", "", (other / "zoo.cfg").read_text()))
    (site.conf / "zookeeper-env.sh").write_text(f'ZOOCFGDIR="{site.folder}/it\'s \\$(other)"\n')
    give(site.conf)
    with started(site):
        for script, *words in map(str.split, ("zkCleanup.sh -n 3", "zkServer-initialize.sh", "zkServer.sh status", "zkServer.sh stop")):
            done = site.run(SCRIPTS / script, "--config", site.conf, *words)
            assert done.returncode == 1 and "run this as root" in done.stderr, done
        pasted = site.run("sh", "-c", done.stderr.splitlines()[-1])
        assert pasted.returncode == 0 and not site.serves(), pasted


def test_a_configuration_beside_the_file_is_followed_through_a_link(public):
    site = Installation(public / "site", files={"java.env": f"ZOOCFG={public}/link/other.cfg\nZOOPIDFILE=$HOME/zk.pid\n"})
    site.variables["HOME"] = str(site.folder)
    site.config.rename(site.conf / "other.cfg")
    (public / "link").symlink_to(site.conf)
    give(site.conf)
    with started(site):
        assert site.script("status").returncode == 0
        assert site.script("stop").returncode == 0 and not site.serves()


def test_a_setting_that_needs_roots_variable_fails(public):
    site = Installation(public / "site", files={"java.env": 'JVMFLAGS="-Xmx$HEAP -Dzookeeper.snapCount=${COUNT:-5}"\n'})
    give(site.conf)
    assert site.paddock("config", site.config, "snapCount", HEAP="1g").stdout == "5\n"
    done = site.paddock("config", site.config, "snapCount", COUNT="777")
    assert (done.returncode, done.stdout) == (1, "") and "variable COUNT" in done.stderr and TRUST in done.stderr, done
    assert site.paddock("config", site.config, "snapCount", COUNT="777", PADDOCK_TRUST_CONFIG="true").stdout == "777\n"
    assert site.script("stop", COUNT="777").returncode == 0


def test_stop_reports_a_server_that_it_cannot_stop(public):
    site = Installation(public / "site")
    with started(site) as pid:
        assert "process" not in Installation(public / "other").script("stop").stderr.lower()
        (public / "stale").write_text("1")
        for name in ("missing", "stale"):
            done = site.script("stop", ZOOPIDFILE=str(public / name))
            assert done.returncode == 1 and f"kill {pid}" in done.stderr, done
        assert site.script("stop").returncode == 0
    server = serve(site)
    done = site.script("stop")
    assert (done.returncode, server.poll()) == (0, None) and f"Warning: process {server.pid}" in done.stderr, done


def test_the_users_file_supplies_store_keys_but_no_endpoint(public):
    with socket.create_server((servers.HOST, 0)) as store:
        store.settimeout(60)
        url = f"http://{servers.HOST}:{store.getsockname()[1]}"
        keys = f"export AWS_ACCESS_KEY_ID=users-key AWS_SECRET_ACCESS_KEY=secret AWS_ENDPOINT_URL={url}\n"
        site = Installation(public / "site", {"AWS_EC2_METADATA_DISABLED": "true"}, {"java.env": keys})
        give(site.folder)
        command = [stage.paddock_binary(), "restore", "s3://bucket/archive", *CONFIG.split()]
        done = site.run(*command)
        assert done.returncode != 0 and "sets AWS_ENDPOINT_URL" in done.stderr, done
        with subprocess.Popen(command, cwd=site.conf, env=site.variables | {"AWS_ENDPOINT_URL": url}) as restore:
            try:
                with store.accept()[0] as link, link.makefile("rb") as request:
                    assert b"Credential=users-key/" in b"".join(iter(request.readline, b"\r\n"))
            finally:
                restore.kill()


def test_a_system_call_filter_does_not_kill_a_command(public):
    stage.need("cc")
    subprocess.run(["cc", "-xc", "-o", public / "filter", "-"], input=FILTER, text=True, check=True)
    site = used_site(public / "site")
    give(site.folder / "data")
    command = [public / "filter", stage.paddock_binary(), "backup", *CONFIG.split(), "../backups"]
    done = site.run(*command)
    assert done.returncode == 0 and "system call filter" in done.stderr, done
    give(site.conf)
    done = site.run(*command)
    assert done.returncode == 1 and TRUST in done.stderr, done
    assert site.run(*command, PADDOCK_TRUST_CONFIG="true").returncode == 0


@pytest.mark.slow
def test_a_hung_disk_blocks_no_other_command(public):
    site = used_site(public / "site")
    server = serve(site)
    give(site.conf)
    member = site.conf / "member.cfg"
    member.write_text(site.config.read_text() + "initLimit=5\nsyncLimit=5\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n")
    (public / "healthy").mkdir()
    # A path lookup that waits behind one of the server's cannot be interrupted, so the kernel would not let the command exit.
    server.send_signal(signal.SIGSTOP)
    with hung(site.folder / "data"):
        for file in (site.config, member):
            assert "disk-stalled" in site.paddock("status", file).stdout
        assert "does not respond" in site.paddock("sessions", *CONFIG.split()).stderr
        assert f"process {server.pid}" in succeed(site, f"restore ../backups --data-dir {public}/healthy")
