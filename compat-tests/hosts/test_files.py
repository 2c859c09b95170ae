"""Templates and the local copy, with the examples of their pages and Debian's nginx."""
import contextlib
import http.client
import itertools
import json
import signal
import threading
import time

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl
from testkit import servers, stage

from .scene import PADDOCK, Link, blocks, end, is_alive, lines, packages, read, wait_for

# What keeps nginx out of the system's directories.
PRIVATE = "access_log off; " + "".join(f"{kind}_temp_path temp; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))


def start_nginx(scene, config):
    program, script = packages() / "usr/sbin/nginx", scene.folder / "bin" / "nginx"
    text = f'#!/bin/sh\nexec {program} -p {scene.folder} -e stderr -c nginx.conf -g "pid nginx.pid; daemon off;" "$@"\n'
    # Another process writes it: a fork in another thread could hold the file open, and then it could not be run.
    scene.run("sh", "-c", 'cat >"$0" && chmod +x "$0"', script, text=text)
    (scene.folder / "nginx.conf").write_text(f"events {{}} http {{ {PRIVATE} {config} }}")
    scene.start(script)


def example(scene):
    text = blocks("docs/agent/templates.md", "toml")[0]
    return text.replace("/conf.d", "").replace("/etc/nginx", str(scene.folder)).replace("http {", "http { " + PRIVATE)


def wait_page(port, status, text=""):
    def is_there():
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(servers.HOST, port, timeout=10)) as connection:
            connection.request("GET", "/cart?a=1")
            response = connection.getresponse()
            return response.status == status and text in response.getheader("Location", response.read().decode())
    wait_for(is_there, f"{status} {text}")


def test_nginx_follows_the_active_site(scene):
    port, link = servers.free_port(), Link(scene.server.port)
    (scene.folder / "site.conf").touch()
    start_nginx(scene, f"server {{ listen 127.0.0.1:{port}; include site.conf; location / {{ return 200 shop; }} }}")
    web = stage.ROOT / "examples/two-sites"
    table = "[[render]]" + (web / "web-a/paddock/agent.toml").read_text().partition("[[render]]")[2]
    table = table.replace("site.conf.j2", f"{web}/web/paddock/site.conf.j2").replace("/etc/nginx", str(scene.folder))
    scene.agent("web", 'site = "a"\n' + table, link.address)
    wait_page(port, 503)
    far = scene.agent("db2", 'site = "b"\n[role.db]\naddress = "127.0.0.12:3306"')
    wait_page(port, 307, "https://b.example.org/cart?a=1")
    (scene.folder / "db.j2").write_text("{% set db = role('db') %}{{ db.name }} {{ db.host }} {{ db.port }} {{ db.address }} {{ site }}")
    scene.start(PADDOCK, "render", "db.j2", "--to", "db", "--watch", "--site", "c")
    scene.wait_text("db", "db2 127.0.0.12 3306 127.0.0.12:3306 c")
    scene.agent("db1", 'site = "a"\n[role.db]\naddress = "127.0.0.11:3306"')
    end(far)
    wait_page(port, 200, "shop")
    scene.wait_text("db", "db1 127.0.0.11")
    link.tell("freeze")
    wait_page(port, 503)
    link.tell("heal")
    wait_page(port, 200, "shop")


def test_nginx_never_gets_an_empty_or_wrong_upstream(scene):
    port, one, two = servers.free_port(), f"127.0.0.1:{servers.free_port()}", f"127.0.0.1:{servers.free_port()}"
    (scene.folder / "shop.conf").write_text(f"upstream shop {{ server {two}; }}")
    start_nginx(scene, f"include shop.conf; server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://shop; }} }}"
                       f"server {{ listen {one}; return 200 one; }} server {{ listen {two}; return 200 two; }}")
    agent = scene.agent("web", example(scene))
    scene.wait_text(agent.log, "/shop/backends: no such znode")
    scene.put(f"/shop/backends/{one}", '{"weight": 1}')
    wait_page(port, 200, "one")
    good = read(scene.folder / "shop.conf")

    def stays(reason):
        wait_for(lambda: reason in scene.run(PADDOCK, "agent", "status", "--config", "web.toml"), reason)
        assert read(scene.folder / "shop.conf") == good

    scene.put(f"/shop/backends/{one}", '{"weight": 0}')
    stays("check failed (exit status: 1): (see the agent's log")
    assert 'invalid parameter "weight=0"' in read(agent.log) and b"weight" not in scene.zk.get("/paddock/hosts/web")[0]
    scene.zk.delete(f"/shop/backends/{one}")
    stays("fewer than min=1")
    scene.put(f"/shop/backends/{two}", '{"weight": 1}')
    wait_page(port, 200, "two")


