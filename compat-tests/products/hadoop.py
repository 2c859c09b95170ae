"""Hadoop in pairs of which one is active: two name nodes, each with its failover controller, and two resource managers."""
import shutil
import signal

import jvm
import servers
import zkwire as zk
from members import wait_for
from monitoring import mntr

PAIR = ("a", "b")
SETTINGS = {
    "fs.defaultFS": "hdfs://paddock",
    "hadoop.tmp.dir": "{folder}/tmp",
    "ha.zookeeper.quorum": "{quorum}",
    "ha.zookeeper.session-timeout.ms": "4000",
    "hadoop.zk.address": "{quorum}",
    "hadoop.zk.timeout-ms": "4000",
    "dfs.nameservices": "paddock",
    "dfs.ha.namenodes.paddock": "a,b",
    "dfs.ha.automatic-failover.enabled": "true",
    "dfs.ha.fencing.methods": "shell(/bin/true)",
    "dfs.ha.tail-edits.period": "1",
    "dfs.namenode.shared.edits.dir": "file://{folder}/shared",
    "dfs.client.failover.proxy.provider.paddock": "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
    "yarn.resourcemanager.ha.enabled": "true",
    "yarn.resourcemanager.cluster-id": "paddock",
    "yarn.resourcemanager.ha.rm-ids": "a,b",
    "yarn.resourcemanager.recovery.enabled": "true",
    "yarn.resourcemanager.store.class": "org.apache.hadoop.yarn.server.resourcemanager.recovery.ZKRMStateStore",
    "yarn.resourcemanager.scheduler.class": "org.apache.hadoop.yarn.server.resourcemanager.scheduler.fifo.FifoScheduler",
}
# A port for each of the pair.
ADDRESSES = (
    "dfs.namenode.rpc-address.paddock", "dfs.namenode.http-address.paddock", "yarn.resourcemanager.address",
    "yarn.resourcemanager.admin.address", "yarn.resourcemanager.scheduler.address", "yarn.resourcemanager.resource-tracker.address",
    "yarn.resourcemanager.webapp.address",
)
SECONDS = 120
# The main classes, and which setting says who of the pair one is.
NAME_NODE = "org.apache.hadoop.hdfs.server.namenode.NameNode"
CONTROLLER = "org.apache.hadoop.hdfs.tools.DFSZKFailoverController"
RESOURCE_MANAGER = "org.apache.hadoop.yarn.server.resourcemanager.ResourceManager"
IDENTITIES = {NAME_NODE: "dfs.ha.namenode.id", CONTROLLER: "dfs.ha.namenode.id", RESOURCE_MANAGER: "yarn.resourcemanager.ha.id"}


class Hadoop(jvm.Product):
    JARS = "hadoop"

    def __init__(self, folder, ensemble, more_settings=()):
        super().__init__(self.JARS, folder, ensemble)
        settings = {**SETTINGS, **{f"{key}.{one}": f"127.0.0.1:{servers.free_port()}" for key in ADDRESSES for one in PAIR}}
        settings.update({f"dfs.namenode.name.dir.paddock.{one}": f"file://{{folder}}/{one}" for one in PAIR})
        settings.update(more_settings)
        # Each part of Hadoop reads its defaults after the settings of the part below it.
        self.write_settings(("core-site.xml", "hdfs-site.xml", "yarn-site.xml"), settings)
        # The pages of a name node are in no jar, and it does not start without their folder.
        (folder / "webapps" / "hdfs").mkdir(parents=True)
        self.running = {}
        self.finish(NAME_NODE, "a", "-format", "-nonInteractive")
        shutil.copytree(folder / "a", folder / "b")
        self.finish(CONTROLLER, "a", "-formatZK", "-nonInteractive")
        for main in IDENTITIES:
            for one in PAIR:
                self.start(main, one)
        self.user = self.start_user("HadoopUser")
        self.active(NAME_NODE)
        self.active(RESOURCE_MANAGER)

    def start(self, main, one, *arguments):
        identity = f"{IDENTITIES[main]}={one}"
        options = ["-D", identity, "-D", "dfs.ha.zkfc.port=0"]
        self.running[main, one] = self.launch(f"{main.rpartition('.')[2]}-{one}", main, *options, *arguments)
        return self.running[main, one]

    def finish(self, *command):
        code = self.start(*command).wait(SECONDS)
        if code:
            raise AssertionError(f"{command} ended with {code}")

    def active(self, main, but=None):
        """Who of the pair is active, once it is another one than `but`."""
        is_active = {NAME_NODE: self.user.isActiveNameNode, RESOURCE_MANAGER: self.user.isActiveManager}[main]
        others = [one for one in PAIR if one != but]
        return wait_for(lambda: next((one for one in others if is_active(one) == "true"), None), f"an active {main}", SECONDS)

    def kill_active(self, main, controller=None):
        """Kills the active one, or only its controller; starts it again when the other one has taken over."""
        active = self.active(main)
        self.running[controller or main, active].kill()
        self.active(main, but=active)
        self.start(controller or main, active)


