"""Health checks of services, site failover, and rendered files that must not outlive the lease, with real agents."""
import http.client
import json
import signal
import subprocess
import time
import tomllib

import pytest
from testkit import released_debug, servers

from .scene import PADDOCK, SECONDS, Link, end, read, wait_for
from .test_dns import table, wait_answer
from .test_holders import command, get

WEB = '[serve.web]\nneeds = ["db"]\nsame_site = true\n'
CHECK = """check = 'test ! -e $PADDOCK_NAME.broken'\ncheck_interval = "200ms"\n"""
ROLE = '[role.db]\nsite_failover_delay = "3s"\n[role.db.hooks]\npromote = "true"\ndemote = "true"\n'
RENDERS = """
[[render]]
template = "serve {{ text('/a') }}"
fallback = "{{ text('/sorry') }}"
to = "site.conf"
reload = "cat site.conf >>reloads; echo >>reloads"
interval = "1h"
[[render]]
template = "on"
to = "flag"
stale = "remove"
"""


def code(scene, host, path="/serve/web", method="GET"):
    connection = http.client.HTTPConnection(tomllib.loads(read(scene.folder / f"{host}.toml"))["listen"], timeout=SECONDS)
    try:
        connection.request(method, path)
        return connection.getresponse().status
    except OSError:
        return None
    finally:
        connection.close()


def wait_code(scene, host, expected, path="/serve/web"):
    wait_for(lambda: code(scene, host, path) == expected, f"{expected} from {path} on {host}")


def wait_status(scene, host, text):
    wait_for(lambda: text in " ".join(command(scene, host, "status").split()), f"{text!r} in the status")


def test_a_failing_host_leaves_service_unless_all_hosts_fail(scene):
    port = servers.free_port()
    scene.agent("ns", table(port) + 'apex = "web"\nnameservers = ["ns.ha.example.org", "ns2.b.ha.example.org"]\n')
    agents = [scene.agent(f"web{number}", f'addresses = ["127.0.0.2{number}"]\n[serve.web]\n{CHECK}') for number in (1, 2)]

    def expect(*records):
        for name in ("web", "ha.example.org."):
            wait_answer(port, name, "A", list(records))

    expect("127.0.0.21", "127.0.0.22")
    assert [code(scene, "web1", method=method) for method in ("OPTIONS", "HEAD", "POST")] == [200, 200, 405]
    (scene.folder / "web1.broken").touch()
    expect("127.0.0.22")
    assert code(scene, "web1") == 503
    command(scene, "web1", "may-serve", "web")
    wait_status(scene, "ns", "serve web on: web2 off: web1 failing: web1")
    for name, value in (("may_serve", 1), ("serving", 0), ("service_healthy", 0), ("service_available", 1)):
        assert f'paddock_agent_{name}{{name="web"}} {value}\n' in get(scene, "web1", "/metrics")
    (scene.folder / "web2.broken").touch()
    expect("127.0.0.21", "127.0.0.22")
    assert code(scene, "web1") == code(scene, "web2") == 200
    wait_status(scene, "ns", "problem with service web: every permitted host fails its check")
    wait_status(scene, "ns", "problem on web2: check of web: failed (exit status: 1)")
    assert 'paddock_agent_service_available{name="web"} 0\n' in get(scene, "ns", "/metrics")
    (scene.folder / "web1.broken").unlink()
    expect("127.0.0.21")
    for agent in agents:
        end(agent)
    expect("NOERROR")
    wait_status(scene, "ns", "problem with service web: no host is serving")
    assert 'paddock_agent_service_available{name="web"} 0\n' in get(scene, "ns", "/metrics")
    for name in ("ns2.b", "b"):
        wait_answer(port, name, "A", ["NOERROR"])
    command(scene, "ns", "forget", "web")
    wait_answer(port, "web", "A", ["NXDOMAIN"])
    command(scene, "ns", "forget", "web", code=1, says="there is no service web")


@pytest.mark.parametrize(("text", "error"), [
    ("[serve.web]\ncheck_fall = 2", "serve.web.check_fall: requires the key check"),
    ('[serve.web]\ncheck = ""', "serve.web.check: expected a command"),
    ('[serve.web]\ncheck = "true"\ncheck_rise = 0', "serve.web.check_rise: must be at least 1"),
    ('[serve.web]\ncheck = "true"\ncheck_interval = "0s"', "serve.web.check_interval: must be at least 100ms"),
    ('[role.db]\nsite_failover_delay = "0s"', "role.db.site_failover_delay: must be more than 0"),
    ('[dns]\nzone = "example.org"\napex = "a b"', "dns.apex: not a name"),
])
def test_a_bad_key_is_explained(scene, text, error):
    scene.configure("web", text, "127.0.0.1:1")
    command(scene, "web", "check", code=2, says=error)


