"""The metrics of each server role, compared with ZooKeeper's."""
import json
import pathlib
import re
import subprocess
import time

import pytest
from testkit import HOST, Server, deps, eventually, mntr, stage, wait_for, zk

from .scraping import AWKWARD, MANUAL, SECONDS, Members, Page, load, promtool, request, with_metrics

HERE = pathlib.Path(__file__).resolve().parent
ROLES = ("standalone", "leader", "follower", "observer")


def start(kind, folder, prepare):
    """A server of each role, by role, after the same requests."""
    members, alone = Members(kind, folder, 3), Server(kind, folder / "alone")
    for server in (alone, *members.servers.values()):
        server.properties.append("zookeeper.enforceQuota=true")
        prepare(server)
    alone.start()
    members.start()
    modes = wait_for(lambda: len(modes := members.modes()) == 3 and modes, "three roles", SECONDS)
    roles = {"standalone": alone} | {mode: members.servers[sid] for sid, mode in modes.items()}
    fill(alone)
    fill(roles["leader"])
    for server in roles.values():
        load(server)
    return roles


def fill(server):
    with zk.Client(HOST, server.port) as client:
        # Telegraf gives up at such a name in `mntr`, in Java's too.
        if "metricsProvider.className" in server.settings:
            client.create(f"/{AWKWARD}")
        client.create("/app")
        client.create("/zookeeper/quota/app")
        client.create("/zookeeper/quota/app/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=1000;countHardLimit=1")
        client.create("/zookeeper/quota/app/zookeeper_stats", b"count=0,bytes=0")
        with pytest.raises(zk.Refused):
            client.create("/app/over")


@pytest.fixture(scope="module")
def roles(tmp_path_factory):
    return start("paddock", tmp_path_factory.mktemp("paddock"), with_metrics)


@pytest.fixture(scope="module")
def java_roles(tmp_path_factory):
    return start("java", tmp_path_factory.mktemp("java"), with_metrics)


def same_families(java, paddock):
    theirs = Page(java)
    expected = {name: family for name, family in theirs.families.items() if not name.startswith("jvm_") or name == "jvm_pause_time_ms"}
    assert len(expected) > 150
    for ours in (Page(paddock), Page(paddock, "admin.serverPort")):
        found = {name: family for name, family in ours.families.items() if not name.startswith(("paddock_", "op_count_", "ttl_node_"))}
        # Only ZooKeeper 3.10 has this quantile.
        found = {name: (kind, {one for one in samples if ("quantile", "0.95") not in one}) for name, (kind, samples) in found.items()}
        differences = {name: (expected.get(name), found.get(name)) for name in expected | found if expected.get(name) != found.get(name)}
        assert not differences, differences
        assert ours.content_type == theirs.content_type
    for name in ("znode_count", "quorum_size", "synced_followers", "proposal_count", "commit_count", "learner_proposal_received_count"):
        assert ours.values.get((name,)) == theirs.values.get((name,)), (name, ours.value(name), theirs.value(name))
    query = "?name%5B%5D=znode_count"
    assert Page(paddock, query=query).text == Page(java, query=query).text


def same_values(server):
    before, page = mntr(server), Page(server)
    monitor = json.loads(request(server.settings["admin.serverPort"], "/commands/monitor")[2])
    after = mntr(server)
    assert monitor.keys() - {"command", "error"} == before.keys() - {"followers"}
    # These count the one who asks.
    of_asker = ("num_alive_connections", "open_file_descriptor_count")
    steady = {name for name in monitor.keys() & before.keys() if before[name] == after[name] and name not in of_asker}
    on_page = 0
    for name in steady:
        assert monitor[name] == type(monitor[name])(before[name]), name
        sample = (re.sub(r"^sum_(.*)", r"\1_sum", re.sub(r"^cnt_(.*)", r"\1_count", name)),)
        if sample in page.values:
            assert page.values[sample] == float(before[name]), name
            on_page += 1
    assert len(steady) > 500 and on_page > 200, (len(steady), on_page)


@pytest.mark.parametrize("role", ROLES)
def test_names_types_and_labels_match_zookeepers(java_roles, roles, role):
    # ZooKeeper records summaries in the background, and connections close after their clients.
    eventually(lambda: same_families(java_roles[role], roles[role]), SECONDS, pause=0.5)


@pytest.mark.parametrize("role", ROLES)
def test_mntr_monitor_and_the_metrics_page_agree(roles, role):
    eventually(lambda: same_values(roles[role]), SECONDS, pause=0.5)


def test_promtool_accepts_the_page(roles):
    done = promtool("check", "metrics", text=Page(roles["leader"]).text)
    # 3: the page was parsed, and its style is criticized. The names are ZooKeeper's.
    about_names = re.compile(r"suffix|abbreviated units")
    assert done.returncode == 3 and all(map(about_names.search, done.stdout.splitlines())), done.stdout


