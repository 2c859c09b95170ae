"""Reads the metrics of a server, from `mntr` or from its page for Prometheus."""
import urllib.request

import servers

SECONDS = 120
# These findings describe the machine that runs the test.
HOST_FINDINGS = {"cpu-starvation", "slow-fsync"}


def mntr(server: servers.Server, seconds: float = SECONDS) -> dict[str, str]:
    """The values by their names without `zk_`. A server that does not serve has none."""
    lines = servers.four_letter(server, "mntr", seconds).splitlines()
    return dict(line.removeprefix("zk_").split("\t", 1) for line in lines if "\t" in line)


def findings(values: dict[str, str]) -> set[str]:
    """The codes of the current findings in the result of `mntr`, except for those about the test machine."""
    prefix = "paddock_findings_"
    counts = {name.removeprefix(prefix).replace("_", "-"): count for name, count in values.items() if name.startswith(prefix)}
    assert counts, f"the server has no metric {prefix}*"
    return {code for code, count in counts.items() if count != "0"} - HOST_FINDINGS


def page(port: int | str) -> str:
    """The text of /metrics on a port of the loopback address, whatever proxy the environment names."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{servers.HOST}:{port}/metrics", timeout=SECONDS) as answer:
        return answer.read().decode()