@pytest.mark.long
def test_a_hung_check_fails_and_a_reload_keeps_each_verdict(scene):
    config = """[serve.web]\ncheck = '[ ! -e $PADDOCK_NAME.hangs ] || sleep 300'\ncheck_timeout = "1s"\n"""
    agents = [scene.agent(name, config) for name in ("web1", "web2", "web3")]
    wait_status(scene, "web1", "serve web on: web1 web2 web3 hosts")
    (scene.folder / "web1.hangs").touch()
    wait_status(scene, "web1", "check of web: did not finish within 1s")
    wait_code(scene, "web1", 503)
    (scene.folder / "web2.hangs").touch()
    for agent in agents[:2]:
        agent.send_signal(signal.SIGHUP)
        scene.wait_text(agent.log, "resumed")
    wait_code(scene, "web2", 200)
    assert code(scene, "web1") == 503


def start_sites(scene):
    """Returns the web agent of the master's site, a."""
    scene.agent("dba", 'site = "a"\n' + ROLE)
    wait_code(scene, "dba", 200, "/role/db/writable")
    scene.agent("dbb", 'site = "b"\n' + ROLE)
    scene.agent("webb", 'site = "b"\n' + WEB + CHECK)
    web = scene.agent("weba", 'site = "a"\n' + WEB + CHECK)
    wait_status(scene, "dba", "serve web on: weba off: webb hosts dba dbb")
    wait_for(lambda: all(scene.zk.exists(f"/paddock/services/web/db/{site}") for site in "ab"), "the record of both sites")
    return web


@pytest.mark.long
def test_the_master_follows_healthy_hosts_but_not_against_an_operator(scene):
    web = start_sites(scene)
    end(web)
    wait_code(scene, "webb", 200)
    wait_status(scene, "dba", "site a has no healthy host")
    command(scene, "dba", "switch", "db")
    wait_status(scene, "dba", "because an operator switched it")
    scene.agent("weba", 'site = "a"\n' + WEB + CHECK)
    wait_for(lambda: not json.loads(scene.zk.get("/paddock/roles/db/term")[0])["placement"]["pinned"], "the end of the pin")
    (scene.folder / "weba.broken").touch()
    wait_code(scene, "dbb", 200, "/role/db/writable")
    assert json.loads(command(scene, "dba", "status", "--json"))["roles"]["db"]["term"]["term"] == 4


@pytest.mark.long
def test_a_role_follows_another_that_the_service_needs(scene):
    roles = ROLE + ROLE.replace("role.db", "role.cache") + "check = 'test ! -e $PADDOCK_NAME.broken'\n"
    for site in "ab":
        scene.agent(f"db{site}", f'site = "{site}"\n' + roles)
        scene.agent(f"web{site}", f'site = "{site}"\n' + WEB.replace('"db"', '"db", "cache"'))
        wait_code(scene, "weba", 200)
    (scene.folder / "dba.broken").touch()
    wait_code(scene, "webb", 200)


def reloading(host, file, template):
    reload = f"echo >>{host}.{file}.runs; test ! -e {host}.{file}.typo"
    return f"""[[render]]\ntemplate = "{template}"\nto = "{host}.{file}"\nreload = "{reload}"\n"""


def start_reloading(scene, host, binary=PADDOCK):
    renders = reloading(host, "site", "{{ role('db').name }} {{ text('/a') }}") + reloading(host, "other", "{{ text('/a') }}")
    agent = scene.start(binary, "agent", "--config", scene.configure(host, '[serve.web]\nneeds = ["db"]\n' + CHECK + renders))
    scene.wait_text(f"{host}.site", "db1")
    wait_code(scene, host, 200)
    return agent


def break_reloads(scene, *files):
    for file in files:
        (scene.folder / f"{file}.typo").touch()
    scene.put("/a", " ".join(files))


# The time limit includes the build of the release.
@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(("first", "second"), [("old", "new"), ("new", "old")])
def test_a_released_agent_and_this_one_tell_each_other_of_a_failing_reload(scene, first, second):
    binary = released_debug.program()
    scene.put("/a", "0")
    scene.agent("db1", ROLE)
    start_reloading(scene, "old", binary)
    start_reloading(scene, "new")
    break_reloads(scene, f"{first}.site")
    wait_code(scene, first, 503)
    break_reloads(scene, f"{second}.site")
    wait_status(scene, "db1", "serve web on: new old hosts")


