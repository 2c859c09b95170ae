"""Builds examples/two-sites with the commands of its manual page.

Each host has its own /etc and /var, so the example's files are used unchanged. The test stands in for systemd.
"""
import contextlib
import pathlib
import re
import signal
import subprocess
import sys

from testkit import labelled_blocks, stage
from testkit.machines.mariadb import SHOP, Database
from testkit.machines.network import Host, send, sh, wait

from . import packages
from .internet import add_default_route

EXAMPLE = stage.ROOT / "examples/two-sites"
PAGE = stage.ROOT / "docs/agent/two-sites.md"
# The table has no unique key on `number`, so that it shows an order that was written twice.
ORDERS = """CREATE TABLE shop.orders (id INT AUTO_INCREMENT PRIMARY KEY, number INT, server INT);
    CREATE TABLE shop.payments (id INT PRIMARY KEY);
    CREATE TABLE shop.carts (cart CHAR(32), line INT, PRIMARY KEY (cart, line));
    CREATE TABLE shop.stock (id INT PRIMARY KEY, sold INT);
    INSERT INTO shop.stock VALUES (1, 0), (2, 0), (3, 0), (4, 0), (5, 0);
    CREATE USER shop@'10.0.%'; GRANT ALL ON shop.* TO shop@'10.0.%'"""
# What the installation of the packages would leave on a host. Name lookups end at the host itself.
INSTALLATION = f"""
for part in etc var; do
    mkdir -p /run/layers
    mount -t tmpfs tmpfs /run/layers
    mkdir /run/layers/upper /run/layers/work
    mount -t overlay overlay -o lowerdir=/$part,upperdir=/run/layers/upper,workdir=/run/layers/work /$part
done
rm -rf /etc/resolv.conf /etc/nginx /etc/haproxy /etc/paddock /var/lib/paddock /var/lib/paddock-agent
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
cp -r '{packages.ROOT}/etc/nginx' /etc
mkdir -p /etc/haproxy /etc/paddock /var/lib/paddock /var/lib/paddock-agent /var/lib/nginx /var/log/nginx
mount --bind . /var/log/nginx
grep -q ^haproxy: /etc/passwd || echo 'haproxy:x:990:990::/:/bin/false' >> /etc/passwd
grep -q ^haproxy: /etc/group || echo 'haproxy:x:990:' >> /etc/group
"""


class Site:
    def __init__(self, network, name, number, public_subnet):
        subnet = f"10.0.{number}"
        self.name = name
        self.number = number
        self.private = f"{subnet}.0/24"
        self.zk = Host(network, f"zk{number + 1}", number + 1, subnet)
        self.db = Database(network, number, "!include /etc/mysql/mariadb.conf.d/90-paddock.cnf\n", subnet=subnet)
        self.webs = [Host(network, f"web{web}", 20 + web, subnet) for web in (2 * number - 1, 2 * number)]
        self.lb = Host(network, f"lb{number}", 30 + number, subnet)
        self.public = f"{public_subnet}.{30 + number}"
        self.lb.run("ip", "address", "add", self.public, "dev", "eth0")
        sh(f"ip route add {self.public} dev h{30 + number}")
        self.hosts = [self.zk, self.db, *self.webs, self.lb]
        for host in self.hosts:
            host.environment["SITE"] = name


