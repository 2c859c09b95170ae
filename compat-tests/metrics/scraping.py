"""Servers with metrics, and their pages as data."""
import re
import subprocess
import urllib.error
import urllib.request

from testkit import HOST, CustomEnsemble, Server, debian, deps, free_port, stage, zk

PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
# The provider only exports what the server registers, so its version need not be the server's.
PROVIDER_JARS = (
    "org.apache.zookeeper:zookeeper-prometheus-metrics:3.9.4",
    *(f"io.prometheus:simpleclient{part}:0.9.0" for part in ("", "_common", "_hotspot", "_servlet")),
)
SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)",')
SECONDS = 60
# The rule tests evaluate days of samples, which can take over a minute on a busy machine.
PROMTOOL_SECONDS = 300
OBSERVER = 3
AWKWARD = 'a"b\\c} 1,é'
MANUAL = stage.ROOT / "docs/reference/metrics.md"


def fetch_provider(folder):
    item = "<artifactItem><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></artifactItem>"
    items = "".join(item.format(*jar.split(":")) for jar in PROVIDER_JARS)
    (folder / "pom.xml").write_text(f"""<project><modelVersion>4.0.0</modelVersion>
        <groupId>paddock.compat</groupId><artifactId>provider</artifactId><version>1</version>
        <build><plugins><plugin><artifactId>maven-dependency-plugin</artifactId>
        <configuration><artifactItems>{items}</artifactItems></configuration></plugin></plugins></build></project>""")
    deps.maven("-f", str(folder / "pom.xml"), "dependency:copy", f"-DoutputDirectory={folder}")


def with_metrics(server):
    """Gives a server that has not started the provider's port; Paddock gets its AdminServer too."""
    server.settings |= {"metricsProvider.className": PROVIDER, "metricsProvider.httpHost": HOST, "metricsProvider.httpPort": free_port()}
    if server.kind == "paddock":
        server.settings |= {"admin.enableServer": "true", "admin.serverPort": free_port()}
    else:
        command = server.command()
        command[command.index("-cp") + 1] += f":{deps.fetched('prometheus-provider', fetch_provider)}/*"
        server.command = lambda: command
    return server


def request(port, path, **options):
    """Status, headers and text of the response."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        response = direct.open(urllib.request.Request(f"http://{HOST}:{port}{path}", **options), timeout=SECONDS)
    except urllib.error.HTTPError as refusal:
        response = refusal
    with response:
        return response.status, response.headers, response.read().decode()


class Page:
    """One scrape. `families`: name -> type and the set of samples; `values`: sample -> number. A sample is its name and labels."""

    def __init__(self, server, port="metricsProvider.httpPort", query=""):
        status, headers, self.text = request(server.settings[port], "/metrics" + query)
        assert status == 200, self.text
        self.content_type = headers["Content-Type"]
        self.families, self.values = {}, {}
        for line in self.text.splitlines():
            if line.startswith("# TYPE"):
                name, kind = line.split()[2:]
                assert name not in self.families, line
                samples = set()
                self.families[name] = (kind, samples)
            elif not line.startswith("#"):
                name, labels, value = SAMPLE.fullmatch(line).groups("")
                sample = (name, *sorted(LABEL.findall(labels)))
                assert sample not in self.values, line
                samples.add(sample)
                self.values[sample] = float(value)

    def value(self, name, **labels):
        return self.values[(name, *sorted((key, str(value)) for key, value in labels.items()))]


class Members(CustomEnsemble):
    """Voters and one observer. A stopped learner is not dropped for two minutes."""

    def __init__(self, kind, folder, count):
        super().__init__(kind, folder, count, {"initLimit": "240", "syncLimit": "240", "maxSessionTimeout": "600000"}, observers=[OBSERVER])

    def lines(self, sid):
        return super().lines(sid) | {"peerType": "observer" if sid == OBSERVER else "participant"}


def load(server):
    with zk.Client(HOST, server.port) as client:
        client.set_data("/app", b"x" * 10)
        client.get_data("/app")


def start_disk_store(folder):
    server = with_metrics(Server("paddock", folder, {"paddock.store": "disk", "paddock.storeCache": "32MiB"}))
    server.command = lambda: [str(stage.disk_store_binary()), "server", str(server.config_path)]
    return server.start()


def program(name):
    return debian.unpacked("prometheus", "prometheus") / "usr/bin" / name


def promtool(*arguments, text=""):
    command = [program("promtool"), *arguments]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PROMTOOL_SECONDS)
