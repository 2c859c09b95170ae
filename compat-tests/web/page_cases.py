"""Cases of the web page, with clicks and keys in a real browser."""
import contextlib
import re
import time

import browser
import zkwire as zk
from admin_http import url
from browser import CONTROL, DOWN, ENTER, ESCAPE, LEFT, RIGHT
from checking import same
from fixtures import ALICE, PRIVATE, READABLE, SECONDS, call, ensemble, fill, standalone, watch
from members import wait_for

# Polling may show a new value before its dialog has closed.
SAVED_VALUE = "body:not(:has([open])) #value"
CONFIG = b'{"host":"db-1.internal","port":5432,"id":9007199254740993,"replicas":["db-2","db-3"],"tls":true,"options":{}}'


@contextlib.contextmanager
def opened(folder, server, view):
    page = browser.shared(folder.parent)
    page.go(f"{url(server)}/#{view}")
    try:
        page.emulate()
        yield page
    except Exception:
        page.screenshot(f"failed-{folder.name}")
        raise
    finally:
        same(page.errors(), [])


def screenshots(page, name):
    for suffix, scheme, is_phone in (("dark", "dark", False), ("phone", "light", True), ("light", "light", False)):
        page.emulate(scheme, is_phone)
        page.screenshot(f"{name}-{suffix}")


def log_in(page, login=ALICE):
    page.click("#login")
    page.keys(login.replace(":", "\ue004") + ENTER)


def walk_edit_lose_the_server_and_get_it_back(folder):
    with standalone(folder) as (server, client), opened(folder, server, "overview") as page:
        for path in ("/app", "/app/cache", "/app/locks", "/app/locks/a", "/app/workers"):
            client.create(path, b"", READABLE)
        client.create("/app/database", CONFIG, READABLE)
        page.click("[href='#tree']")
        page.click("#children [title=app]")
        page.click("#children [title=database]")
        page.sees("#value", '  "id": 9007199254740993,\n')
        page.sees("#acl", "digest:alice:x")
        same(page.text("#edit, #delete, #create, #edit-acl"), "")
        log_in(page, "alice:wrong")
        page.sees("#dialog-error", "No ACL")
        page.keys(ESCAPE)
        log_in(page)
        page.sees("#permissions", "write")
        screenshots(page, "tree")
        page.click("#edit")
        page.type("textarea", "[1]")
        client.set_data("/app/database", b'["theirs"]')
        page.sees("#value", "theirs")
        page.click("#submit")
        page.sees("#dialog-error", "Another client")
        page.screenshot("conflict")
        same(client.get_data("/app/database")[0], b'["theirs"]')
        page.click("#cancel")
        page.click("#edit")
        page.type("textarea", '["mine"]')
        server.kill()
        page.sees("#banner", "does not answer")
        page.click("#submit")
        page.sees("#dialog-error", "did not answer")
        server.start()
        page.sees("#mode", "standalone")
        same(page.text("#banner"), "")
        page.click("#submit")
        page.sees("#value", "mine")
        with zk.Client(server.host, server.port) as reader:
            same(reader.get_data("/app/database")[0], b'["mine"]')


def keyboard_create_delete_and_exact_bytes(folder):
    with standalone(folder) as (server, client):
        client.create("/a", b"one\r\ntwo", READABLE)
        client.create("/a/binary", b"\0\xff")
        client.create("/private", b"hidden", PRIVATE)
        with opened(folder, server, "tree/private") as page:
            page.sees("#znode-error", "ACL does not allow")
            page.sees("#children [title=private]", "no access")
            log_in(page)
            page.sees("#value", "hidden")
            page.keys(f"g/a{ENTER}")
            page.sees("#children", "binary")
            page.keys("e")
            page.type("textarea", f"1\n2{CONTROL}{ENTER}")
            page.sees(SAVED_VALUE, "1\r\n2")
            page.keys(f"/{DOWN}{RIGHT}")
            page.sees("#value", "00000000  00 ff")
            page.keys("e")
            page.type("textarea", f"fe 0{CONTROL}{ENTER}")
            page.sees("#dialog-error", "not hex")
            page.type("textarea", f"fe 0d{CONTROL}{ENTER}")
            page.sees(SAVED_VALUE, "fe 0d")
            same((client.get_data("/a")[0], client.get_data("/a/binary")[0]), (b"1\r\n2", b"\xfe\r"))
            page.keys(f"nnew{ENTER}")
            page.sees("#name", "new")
            page.click("#edit-acl")
            page.type("textarea", f"world:anyone:ra{CONTROL}{ENTER}")
            page.sees("body:not(:has([open])) #edit:disabled", "Edit")
            page.sees("#children", "new")
            page.keys(f"/{DOWN}{LEFT}")
            page.sees("#value", "1\r\n2")
            page.click("#delete")
            page.click("#dialog [type=checkbox]")
            page.click("#submit")
            page.sees("#name", "/")
            same(sorted(client.children("/")), ["private", "zookeeper"])


