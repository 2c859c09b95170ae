"""The page's view of roles: real agents in a failover, and records that earlier agents or other clients have written."""
import contextlib
import json
import os
import pathlib
import signal

import pytest
from testkit import servers, stage, wait_for, zk

from .fixtures import PRIVATE, SECONDS, call, fill, standalone
from .pages import log_in, opened, screenshots

CONFIG = """\
servers = "{servers}"
name = "{name}"
site = "{site}"
listen = "{listen}"
dir = "state"
session_timeout = "6s"
[serve.shop]
needs = ["db"]
"""
ROLE = """\
[role.db]
address = "{name}.example.com:3306"
lossless = false
[role.db.hooks]
promote = "while [ -e hold ]; do sleep 0.1; done"
demote = "true"
fence = "true"
position = "cat position"
rejoin = '[ "$(cut -d" " -f1 position)" -le "$PADDOCK_TERM_START" ] || {{ echo rows 121 to 124; exit 3; }}'
"""
# As the first release of the agent has written them.
TERM = {"term": 7, "host": "old1", "site": None, "address": "old1:3306", "since_ms": 1_700_000_000_000, "timeout_ms": 600_000, "origin": 1,
        "start": "0-1-5", "position": "0-1-9", "in_step": {"old2": 1}, "active": True, "released": False, "final": False, "successor": None}
CANDIDATE = {"state": "standby", "site": None, "address": None, "term": 7, "position": "0-1-8", "lag_ms": 1500, "instance": 1, "rebuilt": 0,
             "reason": None}


@contextlib.contextmanager
def agent(folder, server, name, site, position=None):
    """A running agent. One with a position is a candidate for the role."""
    home = folder / name
    home.mkdir(exist_ok=True)
    values = {"servers": server.address, "name": name, "site": site, "listen": f"{servers.HOST}:{servers.free_port()}"}
    (home / "agent.toml").write_text((CONFIG + (ROLE if position else "")).format(**values))
    (home / "position").write_text(position or "")
    process = servers.launch([stage.paddock_binary().resolve(), "agent", "--config", "agent.toml"], home, home / "agent.log")
    try:
        yield process
    finally:
        kill(process)


