"""The dashboard and the alert rules in Debian's Prometheus."""
import json
import os
import re
import signal
import subprocess
import urllib.parse

import pytest
from testkit import HOST, Ensemble, free_port, mntr, servers, stage, sync, wait_for, zk

from .scraping import AWKWARD, OBSERVER, SECONDS, Members, Page, load, program, promtool, request, start_disk_store, with_metrics

RULES = stage.ROOT / "packaging/prometheus/alerts.yml"
RULE_TESTS = sorted(RULES.parent.glob("*.test.yml"))
DASHBOARD = stage.ROOT / "packaging/grafana/paddock.json"
VARIABLES = {"$job": "ensemble", "$instance": ".*", "${prefix}": "", "$__rate_interval": "1m"}
# What a member reports about the ensemble. The other metrics depend on the load and the disks of the test's machine.
ENSEMBLE_METRICS = re.compile(
    r"up\{|synced_|quorum_size|looking_count|paddock_(build_info|role|failure_tolerance|peer_|waiting|learner_synced)"
    r'|paddock_findings\{code="(peer_|failover_|leader_unreachable|follower_not_synced|frequent_|no_quorum|not_voting|membership_)',
)


class Prometheus:
    """A Prometheus with the alert rules. `jobs`: name -> ports."""

    def __init__(self, folder, jobs):
        folder.mkdir()
        targets = {job: [{"targets": [f"{servers.HOST}:{port}" for port in ports]}] for job, ports in jobs.items()}
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": job, "static_configs": listed} for job, listed in targets.items()],
        }
        (folder / "prometheus.yml").write_text(json.dumps(config))
        self.port = servers.free_port()
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={servers.HOST}:{self.port}"]
        self.process = servers.launch([program("prometheus"), *flags], folder, folder / "prometheus.log")
        wait_for(self.is_ready, "Prometheus", SECONDS)
        self.wait(f"sum(up) == {sum(map(len, jobs.values()))}")

    def is_ready(self):
        try:
            return request(self.port, "/-/ready")[0] == 200
        except OSError:
            return False

    def api(self, path, **parameters):
        status, _, text = request(self.port, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        assert status == 200, (parameters, text)
        return json.loads(text)["data"]

    def wait(self, query, meanwhile=lambda: None):
        """The series of a query that are numbers, once there are any."""

        def numbers():
            meanwhile()
            return [series["metric"] for series in self.api("query", query=query)["result"] if series["value"][1] != "NaN"]

        return wait_for(numbers, f"a result of {query}", SECONDS)


@pytest.fixture(scope="module")
def watched(tmp_path_factory):
    """Three voters and an observer with TLS, and a Prometheus that scrapes both kinds of ports."""
    stage.need("openssl")
    folder = tmp_path_factory.mktemp("watched")
    members, pem = Members("paddock", folder, 4), folder / "server.pem"
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7 -subj /CN=localhost -keyout -"
    pem.write_bytes(subprocess.run(make.split(), check=True, capture_output=True).stdout)
    for server in members.servers.values():
        tls = {"secureClientPort": free_port(), "secureClientPortAddress": HOST, "ssl.keyStore.location": pem, "ssl.clientAuth": "none"}
        with_metrics(server).settings |= tls
    members.servers[OBSERVER].settings["metricsProvider.prefix"] = "zk"
    members.start()
    with members.client(1) as client:
        client.create("/app")
        client.create(f"/{AWKWARD}")
    ports = [server.settings["admin.serverPort" if sid % 2 else "metricsProvider.httpPort"] for sid, server in members.servers.items()]
    on_disk = start_disk_store(folder / "store").settings["metricsProvider.httpPort"]
    prometheus = Prometheus(folder / "prometheus", {"ensemble": ports, "store": [on_disk]})
    assert AWKWARD in {series["key"] for series in prometheus.wait("write_per_namespace_count")}
    return members, prometheus


def test_the_alert_rules_pass_their_tests():
    done = promtool("test", "rules", *RULE_TESTS)
    assert done.returncode == 0, done.stdout
    tested = [name for file in RULE_TESTS for name in re.findall(r"alertname: (\w+)", file.read_text())]
    rules = "".join(file.read_text() for file in RULES.parent.glob("*alerts.yml"))
    assert sorted(re.findall(r"alert: (\w+)", rules)) == sorted(tested)


@pytest.mark.parametrize("victim", ["follower", pytest.param("leader", marks=pytest.mark.long)])
def test_one_dead_member_raises_one_alert(tmp_path, victim):
    """The rules see real pages: those before the kill for five minutes, and those after it for twenty."""
    members = Ensemble("paddock", tmp_path)
    for server in members.servers.values():
        with_metrics(server)
    members.start()
    before = {sid: Page(server).values for sid, server in members.servers.items()}
    dead = members.leader() if victim == "leader" else members.followers()[0]
    members.servers[dead].kill()

    def pages_with_all_symptoms():
        pages = {sid: Page(server).values for sid, server in members.servers.items() if sid != dead}
        symptoms = [("paddock_findings", ("code", "peer_unreachable")), ("paddock_peer_link_down", ("peer", str(dead)))]
        is_led = any(page.get(("synced_followers",)) == 1 and page.get(("paddock_failure_tolerance",)) == 0 for page in pages.values())
        return is_led and all(page[symptom] for page in pages.values() for symptom in symptoms) and pages

    after = wait_for(pages_with_all_symptoms, "the symptoms of a dead member", SECONDS) | {dead: {}}
    series = []
    for sid in members.servers:
        pages = [before[sid] | {("up",): 1}, after[sid] | {("up",): int(sid != dead)}]
        for sample in pages[0].keys() | pages[1].keys():
            labels = ",".join(f'{key}="{value}"' for key, value in [*sample[1:], ("job", "zk"), ("instance", sid)])
            if ENSEMBLE_METRICS.match(name := f"{sample[0]}{{{labels}}}"):
                first, second = (page.get(sample) for page in pages)
                values = ["_x5" if first is None else f"{first:g}x4", "stale" if second is None else f"{second:g}x20"]
                series.append({"series": name, "values": " ".join(values)})
    expected = [{"labels": f'{{alertname="PaddockDown",instance="{dead}"}}', "value": 1}]
    fired = 'count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [{"expr": fired, "eval_time": "24m", "exp_samples": expected}]}
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    done = promtool("test", "rules", tmp_path / "test.yml")
    assert done.returncode == 0, done.stdout


def test_each_dashboard_query_has_data(watched):
    members, prometheus = watched
    dashboard = json.loads(DASHBOARD.read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())]
    assert queries
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            assert all(label in series for series in prometheus.wait(filled(selector)))
    for query in queries:
        prometheus.wait(filled(query), lambda: load(members.servers[1]))