def markup_stays_text_in_the_tree_and_in_searches(folder):
    name, value = '"><img src=x onerror=window.ran=1> %41#?', '["</script><script>window.ran=1</script><img src=x onerror=window.ran=1>"]'
    with standalone(folder) as (server, client):
        client.create(f"/{name}", value.encode(), (*zk.OPEN, (1, "digest", f"{name}:hash")), zk.EPHEMERAL)
        watch(client, f"/{name}")
        watch(client, "/zookeeper")
        session = hex(client.get_data(f"/{name}")[1].ephemeralOwner)
        with opened(folder, server, "watches") as page:
            page.sees("#row-count", "2 rows")
            page.keys("/<img")
            page.sees("#row-count", "1 row")
            page.click("#rows a")
            page.sees("#value", value[1:-1])
            page.click("#formats [value=text]")
            same(page.text("#value"), value)
            for part in ("#name", "#crumbs", "#children", "#acl"):
                page.sees(part, name)
            page.click("#stat a")
            page.click("#rows [href^='#find']")
            page.sees("#rows", name)
            same(page.script("return [window.ran, document.images.length, document.scripts.length]"), [None, 0, 1])
            page.keys("4")
            page.sees("#rows", session)
            screenshots(page, "connections")
            page.keys(f"/{session}")
            page.sees("#row-count", "1 row")
            same(page.errors(), [])
            # The policy would stop a mistake in the page's own script.
            same(page.script("try { document.body.innerHTML = '<i>' } catch (error) { return error.name }"), "TypeError")
            assert page.errors()


def an_ensemble_with_roles_lag_and_charts(folder):
    with ensemble(folder) as (leader, follower, other):
        with zk.Client(leader.host, leader.port) as client:
            for number in range(50):
                client.get_data(client.create(f"/{number}"))
        # No page is open yet.
        wait_for(lambda: any(sample["writes"] for sample in call(leader, "GET /page/status")["samples"]), "a sample", SECONDS)
        with opened(folder, follower, "overview") as page:
            page.sees("#members .own", "follower")
            page.sees("#members", f"Server {leader.folder.name}leader")
            page.sees("#members", f"Server {other.folder.name}follower")
            page.sees("#members .card:not(.own)", "Paddock ")
            with zk.Client(other.host, other.port) as client:
                def write_and_look():
                    client.set_data("/0", b"")
                    assert re.search("[1-9]", page.text("#ensemble .legend b")), "the follower shows no write of another member"

                browser.retry(write_and_look)
                page.keys("3")
                page.sees("#rows", f" on server {other.folder.name}")
                screenshots(page, "sessions")
            page.keys("1")
            screenshots(page, "follower")
            page.click(f"#members [href='{url(leader)}/']")
            page.sees("#members .own", "leader")
            page.sees("#members", "Lag 0 txns")
            page.sees("#election", "took")
            page.sees("#charts", "znodes 55")
            assert page.script("return document.querySelector('.line').getAttribute('d')").startswith("M")
            page.click("figure svg")
            page.sees("figcaption", ":")
            other.kill()
            page.sees("#members", f"Server {other.folder.name}not connected")
            page.sees("#findings", f"receives no heartbeats from server {other.folder.name}")
            screenshots(page, "overview")
            page.click(f"#members [href='{url(follower)}/']")
            page.sees("#members .own", "follower")
            page.sees("#members", f"Server {other.folder.name}not connected")
            page.go(url(leader))
            follower.kill()
            page.sees("#banner", "no leader")


def a_member_that_waits_and_is_repaired(folder):
    with ensemble(folder) as (leader, follower, other):
        with zk.Client(follower.host, follower.port) as client:
            client.create("/kept", b"sound value")
        for server in (follower, other, leader):
            server.stop()
        log = next(path for path in follower.data_dir.glob("version-2/log.*") if b"sound value" in path.read_bytes())
        log.write_bytes(log.read_bytes().replace(b"sound value", b"other bytes"))
        follower.remove_store()
        for server in (follower, other):
            server.launch()
        note = follower.data_dir / "paddock.waiting"
        wait_for(note.exists, "the waiting", SECONDS)
        with opened(folder, follower, "overview") as page:
            page.sees("#mode.bad", "waiting")
            page.sees("#members .own", "waiting")
            page.sees("#banner", "This member has no vote: its files are incomplete, and can be read up to transaction 0x")
            browser.retry(lambda: same(page.text("#banner").lower(), f"{note.read_text().strip()}.".lower()))
            same(page.script("return document.querySelector('#banner').children.length"), 0)
            screenshots(page, "waiting")
            leader.start()
            page.sees("#mode.good", "follower")
            same(page.text("#banner"), "")
            page.sees("#care", "1 repair in the last hour")
            page.sees("#care", "Last scrub")
            page.screenshot("repaired")


def children_in_pages(folder, count=450):
    with standalone(folder) as (server, client):
        names = fill(client, "/many", count)
        with opened(folder, server, "tree") as page:
            for step, action, name in (
                ("first page", lambda: page.click("#children [title=many]"), names[199]),
                ("next page", lambda: page.click("#next"), names[399]),
                ("filter", lambda: page.type("#filter", names[-1][-6:]), names[-1]),
            ):
                began = time.monotonic()
                action()
                page.sees("#children", name)
                print(f"       {count} children, {step}: {time.monotonic() - began:.2f} s")
                assert page.script("return document.querySelectorAll('#children a').length") <= 201
            page.sees("#child-count", f"1 of {count:,} children")


def a_million_children(folder):
    children_in_pages(folder, 1_000_000)


CASES = [
    walk_edit_lose_the_server_and_get_it_back,
    keyboard_create_delete_and_exact_bytes,
    markup_stays_text_in_the_tree_and_in_searches,
    an_ensemble_with_roles_lag_and_charts,
    a_member_that_waits_and_is_repaired,
    children_in_pages,
]
LONG_CASES = [a_million_children]