def kill(process):
    """Ends an agent with its guard, which has a process group of its own, as the failure of a host would."""
    if process.poll() is None:
        process.send_signal(signal.SIGSTOP)
        children = [pid for task in pathlib.Path(f"/proc/{process.pid}/task").iterdir() for pid in (task / "children").read_text().split()]
        for pid in (*map(int, children), process.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        process.wait(SECONDS)


@contextlib.contextmanager
def four_hosts(folder, browser):
    """The page, the agent of the master, and the function that starts another."""
    with standalone(folder, {"tickTime": "500"}) as (server, _), opened(browser, server, "roles") as page, contextlib.ExitStack() as agents:
        def start(*arguments):
            return agents.enter_context(agent(folder, server, *arguments))

        page.sees("#roles-note", "No agent has written below /paddock")
        first = start("db1", "east", "120")
        page.sees(".holder", "db1 is master")
        start("db2", "east", "120 0")
        start("db3", "west", "85 42")
        start("web1", "east")
        page.sees("#hosts tr:last-child", "web1 east")
        yield page, first, start


def test_the_master_its_standbys_and_the_eligible_hosts_are_shown(tmp_path, browser):
    with four_hosts(tmp_path, browser) as (page, _, _):
        for text in ("db2 east", "42 s", "Not ready"):
            page.sees(".role table", text)
        page.sees(".role-notes", "db3: it lags more than max_lag")
        assert "position" not in page.text(".role")
        page.click("#positions")
        page.sees(".role-notes", "db3: position 85")
        page.sees(".changes", "Term 1: db1, first term")
        page.sees("#hosts tr:last-child", "shop: may serve")
        page.sees("#role-cards", "4 hosts serving")


@pytest.mark.long
def test_a_failover_is_shown_as_it_happens(tmp_path, browser):
    with four_hosts(tmp_path, browser) as (page, first, start):
        page.sees(".role table", "In sync, eligible for promotion")
        screenshots(page, "roles-before")
        # The successor's promotion waits, so that the state between two masters lasts.
        (tmp_path / "db2/hold").touch()
        kill(first)
        page.sees(".role .badge", "no agent")
        page.sees("#hosts tr:last-child", "shop: off")
        assert "is master" not in page.text(".holder")
        screenshots(page, "roles-during")
        (tmp_path / "db2/hold").unlink()
        page.sees(".holder", "db2 is master")
        start("db1", "east", "124")
        page.sees(".role tbody tr:first-child", "diverged")
        page.sees(".role-notes", "only this host has: (see the agent's log")
        page.sees(".role-notes", "with a copy from db2")
        page.sees(".changes li:first-child", "db2, failover")
        page.sees(".changes li:last-child", "Term 1: db1, first term")
        page.sees("#hosts tr:last-child", "shop: may serve")
        screenshots(page, "roles-after")


def test_a_holder_is_shown_only_while_it_renews_its_lease(tmp_path):
    record = json.dumps({**TERM, "timeout_ms": 2000}).encode()
    with standalone(tmp_path) as (server, client):
        def holder():
            return call(server, "GET /page/roles?path=/ops")["roles"]["db"]["holder"]

        def renew():
            client.set_data("/ops/roles/db/term", record)
            return holder() == "old1"

        for path in ("", "/roles", "/roles/db", "/roles/db/term"):
            client.create(f"/ops{path}", record)
        client.create("/ops/roles/db/holder", record, flags=zk.EPHEMERAL)
        wait_for(lambda: client.set_data("/ops", b"") and holder() is None, "the end of the lease", SECONDS)
        wait_for(renew, "the renewed lease", SECONDS)


def test_records_of_earlier_agents_are_read_with_the_permissions_of_the_visitor(tmp_path, browser):
    markup = "<img src=x onerror=window.ran=1>"
    with standalone(tmp_path) as (server, client):
        for path in ("", "/hosts", "/roles", "/roles/db", "/roles/db/candidates", "/roles/db/paused", "/roles/broken", "/roles/private"):
            client.create(f"/ops{path}")
        for path, record, flags in (
            ("roles/db/term", TERM, zk.PERSISTENT),
            ("roles/db/holder", TERM, zk.EPHEMERAL),
            ("roles/db/candidates/old2", CANDIDATE, zk.EPHEMERAL),
            ("roles/db/candidates/constructor", {**CANDIDATE, "state": "failed", "reason": markup}, zk.EPHEMERAL),
            ("roles/broken/term", {**TERM, "host": markup}, zk.PERSISTENT),
            ("hosts/old1", {"site": None, "addresses": [], "serves": {"web": True}, "problems": [markup], "rebuild_faults": {},
                            "services": {"web": {"permitted": True, "healthy": True, "reload_failing": False, "follows": []}}},
             zk.EPHEMERAL),
            ("hosts/web2", {"addresses": [], "serves": {"shop": False}, "problems": [], "rebuild_faults": {},
                            "services": {"shop": {"permitted": False, "healthy": False, "reload_failing": False, "follows": []}}},
             zk.EPHEMERAL),
            ("hosts/junk", [], zk.EPHEMERAL),
        ):
            client.create(f"/ops/{path}", json.dumps(record).encode(), flags=flags)
        client.create("/ops/roles/private/term", json.dumps({**TERM, "host": "hidden1", "since_ms": 2 ** 53 - 1}).encode(), PRIVATE)
        assert "hidden1" not in json.dumps(call(server, "GET /page/roles?path=/ops"))
        with opened(browser, server, "roles") as page:
            page.type("#root", "/ops\ue007")
            for text in ("old1 is master", "failover paused", "1.5 s", "Term 7: old1", markup, "field host", "does not let you read"):
                page.sees("#role-cards", text)
            page.sees("#role-cards", "no host is serving")
            for text in ("web: may serve", "shop: check fails", markup, "not a JSON object"):
                page.sees("#hosts", text)
            log_in(page)
            page.sees("#role-cards", "hidden1 held term 7")
            assert page.script("return [window.ran, document.images.length]") == [None, 0]
        client.set_acl("/ops/roles", PRIVATE)
        call(server, "GET /page/roles?path=/ops", status=403)
        call(server, "GET /page/roles?path=ops", status=400)
        client.create("/full")
        fill(client, "/full/roles", 4000)
        for number in range(10):
            client.create(f"/full/roles/item-{number:07}/term", bytes(1_000_000))
        call(server, "GET /page/roles?path=/full", status=413)