def the_other_name_node_takes_over(hadoop):
    with jvm.load(hadoop.user, "/held"):
        hadoop.kill_active(NAME_NODE)


def the_lock_goes_with_its_holder(hadoop):
    """Only the session of the controller ends: the name node beside it lives, and has to step down."""
    with jvm.load(hadoop.user, "/held"):
        hadoop.kill_active(NAME_NODE, CONTROLLER)


def applications_outlive_their_manager(hadoop):
    """The next manager reads them from the ensemble, once it has taken the right to write there from the last one."""
    application = hadoop.user.submit()
    hadoop.kill_active(RESOURCE_MANAGER)
    wait_for(lambda: hadoop.user.state(application) == "ACCEPTED", f"{application} to be known", SECONDS)
    hadoop.user.submit()


def outlives_the_leader(hadoop):
    with jvm.load(hadoop.user, "/held"), jvm.without_leader(hadoop.ensemble):
        hadoop.user.submit()


def takes_over_while_another_application_has_filled_the_tree(hadoop):
    """The next controller has to create its bread crumb, as after a first start or a planned failover. ZooKeeper refuses nothing."""
    members = list(hadoop.ensemble.servers.values())
    set_ceiling(members, "4MiB")
    with jvm.superuser(hadoop.ensemble) as client:
        client.delete("/hadoop-ha/paddock/ActiveBreadCrumb")
    with hadoop.ensemble.client(1) as client:
        client.create("/filler")
        for flags, value, count in ((zk.SEQUENTIAL, bytes(10_000), 500), (zk.SEQUENTIAL, bytes(10), 200), (zk.SEQUENTIAL, b"", 1000)):
            requests = [client.submit(zk.CREATE, zk.create_body("/filler/n", value, flags=flags)) for _ in range(count)]
            errors = [client.receive().error for _ in requests]
            assert errors[-1] or members[0].kind == "java", "the tree is not full"
    the_other_name_node_takes_over(hadoop)
    with jvm.superuser(hadoop.ensemble) as client:
        assert client.get_data("/hadoop-ha/paddock/ActiveBreadCrumb")[0]
    set_ceiling(members, None)


def set_ceiling(members, ceiling):
    for server in members:
        if server.kind == "paddock":
            server.settings["paddock.maxTreeBytes"] = ceiling
            server.config_path.write_text(server.config_text())
            server.process.send_signal(signal.SIGHUP)
    for server in members:
        if server.kind == "paddock":
            wait_for(lambda server=server: (mntr(server)["paddock_tree_bytes_max"] == str(4 << 20)) == bool(ceiling), "the ceiling")


CASES = {
    "the active name node is killed while the tree is at its ceiling": takes_over_while_another_application_has_filled_the_tree,
    "the active name node is killed under load": the_other_name_node_takes_over,
    "the controller of the active name node is killed under load": the_lock_goes_with_its_holder,
    "the active resource manager is killed": applications_outlive_their_manager,
    "the server that leads the ensemble is killed under load": outlives_the_leader,
}
START = Hadoop
