"""Kafka with its metadata in ZooKeeper: two brokers, an administrator, and users with passwords, rights and quotas."""
import re
import shlex
import subprocess

import jvm
import servers
import stage
import zkwire
from members import wait_for

SETTINGS = """\
broker.id={id}
listeners=PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{guarded_port}
log.dirs={folder}/data-{id}
zookeeper.connect={quorum}/kafka
zookeeper.session.timeout.ms=4000
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
offsets.topic.replication.factor=2
offsets.topic.num.partitions=4
group.initial.rebalance.delay.ms=0
"""
# What a broker gets, and what the new controller is, when Kafka moves its metadata out of ZooKeeper.
MOVING = """\
zookeeper.metadata.migration.enable=true
controller.listener.names=CONTROLLER
controller.quorum.voters=3@127.0.0.1:{port}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
"""
CONTROLLER = """\
process.roles=controller
node.id=3
listeners=CONTROLLER://127.0.0.1:{port}
log.dirs={folder}/data-3
zookeeper.connect={quorum}/kafka
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
"""
BROKERS = ("1", "2")
SECONDS = 120


class Kafka(jvm.Product):
    def __init__(self, folder, ensemble, more_settings=""):
        super().__init__("kafka", folder, ensemble)
        self.brokers = {}
        addresses = []
        for broker in BROKERS:
            port, guarded_port = servers.free_port(), servers.free_port()
            text = SETTINGS.format(id=broker, port=port, guarded_port=guarded_port, folder=folder, quorum=self.quorum)
            (folder / f"{broker}.properties").write_text(text + more_settings)
            addresses.append((f"127.0.0.1:{port}", f"127.0.0.1:{guarded_port}"))
            self.start(broker)
        self.user = self.start_user("KafkaUser", *(",".join(listener) for listener in zip(*addresses)))
        wait_for(lambda: self.user.brokers() == "2", "both brokers", SECONDS)

    def start(self, broker):
        self.brokers[broker] = self.launch(f"broker-{broker}", "kafka.Kafka", f"{broker}.properties")

    def create(self, topic):
        self.user.create(topic)
        self.wait_whole(topic)

    def wait_whole(self, topic):
        wait_for(lambda: self.user.isWhole(topic) == "true", f"every replica of {topic}", SECONDS)

    def wait_refused(self, why, *record):
        """Brokers hear of a change by a watch, so it takes a moment."""
        wait_for(lambda: why in self.answer(*record), f"{why} for {record}", SECONDS)

    def wait_written(self, *record):
        wait_for(lambda: not self.answer(*record), f"the right to write {record}", SECONDS)

    def answer(self, *record):
        """What a user hears who sends a record; nothing when it was taken."""
        try:
            self.user.write(*record)
        except jvm.Failed as failed:
            return str(failed)
        return ""


def topics_come_and_go(kafka):
    kafka.create("fleeting")
    kafka.user.delete("fleeting")
    with kafka.ensemble.client(1) as client:
        wait_for(lambda: "fleeting" not in client.children("/kafka/brokers/topics"), "the end of the topic", SECONDS)
    kafka.create("fleeting")


def settings_change(kafka):
    user = kafka.user
    user.set("BROKER", "*", "log.cleaner.threads", "2")
    for broker in BROKERS:
        wait_for(lambda: user.get("BROKER", broker, "log.cleaner.threads") == "2", f"the setting on broker {broker}", SECONDS)
    kafka.create("small")
    user.addUser("alice")
    user.allow("alice", "small")
    kafka.wait_written("alice", "small", "5000")
    user.set("TOPIC", "small", "max.message.bytes", "1000")
    kafka.wait_refused("RecordTooLarge", "alice", "small", "5000")


def users_have_rights_and_quotas(kafka):
    user = kafka.user
    kafka.create("guarded")
    user.addUser("bob")
    kafka.wait_refused("TopicAuthorization", "bob", "guarded", "10")
    user.allow("bob", "guarded")
    kafka.wait_written("bob", "guarded", "10")
    user.limit("bob", "1000")
    wait_for(lambda: user.write("bob", "guarded", "5000") and float(user.throttled("bob")) > 0, "the quota", SECONDS)
    user.forbid("bob", "guarded")
    kafka.wait_refused("TopicAuthorization", "bob", "guarded", "10")