def test_each_file_chooses_what_staleness_does(scene):
    link = Link(scene.server.port)
    scene.put("/a", "one")
    scene.put("/sorry", "closed")
    choices = {"keep": "", "remove": 'stale = "remove"', "own": 'stale = "fallback"', "other": """fallback = "{{ text('/sorry') }}" """,
               "hangs": 'check = "sleep 300"\ntimeout = "5m"', "retried": 'check = ["cp", "{}", "later/checked"]'}
    template = """template = "{{ text('/a') }} {{ 'stale' if stale else 'fresh' }}" """
    agent = scene.agent("web", "".join(f'[[render]]\n{template}\nto = "{name}"\n{keys}\n' for name, keys in choices.items()), link.address)
    scene.wait_text(agent.log, "retried: check failed")
    (scene.folder / "later").mkdir()
    files = [name for name in choices if name != "hangs"]
    for name in files:
        scene.wait_text(name, "one fresh")
    link.tell("freeze")
    scene.put("/a", "two")
    scene.wait_text("own", "one stale")
    scene.wait_text("other", "closed")
    scene.wait_text(agent.log, "keep: the data is stale")
    wait_for(lambda: not (scene.folder / "remove").exists(), "the removal")
    assert read(scene.folder / "keep") == "one fresh"
    link.tell("heal")
    for name in files:
        scene.wait_text(name, "two fresh")
    end(agent)
    assert not list(scene.folder.glob("*hangs*"))


def test_render_refuses_what_is_unknown(scene):
    data = {"/text": "it's; $(x)\n", "/lines": '{"a": ["x\\ny"]}', "/big": "1" * 10**6, "/bytes": b"\xff", "/list/a;b": "", "/up": "../x",
            "/deep": "[" * 10**4, "/object": '{"b": null}'}
    for path, value in data.items():
        scene.put(path, value)
    refusals = {"get('/none')": "/none: no such znode", "get('/text')": "/text: not JSON", "get('/lines')": "line break",
                "text('/big')": "more than 65536", "text('/bytes')": "not UTF-8", "children('/list')": "/list/a;b",
                "get('/deep')": "not JSON", "text('/list/' ~ text('/up'))": "not the path", "get('/object').a": "undefined",
                "get('/object').b": "null", "get('/object').a | tojson": "undefined", "get('/object').b | int": "null",
                "'b=' ~ get('/object').b": "null",
                "role('db')": "role db", "children('/object', least=1)": "least", "text('/big', raw=true) * 17": "16 MiB"}
    (scene.folder / "file").write_text("old")
    for expression, reason in refusals.items():
        scene.run(PADDOCK, "render", "/dev/stdin", "--to", "file", text="{{ " + expression + " }}", code=1, says=reason)
    scene.run(PADDOCK, "render", "/dev/stdin", "--to", "file", text="\n{% if %}", code=2, says="line 2")
    scene.run(PADDOCK, "render", "/dev/stdin", "--to", "file", code=2, says="empty")
    assert read(scene.folder / "file") == "old"
    template = "echo {{ text('/text') | quote }} {{ children('/list', raw=true) | tojson }} {{ exists('/none') | int }}"
    assert scene.run("sh", text=scene.run(PADDOCK, "render", "/dev/stdin", text=template)) == "it's; $(x) [a;b] 0\n"


