"""The public side: a root server, the zone example.org, three resolvers and two web servers that the uplink check can reach.

The resolvers know only this root, and the test's network has no route to any other. Their cache and retry settings are the defaults.
"""
import sys

from testkit import stage
from testkit.machines.network import ROUTER, Host, sh

SUBNET = "203.0.113"
ROOT_SERVER = f"{SUBNET}.40"
ZONE_SERVER = f"{SUBNET}.41"
HINTS = f". 3600000 NS root.\nroot. 3600000 A {ROOT_SERVER}\n"
ROOT_ZONE = f"""$TTL 86400
. SOA root. hostmaster.root. 1 3600 600 86400 3600
{HINTS}example.org. NS ns.example.org.
ns.example.org. A {ZONE_SERVER}
"""
PARENT_ZONE = f"""$TTL 86400
@ SOA ns hostmaster 1 3600 600 86400 3600
@ NS ns
ns A {ZONE_SERVER}
$INCLUDE "{stage.ROOT}/examples/two-sites/example.org.zone"
"""
NAMED = """options {{ directory "."; pid-file none; session-keyfile none; listen-on-v6 {{ none; }}; dnssec-validation no; notify no; {} }};
controls {{ }};
zone "{}" {{ type {}; file "zone"; }};
"""
UNBOUND = f"""server:
    interface: 0.0.0.0
    access-control: {SUBNET}.0/24 allow
    root-hints: hints
    username: ""
    chroot: ""
    directory: ""
    pidfile: ""
    use-syslog: no
"""
# By default, PowerDNS does not query the address ranges that are reserved for documentation.
POWERDNS = f"""local-address=0.0.0.0
allow-from={SUBNET}.0/24
dont-query=10.0.0.0/8,127.0.0.0/8
hint-file=hints
dnssec=off
security-poll-suffix=
socket-dir=/run
disable-syslog=yes
"""


def add_default_route(host):
    host.run("ip", "route", "add", "default", "via", ROUTER)


def start_named(host, options, zone, kind, records):
    (host.folder / "zone").write_text(records)
    (host.folder / "named.conf").write_text(NAMED.format(options, zone, kind))
    host.launch("named", "named", "-g", "-4", "-n", "1", "-c", host.folder / "named.conf")


class Internet:
    def __init__(self, network):
        self.network = network
        start_named(self.host("root", 40), "recursion no;", ".", "primary", ROOT_ZONE)
        start_named(self.host("parent", 41), "recursion no;", "example.org", "primary", PARENT_ZONE)
        for number in (80, 81):
            host = self.host(f"outside{number}", number)
            host.launch("http", sys.executable, "-m", "http.server", "--directory", host.disk, "80")
        self.resolvers = {"Unbound": self.host("unbound", 53), "BIND": self.host("bind", 54), "PowerDNS": self.host("powerdns", 55)}
        self.visitor = self.host("visitor", 100)
        # A private address in a DNS answer or a redirect must not work.
        for host in (self.visitor, *self.resolvers.values()):
            sh(f"ip rule add from {host.ip} to 10.0.0.0/8 blackhole")

    def host(self, name, number):
        host = Host(self.network, name, number, SUBNET)
        add_default_route(host)
        return host

    def start_resolvers(self):
        unbound, bind, powerdns = self.resolvers.values()
        for host in (unbound, powerdns):
            (host.folder / "hints").write_text(HINTS)
        (unbound.folder / "unbound.conf").write_text(UNBOUND)
        unbound.launch("unbound", "unbound", "-d", "-c", "unbound.conf")
        start_named(bind, f"allow-recursion {{ {SUBNET}.0/24; }};", ".", "hint", HINTS)
        (powerdns.folder / "recursor.conf").write_text(POWERDNS)
        powerdns.launch("powerdns", "pdns_recursor", "--config-dir=.", "--daemon=no")