def test_a_host_whose_reload_fails_leaves_service_unless_no_other_can_serve(scene):
    scene.put("/a", "0")
    scene.agent("db1", ROLE)
    web1 = start_reloading(scene, "web1")
    start_reloading(scene, "web2")
    break_reloads(scene, "web1.site", "web2.other")
    wait_status(scene, "db1", "serve web on: web2 off: web1 hosts")
    body = json.loads(get(scene, "web1", "/serve/web"))
    assert body["permitted"] and body["healthy"] and "web1.site keeps failing" in body["reason"]
    command(scene, "web1", "may-serve", "web")
    web1.send_signal(signal.SIGHUP)
    scene.wait_text(web1.log, "resumed")
    wait_code(scene, "web1", 503)
    (scene.folder / "web2.broken").touch()
    wait_status(scene, "db1", "serve web on: web1 off: web2 failing: web2")
    (scene.folder / "web2.broken").unlink()
    wait_status(scene, "db1", "serve web on: web2 off: web1 hosts")
    break_reloads(scene, "web2.site")
    wait_status(scene, "db1", "serve web on: web1 web2 hosts")
    (scene.folder / "web1.site.typo").unlink()
    scene.put("/a", "1")
    wait_status(scene, "db1", "serve web on: web1 off: web2 hosts")


@pytest.mark.slow
def test_a_host_with_an_outdated_file_leaves_service_unless_most_hosts_have_one(scene):
    scene.put("/a", "0")
    scene.agent("db1", ROLE)
    web1 = start_reloading(scene, "web1")
    start_reloading(scene, "web2")
    break_reloads(scene, "web1.other")
    wait_status(scene, "db1", "serve web on: web2 off: web1 hosts")
    assert "web1.other is outdated" in get(scene, "web1", "/serve/web")
    command(scene, "web1", "may-serve", "web")
    web1.send_signal(signal.SIGHUP)
    scene.wait_text(web1.log, "resumed")
    wait_for(lambda: "web1.other is outdated" in get(scene, "web1", "/serve/web"), "the same answer")
    scene.zk.delete("/a")
    wait_status(scene, "db1", "serve web on: web1 web2 hosts")
    (scene.folder / "web1.other.typo").unlink()
    scene.put("/a", "1")
    wait_for(lambda: json.loads(scene.zk.get("/paddock/hosts/web1")[0])["services"]["web"]["current"], "a current host")


def test_a_slow_reload_takes_a_host_out_of_service_only_if_a_role_has_moved(scene):
    scene.put("/a", "0")
    scene.agent("db1", ROLE)
    render = """[[render]]\ntemplate = "{{ role('db').name }} {{ text('/a') }}"\nto = "file"\ntimeout = "1h"
        reload = "if grep -q slow file; then sleep 11; echo late >reloads; sleep 3600; fi"\n"""
    scene.agent("web1", '[serve.web]\nneeds = ["db"]\n' + render)
    scene.wait_text("file", "db1 0")
    start_reloading(scene, "web2")
    scene.agent("db2", ROLE)
    scene.put("/a", "slow")
    scene.wait_text("reloads", "late")
    assert code(scene, "web1") == 200
    command(scene, "db2", "switch", "db")
    wait_for(lambda: "file is outdated" in get(scene, "web1", "/serve/web"), "the host to leave service")


@pytest.mark.slow
def test_a_reload_that_keeps_a_host_out_of_service_is_retried_often(scene):
    """With pauses that double, ten attempts would take four minutes."""
    scene.put("/a", "0")
    scene.agent("db1", ROLE)
    start_reloading(scene, "web1")
    start_reloading(scene, "web2")
    (scene.folder / "web1.site.runs").unlink()
    break_reloads(scene, "web1.site")
    wait_for(lambda: read(scene.folder / "web1.site.runs").count("\n") >= 10, "ten attempts")
    (scene.folder / "web1.site.typo").unlink()
    wait_status(scene, "db1", "serve web on: web1 web2 hosts")


def test_a_stop_fails_the_health_check_before_it_applies_stale(scene):
    agent = start_renderer(scene, config="[serve.web]\n" + RENDERS)
    stopped = time.time()
    agent.terminate()
    wait_for(lambda: code(scene, "web") != 200, "a failed health check")
    wait_stale(scene)
    assert (scene.folder / "site.conf").stat().st_mtime > stopped + 1.9