def looped(start, step):
    loops = "{% for _ in range(1000) %}" * 3
    return "{% set n = namespace(v=" + start + ") %}" + loops + step + "{% endfor %}" * 3


def test_excessive_templates_and_files_are_refused(scene):
    for term in ("+1", "|int", ".a"):
        scene.run(PADDOCK, "render", "/dev/stdin", text="{{ host" + term * 100_000 + " }}", code=2, says="too deeply nested")
    refusals = {looped("'ab'", "{% set n.v = n.v ~ n.v %}"): "256 MiB", looped("0", "x" * 10**5): "16 MiB",
                "{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}": "recursion", looped("0", ""): "takes more than"}
    for template, reason in refusals.items():
        scene.run(PADDOCK, "render", "/dev/stdin", text=template, code=1, says=reason)
    for text in ("a = " + "[" * 10**5, "a = " + "{a=" * 10**5, "a." * 10**5 + "a = 1"):
        scene.run(PADDOCK, "agent", "check", scene.configure("web", text), code=2, says="web.toml:5")


def test_the_agent_outlives_a_template_that_overflows_the_stack(scene):
    nest = "{% set n.v = " + "[" * 20 + "n.v" + "]" * 20 + " %}"
    template = "{% set n = namespace(v=1) %}{% for _ in range(get('/depth')) %}" + nest + "{% endfor %}{{ n.v | length }} deep"
    scene.put("/depth", "20000")
    scene.put("/paddock/roles/db/term", "[" * 4000)
    agent = scene.agent("web", f'[role.db]\naddress = "127.0.0.11:3306"\n[[render]]\ntemplate = "{template}"\nto = "file"')
    scene.wait_text(agent.log, "too deeply nested")
    scene.wait_text(agent.log, "/paddock/roles/db/term: not a JSON object")
    scene.configure("web", '[[render]]\nto = "file"\ntemplate = "{{ 1' + "+1" * 100_000 + ' }}"')
    agent.send_signal(signal.SIGHUP)
    scene.wait_text(agent.log, "the old configuration stays")
    scene.put("/depth", "1")
    scene.wait_text("file", "1 deep")


def test_render_checks_renames_and_reloads(scene):
    assert "rate=100\n" in scene.run("sh", "-ec", blocks("docs/agent/templates.md", "sh")[0])
    file, render = scene.folder / "limits.conf", (PADDOCK, "render", "limits.j2", "--to", "link")
    file.chmod(0o640)
    (scene.folder / "link").symlink_to(file)
    assert json.loads(scene.run(*render, "--reload", "false"))["event"] == "unchanged"
    scene.put("/limits", '{"rate": 5}')
    scene.run(*render, "--check", "exec 9>hook; flock 9; sleep 300 & yes | head -c 5000000; exit 1", code=3, says="check failed")
    wait_for(lambda: not is_alive(scene.folder / "hook"), "the end of the hook's child")
    scene.run(*render, "--check", "yes", "--timeout", "100ms", code=3, says="killed")
    assert read(file) == "rate=100\n"
    scene.run(*render, "--reload", "false", code=4, says="reload failed")
    for _ in range(2):
        scene.run(*render, "--reload", "cat link >>reloads")
    assert (read(scene.folder / "reloads"), read(file), file.stat().st_mode & 0o777) == ("rate=5\n", "rate=5\n", 0o640)
    assert not list(scene.folder.glob(".*"))
    for target, code in (("no/file", 5), ("bin", 5), ("limits.j2", 2)):
        scene.run(*render[:-1], target, code=code)


def test_only_a_new_file_with_a_protected_znode_is_private(scene):
    scene.put("/open", "shown")
    scene.zk.create("/secret", b"shown", acl=[make_digest_acl("ann", "word", all=True)])
    (scene.folder / "login").write_text("digest:ann:word")
    (scene.folder / "old").touch()
    (scene.folder / "old").chmod(0o644)
    znodes = {"new": "/secret", "old": "/secret", "public": "/open"}
    tables = "".join(f"""[[render]]\ntemplate = "{{{{ text('{path}') }}}}"\nto = "{name}"\n""" for name, path in znodes.items())
    config = f'auth_file = "login"\n{tables}'
    said = scene.run(PADDOCK, "agent", "check", scene.configure("web", config))
    assert "new: the file will get mode 0600" in said and "old: every user can read" in said and "public:" not in said
    agent = scene.agent("web", config)
    for name in znodes:
        scene.wait_text(name, "shown")
    assert [(scene.folder / name).stat().st_mode & 0o777 for name in znodes] == [0o600, 0o644, 0o644]
    scene.wait_text(agent.log, "old: every user can read")


