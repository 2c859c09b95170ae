"""`paddock lock` in three sites, which are cut off in turn. Proxies cannot do that to Java's members, which call back past them."""
import time

from testkit import stage
from testkit.machines.network import Host, wait

PROGRAM = """exec 9>>../holders; flock -n 9 || touch ../overlap; trap '' TERM; echo "$PADDOCK_TOKEN $0" >&9; exec sleep 3000"""


def sites(network, kind, rounds):
    network.start_ensemble(kind=kind)
    hosts, journal = [Host(network, f"h{site}", 10 + site) for site in range(3)], network.folder / "holders"
    journal.touch()

    def holders():
        return [tuple(map(int, line.split())) for line in journal.read_text().splitlines()]

    for site, host in enumerate(hosts):
        lock = (stage.paddock_binary(), "lock", "/lock", "--server", ",".join(member.address for member in network.members))
        host.launch("lock", "sh", "-c", 'while :; do "$@"; done', "loop", *lock, "--", "sh", "-c", PROGRAM, str(site))
    for _ in range(int(rounds)):
        time.sleep(2)
        _, site = wait("a holder", holders)[-1]
        with network.cut(hosts[site], network.members[site].machine):
            wait("a holder in another site", lambda site=site: holders()[-1][1] != site)
        for member in network.members:
            member.wait_serving(90)
        assert not (network.folder / "overlap").exists(), "two programs at once"
    tokens = [token for token, _ in holders()]
    assert tokens == sorted(set(tokens)), tokens
