"""Conflicts, dialogs, history and navigation on the web page. The tests share one server, and each has its own subtree."""
import os
import signal
from urllib.parse import quote

import pytest
from testkit import digest, run_paddock, same, url, zk
from testkit.browser import CONTROL, ENTER, ESCAPE, TAB, retry

from .fixtures import ALICE, BOB, PRIVATE, call, fill, standalone
from .pages import log_in, opened, screenshots

SUBMIT = CONTROL + ENTER
CLOSED = "body:not(:has([open]))"
SELECTED = "#children [aria-current=true]"
# A toast may disappear before a busy machine looks at it.
RECORD_TOASTS = """const toast = document.getElementById("toast");
window.toasts = "";
new MutationObserver(() => toast.checkVisibility() && (window.toasts += toast.textContent)).observe(toast, { childList: true });"""
# Passes each response of the history through the function `window.rewrite`.
REWRITE_HISTORY = """const original = fetch;
window.fetch = async (...request) => {
    const response = await original(...request);
    return request[0].startsWith("page/history") ? Response.json(window.rewrite(await response.json())) : response;
};"""


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    settings = {"admin.changes.enabled": "true", "paddock.admin.identities": f"digest:{digest(ALICE)}"}
    with standalone(tmp_path_factory.mktemp("server"), settings) as (server, client):
        client.create("/named", acl=(*PRIVATE, (31, "digest", digest(BOB))))
        yield server, client


@pytest.fixture
def server(shared):
    return shared[0]


@pytest.fixture
def client(shared):
    return shared[1]


@pytest.fixture
def page(browser, server):
    """A newly loaded page, on which Alice has logged in."""
    browser.go("about:blank")
    with opened(browser, server, "overview"):
        browser.script(RECORD_TOASTS)
        log_in(browser)
        browser.sees(f"{CLOSED} #login", "Log out")
        yield browser


def visit(page, path):
    page.script("location.hash = arguments[0]", f"#tree{quote(path)}")
    retry(lambda: same(page.text("#znode:not([inert]) #name"), path.rpartition("/")[2]))


def rendered(page, selector):
    """The text of each match as the style displays it."""
    return page.script("return [...document.querySelectorAll(arguments[0])].map(node => node.innerText)", selector)


def value_of(page, selector):
    return page.script("return document.querySelector(arguments[0]).value", selector)


def has_focus(page, selector):
    retry(lambda: same(page.script("return document.activeElement.matches(arguments[0])", selector), True))


def has_toasted(page, text):
    retry(lambda: same(page.script("return window.toasts.includes(arguments[0]) || window.toasts", text), True))


def show_history(page, path):
    page.script("location.hash = arguments[0]", f"#history{quote(path)}")
    page.sees("#load-history", "Refresh")


@pytest.mark.parametrize("button", ["edit", "edit-acl", "delete"])
def test_a_dialog_leaves_a_recreated_znode_alone(page, client, button):
    path = client.create(f"/recreated-{button}", b"pool=10")
    visit(page, path)
    page.click(f"#{button}")
    client.delete(path)
    client.create(path, b"theirs")
    before = client.get_data(path)
    page.sees("#value", "theirs")
    page.click("#submit")
    page.sees("#dialog-error", "Another client has changed or replaced")
    assert client.get_data(path) == before


def test_a_deletion_stops_at_more_children_than_were_confirmed(page, client):
    for path in ("/jobs", "/jobs/a", "/jobs/a/below"):
        client.create(path)
    visit(page, "/jobs")
    page.click("#delete")
    page.sees("#fields", "its 1 child")
    assert "cannot be undone" not in page.text("#fields") and "can undo" in page.text("#fields")
    page.click("#dialog [type=checkbox]")
    client.create("/jobs/b")
    page.click("#submit")
    page.sees("#dialog-error", "has added children")
    assert sorted(client.children("/jobs")) == ["a", "b"]
    client.delete("/jobs/b")
    page.click("#submit")
    has_toasted(page, "Deleted 3 znodes")
    has_focus(page, "#children a")


