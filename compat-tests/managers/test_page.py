"""The blocks of docs/operating/hadoop.md, word for word, on three hosts."""
import collections
import functools
import re
import types
import urllib.request

import pytest
from testkit import debian, deps, labelled_blocks, servers, stage, wait_for, zk
from testkit.products import hadoop, isolation, jvm

from . import layouts
from .host import cluster, inside

PAGE = stage.ROOT / "docs/operating/hadoop.md"
OF_BIGTOP = ("install", "check", "AdminServer", "memory", "switch", "move", "rotate", "check the way back", "go back")
OF_HBASE = ("settings of HBase", "move from HBase")
RELEASE = "3.5.9"
SECONDS = 900
NODE_MANAGER = "org.apache.hadoop.yarn.server.nodemanager.NodeManager"
JOB_FLAGS = " ".join([*jvm.FLAGS, "-Xmx200m"])
JOB_SETTINGS = {
    "ha.zookeeper.session-timeout.ms": "40000",
    "hadoop.zk.timeout-ms": "40000",
    "dfs.replication": "1",
    "dfs.datanode.data.dir": "file://{folder}/blocks",
    "yarn.nodemanager.hostname": "localhost",
    "yarn.nodemanager.log-dirs": "{folder}/containers",
    "yarn.nodemanager.aux-services": "mapreduce_shuffle",
    "yarn.nodemanager.vmem-check-enabled": "false",
    "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage": "100",
    "yarn.app.mapreduce.am.command-opts": JOB_FLAGS,
    "mapreduce.framework.name": "yarn",
    "mapreduce.application.classpath": "{folder},{folder}/jars/*",
    "mapreduce.map.java.opts": JOB_FLAGS,
    "mapreduce.reduce.java.opts": JOB_FLAGS,
    "mapreduce.map.speculative": "false",
    "mapreduce.job.reduce.slowstart.completedmaps": "1",
    # A second attempt would hide a fault.
    "mapreduce.map.maxattempts": "1",
    "mapreduce.reduce.maxattempts": "1",
    "mapreduce.am.max-attempts": "1",
}
HBASE_SITE = {"hbase.zookeeper.quorum": "zk1,zk2,zk3", "hbase.zookeeper.property.dataDir": "/var/lib/hbase/zookeeper"}
# As HBase's script, for this one service.
HBASE_DAEMON = """#!/bin/bash
case $1 in
  start) nohup {java} org.apache.hadoop.hbase.zookeeper.HQuorumPeer >>/var/log/hbase/zookeeper.out 2>&1 </dev/null & echo $! >/tmp/pid ;;
  stop) kill "$(cat /tmp/pid)" && tail --pid="$(cat /tmp/pid)" -f /dev/null ;;
esac
"""


def block(name):
    found = dict(labelled_blocks(PAGE.read_text()))
    assert tuple(found) == OF_BIGTOP + OF_HBASE and PAGE.read_text().count("```sh") == len(found), f"{PAGE} has other blocks: {list(found)}"
    return found[name]


@functools.cache
def install():
    """Installs all that the cases need, since no registry can be reached afterwards. Returns the folder of logrotate."""
    for product in ("hbase", Cluster.JARS):
        jvm.jars(product)
    deps.java_server(RELEASE)
    layouts.debian_scripts()
    return debian.unpacked("logrotate", "logrotate", "libpopt0")


def hosts_with_tarball(folder):
    isolation.enter()
    hosts = cluster(folder)
    for host in hosts.values():
        host.run(f"cp {layouts.paddocks_package('tarball')}/*.tar.gz .")
        host.run(block("install"))
    return hosts


def word(host, text="srvr"):
    return servers.four_letter((host.address, 2181), text)


def await_quorum(hosts):
    wait_for(lambda: all("Mode: " in word(host) for host in hosts.values()), "a quorum", SECONDS, pause=1, errors=(OSError,))


def printed_order(output):
    order = re.findall(r"\((zk\d):2181\)|\b(zk\d):2181", re.search(r"the order is (.*)", output)[1])
    assert len(order) == 3, output
    return [int("".join(names)[2:]) for names in order]


class Cluster(hadoop.Hadoop):
    """The pairs of masters, and a worker."""

    JARS = "hadoop,mapreduce"

    def __init__(self, folder, hosts):
        members = {number: types.SimpleNamespace(address=f"{host.address}:2181") for number, host in hosts.items()}
        super().__init__(folder, types.SimpleNamespace(servers=members), JOB_SETTINGS)
        (folder / "mapred-site.xml").write_text((folder / "core-site.xml").read_text())
        # Hadoop splits a class path at commas.
        (folder / "jars").symlink_to(self.jars)
        (folder / "webapps" / "datanode").mkdir()
        self.launch("DataNode", "org.apache.hadoop.hdfs.server.datanode.DataNode")
        # Its containers end with its namespace.
        unshare = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
        java = ["env", f"JAVA_HOME={self.java_home}", self.java_home / "bin/java", *jvm.FLAGS, "-cp", f"{folder}:{self.jars}/*"]
        init = ["bash", "-c", '"$@"; exit', "init"]
        servers.launch([*unshare, *init, *java, NODE_MANAGER], folder, folder / "NodeManager.log")
        self.job = self.start_user("JobUser")

    def await_job(self, state):
        def is_reached():
            found = self.job.state()
            assert found not in ("FAILED", "KILLED"), self.job.failure()
            return found == state

        wait_for(is_reached, f"the state {state} of the job", SECONDS, pause=2)


