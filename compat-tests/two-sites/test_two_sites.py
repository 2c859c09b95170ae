"""The failures of docs/agent/two-sites.md, as visitors see them. Site a is active at the start of each scenario."""
import pytest
from testkit.machines.network import PREFIX

from . import internet, packages
from .sites import partition
from .trial import SWITCHOVER_AIM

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


def test_switchover(trial, website):
    trial.play("Planned switchover", SWITCHOVER_AIM, trial.switchover(), website.b)


def test_database_dies(trial, website):
    trial.play("The master database is killed", SWITCHOVER_AIM, website.crash([website.a.db], "mariadb"), website.b)


def test_site_loses_power(trial, website):
    website.lead_from(website.a)
    trial.play("The site loses power", SITE_AIM, website.power_failure(website.a.hosts), website.b)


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


def test_web_hosts_lose_power(trial, website):
    trial.play("Both web hosts lose power", SERVICE_AIM, website.power_failure(website.a.webs), website.b)


def test_web_servers_die(trial, website):
    trial.play("Both nginx servers die", SERVICE_AIM, website.crash(website.a.webs, "nginx"), website.b)


def test_haproxy_dies(trial, website):
    trial.play("HAProxy dies", SERVICE_AIM, website.crash([website.a.lb], "haproxy"), website.b)