def filled(query):
    for variable, value in VARIABLES.items():
        query = query.replace(variable, value)
    return query


def test_each_selector_of_the_alert_rules_has_data(watched):
    _, prometheus = watched

    def rules():
        return prometheus.api("rules")["groups"][0]["rules"]

    wait_for(lambda: all(rule["health"] == "ok" for rule in rules()), "an evaluation of each rule", SECONDS)
    for rule in rules():
        selectors = re.findall(r"\{__name__[^}]*\}|(?:paddock|process)_\w+(?:\{[^}]*\})?", rule["query"])
        assert (selectors or "paddock:" in rule["query"]) and rule.get("state") != "firing", rule
        for selector in selectors:
            found = prometheus.wait(selector)
            assert len({series["__name__"].removeprefix("zk_") for series in found}) == 1, found


def test_faults_and_corruption_raise_their_alerts(watched):
    """This test must be the last that uses `watched`, because it breaks the ensemble."""
    members, prometheus = watched

    def alert(name, labels=""):
        prometheus.wait(f'ALERTS{{alertname="Paddock{name}",{labels}}}')

    def lag_is(txns):
        wait_for(lambda: Page(leader).value("paddock_learner_lag_txns", learner=slow) == txns, f"a lag of {txns}", SECONDS)

    leader = members.servers[members.leader()]
    slow, other = (sid for sid in members.followers() if sid != OBSERVER)
    with zk.Client(HOST, leader.port, 600000) as client:
        sync(client)
        wait_for(lambda: mntr(leader)[f"paddock_learner_lag_txns_{slow}"] == "0", "all acks", SECONDS)
        for sid in (slow, OBSERVER):
            os.kill(members.servers[sid].pid, signal.SIGSTOP)
            os.waitid(os.P_PID, members.servers[sid].pid, os.WSTOPPED)
        for _ in range(40):
            client.set_data("/app", bytes(500_000))
        lag_is(40)
        assert Page(leader).value("paddock_learner_queue_bytes", learner=slow) > 0
        for sid in (slow, OBSERVER):
            alert("LearnerLagging", f'learner="{sid}"')
            os.kill(members.servers[sid].pid, signal.SIGCONT)
        lag_is(0)
    alert("CertificateExpiresSoon")
    assert all(re.fullmatch(r"[\w.-]+", name) for name in mntr(leader) if name.startswith("paddock_")), "Telegraf takes no other names"
    leader.settings["ssl.keyStore.location"].write_text("no certificate")
    members.servers[slow].kill()
    alert("Down")
    prometheus.wait("paddock:members_dead == 1")
    members.servers[other].kill()
    alert("LinkDown", f'peer="{other}"')
    alert("NoLeader")
    alert("CertificateReloadFailing")

    # Two of the three voters are down now.
    damaged, sound = (server for server in members.servers.values() if not server.running())
    for server in (damaged, sound):
        server.settings |= dict.fromkeys(("secureClientPort", "secureClientPortAddress", "ssl.keyStore.location"))
    (damaged.data_dir / "version-2" / "currentEpoch").write_text("damaged")
    damaged.launch()
    prometheus.wait('ALERTS{alertname="PaddockMemberWaits",reason="damaged"}')
    sound.launch()
    prometheus.wait('ALERTS{alertname="PaddockDataRepaired"}')
    prometheus.wait('absent(ALERTS{alertname="PaddockMemberWaits"})')