class Website:
    def __init__(self, network):
        self.a = Site(network, "a", 1, "192.0.2")
        self.b = Site(network, "b", 2, "198.51.100")
        self.tie_breaker = Host(network, "zk1", 1, "10.0.3")
        self.hosts = {host.name: host for host in (self.tie_breaker, *self.a.hosts, *self.b.hosts)}
        self.certificate = network.folder / "shop.pem"
        # The process of each unit, by host.
        self.units = {host: {} for host in self.hosts.values()}
        for host in self.hosts.values():
            del host.environment["PADDOCK_AGENT_CONFIG"]
            add_default_route(host)
            host.run("sh", "-ec", INSTALLATION)

    def install(self):
        names = "subjectAltName=DNS:*.example.org"
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=shop"]
        subprocess.run([*request, "-addext", names, "-keyout", self.certificate, "-out", self.certificate], check=True, capture_output=True)
        for site in (self.a, self.b):
            site.lb.run("cp", self.certificate, "/etc/haproxy/shop.pem")
            for web in site.webs:
                self.start(web, "shop")
        page = PAGE.read_text()
        blocks = labelled_blocks(page, "# on ")
        assert len(blocks) == page.count("```sh")
        for names, script in blocks:
            if "agent setup" in script:
                self.a.db.load(f"{SHOP}; {ORDERS}")
            for name in re.findall(r"\w+\d", names):
                self.execute(self.hosts[name], script)

    def execute(self, host, script):
        functions = f'paddock() {{ "{stage.paddock_binary()}" "$@"; }}; systemctl() {{ echo "systemctl $*"; }}\n'
        output = host.run("env", "-C", EXAMPLE, "sh", "-ec", functions + script)
        for unit in re.findall(r"^systemctl (?:restart|enable --now) (\S+)$", output, re.MULTILINE):
            self.start(host, unit)

    def start(self, host, unit):
        if unit == "mariadb":
            host.start_server()
            self.units[host][unit] = host.server
            return
        site = self.a if host in self.a.hosts else self.b
        commands = {
            "paddock": [stage.paddock_binary(), "server", "/etc/paddock/zoo.cfg"],
            "paddock-agent": [stage.paddock_binary(), "agent"],
            "nginx": ["nginx", "-g", "daemon off;"],
            "haproxy": ["haproxy", "-db", "-f", "/etc/haproxy/haproxy.cfg"],
            "shop": [sys.executable, "-I", pathlib.Path(__file__).with_name("shop.py"), site.db.ip],
        }
        self.units[host][unit] = host.launch(unit.removeprefix("paddock-"), *commands[unit])

    def kill(self, host, unit):
        """Kills the unit's processes, which for nginx include the workers."""
        process = self.units[host][unit]
        send([process.pid, *(pid for pid in host.processes() if parent_of(pid) == process.pid)], signal.SIGKILL)
        process.wait()

    @contextlib.contextmanager
    def crash(self, hosts, unit):
        for host in hosts:
            self.kill(host, unit)
        yield
        for host in hosts:
            self.start(host, unit)

    @contextlib.contextmanager
    def stop(self, host, unit):
        self.units[host][unit].terminate()
        assert self.units[host][unit].wait() == 0
        yield
        self.start(host, unit)

    @contextlib.contextmanager
    def power_failure(self, hosts):
        """The links go first, so that no peer sees a connection close. The disks keep what was written, even without a sync."""
        addresses = [host.ip for host in hosts] + [site.public for site in (self.a, self.b) if site.lb in hosts]
        with partition(addresses, ["all"]):
            for host in hosts:
                send(host.processes(), signal.SIGSTOP)
            for host in hosts:
                wait(f"the end of all processes on {host.name}", lambda host=host: kill_all(host))
                for process in self.units[host].values():
                    process.wait()
                host.run("rm", "-rf", "/run/paddock-agent", "/run/nginx.pid")
            yield
        for host in hosts:
            if "nginx" in self.units[host]:
                # paddock-agent-boot.service does this.
                host.command("reset-files")
            for unit in list(self.units[host]):
                self.start(host, unit)

    def lead_from(self, site):
        """Moves the ensemble's leadership to the site."""
        if "Mode: leader" not in site.zk.run(stage.paddock_binary(), "status", "/etc/paddock/zoo.cfg"):
            site.zk.run(stage.paddock_binary(), "transfer-leader", str(site.number + 1), "--config", "/etc/paddock/zoo.cfg")

    def status(self):
        return self.b.lb.command("status", code=None)

    def term(self):
        return int(re.search(r"role db +term (\d+)", self.status())[1])

    def serves_from(self, site):
        return any(web.get("/serve/web")[0] == 200 for web in site.webs)

    def is_complete(self):
        """Whether site a serves from all its hosts, the standby is ready, and there is no problem."""
        status = self.status()
        is_ready = re.search(r"db2 .*standby", status) and "commits wait for a standby" in status
        is_clean = "not ready" not in status and "problem" not in status
        return is_ready and is_clean and all(web.get("/serve/web")[0] == 200 for web in self.a.webs)


def parent_of(pid):
    with contextlib.suppress(OSError):
        return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def kill_all(host):
    """Returns whether the host had no processes left."""
    processes = host.processes()
    send(processes, signal.SIGKILL)
    return not processes


@contextlib.contextmanager
def partition(ones, others):
    """Packets between these two lists of address ranges vanish."""
    pairs = [pair for one in ones for other in others for pair in ((one, other), (other, one))]

    def rules(verb):
        lines = "".join(f"rule {verb} from {source} to {target} blackhole\n" for source, target in pairs)
        subprocess.run(["ip", "-batch", "-"], input=lines, text=True, check=True)
    rules("add")
    yield
    rules("del")