def another_broker_takes_over(kafka):
    """The znode of the controller goes with its session; whoever creates it next finds a leader for each partition."""
    user = kafka.user
    kafka.create("held")
    with jvm.load(user, "held"):
        controller = user.controller()
        kafka.brokers[controller].kill()
        wait_for(lambda: user.controller() not in (controller, "-1"), "another controller", SECONDS)
        kafka.start(controller)
        kafka.wait_whole("held")


def notices_no_undo_beside_it(kafka):
    """One session deletes two other subtrees. Kafka gets a new controller and a topic, and then the printed commands are run."""
    user, server = kafka.user, kafka.ensemble.servers[1]
    paths = ["/test", "/test/a", "/shop", "/shop/config"]

    def paddock(*words):
        return subprocess.run([stage.paddock_binary(), *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True).stdout

    def read(root):
        """Without the znodes that Kafka itself writes under load."""
        with jvm.superuser(kafka.ensemble) as client:
            return {path: entry for path, entry in zkwire.dump(client, root).items() if not re.search("isr_change|producer_id_block", path)}

    def stats():
        return {path: entry.stat for path, entry in read("/kafka").items()}

    with kafka.ensemble.client(1) as client:
        for path in paths:
            client.create(path, path.encode())
    with jvm.superuser(kafka.ensemble) as client:
        for path in reversed(paths):
            client.delete(path)
        epoch = client.get_data("/kafka/controller_epoch")[0]
        client.delete("/kafka/controller")
        wait_for(lambda: client.get_data("/kafka/controller_epoch")[0] != epoch, "the next controller", SECONDS)
    kafka.create("since-the-deletion")
    with jvm.load(user, "held"):
        controller, before = user.controller(), stats()
        lines = re.findall(r"undo: paddock (.*)", paddock("history", "/", "--config", server.config_path))
        for line in lines:
            if line.split()[1] in paths:
                paddock(*shlex.split(line))
        assert [entry.data.decode() for entry in (read("/test") | read("/shop")).values()] == paths, lines
        assert (user.controller(), stats()) == (controller, before), "the undo has changed a znode of Kafka"
    kafka.create("after-the-undo")


def outlives_the_leader(kafka):
    with jvm.load(kafka.user, "held"), jvm.without_leader(kafka.ensemble):
        kafka.create("of-two-servers")


def moves_out(kafka):
    """The new controller reads everything from the ensemble, takes over, and still writes every change there too."""
    values = {"port": servers.free_port(), "folder": kafka.folder, "quorum": kafka.quorum}
    moving = MOVING.format(**values)
    settings = kafka.folder / "3.properties"
    settings.write_text(CONTROLLER.format(**values) + moving)
    made = kafka.launch("format", "kafka.tools.StorageTool", "format", "-c", str(settings), "-t", kafka.user.cluster())
    if made.wait(SECONDS):
        raise AssertionError("no storage for the new controller")
    kafka.start("3")
    for broker in BROKERS:
        kafka.brokers[broker].terminate()
        kafka.brokers[broker].wait(SECONDS)
        with open(kafka.folder / f"{broker}.properties", "a", encoding="utf-8") as file:
            file.write(moving)
        kafka.start(broker)
        kafka.wait_whole("held")
    log = kafka.folder / "broker-3.log"
    wait_for(lambda: "Completed migration" in log.read_text(encoding="utf-8"), "the end of the move", SECONDS)
    kafka.create("of-the-new-controller")
    with kafka.ensemble.client(1) as client:
        wait_for(lambda: "of-the-new-controller" in client.children("/kafka/brokers/topics"), "the new topic in the ensemble", SECONDS)


CASES = {
    "topics are created and deleted, and created again": topics_come_and_go,
    "settings of brokers and topics reach every broker": settings_change,
    "users log in, and have rights and quotas": users_have_rights_and_quotas,
    "the broker that is the controller is killed under load": another_broker_takes_over,
    "a deletion beside it is undone under load": notices_no_undo_beside_it,
    "the server that leads the ensemble is killed under load": outlives_the_leader,
    "Kafka moves its metadata out of the ensemble": moves_out,
}
START = Kafka
