"""What agents report about a role's holder while credentials change, files cannot be rendered, or commits are slow."""
import http.client
import json
import re
import signal
import subprocess
import time
import tomllib

import pytest
from testkit import servers, stage

from .scene import PADDOCK, SECONDS, blocks, end, read, wait_for

AUTH = 'auth_file = "agent.auth"\n'
PATIENT_AGENT = 'session_timeout = "12s"\n'
HOOKS = """[role.db.hooks]
promote = "echo promote >>$PADDOCK_NAME.hooks"
demote = "echo demote >>$PADDOCK_NAME.hooks || true"
fence = "echo demote >>$PADDOCK_NAME.hooks || true"
"""


def get(scene, host, path):
    connection = http.client.HTTPConnection(tomllib.loads(read(scene.folder / f"{host}.toml"))["listen"], timeout=SECONDS)
    try:
        connection.request("GET", path)
        return connection.getresponse().read().decode()
    except OSError:
        return ""
    finally:
        connection.close()


def wait_answer(scene, host, path, text='"ok":true'):
    wait_for(lambda: text in get(scene, host, path), f"{text} from {path} on {host}")


def command(scene, host, *words, **expected):
    return scene.run(PADDOCK, "agent", *words, "--config", f"{host}.toml", **expected)


def holder(scene):
    return json.loads(command(scene, "db1", "status", "--json"))["roles"]["db"]["holder"]


def start_pair(scene, config):
    """Returns the holder db1 and the standby db2."""
    first = scene.agent("db1", config)
    wait_answer(scene, "db1", "/role/db")
    second = scene.agent("db2", config)
    wait_answer(scene, "db2", "/role/db/readable")
    wait_for(lambda: scene.zk.exists("/paddock/hosts/db2"), "the standby's znode")
    return first, second


def test_credentials_are_rotated_as_the_manual_says(scene):
    auth = scene.folder / "agent.auth"
    auth.write_text("digest:agent:old")
    agents = start_pair(scene, AUTH + PATIENT_AGENT + HOOKS)
    auth.write_text("digest:agent:unknown")
    for name, agent in zip(("db1", "db2"), agents, strict=True):
        command(scene, name, "check", code=2, says="add the new ones to the ACLs")
        agent.send_signal(signal.SIGHUP)
        scene.wait_text(agent.log, "the old configuration stays in effect")
    auth.write_text("digest:agent:old")
    script = next(block for block in blocks("docs/agent/reference.md", "sh") if "setAcl" in block)
    before, after = script.split("systemctl reload paddock-agent")
    scene.run("sh", "-ec", before)
    for agent in agents:
        agent.send_signal(signal.SIGHUP)
        wait_for(lambda agent=agent: re.search("reloading.*resumed", read(agent.log), re.DOTALL), "the reload")
    wait_for(lambda: "problem" not in command(scene, "db1", "status"), "a status without problems")
    scene.run("sh", "-ec", after)
    assert "warning" not in command(scene, "db1", "check")
    assert read(scene.folder / "db1.hooks") == "demote\npromote\n"
    assert "db2 holds role db in term 2" in command(scene, "db1", "switch", "db")
    auth.write_text("digest:agent:old")
    command(scene, "db1", "check", code=2, says="NO_AUTH")


def test_check_tries_writes_without_making_any(scene):
    scene.configure("db1", HOOKS)
    assert command(scene, "db1", "check").strip() == "db1.toml is valid"
    scene.configure("db1", 'writers = ["ip:192.0.2.1"]\n' + HOOKS)
    command(scene, "db1", "check", code=2, says="NO_AUTH")
    assert scene.zk.get_children("/") == ["zookeeper"]


def test_a_host_that_only_reads_can_still_reload(scene):
    scene.run(PADDOCK, "cli", "create", "/paddock", "", "world:anyone:r")
    agent = scene.agent("web", "")
    scene.wait_text(agent.log, "NO_AUTH")
    assert "warning: cannot create" in command(scene, "web", "check")
    agent.send_signal(signal.SIGHUP)
    scene.wait_text(agent.log, "reloading")


@pytest.mark.slow
def test_a_restart_with_a_wrong_password_leaves_no_outdated_znodes(scene):
    (scene.folder / "agent.auth").write_text("digest:agent:old")
    agents = start_pair(scene, AUTH + HOOKS)
    (scene.folder / "agent.auth").write_text("digest:agent:unknown")
    for name, agent in zip(("db1", "db2"), agents, strict=True):
        agent.send_signal(signal.SIGUSR2)
        agent.wait(SECONDS)
        scene.wait_text(scene.agent(name, AUTH + HOOKS).log, "resumed")
    wait_for(lambda: not scene.zk.get_children("/paddock/roles/db/candidates"), "the end of both sessions")
    assert holder(scene) is None and read(scene.folder / "db1.hooks").endswith("demote\n")
    wait_answer(scene, "db2", "/metrics", 'role_held{role="db"} 0')


