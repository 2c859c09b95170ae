"""`tools/long` repeats what a change can affect, and hides no failure. It runs in a small repository whose targets only log their names."""
import itertools
import os
import platform
import shutil
import subprocess
import sys

import pytest
from testkit import stage

FILES = {
    ".gitignore": "/target\n",
    "Cargo.toml": '[workspace.package]\nversion = "1.0.0"\n',
    "compat-tests/stages.toml": """
        long = ["sim", "agent", "unlisted"]
        release = ["sim SEEDS=2", "agent"]
        packaged = ["agent"]
        parallel = ["a", "b", "c", "d"]
        background = ["sim"]
        [affected-by]
        all = ["zab", ":!*tests.rs"]
        sim = ["zab/tests.rs"]
        agent = ["agent.rs"]
    """,
    "Makefile": """
PADDOCK = target/release/paddock
.PHONY: build
sim unlisted build build-disk-store: ; echo $@ >>target/ran
build-debug: ; exit $${BUILD_STATUS:-0}
a b c d: build ; sh compat-tests/parallel $@
agent: build ; sh compat-tests/agent
""",
    "compat-tests/agent": 'echo agent >>target/ran; echo "$PADDOCK $DISK_STORE $PLAIN $CI $QUICK"; eval "$THEN"\n',
    # Ends only once three targets have started, so it times out unless they run in parallel.
    "compat-tests/parallel": """
        echo "+$1" >>target/ran
        timeout 60 sh -c 'until [ "$(grep -c + target/ran)" -ge 3 ]; do sleep 0.05; done' || exit 1
        eval "$THEN"
        echo "-$1" >>target/ran
        [ "$1" != "$FAILING" ]
    """,
    "tools/build-portable": '#!/bin/sh\necho packaged >>target/ran; exit "${BUILD_STATUS:-0}"\n',
    "zab/leader.rs": "", "zab/tests.rs": "", "agent.rs": "", "target/ran": "",
}


class Repository:
    def __init__(self, root):
        self.root = root
        for name, text in FILES.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text)
        (root / "tools/build-portable").chmod(0o755)
        shutil.copy(stage.ROOT / "tools/long", root / "tools")
        self.git("init", "-q")
        self.first = self.commit("README.md")

    def git(self, *arguments):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.org", *arguments]
        return subprocess.check_output(command, cwd=self.root, env={"PATH": os.environ["PATH"]}, text=True).strip()

    def commit(self, name, old="", new="changed"):
        file = self.root / name
        file.touch()
        file.write_text(file.read_text().replace(old, new, 1))
        self.git("add", "--all")
        self.git("commit", "-qm", name)
        return self.git("rev-parse", "--short=8", "HEAD")

    def long(self, *arguments, code=0, **variables):
        """Returns what has run."""
        (self.root / "target/ran").write_text("")
        command = [sys.executable, "tools/long", *arguments]
        done = subprocess.run(command, cwd=self.root, env={"PATH": os.environ["PATH"]} | variables, capture_output=True, text=True)
        self.output = done.stdout + done.stderr
        assert done.returncode == code and "Traceback" not in self.output, self.output
        return (self.root / "target/ran").read_text().split()

    def row(self, target):
        """The result, commit, failures and retries."""
        result, commit, _, failures, retries, *_ = self.output.partition(f"\n{target} ")[2].split()
        return result, commit, int(failures), int(retries)


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_a_fix_repeats_only_the_targets_that_it_affects(repository):
    assert repository.long("--release") == ["sim", "build-disk-store", "agent"]
    repository.commit("chart.py")
    assert repository.long("--release") == []
    fix = repository.commit("agent.rs")
    assert repository.long("--release", "--status", code=1) == []
    assert repository.row("agent") == ("outdated", repository.first, 0, 0)
    assert repository.long("--release") == ["build-disk-store", "agent"]
    assert [repository.row("sim"), repository.row("agent")] == [("passed", repository.first, 0, 0), ("passed", fix, 0, 0)]
    for change in (["zab/tests.rs"], ["compat-tests/stages.toml", "SEEDS=2", "SEEDS=3"], ["Makefile", "echo", "env echo"]):
        repository.commit(*change)
        assert repository.long("--release") == ["sim"], change
    for change in (["zab/leader.rs"], ["Cargo.toml", "1.0.0", "1.1.0"]):
        repository.commit(*change)
        assert repository.long("--release") == ["sim", "build-disk-store", "agent"], change


def test_failures_and_retries_are_counted_and_their_logs_kept(repository, tmp_path):
    retry = f"echo 'test_a {stage.RETRY_PREFIX}too slow'"
    repository.long("agent", THEN=retry)
    repository.long("agent", "--again", THEN=f"{retry}; echo the cause; exit 1", code=1)
    assert repository.long("agent") == ["build", "agent"]
    assert repository.row("agent") == ("passed", repository.first, 1, 2)
    assert "the cause" in (tmp_path / "target/long/1.0.0/agent.2.log").read_text()


