"""The failures of docs/agent/two-sites.md, as visitors see them. Site a is active at the start of each scenario."""
import contextlib
import signal

import pytest
from testkit import code_blocks, stage
from testkit.machines.network import PREFIX, wait

from . import internet, loads, packages
from .sites import partition
from .trial import SWITCHOVER_AIM
from .visitors import Visitors

pytestmark = [pytest.mark.long, pytest.mark.isolated(*PREFIX, prepare=[packages.download])]

# The aims, in seconds.
HOST_AIM = 10
SITE_AIM = 15
SERVICE_AIM = 60
INTERNET = f"{internet.SUBNET}.0/24"


def test_nginx_dies(trial, website):
    trial.play("One nginx dies", HOST_AIM, website.crash(website.a.webs[:1], "nginx"), website.a)


def test_application_dies(trial, website):
    trial.play("One application dies", HOST_AIM, website.crash(website.a.webs[:1], "shop"), website.a)


def test_agent_is_stopped(trial, website):
    trial.play("One web host's agent is stopped", 0, website.stop(website.a.webs[0], "paddock-agent"), website.a)


def test_switchover(trial, website):
    trial.play("Planned switchover", SWITCHOVER_AIM, trial.switchover(), website.b)


def test_switchover_during_a_long_write(trial, website):
    """The site serves while `switch` waits, so the time counts from the first failed visit."""
    loads.start_slow_updates(website.a.db, 1, 10)
    wait("an obstacle", lambda: "nothing was changed" in website.b.lb.command("switch", "db", "--dry-run", code=None), pause=0.5)
    trial.play("Planned switchover during a long write", SWITCHOVER_AIM, trial.switchover(), website.b, Visitors.outage)
    assert website.b.db.sql("SELECT SUM(sold) FROM shop.stock") == "1"


def test_switchover_beside_a_busy_subtree(trial, website):
    @contextlib.contextmanager
    def fault():
        with loads.busy_subtree(website), trial.switchover():
            yield
    trial.play("Planned switchover beside a busy subtree", SWITCHOVER_AIM, fault(), website.b, Visitors.outage)


def test_database_dies(trial, website):
    trial.play("The master database is killed", SWITCHOVER_AIM, website.crash([website.a.db], "mariadb"), website.b)


def test_site_loses_power(trial, website):
    website.lead_from(website.a)
    trial.play("The site loses power", SITE_AIM, website.power_failure(website.a.hosts), website.b)


def test_site_loses_power_while_the_standby_lags(trial, website):
    """The standby needs 25 s for a burst, and its agent is reloaded meanwhile. Up to 10 s of that work are left at the failure."""
    def await_applied(count):
        wait("the standby's progress", lambda: int(website.b.db.sql("SELECT SUM(sold) FROM shop.stock")) >= count, pause=0.5)
    website.lead_from(website.a)
    loads.start_slow_updates(website.a.db, 5, 5)
    await_applied(1)
    website.units[website.b.db]["paddock-agent"].send_signal(signal.SIGHUP)
    await_applied(3)
    trial.play("The site loses power while the standby lags", SITE_AIM, website.power_failure(website.a.hosts), website.b)


def test_site_loses_network(trial, website):
    website.lead_from(website.a)
    fault = partition([website.a.private, website.a.public], [website.b.private, website.b.public, website.tie_breaker.ip, INTERNET])
    trial.play("The site loses its network", SITE_AIM, fault, website.b)


def test_site_loses_private_links(trial, website):
    """Visitors still reach the old site, whose name server and web hosts have no lease."""
    website.lead_from(website.a)
    fault = partition([website.a.private], [website.b.private, website.tie_breaker.ip])
    trial.play("The site loses both private links", SITE_AIM, fault, website.b)


@pytest.mark.parametrize("leader", ["a", "b"])
def test_link_between_sites_fails(trial, website, leader):
    website.lead_from(getattr(website, leader))
    fault = partition([website.a.private], [website.b.private])
    trial.play(f"The link between the sites fails, with the leader in {leader}", SITE_AIM, fault, website.a)


def test_uplink_fails(trial, website):
    fault = partition([website.a.private, website.a.public], [website.b.public, INTERNET])
    trial.play("The site loses its public uplink", SERVICE_AIM, fault, website.b)


def test_public_link_fails(trial, website):
    """The private addresses still reach the internet, as they would through a NAT gateway."""
    fault = partition([website.a.public], [website.b.public, INTERNET])
    trial.play("Only the load balancer's public link fails", SERVICE_AIM, fault, website.b)


def test_web_hosts_lose_power(trial, website):
    trial.play("Both web hosts lose power", SERVICE_AIM, website.power_failure(website.a.webs), website.b)


def test_web_servers_die(trial, website):
    trial.play("Both nginx servers die", SERVICE_AIM, website.crash(website.a.webs, "nginx"), website.b)


def test_haproxy_dies(trial, website):
    trial.play("HAProxy dies", SERVICE_AIM, website.crash([website.a.lb], "haproxy"), website.b)


def test_emergency_procedure(trial, website):
    """Follows "Serve while the ensemble is down", except for the change at the DNS provider."""
    def can_order():
        options = ["--silent", "--cacert", website.certificate, "--resolve", f"a.example.org:443:{site.public}", "-w", " %{http_code}"]
        return trial.internet.visitor.run("curl", *options, "--data", "", "https://a.example.org/0", code=None).endswith(" 200")
    site = website.a
    for host in (website.tie_breaker, website.b.zk):
        website.kill(host, "paddock")
    wait("the outage", lambda: not website.serves_from(site) and not can_order())
    for host in (site.db, website.b.db, *site.webs):
        website.units[host]["paddock-agent"].terminate()
        website.units[host]["paddock-agent"].wait()
    blocks = code_blocks((stage.ROOT / "docs/agent/databases.md").read_text(), "sh")
    site.db.sql(next(block for block in blocks if "read_only = OFF" in block).split('"')[1])
    for web in site.webs:
        web.run("sh", "-ec", ": > /etc/nginx/site.conf; nginx -s reload")
    site.lb.run("sed", "-i", "/option httpchk/d; s/ port 8123//", "/etc/haproxy/haproxy.cfg")
    website.kill(site.lb, "haproxy")
    website.start(site.lb, "haproxy")
    wait("an order", can_order)