def lock_owners(host):
    """The sessions that hold the locks of the active name node and resource manager."""
    locks = ("/hadoop-ha/paddock/ActiveStandbyElectorLock", "/yarn-leader-election/paddock/ActiveStandbyElectorLock")
    return [host.run(f"paddock cli stat {lock} | grep -E 'cZxid|ephemeralOwner'") for lock in locks]


@pytest.mark.long
@pytest.mark.isolated(prepare=[install])
def test_hadoop_moves_while_a_job_runs(tmp_path):
    hosts = hosts_with_tarball(tmp_path)
    for number, host in hosts.items():
        layouts.bigtop(host, RELEASE, "".join(f"server.{other}=zk{other}:2888:3888\n" for other in hosts), number)
        host.variables |= {"MEMBER": str(number), "RELEASE": RELEASE}
        host.run("service zookeeper-server start")
    await_quorum(hosts)
    assert all(f"version: {RELEASE}" in word(host) for host in hosts.values())
    scripts = {number: host.files("/usr/lib/zookeeper") for number, host in hosts.items()}
    product = Cluster(tmp_path / "hadoop", hosts)
    words = [f"word{number * number % 997}" for number in range(40_000)]
    (product.folder / "words").write_text("".join(f"{text}\n" for text in words))
    wait_for(lambda: product.job.hasWorker() == "true", "the data node", SECONDS, pause=2)
    product.job.submit(product.folder / "words")
    product.await_job("MAPPING")
    owners = lock_owners(hosts[1])

    for host in hosts.values():
        checked = host.run(block("check"))
        for name in ("AdminServer", "memory", "switch", "rotate"):
            host.run(block(name))
    for number in printed_order(checked):
        hosts[number].run(block("move"))
        assert hosts[number].server() == "paddock"
        hosts[number].run("service zookeeper-server status")
    assert lock_owners(hosts[1]) == owners, "a master has lost its lock during the move"
    assert product.job.state() == "MAPPING"

    active = product.active(hadoop.NAME_NODE)
    product.running[hadoop.NAME_NODE, active].kill()
    product.active(hadoop.NAME_NODE, but=active)
    product.job.release()
    product.await_job("SUCCEEDED")
    counted = dict(pair.split("=") for pair in product.job.result().split())
    assert counted == {text: str(count) for text, count in collections.Counter(words).items()}
    print(f"       {len(words)} words counted as {len(counted)} different ones; name node {active} was killed")

    admin_server_and_log(hosts[1])
    owners = lock_owners(hosts[1])
    for number in printed_order(hosts[1].run(block("check the way back"))):
        hosts[number].run(block("go back"))
        assert hosts[number].server() == "java" and hosts[number].files("/usr/lib/zookeeper") == scripts[number]
    assert lock_owners(hosts[1]) == owners, "a master has lost its lock on the way back"


def admin_server_and_log(host):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host.address}:8080/commands/ruok") as answer:
        assert answer.status == 200
    logrotate = inside(install())
    libraries = f"LD_LIBRARY_PATH=$(echo {logrotate}/usr/lib/*-gnu)"
    host.run(f"{libraries} {logrotate}/usr/sbin/logrotate -f -s state /etc/logrotate.d/paddock-zookeeper")
    host.run("grep -q Paddock /var/log/zookeeper/zookeeper.log.1; kill -QUIT $(cat /var/run/zookeeper/zookeeper_server.pid)")
    host.wait_for("test -s /var/log/zookeeper/zookeeper.log")
    assert "\0" not in host.run("cat /var/log/zookeeper/zookeeper.log"), "the server writes at its old position"


@pytest.mark.long
@pytest.mark.isolated(prepare=[install])
def test_the_zookeeper_of_hbase_moves(tmp_path):
    hosts = hosts_with_tarball(tmp_path)
    flags = f"{layouts.JVM_FLAGS} -Dzookeeper.4lw.commands.whitelist=srvr,conf"
    site = "".join(f"<property><name>{name}</name><value>{value}</value></property>" for name, value in HBASE_SITE.items())
    for number, host in hosts.items():
        host.variables |= {"MEMBER": str(number - 1), "HBASE_CONF_DIR": "/etc/hbase"}
        host.write("/etc/hbase/hbase-site.xml", f"<configuration>{site}</configuration>")
        host.write("/etc/hbase/java.env", f'SERVER_JVMFLAGS="{flags}"\n')
        java = f"{inside(jvm.java_home('hbase'))}/bin/java {flags} -cp '/etc/hbase:{inside(jvm.jars('hbase'))}/*'"
        host.write("/usr/bin/hbase-daemon.sh", HBASE_DAEMON.format(java=java), 755)
        host.run("mkdir /var/log/hbase; hbase-daemon.sh start zookeeper")
    await_quorum(hosts)

    def settings(host):
        keys = "clientPort|dataDir|tickTime|maxClientCnxns|m..SessionTimeout|serverId|initLimit|syncLimit|server\\.\\d"
        return sorted(re.findall(f"^(?:{keys})=.*", word(host, "conf"), re.MULTILINE))

    before = {number: settings(host) for number, host in hosts.items()}
    with zk.Client(hosts[1].address, 2181) as client:
        client.create("/hbase")
    for host in hosts.values():
        checked = host.run(block("settings of HBase"))
    for number in printed_order(checked):
        hosts[number].run(block("move from HBase"))
    for number, host in hosts.items():
        assert "paddock" in word(host) and settings(host) == before[number], (settings(host), before[number])
        host.run("paddock cli stat /hbase")