def test_the_release_check_uses_only_the_binaries_of_the_gate(repository, tmp_path):
    repository.long("agent")
    assert repository.long("--release", "agent", BUILD_STATUS="1", code=1) == ["build-disk-store"]
    repository.long("--release", "agent", PADDOCK="other", DISK_STORE="other", PLAIN="other", QUICK="true")
    target = tmp_path.resolve() / "target"
    expected = f"{target}/disk-store/paddock {target}/disk-store/paddock {target}/debug/paddock true \n"
    assert expected in (target / "long/1.0.0/release/agent.1.log").read_text()


def test_the_packaged_binaries_are_checked_again_after_any_change_of_the_code(repository, tmp_path):
    repository.long("--release")
    assert repository.long("--packaged", BUILD_STATUS="1", code=1) == ["packaged"]
    assert repository.long("--packaged", PADDOCK="other", PLAIN="other") == ["packaged", "agent"]
    packaged = tmp_path.resolve() / "target/portable" / platform.machine()
    assert f"{packaged}/paddock {packaged}/disk-store/paddock  true \n" in (tmp_path / "target/long/1.0.0/packaged/agent.1.log").read_text()
    repository.commit("README.md")
    assert repository.long("--packaged") == []
    repository.commit("chart.py")
    assert repository.long("--packaged") == ["packaged", "agent"]


def need_namespaces():
    stage.need("ip", "unshare")
    if os.geteuid() != 0:
        pytest.skip("network namespaces require root")


def test_three_targets_run_at_a_time_and_the_others_alone(repository):
    need_namespaces()
    ran = repository.long("unlisted", "sim", "a", "b", "c", "d", FAILING="b", code=1)
    assert ran[0] == "build" and ran[-1] == "unlisted"
    assert sorted(ran[1:-1]) == ["+a", "+b", "+c", "+d", "-a", "-b", "-c", "-d", "sim"], "nothing is built twice or retried"
    assert max(itertools.accumulate({"+": 1, "-": -1}.get(word[0], 0) for word in ran)) == 3
    assert [repository.row(name)[0] for name in "abcd"] == ["passed", "FAILED", "passed", "passed"]


def test_a_parallel_target_has_its_own_network_and_files_but_installs_outside(repository, tmp_path):
    need_namespaces()
    probe = tmp_path / "target/probe.py"
    probe.write_text(f"""if True:
        import pathlib, socket, subprocess, sys
        sys.path.insert(0, {str(stage.TESTS / "lib")!r})
        import deps, stage
        stage.DEPS = pathlib.Path("target")
        def network():
            return subprocess.check_output(["readlink", "/proc/self/ns/net"], text=True).strip()
        before = network()
        with deps.locked("probe"):
            installing = network()
        with socket.create_server(("127.0.0.1", 0)) as server:
            socket.create_connection(server.getsockname()).close()
        print("probe", before, installing, network(), stage.WORK.name)
    """)
    repository.long("a", "b", "c", THEN=f"{sys.executable} {probe} || exit")
    outer = os.readlink("/proc/self/ns/net")
    seen = {outer}
    for name in "abc":
        before, *rest = (tmp_path / f"target/long/1.0.0/{name}.1.log").read_text().rpartition("probe ")[2].split()
        assert before not in seen and rest == [outer, before, f"for-{name}"]
        seen.add(before)


def test_uncommitted_changes_count(repository, tmp_path):
    repository.long()
    (tmp_path / "README.md").write_text("documentation")
    assert repository.long() == []
    (tmp_path / "new.py").touch()
    assert repository.long() == ["unlisted"]
    assert repository.row("unlisted") == ("passed", f"{repository.first}+", 0, 0)
    assert repository.long("--release", code=2) == []
    repository.long("agent", "--again", THEN="echo edited >agent.rs", code=1)
    repository.git("checkout", "agent.rs")
    assert repository.long("agent") == ["build", "agent"]


def test_a_mistyped_target_or_path_is_refused_before_anything_runs(repository):
    assert repository.long("sim", "agnet", code=1) == []
    repository.commit("compat-tests/stages.toml", "agent.rs", "agnet.rs")
    assert repository.long(code=1) == []
    assert "No file matches agnet.rs" in repository.output


@pytest.mark.parametrize("option", ["--release", "--packaged"])
def test_the_targets_and_paths_of_the_release_checks_exist(option):
    done = subprocess.run([stage.ROOT / "tools/long", option, "--status"], capture_output=True, text=True)
    assert "\nkills " in done.stdout, done.stderr
