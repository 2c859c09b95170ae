"""Debian's Prometheus as the judge of the page, the dashboard and the alert rules."""
import json
import re
import subprocess
import urllib.parse

import debian
import servers
import stage
from members import wait_for
from scraping import SECONDS, Page, request

RULES = stage.ROOT / "packaging/prometheus/alerts.yml"
RULE_TESTS = sorted(RULES.parent.glob("*.test.yml"))
# The rule tests evaluate days of samples, which can take over a minute on a busy machine.
PROMTOOL_SECONDS = 300
DASHBOARD = stage.ROOT / "packaging/grafana/paddock.json"
VARIABLES = {"$job": "ensemble", "$instance": ".*", "${prefix}": "", "$__rate_interval": "1m"}


def program(name):
    return debian.unpacked("prometheus", "prometheus") / "usr/bin" / name


def promtool(*arguments, text=""):
    command = [program("promtool"), *arguments]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PROMTOOL_SECONDS)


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


def rules_pass_their_tests():
    done = promtool("test", "rules", *RULE_TESTS)
    assert done.returncode == 0, done.stdout
    tested = [name for file in RULE_TESTS for name in re.findall(r"alertname: (\w+)", file.read_text())]
    rules = "".join(file.read_text() for file in RULES.parent.glob("*alerts.yml"))
    assert sorted(re.findall(r"alert: (\w+)", rules)) == sorted(tested)


def page_is_valid(server):
    done = promtool("check", "metrics", text=Page(server).text)
    # 3: the page was parsed, and its style is criticized. The names are ZooKeeper's.
    about_names = re.compile(r"suffix|abbreviated units")
    assert done.returncode == 3 and all(map(about_names.search, done.stdout.splitlines())), done.stdout


def dashboard_has_data(prometheus, load):
    dashboard = json.loads(DASHBOARD.read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())]
    assert queries
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            assert all(label in series for series in prometheus.wait(filled(selector)))
    for query in queries:
        prometheus.wait(filled(query), load)


def filled(query):
    for variable, value in VARIABLES.items():
        query = query.replace(variable, value)
    return query


def rules_have_data(prometheus):
    def rules():
        return prometheus.api("rules")["groups"][0]["rules"]

    wait_for(lambda: all(rule["health"] == "ok" for rule in rules()), "an evaluation of each rule", SECONDS)
    for rule in rules():
        selectors = re.findall(r"\{__name__[^}]*\}|(?:paddock|process)_\w+(?:\{[^}]*\})?", rule["query"])
        assert selectors and rule["state"] != "firing", rule
        for selector in selectors:
            found = prometheus.wait(selector)
            assert len({series["__name__"].removeprefix("zk_") for series in found}) == 1, found