def test_render_warns_when_a_readable_file_begins_to_show_a_protected_znode(scene):
    scene.put("/choice", "/choice")
    scene.zk.create("/secret", b"shown", acl=[make_digest_acl("ann", "word", all=True)])
    (scene.folder / "page.j2").write_text("{{ text(text('/choice')) }}")
    render = (PADDOCK, "render", "page.j2", "--to", "page", "--auth", "digest:ann:word")
    watcher = scene.start(*render, "--watch")
    scene.wait_text("page", "/choice")
    scene.put("/choice", "/secret")
    scene.wait_text(watcher.log, "page: every user can read")
    scene.run(*render, says="page: every user can read")
    assert "warning" not in scene.run(*render, "--mode", "0644")


def test_a_change_that_an_acl_has_hidden_is_noticed_and_unneeded_watches_are_removed(scene):
    """All cases share one test, because each waits for the periodic check of the watches."""
    private = [make_digest_acl("ann", "word", all=True)]
    scene.zk.add_auth("digest", "ann:word")
    templates = {name: f"{{{{ text('/{name}') }}}}" for name in ("restored", "denied", "unchanged")}
    templates["listed"] = "{% for name in children('/list') %}{{ text('/list/' ~ name) }}{% endfor %}."
    templates["awaited"] = "{{ 'found' if exists('/list/0') else 'missing' }}"
    for path in ("/restored", "/denied", "/unchanged", "/list/0", "/list/1"):
        scene.put(path, "old")
    agent = scene.agent("web", "".join(f'[[render]]\ntemplate = "{text}"\nto = "{name}"\n' for name, text in templates.items()))
    for name, text in {"restored": "old", "denied": "old", "unchanged": "old", "listed": "oldold.", "awaited": "found"}.items():
        scene.wait_text(name, text)
    for path in ("/restored", "/denied", "/unchanged"):
        scene.zk.set_acls(path, private)
    for path in ("/restored", "/denied"):
        scene.put(path, "new")
    scene.zk.set_acls("/restored", OPEN_ACL_UNSAFE)
    scene.zk.delete("/list/0")
    scene.zk.delete("/list/1")

    scene.wait_text("restored", "new")
    scene.wait_text(agent.log, "/denied: no permission")
    wait_for(lambda: "/list/1" not in servers.four_letter(scene.server, "wchp"), "the removal of the watch")
    assert "/unchanged: no permission" not in read(agent.log)
    assert "/list/0" in servers.four_letter(scene.server, "wchp"), "another template still waits for this znode"


def test_check_names_a_failing_template_unless_its_data_does_not_exist_yet(scene):
    scene.put("/limits", '{"rate": null}')
    (scene.folder / "old").touch()
    values = {"null": "get('/limits').rate | int", "old": "text('/none')", "new": "text('/none')", "role": "role('db').name", "good": "1"}
    config = "".join(f"""[[render]]\ntemplate = "{{{{ {value} }}}}"\nto = "{name}"\nmode = "0640"\n""" for name, value in values.items())
    said = scene.run(PADDOCK, "agent", "check", scene.configure("web", config))
    assert [name for name in values if f"{name}: the template fails" in said] == ["null", "old"], said