def test_an_untouched_null_value_stays_null(page, client):
    visit(page, client.create("/null", None))
    page.click("#edit")
    page.click("#submit")
    has_toasted(page, "version 1")
    assert client.get_data("/null")[0] is None


def test_escape_asks_before_it_discards_input(page, client):
    visit(page, client.create("/escape", b"one\r\ntwo"))
    page.keys(f"e{ESCAPE}")
    page.sees(f"{CLOSED} #name", "escape")
    page.keys(f"etyped{ESCAPE * 3}")
    page.sees("#dialog-note", "Discard it?")
    assert "typed" in value_of(page, "textarea")
    screenshots(page, "discard")
    page.keys(ENTER)
    page.sees(f"{CLOSED} #value", "one")
    assert client.get_data("/escape")[1].version == 0


@pytest.mark.parametrize("outcome", ["Saved", "failed"])
def test_a_slow_save_is_shown_and_its_answer_spares_the_next_dialog(page, server, client, outcome):
    path = client.create(f"/slow-{outcome}")
    visit(page, path)
    page.click("#edit")
    if outcome == "failed":
        client.set_data(path, b"theirs")
    os.kill(server.pid, signal.SIGSTOP)
    try:
        page.type("textarea", f"mine{SUBMIT}")
        page.sees("#dialog-note", "Waiting for the server")
        page.click("#cancel")
        page.click("#create")
        page.type("[name=child]", "typed")
    finally:
        os.kill(server.pid, signal.SIGCONT)
    has_toasted(page, outcome)
    assert (value_of(page, "[open] [name=child]"), page.text("#dialog-error, #dialog-note")) == ("typed", "")


@pytest.mark.parametrize("name", ["two  spaces", "no\u00a0break\u200b"], ids=["spaces", "invisible"])
def test_the_undo_command_is_shown_and_copied_exactly(page, server, client, name):
    path = client.create(f"/{name}")
    client.delete(client.create(f"{path}/child"))
    client.delete(path)
    (deletion,) = call(server, f"GET /v1/history{quote(path)}", login=ALICE)["deletions"]
    show_history(page, path)
    assert rendered(page, ".command code") == [deletion["undo"]]
    screenshots(page, "undo")
    page.script("document.getElementById('load-history').focus()")
    page.keys(TAB * 2 + ENTER)
    has_toasted(page, "Copied")
    page.type("#find-text", f"{CONTROL}v")
    assert value_of(page, "#find-text") == deletion["undo"]


def test_a_standalone_server_does_not_refer_to_other_members(page, client):
    client.delete(client.create("/beyond"))
    page.script(REWRITE_HISTORY + "window.rewrite = (report) => (report.deletions[0].isBeyondHistory = true, report)")
    show_history(page, "/beyond")
    page.sees("#history-rows", "paddock restore --path")
    assert "another member" not in page.text("#history-rows") and page.text(".command") == ""


def test_the_difference_shows_every_kind_of_change(page, server, client):
    padding = "x" * 400
    client.create("/difference", b"on\noff\non")
    for value in ("on\noff\noff", "on\n  off\noff", f'{{"a":"{padding}","pool":10}}', f'{{"a":"{padding}","pool":11}}'):
        client.set_data("/difference", value.encode())
    show_history(page, "/difference")
    rows = [rendered(page, f"#history-rows tr:nth-child({row}) .difference") for row in (4, 3, 1)]
    assert rows[:2] == [["- on", "+ off"], ["- off", "+   off"]]
    assert [line[0] + line[-10:] for line in rows[2]] == ['-"pool":10}', '+"pool":11}']
    printed = run_paddock("history", "/difference", "--config", server.config_path).stdout
    assert all(f"    {line}\n" in printed for line in rendered(page, ".difference"))
    page.click("#history-rows summary")
    page.sees("#history-rows pre", padding)
    screenshots(page, "difference")


def test_an_open_history_follows_the_own_edit(page, client):
    visit(page, client.create("/followed", b"old"))
    page.click("#load-history")
    page.sees("#history-rows", "+ old")
    page.click("#edit")
    page.type("textarea", f"new{SUBMIT}")
    page.sees("#history-rows", "+ new")


