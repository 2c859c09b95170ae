"""Hadoop and Kafka with Kerberos, set up by "Hadoop in Secure Mode" and by "ZooKeeper Authentication" in Kafka's manual."""
import base64
import hashlib
import os
import types

import hadoop
import jvm
import kafka
import zkwire as zk
from kdc import Kdc
from members import Ensemble

REALM = "EXAMPLE.COM"
ENSEMBLE_SETTINGS = {
    "DigestAuthenticationProvider.superDigest": f"super:{base64.b64encode(hashlib.sha1(jvm.SUPERUSER).digest()).decode()}",
    "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "kerberos.removeHostFromPrincipal": "true",
    "kerberos.removeRealmFromPrincipal": "true",
    "quorum.auth.enableSasl": "true",
    "quorum.auth.learnerRequireSasl": "true",
    "quorum.auth.serverRequireSasl": "true",
    "quorum.auth.kerberos.servicePrincipal": "zookeeper/_HOST",
}
HADOOP_SETTINGS = {
    "hadoop.security.authentication": "kerberos",
    "hadoop.security.authorization": "true",
    "dfs.block.access.token.enable": "true",
    "dfs.namenode.kerberos.principal": f"hdfs/localhost@{REALM}",
    "dfs.web.authentication.kerberos.principal": f"HTTP/localhost@{REALM}",
    "yarn.resourcemanager.principal": f"yarn/localhost@{REALM}",
    "ha.zookeeper.acl": "sasl:hdfs:rwcda",
    "hadoop.zk.acl": "sasl:yarn:rwcda",
    # Hadoop's defaults. A JVM's first login counts towards the time that it waits for a session.
    "ha.zookeeper.session-timeout.ms": "10000",
    "hadoop.zk.timeout-ms": "10000",
}
HADOOP_KEYTABS = ("dfs.namenode.keytab.file", "dfs.web.authentication.kerberos.keytab", "yarn.resourcemanager.keytab")
KAFKA_SETTINGS = "zookeeper.set.acl=true\nzookeeper.session.timeout.ms=10000\nzookeeper.connection.timeout.ms=60000\n"


class KerberosEnsemble(Ensemble):
    """Three servers and their KDC."""

    def __init__(self, kind, folder):
        self.kdc = Kdc(folder / "kdc", REALM).start()
        properties = self.login("zookeeper", "Server", "QuorumServer", "QuorumLearner")
        super().__init__(kind, folder, settings=ENSEMBLE_SETTINGS, properties=properties)

    def lines(self, _sid):
        return {f"server.{sid}": f"localhost:{quorum}:{election}" for sid, (quorum, election) in self.ports.items()}

    def login(self, service, *sections):
        """The system properties with which a JVM logs in as service/localhost."""
        principal, jaas = f"{service}/localhost@{REALM}", self.kdc.folder / f"{service}.jaas"
        if not jaas.exists():
            keytab = self.kdc.keytab(f"{service}.keytab", principal)
            options = f'useKeyTab=true storeKey=true useTicketCache=false keyTab="{keytab}" principal="{principal}"'
            entry = f"com.sun.security.auth.module.Krb5LoginModule required {options};"
            jaas.write_text("".join(f"{name} {{ {entry} }};\n" for name in sections))
        return [f"java.security.auth.login.config={jaas}", f"java.security.krb5.conf={self.kdc.conf}"]

    def client_flags(self, service):
        return [f"-D{item}" for item in (*self.login(service, "Client"), "zookeeper.server.principal=zookeeper/localhost")]


class SecureHadoop(hadoop.Hadoop):
    def __init__(self, folder, ensemble):
        keytab = ensemble.kdc.keytab("hadoop.keytab", "hdfs/localhost", "yarn/localhost", "HTTP/localhost")
        super().__init__(folder, ensemble, {**HADOOP_SETTINGS, **dict.fromkeys(HADOOP_KEYTABS, str(keytab))})

    def launch(self, name, *arguments, **streams):
        if name == "user":
            # Only the superuser may ask a name node whether it is active.
            streams["env"] = {**os.environ, "KRB5CCNAME": str(self.ensemble.kdc.ticket_cache("hdfs/localhost"))}
        flags = self.ensemble.client_flags("yarn" if hadoop.RESOURCE_MANAGER in arguments else "hdfs")
        return super().launch(name, *flags, *arguments, **streams)


class SecureKafka(kafka.Kafka):
    def __init__(self, folder, ensemble):
        super().__init__(folder, ensemble, KAFKA_SETTINGS)

    def launch(self, name, *arguments, **streams):
        return super().launch(name, *self.ensemble.client_flags("kafka"), *arguments, **streams)


def protects(*paths):
    def case(product):
        with product.ensemble.client(product.ensemble.leader()) as client:
            for path in paths:
                try:
                    client.create(f"{path}/stranger")
                except zk.Refused as refused:
                    assert refused.code == zk.NO_AUTH, f"{path}: {refused}"
                else:
                    raise AssertionError(f"a client without a ticket wrote below {path}")

    return {"a client without a ticket cannot change its znodes": case}


HADOOP_CASES = {**protects("/hadoop-ha/paddock", "/yarn-leader-election/paddock", "/rmstore/ZKRMStateRoot"), **hadoop.CASES}
KAFKA_CASES = protects("/kafka/brokers/ids", "/kafka/config/users")
KAFKA_CASES.update({title: case for title, case in kafka.CASES.items() if case is not kafka.moves_out})
PRODUCTS = {
    "secure-kafka": types.SimpleNamespace(START=SecureKafka, CASES=KAFKA_CASES, ENSEMBLE=KerberosEnsemble),
    "secure-hadoop": types.SimpleNamespace(START=SecureHadoop, CASES=HADOOP_CASES, ENSEMBLE=KerberosEnsemble),
}