def test_a_holder_is_reported_only_while_it_renews_its_lease(scene):
    agent = scene.agent("db1", 'session_timeout = "3s"\n' + HOOKS)
    scene.agent("web", "")
    wait_answer(scene, "web", "/role/db")
    record = wait_for(lambda: (data := scene.zk.get("/paddock/roles/db/term")[0]) and b'"active":true' in data and data, "an active term")
    end(agent)
    # This session stands for an agent that stays connected, but cannot write.
    scene.put("/paddock/roles/db/term", record)
    scene.zk.create("/paddock/roles/db/holder", record, ephemeral=True)
    (scene.folder / "held.j2").write_text("{{ 'held' if held('db') else 'free' }}")
    scene.start(PADDOCK, "render", "held.j2", "--watch", "--to", "file")
    for _ in range(2):
        wait_for(lambda: scene.put("/paddock/roles/db/term", record) or read(scene.folder / "file") == "held", "a rendered holder")
        wait_for(lambda: scene.put("/paddock/roles/db/term", record) or '"ok":true' in get(scene, "web", "/role/db"), "an active holder")
        wait_answer(scene, "web", "/role/db", "no active holder")
        scene.wait_text("file", "free")
    assert scene.run(PADDOCK, "render", "held.j2", "--session-timeout", "30s") == "free"
    assert holder(scene) is None and 'role_held{role="db"} 0' in get(scene, "web", "/metrics")


@pytest.mark.parametrize("bad", ["{", pytest.param("13", marks=pytest.mark.slow)], ids=["invalid", "rejected"])
def test_a_host_stops_serving_only_if_its_file_is_stuck_with_a_former_holder(scene, bad):
    config = """[serve.web]\nneeds = ["db"]\n[[render]]\ntemplate = "{{ get('/rate') }} {{ role('db').name }}"\nto = "file"\n"""
    config += """interval = "100ms"\ncheck = '! grep -q 13 "$PADDOCK_FILE"'\n"""
    scene.put("/rate", "1")
    start_pair(scene, HOOKS)
    web = scene.agent("web", config)
    scene.wait_text("file", "1 db1")
    scene.put("/rate", bad)
    wait_answer(scene, "web", "/state", "render ")
    wait_answer(scene, "web", "/serve/web")
    command(scene, "db1", "switch", "db")
    wait_answer(scene, "web", "/serve/web", "names a former holder")
    end(web)
    scene.agent("web", config)
    wait_answer(scene, "web", "/serve/web", "names a former holder")
    scene.put("/rate", "2")
    scene.wait_text("file", "2 db2")
    wait_answer(scene, "web", "/serve/web")


@pytest.mark.long
def test_roles_and_locks_survive_slow_commits(scene):
    """A commit takes up to a fifth of the session timeout, and each health check changes the hosts' reports."""
    stage.need("cc")
    library = scene.folder / "slow.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-DDELAY_MS=600", "-o", library, stage.TESTS / "products/slow_fsync.c"], check=True)
    settings = {"tickTime": "2000", "forceSync": "yes"}
    scene.server = servers.Server(scene.kind, scene.folder / "server", settings)
    scene.server.prefix = ["env", f"LD_PRELOAD={library}"]
    scene.enter_context(scene.server)
    start_pair(scene, HOOKS + 'position = "echo $(date +%s) 0"\nfollow = "true"\nrejoin = "true"\n[role.other]\naddress = "127.0.0.1:1"\n')
    wait_answer(scene, "db1", "/role/other")
    hooks = read(scene.folder / "db1.hooks")
    job = scene.start(PADDOCK, "lock", "/lock", "--wait=0", "--", "sleep", "15")
    while job.poll() is None:
        assert '"ok":true' in get(scene, "db1", "/role/db/writable") and '"ok":true' in get(scene, "db2", "/role/db")
        time.sleep(0.2)
    assert (job.returncode, read(scene.folder / "db1.hooks")) == (0, hooks)


def test_check_names_the_delay_of_a_role_without_fence(scene):
    scene.configure("db1", HOOKS.partition("fence")[0])
    assert "without a fence hook, a failover waits 30 s" in command(scene, "db1", "check")
