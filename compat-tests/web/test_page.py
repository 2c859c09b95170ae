"""The web page, with clicks and keys in a real browser."""
import re
import time

import pytest
from testkit import same, url, wait_for, zk
from testkit.browser import CONTROL, DOWN, ENTER, ESCAPE, LEFT, RIGHT, retry

from .fixtures import PRIVATE, READABLE, SECONDS, call, ensemble, fill, standalone, watch
from .pages import log_in, opened, screenshots

# Polling may show a new value before its dialog has closed.
SAVED_VALUE = "body:not(:has([open])) #value"
CONFIG = b'{"host":"db-1.internal","port":5432,"id":9007199254740993,"replicas":["db-2","db-3"],"tls":true,"options":{}}'


def test_browsing_and_editing_continue_after_a_server_restart(tmp_path, browser):
    with standalone(tmp_path) as (server, client), opened(browser, server, "overview") as page:
        for path in ("/app", "/app/cache", "/app/locks", "/app/locks/a", "/app/workers"):
            client.create(path, b"", READABLE)
        client.create("/app/database", CONFIG, READABLE)
        page.click("[href='#tree']")
        page.click("#children [title=app]")
        page.click("#children [title=database]")
        page.sees("#value", '  "id": 9007199254740993,\n')
        page.sees("#acl", "digest:alice:x")
        assert page.text("#edit, #delete, #create, #edit-acl") == ""
        page.click("#load-history")
        page.sees("#history-note", "admin.changes.enabled=true")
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
        assert client.get_data("/app/database")[0] == b'["theirs"]'
        page.click("#cancel")
        page.click("#edit")
        page.type("textarea", '["mine"]')
        server.kill()
        page.sees("#banner", "does not answer")
        page.click("#submit")
        page.sees("#dialog-error", "did not answer")
        server.start()
        page.sees("#mode", "standalone")
        assert page.text("#banner") == ""
        page.click("#submit")
        page.sees("#value", "mine")
        with zk.Client(server.host, server.port) as reader:
            assert reader.get_data("/app/database")[0] == b'["mine"]'


def test_the_keyboard_creates_and_deletes_znodes_and_bytes_stay_exact(tmp_path, browser):
    with standalone(tmp_path) as (server, client):
        client.create("/a", b"one\r\ntwo", READABLE)
        client.create("/a/binary", b"\0\xff")
        client.create("/private", b"hidden", PRIVATE)
        with opened(browser, server, "tree/private") as page:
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
            assert (client.get_data("/a")[0], client.get_data("/a/binary")[0]) == (b"1\r\n2", b"\xfe\r")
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
            assert sorted(client.children("/")) == ["private", "zookeeper"]


def test_markup_stays_text_in_the_tree_and_in_searches(tmp_path, browser):
    name, value = '"><img src=x onerror=window.ran=1> %41#?', '["</script><script>window.ran=1</script><img src=x onerror=window.ran=1>"]'
    with standalone(tmp_path) as (server, client):
        client.create(f"/{name}", value.encode(), (*zk.OPEN, (1, "digest", f"{name}:hash")), zk.EPHEMERAL)
        watch(client, f"/{name}")
        watch(client, "/zookeeper")
        session = hex(client.get_data(f"/{name}")[1].ephemeralOwner)
        with opened(browser, server, "watches") as page:
            page.sees("#row-count", "2 rows")
            page.keys("/<img")
            page.sees("#row-count", "1 row")
            page.click("#rows a")
            page.sees("#value", value[1:-1])
            page.click("#formats [value=text]")
            assert page.text("#value") == value
            for part in ("#name", "#crumbs", "#children", "#acl"):
                page.sees(part, name)
            page.click("#stat a")
            page.click("#rows [href^='#find']")
            page.sees("#rows", name)
            assert page.script("return [window.ran, document.images.length, document.scripts.length]") == [None, 0, 1]
            page.keys("4")
            page.sees("#rows", session)
            screenshots(page, "connections")
            page.keys(f"/{session}")
            page.sees("#row-count", "1 row")
            assert page.errors() == []
            # The policy would stop a mistake in the page's own script.
            assert page.script("try { document.body.innerHTML = '<i>' } catch (error) { return error.name }") == "TypeError"
            assert page.errors()


def test_an_ensemble_is_shown_with_roles_lag_and_charts(tmp_path, browser):
    with ensemble(tmp_path) as (leader, follower, other):
        with zk.Client(leader.host, leader.port) as client:
            for number in range(50):
                client.get_data(client.create(f"/{number}"))
        # No page is open yet.
        wait_for(lambda: any(sample["writes"] for sample in call(leader, "GET /page/status")["samples"]), "a sample", SECONDS)
        with opened(browser, follower, "overview") as page:
            page.sees("#members .own", "follower")
            page.sees("#members", f"Server {leader.folder.name}leader")
            page.sees("#members", f"Server {other.folder.name}follower")
            page.sees("#members .card:not(.own)", "Paddock ")
            page.sees("#tolerance", "Can tolerate 1 more failure")
            with zk.Client(other.host, other.port) as client:
                def write_and_look():
                    client.set_data("/0", b"")
                    assert re.search("[1-9]", page.text("#ensemble .legend b")), "the follower shows no write of another member"

                retry(write_and_look)
                page.keys("3")
                page.sees("#rows", f" on server {other.folder.name}")
                page.sees("#rows [data-label=Watches]", f"on server {other.folder.name}")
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
            page.sees("#tolerance", "One more failure can stop")
            page.sees("#findings", f"receives no heartbeats from server {other.folder.name}")
            screenshots(page, "overview")
            page.click(f"#members [href='{url(follower)}/']")
            page.sees("#members .own", "follower")
            page.sees("#members", f"Server {other.folder.name}not connected")
            page.go(url(leader))
            follower.kill()
            page.sees("#banner", "no leader")


def test_a_waiting_member_and_its_repair_are_shown(tmp_path, browser):
    with ensemble(tmp_path) as (leader, follower, other):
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
        with opened(browser, follower, "overview") as page:
            page.sees("#mode.bad", "waiting")
            page.sees("#members .own", "waiting")
            page.sees("#banner", "This member has no vote: its files are incomplete, and can be read up to transaction 0x")
            retry(lambda: same(page.text("#banner").lower(), f"{note.read_text().strip()}.".lower()))
            assert page.script("return document.querySelector('#banner').children.length") == 0
            screenshots(page, "waiting")
            leader.start()
            page.sees("#mode.good", "follower")
            assert page.text("#banner") == ""
            page.sees("#care", "1 repair in the last hour")
            page.sees("#care", "Last scrub")
            page.screenshot("repaired")


@pytest.mark.parametrize("count", [450, pytest.param(1_000_000, marks=pytest.mark.long)])
def test_children_are_listed_in_pages(tmp_path, browser, count):
    with standalone(tmp_path) as (server, client):
        names = fill(client, "/many", count)
        with opened(browser, server, "tree") as page:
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