def test_the_history_has_a_tab_and_says_what_is_missing(page, server, client):
    visit(page, client.create("/permission", b"first"))
    page.click("#login")
    page.click("#views [href^='#history']")
    page.sees("#views [aria-current=true]", "History")
    page.sees("#history-note", "paddock.admin.identities")
    page.click("#views [href^='#tree']")
    client.set_data("/permission", b"still polled")
    page.sees("#value", "still polled")
    log_in(page, BOB)
    page.sees(f"{CLOSED} #login", "bob")
    page.click("#load-history")
    page.sees("#history-note", "paddock.admin.identities")
    server.settings["paddock.admin.identities"] += f",digest:{digest(BOB)}"
    server.config_path.write_text(server.config_text())
    call(server, "POST /commands/reload", login=ALICE)
    page.click("#load-history")
    page.sees("#history-rows", "+ first")


@pytest.mark.parametrize(("prefixes", "holders"), [
    ([f"_c_{999 - number}-6f1c0a52-77aa-4d0e-b2f1-5e9d3c1b7a40-lock-" for number in range(250)], 1),
    ([f"paddock-{session}-2-{marker}" for session in "cba" for marker in ("lock-", "__lock__")], 4),
    (["d__rlock__", "c__rlock__", "b__lock__", "a__rlock__"], 2),
    (["b-item-", "a-item-"], 0),
], ids=["curator", "slots", "readers", "queue"])
def test_the_holders_of_a_lock_come_first_and_are_marked(page, client, prefixes, holders):
    parent = client.create(f"/lock-{holders}")
    client.multi([(zk.CREATE, zk.create_body(f"{parent}/{prefix}", flags=zk.EPHEMERAL_SEQUENTIAL)) for prefix in prefixes])
    names = [f"{prefix}{number:010}" for number, prefix in enumerate(prefixes)]
    visit(page, parent)
    retry(lambda: same(page.text("#children .grow").split("\n"), ["..", *names[:200]]))
    assert page.text("#children a:has(.good) .grow").split() == names[:holders]
    assert page.script("""return [...document.querySelectorAll('#children .sequence')].every(node =>
        node.scrollWidth <= node.clientWidth && node.getBoundingClientRect().right <= node.parentNode.getBoundingClientRect().right + 1)""")
    if holders == 1:
        screenshots(page, "lock")


def test_the_list_shows_the_opened_znode_and_back_restores_its_filter(page, client):
    names = fill(client, "/big", 650)
    for name in (names[150], names[420]):
        visit(page, f"/big/{name}")
        page.sees(SELECTED, name)
        assert page.script("""const link = document.querySelector(arguments[0]), { x, y } = link.getBoundingClientRect();
            return link.contains(document.elementFromPoint(x + 9, y + 9))""", SELECTED)
    for button, first, last in (("previous", 220, 419), ("previous", 20, 219), ("previous", 0, 19), ("next", 20, 219)):
        page.click(f"#{button}")
        retry(lambda first=first, last=last: same(page.text("#children .grow").split()[1:], names[first:last + 1]))
    client.create(f"/big/{names[77]}/inner")
    page.type("#filter", "077")
    page.sees("#child-count", "1 of 650")
    page.click(f"#children [title={names[77]}]")
    page.sees("#children", "inner")
    page.command("/back", {})
    page.sees("#child-count", "1 of 650")
    assert value_of(page, "#filter") == "077"


def test_a_search_keeps_spaces_and_the_focus_and_explains_a_slash(page, client):
    client.create("/search")
    client.create("/search/wide  gap")
    page.keys(f"gsearch/wide{ENTER}")
    page.sees("#row-count", "single names")
    page.keys(f"gwide{ENTER}")
    has_focus(page, "#rows a")
    assert rendered(page, "#rows a") == ["/search/wide  gap"]
    page.keys(ENTER)
    has_focus(page, SELECTED)
    assert rendered(page, "#name") == ["wide  gap"]


def test_a_url_may_end_with_a_slash(page, server, client):
    client.create("/slash", b"found")
    page.go(f"{url(server)}/#tree/slash/")
    page.sees("#value", "found")
