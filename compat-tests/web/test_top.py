"""`paddock top`, its AdminServer command, and its view on the web page."""
import contextlib
import json
import os
import re
import signal
import subprocess
import time

import pytest
from testkit import Ensemble, admin_settings, code_blocks, digest, run_paddock, same, servers, stage, url, wait_for, zk

from . import load
from .fixtures import ALICE, BOB, PRIVATE, SECONDS, call, ensemble, fill, standalone
from .load import get, put
from .pages import log_in, opened, screenshots

MANUAL = stage.ROOT / "docs/operating/tenants.md"


def top(server, *words, login=None, code=0):
    """What the command prints, on both streams."""
    environment = {**os.environ, "PADDOCK_ADMIN_SERVER": url(server), "PADDOCK_ADMIN_AUTHORIZATION": f"digest {login}" if login else "ip"}
    done = subprocess.run([stage.paddock_binary(), "top", *words], env=environment, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == code, (words, done)
    return done.stdout + done.stderr


def report(server, *words, **options):
    return json.loads(top(server, "--json", *words, **options))


def keys(rows):
    return [row["key"] + "/…" * row.get("is_cut", False) for row in rows]


def heaviest(server, table, *words, **options):
    return keys(report(server, "--by", table, "--seconds", "60", *words, **options)["tables"][table])


def states(server):
    return {member["id"]: member["state"] for member in report(server, "--by", "path")["servers"]}


def wait_slowly(condition, what):
    return wait_for(lambda: time.sleep(0.3) or condition(), what, SECONDS)


def create(server, *paths):
    with zk.Client(server.host, server.port) as client:
        for path in paths:
            client.create(path)


def test_the_manual_leads_from_a_slow_ensemble_to_a_limit(tmp_path):
    blocks = code_blocks(MANUAL.read_text().split("\n## ")[1])
    assert len(blocks) == 3
    (tmp_path / "bin").mkdir(parents=True)
    (tmp_path / "bin/paddock").symlink_to(stage.paddock_binary().resolve())

    def run(block, server):
        block = block.replace("/etc/paddock/zoo.cfg", str(server.config_path)).replace("http://localhost:8080", url(server))
        assert ":8080" not in block and "/etc" not in block, block
        environment = {**os.environ, "PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "PADDOCK_ADMIN_SERVER": url(server)}
        return subprocess.run(["sh", "-ec", block], env=environment, check=True, capture_output=True, text=True, timeout=SECONDS).stdout

    def first_row(text, table):
        return (re.search(rf"  {table}\n.*  (.*)", text) or ["", ""])[1]

    def cost():
        return report(leader, "--by", "identity", "--identity", "digest:indexer", "--seconds", "3")["total"]["cost"]

    limit = int(re.search(r"\.rate=(\d+)", blocks[2])[1])
    with ensemble(tmp_path) as (leader, follower, other):
        create(leader, "/search", "/search/state", "/shop")
        with load.running(follower, lambda: [get("/search/state")] * 20, "indexer:secret"), load.running(other, lambda: [get("/shop")]):
            with zk.Client(leader.host, leader.port) as client:
                client.set_data("/search/state", bytes(100_000))
            wait_slowly(lambda: cost() > 2 * limit and first_row(run(blocks[0], leader), "SUBTREE") == "/search", "the flood")
            assert first_row(run(blocks[1], leader), "IDENTITY") == "digest:indexer"
            for server in (leader, follower, other):
                run(blocks[2], server)
            wait_slowly(lambda: 0 < cost() < 1.3 * limit, "the limit")


def test_one_member_reports_the_load_of_all_and_names_missing_members(tmp_path):
    members = Ensemble("paddock", tmp_path, 4, {"initLimit": "40", "syncLimit": "40"})
    asked, hidden, stalled, observer = members.servers.values()
    for server in members.servers.values():
        server.settings["server.4"] += ":observer"
        server.settings.update({} if server is hidden else admin_settings())
    try:
        members.start()
        create(asked, "/a", "/b", "/c")
        with zk.Client(hidden.host, hidden.port) as reader, zk.Client(observer.host, observer.port) as writer:
            writer.auth("digest", BOB.encode())
            for _ in range(6):
                wait_for(lambda: "c" in reader.children("/"), "the znodes", SECONDS)
                reader.call(*get("/b", watch=True))
                writer.call(*put("/b", 5000))
                wait_for(lambda: reader.children("/") and reader.events and reader.events.pop(), "the event", SECONDS)
            for _ in range(60):
                reader.call(*get("/c"))

            def row(table, key):
                rows = report(asked, "--by", table, "--seconds", "60")["tables"][table]
                return next((row for row in rows if row["key"] == key), {})

            wait_slowly(lambda: row("path", "/c").get("requests") == round(61 / 60, 2), "an exact count of a light load")
            assert (row("path", "/b")["events"], row("identity", "digest:bob")["requests"]) == (0.1, 0.1)
            assert heaviest(observer, "path", "--sort", "bytes")[0] == "/b"
            assert heaviest(asked, "path", "--sort", "events") == ["/b"]
            (session,) = heaviest(asked, "session", "--identity", "digest:bob")
            assert (row("session", session)["server"], heaviest(asked, "operation", "--session", session)) == (4, ["setData"])
            assert call(asked, f"GET /page/sessions?text={session}")["rows"][0]["elsewhere"]["server"] == 4
        assert set(states(asked).values()) == {"answered"}
        assert "LARGEST SUBTREE" in top(observer, "--config", str(asked.config_path))
        assert "SERVER" in top(asked, "--config", str(hidden.config_path)), "the local socket needs no AdminServer"
        observer.kill()
        stalled.process.send_signal(signal.SIGSTOP)
        wait_slowly(lambda: states(asked) == {1: "answered", 2: "answered", 3: "late", 4: "unreachable"}, "the missing members")
        text = top(asked, "--admin-server", f"{url(observer)},{url(asked)}", "--by", "path")
        assert "3 is missing: it did not answer in time" in text and "4 is missing: it is down or partitioned" in text, text
    finally:
        if stalled.running():
            stalled.process.send_signal(signal.SIGCONT)
        members.stop()


def test_a_member_that_cannot_report_load_is_named_and_not_disturbed(tmp_path):
    members = Ensemble(["java", "paddock", "paddock"], tmp_path, settings={"initLimit": "40", "syncLimit": "20"})
    old, asked, other = members.servers.values()
    asked.settings.update(admin_settings())
    other.settings.update(admin_settings())
    expected = {1: "unsupported", 2: "answered", 3: "answered"}
    try:
        members.start()
        # The old server also logs the background queries of each member, until that member has found them to be unsupported.
        wait_slowly(lambda: states(asked) == states(other) == expected, "the answers")
        before = old.log_text()
        for _ in range(3):
            assert "1 is missing: ZooKeeper" in top(asked, "--by", "path")
        same(old.log_text(), before)
        assert "malformed" not in before and old.serves(), before
    finally:
        members.stop()


@pytest.mark.parametrize(("count", "exponent", "seconds"), [(50, 1.2, None), pytest.param(1000, 0.99, 60, marks=pytest.mark.long)])
def test_top_finds_the_ten_heaviest_keys_of_a_zipf_load(tmp_path, count, exponent, seconds):
    """Without `seconds` the load runs until there are samples enough."""
    def is_in_order(found):
        return len(found) == 10 and all(abs(paths.index(path) - place) <= 1 for place, path in enumerate(found))

    paths = [f"/keys/{rank * 37 % count}" for rank in range(count)]
    with ensemble(tmp_path) as members, contextlib.ExitStack() as clients:
        for server in members:
            clients.enter_context(load.running(server, load.zipf(paths, exponent, 200 if seconds else 50), pause=0.01 if seconds else 0.05))
        with zk.Client(members[0].host, members[0].port) as client:
            client.create("/keys")
            # Larger values cost more, so fewer reads give samples enough.
            for path in () if seconds else paths:
                client.create(path, bytes(10_000))
        if seconds is None:
            time.sleep(2)
            wait_slowly(lambda: is_in_order(heaviest(members[1], "path")), "the order of the keys")
            return
        time.sleep(seconds)
        found = report(members[1], "--by", "path", "--seconds", str(seconds))
        ranks = [paths.index(path) + 1 for path in keys(found["tables"]["path"])]
        print(f"       {found['total']['requests']:.0f} reads a second of {count} keys; true ranks of the rows: {ranks}")
        assert is_in_order(keys(found["tables"]["path"]))


def test_paths_stay_behind_their_permission_and_stay_text(tmp_path, browser):
    hostile = "/\x1b[2J\u202e<img src=x onerror=window.ran=1>\n"
    with standalone(tmp_path, {"DigestAuthenticationProvider.superDigest": digest("root:pw")}) as (server, client):
        for path, acl in (("/secret", PRIVATE), ("/secret/plan", zk.OPEN), ("/gone", PRIVATE)):
            client.create(path, b"", acl)
        client.delete(client.create("/gone/token"))
        client.delete("/gone")
        with zk.Client(server.host, server.port) as other, zk.Client(server.host, server.port) as third:
            other.auth("digest", f"{hostile}:hunter2".encode())
            third.auth("digest", b"hunter2")
            for sender in (other, third):
                sender.submit(*get(hostile))
                sender.receive()
        wait_slowly(lambda: "digest:" in heaviest(server, "identity"), "the samples")
        everything = ("--seconds", "60", "--limit", "100", "--depth", "2")
        for text in (top(server, *everything), top(server, "--json", *everything), top(server, *everything, login=BOB)):
            assert not re.search(f"plan|token|hunter2|{re.escape(digest(ALICE)[6:])}|[\x1b\u202e]", text) and "\\u202e<img" in text, text
        assert {"/secret/…", "/gone/…", hostile} <= set(heaviest(server, "path"))
        assert {"/secret/plan", "/gone/…"} <= set(heaviest(server, "path", login=ALICE))
        assert "/gone/token" in heaviest(server, "path", login="root:pw")
        assert top(server, "--path", "/secret/plan", code=1) == top(server, "--path", "/secret/guess", code=1)
        # A quota repeats its path below /zookeeper/quota, whose own ACLs decide who can list it.
        run_paddock("cli", "--server", server.address, "--auth", f"digest:{ALICE}", "setquota", "-n", "9", "/secret/plan")
        with zk.Client(server.host, server.port) as stranger:
            assert stranger.children("/zookeeper/quota/secret") == ["plan"]
        sizes = ("--by", "size", "--depth", "4")
        assert re.findall(r"\S*plan", top(server, *sizes)) == ["/zookeeper/quota/secret/plan"]
        client.set_acl("/zookeeper/quota/secret", PRIVATE)
        assert "plan" not in top(server, *sizes) + top(server, *everything)
        # The first start of the browser may outlast the samples.
        reads = load.running(server, lambda: [get("/secret/plan"), get(hostile)], f"{hostile}:hunter2", pause=0.2)
        with reads, opened(browser, server, "top") as page:
            page.sees("#top-path", "/secret/…")
            page.click("#top-identity [href*=img]")
            page.sees("#top-filters", "\\u202e<img")
            assert page.script("return [window.ran, document.images.length]") == [None, 0]
            client.set_acl("/", (*PRIVATE, (1, "world", "anyone")))
            page.sees("#top-error", "needs all permissions on /")
            assert page.text("#top-load") == ""
            log_in(page)
            page.sees("#top-path", "<img")
        assert "PADDOCK_ADMIN_AUTHORIZATION" in top(server, code=1)
        call(server, "GET /commands/top", status=401)


def test_wrong_arguments_and_other_servers_get_a_reason(tmp_path):
    with standalone(tmp_path) as (server, _):
        for words in (("--limit", "0"), ("--seconds", "1m"), ("--path", "app"), ("--by", "size,x"), ("--session", "7"), ("--address", "a")):
            assert words[0] in top(server, *words, code=2)
        assert "not its client port" in top(server, "--admin-server", server.address, code=1)
        assert "--admin-server" in top(server, "--admin-server", f"{servers.HOST}:{servers.free_port()}", code=1)
        assert "no command top" in top(server, "--admin-server", f"{url(server)}/elsewhere", code=1)
        assert "limit must be" in call(server, "GET /commands/top?limit=1e9", status=400, headers={"Authorization": "ip"})["error"]
        call(server, "POST /commands/top", status=405)


@pytest.mark.parametrize("count", [3000, pytest.param(1_000_000, marks=pytest.mark.long)])
def test_top_finds_the_largest_subtrees(tmp_path, count):
    with standalone(tmp_path) as (server, client):
        client.create("/apps")
        names = fill(client, "/apps/many", count)
        client.create("/apps/large", bytes(900_000))
        client.create("/apple", b"x")
        began = time.monotonic()
        size = report(server, "--by", "size", "--path", "/apps")["size"]
        print(f"       {count} znodes: {time.monotonic() - began:.2f} s")
        many = len("/apps/many") + sum(len(f"/apps/many/{name}") for name in names)
        found = {row["key"]: (row["znodes"], row["bytes"]) for row in size["rows"]}
        assert found == {"/apps/large": (1, 900_011), "/apps/many": (count + 1, many)}
        assert (size["is_exact"], keys(report(server, "--by", "size")["size"]["rows"])) == (True, ["/apps", "/zookeeper", "/apple"])
        flat = report(server, "--by", "size", "--depth", "3", "--limit", "2")["size"]
        assert (flat["is_exact"], keys(flat["rows"])[0]) == (True, "/apps/large")


def test_the_page_identifies_the_heaviest_client(tmp_path, browser):
    shards = [f"/search/collections/products/shard-{number}/state.json" for number in range(1, 13)]
    with ensemble(tmp_path) as (leader, follower, other), contextlib.ExitStack() as clients:
        create(leader, "/search", "/search/collections", "/search/collections/products")
        create(leader, *(path.rsplit("/", 1)[0] for path in shards), *shards)
        create(leader, "/kafka", "/kafka/controller", "/shop", "/shop/config")
        for server, next_round, login in (
            (follower, load.zipf(shards, 1, 60), "indexer:secret"),
            (leader, lambda: [put("/kafka/controller", 4000)], "broker:secret"),
            (other, lambda: [get("/kafka/controller", watch=True), get("/shop/config")], None),
        ):
            clients.enter_context(load.running(server, next_round, login))
        with opened(browser, leader, "top") as page:
            page.sees("#top-subtree tbody tr:first-child", "/search")
            page.sees("#top-session", f"server {follower.folder.name} · {servers.HOST} · digest:indexer")
            page.sees("#sizes", "/kafka")
            page.sees("#top-about", "The whole ensemble")
            screenshots(page, "top")
            page.click("#top-subtree [href*=search]")
            page.sees("#top-subtree", "/search/collections")
            page.sees("#top-identity tbody tr:first-child", "digest:indexer")
            page.click("#top-filters a")
            page.click("#top-sort [value=events]")
            page.sees("#top-path tbody tr:only-child", "/kafka/controller")
            page.click("#top-path a")
            page.sees("#top-filters", "/kafka/controller")
            follower.kill()
            page.sees("#top-servers", f"Server {follower.folder.name} is missing. Down or partitioned")
            screenshots(page, "top-missing")