def test_check_names_the_defaults_that_no_key_shows(scene):
    patroni = '[role.pg]\nrecipe = "patroni"\npath = "/service/pg"\n'
    pair = '[role.db]\nrecipe = "mariadb"\nsocket = "none"\naddress = "127.0.0.1:1"\npeers = ["127.0.0.1:2"]\n'
    config = f'site = "a"\n[serve.web]\nneeds = ["db", "pg"]\nsame_site = true\n{patroni}{pair}'
    said = scene.run(PADDOCK, "agent", "check", scene.configure("web", config))
    assert "each commit waits" in said and "more than 10 s (max_lag)" in said and "db, pg moves to another site" in said, said
    assert "each commit waits" not in scene.run(PADDOCK, "agent", "check", scene.configure("web", config + "lossless = true"))


def test_a_protected_znode_leaks_neither_through_a_file_created_at_boot_nor_through_an_error(scene):
    scene.zk.create("/secret", b"xyzzy", acl=[make_digest_acl("ann", "word", all=True)])
    (scene.folder / "login").write_text("digest:ann:word")
    config = """auth_file = "login"
        [[render]]\ntemplate = "{{ text('/secret') }}"\nfallback = "down"\nto = "file"
        [[render]]\ntemplate = "{{ text('/x/' ~ text('/secret')) }}"\nto = "other"\n"""
    scene.run(PADDOCK, "agent", "--config", scene.configure("web", config), "reset-files")
    assert read(scene.folder / "file") == "down"
    agent = scene.agent("web", config)
    scene.wait_text("file", "xyzzy")
    assert (scene.folder / "file").stat().st_mode & 0o777 == 0o600
    scene.wait_text(agent.log, "/x/xyzzy")
    wait_for(lambda: scene.zk.exists("/paddock/hosts/web") and b"other" in scene.zk.get("/paddock/hosts/web")[0], "the published problem")
    assert b"xyzzy" not in scene.zk.get("/paddock/hosts/web")[0]


def test_bad_tables_are_refused_with_line_and_key(scene):
    render = '[[render]]\ntemplate = "a"\nto = "a"\n'
    refusals = {'[[render]]\ntemplate = "{{"': "6: render.template", '[[render]]\nsource = "none"': "6: render.source",
                '[[render]]\ntemplate = "web.toml"': "6: render.template", '[[render]]\ntemplate = "a"': "5: render.to",
                render * 2: "10: render.to", render + 'stale = "drop"': "8: render.stale", render + "mode = 644": "8: render.mode",
                render + 'relaod = "x"': "8: render.relaod", '[copy]\npaths = ["/a/../b"]': "6: copy.paths", "[dns]": "5: dns.zone",
                '[dns]\nzone = "a b"': "6: dns.zone", '[dns]\nzone = ""': "6: dns.zone",
                '[dns]\nzone = "a"\nlisten = "53"': "7: dns.listen"}
    for text, place in refusals.items():
        scene.run(PADDOCK, "agent", "check", scene.configure("web", text), code=2, says=f"web.toml:{place}")


def wait_state(scene, question):
    return wait_for(lambda: next(filter(question, lines(scene.folder / "web/copy/state.json")), None), "the state of the copy")


def test_the_copy_stays_without_a_quorum_and_over_a_restart(scene):
    link, config = Link(scene.server.port), blocks("docs/agent/local-copy.md", "toml")[0] + "keep = 2"
    command = blocks("docs/agent/local-copy.md", "sh")[0].replace("/var/lib/paddock-agent", "web")
    scene.put("/shop/limits", "a")
    agent = scene.agent("web", config, link.address)

    def wait_copied():
        wait_state(scene, lambda state: not state["stale"] and state["zxid"] == f"{scene.zk.exists('/shop/prices').mzxid:016x}")

    for value in "123":
        scene.put("/shop/prices", value)
        wait_copied()
    assert [file.stat().st_nlink for file in scene.folder.glob("web/copy/0*/shop/limits/@data")] == [2, 2]
    link.tell("freeze")
    stale = wait_state(scene, lambda state: state["stale"] and state["stale_since"])
    agent.kill()
    agent.wait()
    agent = scene.agent("web", config, link.address)
    scene.wait_text(agent.log, "copy: ")
    assert wait_state(scene, bool)["stale_since"] == stale["stale_since"] and scene.run("sh", "-c", command) == "a3"
    link.tell("heal")
    wait_copied()
    assert scene.run("sh", "-c", command) == "a3"