def test_the_manual_lists_own_metrics_and_those_that_stay_at_zero(roles):
    text = MANUAL.read_text()
    internals = (stage.ROOT / "docs/internals/resource-accounting.md").read_text()
    idle = set(re.findall(r"`(\w+)`", internals.split("## Metrics that stay at 0")[1].split("\n## ")[0]))
    pages = [Page(server) for server in roles.values()]
    for page in pages:
        for name in idle:
            assert not any(page.values[sample] > 0 for sample in page.families[name][1]), name
    sources = "".join(path.read_text() for path in (stage.ROOT / "src").rglob("*.rs"))
    recorded = set(re.findall(r"\.(\w+)", sources))
    limits = (stage.ROOT / "docs/reference/limits.md").read_text()
    for name, (kind, _) in pages[-1].families.items():
        if name.startswith("paddock_"):
            assert f"`{name}`" in text or f"`{name.removeprefix('paddock_')}`" in limits, f"{name} is not in the manual"
        elif kind != "gauge" and not name.startswith("process_") and not name.endswith("_per_namespace"):
            assert (name in idle) != (name in recorded), f"{name} must be either recorded or listed"


def test_a_scrape_is_current_and_frequent_scrapes_share_pages(tmp_path):
    server = with_metrics(Server("paddock", tmp_path, {"metricsProvider.prefix": "zk"}))
    began = time.time()
    with server, zk.Client(HOST, server.port) as client:
        for count in range(1, 6):
            client.create(f"/n{count}", bytes(count))
            page = Page(server)
            assert page.value("zk_znode_count") == 5 + count
            assert page.value("zk_write_per_namespace", key=f"n{count}", quantile=0.5) == 3 + count
            # One more batch opened the session.
            assert page.value("paddock_fsync_duration_seconds_count") == page.value("paddock_apply_duration_seconds_count") == count + 1
        assert all(name.startswith(("zk_", "paddock_", "process_")) for name in page.families)
        assert began - 2 < page.value("process_start_time_seconds") < time.time() + 2
        assert 2**20 < page.value("process_resident_memory_bytes") < page.value("process_virtual_memory_bytes")
        for path, uptime in (("/metrics", r"\nzk_uptime (\S+)"), ("/commands/monitor", r'"uptime" ?: ?(\d+)')):
            began = time.monotonic()
            made = {re.search(uptime, request(server.settings["admin.serverPort"], path)[2])[1] for _ in range(200)}
            assert len(made) <= 21 + 2 * (time.monotonic() - began), f"a flood made {len(made)} pages of {path}"
        client.create("/last")
        wait_for(lambda: Page(server).value("zk_znode_count") == 11, "a new page after the flood", SECONDS)


def test_the_providers_port_serves_only_metrics(tmp_path):
    server = with_metrics(Server("paddock", tmp_path / "first"))
    server.settings["admin.enableServer"] = "false"
    port = server.settings["metricsProvider.httpPort"]
    with server:
        assert request(port, "/metrics", headers={"Host": "zk1.example.com"})[0] == 200
        assert request(port, "/metrics", headers={"Origin": "http://other.example.com"})[0] == 403
        assert request(port, "/metrics", method="DELETE")[0] == 405
        assert request(port, "/commands/configuration")[0] == 404
        second = with_metrics(Server("paddock", tmp_path / "second"))
        second.settings["metricsProvider.httpPort"] = port
        second.launch()
        assert second.wait_end(SECONDS) == 1 and "metricsProvider.httpPort" in second.log_tail(3)
        second.settings["metricsProvider.className"] = None
        with second:
            assert Page(second, "admin.serverPort").value("paddock_role", role="standalone") == 1


def build_telegraf():
    stage.need("go")
    program = stage.DEPS / "telegraf-input"
    with deps.locked(program.name):
        subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=HERE / "telegraf", check=True)
    return program


def telegraf_gets_as_much(program, java, paddock):
    theirs, ours = (json.loads(subprocess.check_output([program, server.address], timeout=SECONDS)) for server in (java, paddock))
    assert len(theirs["fields"]) > 490 and ours["tags"]["state"] == theirs["tags"]["state"]
    lost = [name for name, value in theirs["fields"].items() if type(ours["fields"].get(name)) is not type(value)]
    assert not lost, lost
    print(f"       {len(ours['fields'])} fields from Paddock, {len(theirs['fields'])} from Java")


@pytest.mark.long
def test_telegraf_gets_each_of_zookeepers_fields(tmp_path):
    program = build_telegraf()
    java, paddock = (start(kind, tmp_path / kind, lambda server: server) for kind in ("java", "paddock"))
    for role in ROLES:
        telegraf_gets_as_much(program, java[role], paddock[role])