def start_renderer(scene, address=None, config=RENDERS):
    scene.put("/a", "shop")
    scene.put("/sorry", "closed")
    agent = scene.agent("web", config, address)
    wait_for(lambda: files(scene) == ("serve shop", "on") and read(scene.folder / "reloads").endswith("serve shop\n"), "the files")
    return agent


def files(scene):
    return read(scene.folder / "site.conf"), read(scene.folder / "flag")


def wait_stale(scene):
    wait_for(lambda: files(scene) == ("closed", "") and read(scene.folder / "reloads").endswith("closed\n"), "the stale files")


def test_a_stop_applies_stale(scene):
    end(start_renderer(scene))
    wait_stale(scene)


def with_check(command):
    return RENDERS.replace('to = "site.conf"', f'to = "site.conf"\ncheck = "{command}"')


@pytest.mark.parametrize("fault", [signal.SIGTERM, pytest.param(signal.SIGKILL, marks=pytest.mark.long)])
def test_the_guard_repeats_a_failed_replacement(scene, fault):
    agent = start_renderer(scene, config=with_check("test ! -e broken"))
    (scene.folder / "broken").touch()
    agent.send_signal(fault)
    assert agent.wait(SECONDS) == (1 if fault == signal.SIGTERM else -fault)
    wait_for(lambda: read(agent.log).count("cannot apply the key stale") >= 2, "a second attempt")
    assert files(scene) == ("serve shop", "")
    (scene.folder / "broken").unlink()
    wait_stale(scene)


def test_a_stop_succeeds_if_only_the_reload_fails(scene):
    agent = start_renderer(scene, config=RENDERS.replace('reload = "', 'reload = "test ! -e stopped || exit 1; '))
    (scene.folder / "stopped").touch()
    agent.terminate()
    assert agent.wait(SECONDS) == 0 and files(scene) == ("closed", "")


@pytest.mark.long
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP, signal.SIGUSR2, "partition"])
def test_no_file_outlives_the_lease(scene, fault):
    link = Link(scene.server.port)
    agent = start_renderer(scene, link.address)
    if fault == "partition":
        link.tell("freeze")
    else:
        agent.send_signal(fault)
    wait_stale(scene)


@pytest.mark.long
def test_a_quick_restart_changes_no_file(scene):
    scene.put("/a", "shop")
    scene.put("/sorry", "closed")
    config = 'session_timeout = "12s"\n' + RENDERS
    agent = scene.agent("web", config)
    scene.wait_text("reloads", "serve shop\n")
    reloads = read(scene.folder / "reloads")
    agent.send_signal(signal.SIGHUP)
    scene.wait_text(agent.log, "resumed")
    agent.send_signal(signal.SIGUSR2)
    agent.wait(SECONDS)
    assert "has a lease" in command(scene, "web", "reset-files")
    scene.agent("web", config)
    # The guards of both earlier agents would have acted by now.
    time.sleep(8)
    assert files(scene) == ("serve shop", "on") and read(scene.folder / "reloads") == reloads


@pytest.mark.long
def test_a_boot_with_an_invalid_configuration_applies_the_saved_fallback(scene):
    end(start_renderer(scene))
    for name, text in (("site.conf", "serve shop"), ("flag", "on")):
        (scene.folder / name).write_text(text)
    config = scene.configure("web", "typo = 1\n" + RENDERS)
    done = subprocess.run([PADDOCK, "agent", "--config", config, "reset-files"], capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 2 and "typo" in done.stderr and files(scene) == ("closed", ""), done


@pytest.mark.parametrize("first", ["agent", "reset-files"])
def test_a_boot_without_a_quorum_applies_the_saved_fallback(scene, first):
    end(start_renderer(scene))
    for name, text in (("site.conf", "serve shop"), ("flag", "on"), ("reloads", "")):
        (scene.folder / name).write_text(text)
    # The ensemble is unreachable, and the wait for it would take minutes.
    # A check may need the network, which starts after reset-files.
    renders = with_check("false") if first == "reset-files" else RENDERS
    config = scene.configure("web", 'session_timeout = "10m"\n' + renders, f"127.0.0.1:{servers.free_port()}")
    if first == "reset-files":
        command(scene, "web", "reset-files")
        assert files(scene) == ("closed", "") and not read(scene.folder / "reloads")
    scene.start(PADDOCK, "agent", "--config", config)
    wait_stale(scene)