def test_the_copy_names_znodes_that_it_cannot_take(scene):
    scene.agent("web", '[copy]\npaths = ["/shop"]')
    wait_state(scene, lambda state: "/shop: no such znode" in str(state["problem"]) and state["stale"])
    for name in ("@data", "x" * 256):
        scene.put(f"/shop/{name}")
        wait_state(scene, lambda state, name=name: name in str(state["problem"]))
        scene.zk.delete(f"/shop/{name}")
    scene.zk.add_auth("digest", "ann:word")
    scene.zk.create("/shop/secret", b"open", acl=[make_digest_acl("ann", "word", all=True)])
    wait_state(scene, lambda state: "/shop/secret: no permission" in str(state["problem"]))
    scene.zk.set_acls("/shop/secret", OPEN_ACL_UNSAFE)
    scene.wait_text("web/copy/current/shop/secret/@data", "open")


def test_a_large_copy_and_a_large_rendering_are_whole(scene):
    """With more than 200 files and directories, the agent syncs the file system instead of each."""
    values = {str(number): str(-number) for number in range(150)}
    with scene.zk.transaction() as multi:
        multi.create("/shop")
        for name, value in values.items():
            multi.create(f"/shop/{name}", value.encode())
    scene.agent("web", '[copy]\npaths = ["/shop"]')
    assert wait_state(scene, lambda state: not state["stale"])["problem"] is None
    files = list(scene.folder.glob("web/copy/current/shop/*/@data"))
    assert {file.parent.name: read(file) for file in files} == values
    assert {file.stat().st_mode & 0o777 for file in files} == {0o444}
    template = "{% for number in range(150) %}{{ text('/shop/' ~ number) }} {% endfor %}"
    assert scene.run(PADDOCK, "render", "/dev/stdin", text=template).split() == list(values.values())


def test_many_quiet_znodes_are_fetched_together(scene):
    """Through this link, one round trip for each znode would take minutes."""
    link = Link(scene.server.port)
    with scene.zk.transaction() as multi:
        multi.create("/services")
        for number in range(1500):
            multi.create(f"/services/{number}")
            multi.create(f"/services/{number}/port", b"%d" % number)
    link.tell("slow")
    template = "{% for name in children('/services') %}{{ get('/services/' ~ name ~ '/port') | int }} {% endfor %}"
    scene.agent("web", f'session_timeout = "12s"\n[[render]]\ntemplate = "{template}"\nto = "ports"', link.address)
    scene.wait_text("ports", " ".join(sorted(map(str, range(1500)))))


@contextlib.contextmanager
def writing(scene, path_of):
    """Keeps writing numbers, several of them during any read through a slow link."""
    stopping = threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not stopping.wait(0.002), itertools.count()):
            scene.zk.set(path_of(number), b"%d" % number)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stopping.set()
        writer.join()


def test_a_busy_subtree_affects_only_the_outputs_that_read_it(scene):
    link = Link(scene.server.port)
    scene.put("/limits", "old")
    with scene.zk.transaction() as multi:
        for path in ("/shop", *(f"/shop/{number}" for number in range(400))):
            multi.create(path, b"0")
    templates = {"quiet": "", "names": "{{ children('/shop') | length }}",
                 "busy": "{% for name in children('/shop') %}{{ text('/shop/' ~ name) }}{% endfor %}"}
    config = "".join(f"""[[render]]\ntemplate = "{{{{ text('/limits') }}}} {text}"\nto = "{name}"\nstale = "remove"\n"""
                     for name, text in templates.items())
    agent = scene.agent("web", f'session_timeout = "12s"\n{config}[copy]\npaths = ["/shop"]', link.address)
    for name in templates:
        scene.wait_text(name, "old")
    wait_state(scene, lambda state: not state["stale"])
    link.tell("slow")
    with writing(scene, lambda number: f"/shop/{number % 400}"):
        scene.wait_text(agent.log, "busy: stale: its znodes change faster")
        wait_state(scene, lambda state: state["stale"] and "change faster" in str(state["problem"]))
        scene.put("/limits", "new")
        scene.wait_text("quiet", "new")
        scene.wait_text("names", "new 400")
        assert not (scene.folder / "busy").exists()
    scene.wait_text("busy", "new")
    assert not [text for text in ("quiet: stale", "names: stale", "no answer from a quorum") if text in read(agent.log)]


