"""Reads the metrics of a server, from `mntr` or from its page for Prometheus."""
import urllib.request

import servers

SECONDS = 120


def mntr(server: servers.Server) -> dict[str, str]:
    """The values by their names without `zk_`. A server that does not serve has none."""
    lines = servers.four_letter(server, "mntr", SECONDS).splitlines()
    return dict(line.removeprefix("zk_").split("\t", 1) for line in lines if "\t" in line)


def page(port: int | str) -> str:
    """The text of /metrics on a port of the loopback address, whatever proxy the environment names."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{servers.HOST}:{port}/metrics", timeout=SECONDS) as answer:
        return answer.read().decode()