@pytest.mark.slow
def test_a_template_that_always_needs_a_new_znode_says_so(scene):
    link = Link(scene.server.port)
    scene.put("/current", "0")
    template = "{{ exists('/release-' ~ text('/current')) }} {{ text('/current') }}"
    agent = scene.agent("web", f'[[render]]\ntemplate = "{template}"\nto = "file"', link.address)
    scene.wait_text("file", " 0")
    link.tell("slow")
    with writing(scene, lambda _: "/current"):
        scene.wait_text(agent.log, "file: its znodes change faster")
    scene.put("/current", "last")
    scene.wait_text("file", " last")


def distribute_changes(scene, hosts, count, rate):
    """Each change is a multi that replaces the only backend and writes its number; no file may show half of one."""
    scene.put("/shop/backends/0", "0")
    scene.put("/shop/number", "0")
    names = [f"web{number}" for number in range(hosts)]
    for name in names:
        scene.agent(name, """[copy]\npaths = ["/shop"]\nkeep = 1000\n[[render]]
template = "{{ get('/shop/number') }}{% for name in children('/shop/backends') %} {{ get('/shop/backends/' ~ name) }}{% endfor %}\\n"
reload = 'read now _ </proc/uptime; read line <"$PADDOCK_FILE"; echo $now $line >>"$PADDOCK_FILE.reloads"'
""" + f'to = "{name}.conf"')
        scene.wait_text(f"{name}.conf", "0 0\n")
    began = time.monotonic()
    for number in range(1, count + 1):
        time.sleep(max(0, began + number / rate - time.monotonic()))
        multi = scene.zk.transaction()
        multi.delete(f"/shop/backends/{number - 1}")
        multi.set_data("/shop/number", b"%d" % number)
        multi.create(f"/shop/backends/{number}", b"%d" % number)
        last = multi.commit_async()
    last.get()
    ended, gaps, versions = time.monotonic(), [], 0
    for name in names:
        scene.wait_text(f"{name}.conf.reloads", f" {count} {count}\n")
        scene.wait_text(f"{name}/copy/current/shop/number/@data", str(count))
    delay = time.monotonic() - ended
    for name in names:
        reloads = [line.split() for line in read(scene.folder / f"{name}.conf.reloads").splitlines()]
        assert all(backends == [number] for _, number, *backends in reloads), reloads
        gaps += [float(later[0]) - float(earlier[0]) for earlier, later in itertools.pairwise(reloads)]
        for shop in scene.folder.glob(f"{name}/copy/0*/shop"):
            assert [read(file) for file in shop.glob("backends/*/@data")] == [read(shop / "number/@data")], shop
            versions += 1
    # /proc/uptime counts hundredths.
    assert min(gaps) > 0.985, min(gaps)
    return (f"{hosts} hosts, {count} changes in {ended - began:.1f} s: {len(gaps)} reloads, {min(gaps):.2f} to {max(gaps):.2f} s apart; "
            f"{versions} whole copies; all newest {delay:.1f} s after the last change")


def test_changes_reach_all_hosts(scene):
    distribute_changes(scene, hosts=2, count=300, rate=100)


@pytest.mark.long
def test_twenty_changes_a_second_reach_fifty_hosts(scene):
    scene.start_ensemble()
    print(distribute_changes(scene, hosts=50, count=1200, rate=20))


@pytest.mark.long
def test_a_slow_template_is_stopped_by_its_cpu_limit(scene):
    template = looped("'ä' * 1000000", "{% set x = n.v[999999] %}")
    # On a busy machine, that much CPU time takes minutes.
    scene.run(PADDOCK, "render", "/dev/stdin", text=template, code=1, says="10 s of CPU time", seconds=600)
