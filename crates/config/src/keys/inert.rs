//! Table of the keys that are known and have no effect, with the reason and the log level of the notice.

use crate::notice::Level;

/// A group of keys that have no effect for the same reason.
pub(crate) struct Group {
    /// How a notice about such a key is logged.
    pub(crate) level: Level,
    /// The text of the notice.
    pub(crate) reason: &'static str,
    /// Whether the keys enable a service that this version lacks, so that the value `false` matches the actual behavior.
    pub(crate) is_service: bool,
}

const OTHER_MACHINERY: Group = tuning("has no effect here: it tunes a part of the Java server that Paddock does not have");
const ENSEMBLE: Group = tuning("has no effect: this version does not use it, either standalone or in an ensemble");
const NEVER_READ: Group = tuning("has no effect, as in ZooKeeper, which does not read it either");
const GROUP_COMMIT: Group = tuning("has no effect here: group commit is automatic, and waits at most 2 ms for more transactions");
const NO_QUEUE: Group = tuning("has no effect here: a connection over the limit is not read, so requests do not become stale in a queue");
const ALL_ADDRESSES: Group =
    tuning("has no effect here: all addresses of a server are tried at once, and a connection is closed if its data is not acknowledged");
const TICKETS: Group = tuning("has no effect here: krb5.conf is read, and tickets are fetched, when they are needed");
const OF_CLIENTS: Group = tuning("has no effect on a server: it is a client setting");
const RENEWAL: Group = service("has no effect, as in ZooKeeper, which does not read it: tickets are renewed according to their lifetimes");
const AUTH_PROVIDERS: Group = service("has no effect: Java classes cannot be loaded; the SASL, X509 and ensemble providers are built in");
const AUDIT: Group = tuning("has no effect: no Java class is loaded; paddock.audit.file and paddock.audit.format set up the audit log");
const JAVA_LOGGING: Group = tuning("has no effect: it configures Java's logging; set paddock.logLevel or paddock.audit.file instead");

const fn tuning(reason: &'static str) -> Group {
    Group { level: Level::Info, reason, is_service: false }
}

const fn service(reason: &'static str) -> Group {
    Group { level: Level::Warn, reason, is_service: true }
}

pub(super) const TABLE: &[(Group, &[&str])] = &[
    (
        OTHER_MACHINERY,
        &[
            "serverCnxnFactory",
            "admin.httpVersion",
            "metricsProvider.exportJvmInfo",
            "metricsProvider.httpVersion",
            "metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds",
            "metricsProvider.numWorkerThreads",
            "metricsProvider.maxQueueSize",
            "metricsProvider.workerShutdownTimeoutMs",
            "nio.numSelectorThreads",
            "nio.numWorkerThreads",
            "nio.directBufferBytes",
            "nio.shutdownTimeout",
            "netty.advancedFlowControl.enabled",
            "ssl.sslProvider",
            "ssl.quorum.sslProvider",
            "netty.server.earlyDropSecureConnectionHandshakes",
            "watchManagerName",
            "watcherCleanThreadsNum",
            "watcherCleanThreshold",
            "watcherCleanIntervalInSeconds",
            "maxInProcessingDeadWatchers",
            "bitHashCacheSize",
            "maxResponseCacheSize",
            "maxGetChildrenResponseCacheSize",
            "intBufferStartingSizeBytes",
            "messageTracker.BufferSize",
            "messageTracker.Enabled",
            "pathStats.enabled",
            "pathStats.slotCapacity",
            "pathStats.slotDuration",
            "pathStats.maxDepth",
            "pathStats.sampleRate",
            "pathStats.initialDelay",
            "pathStats.delay",
            "pathStats.topPathMax",
            "commitProcessor.numWorkerThreads",
            "commitProcessor.shutdownTimeout",
            "commitProcessor.maxReadBatchSize",
            "commitProcessor.maxCommitBatchSize",
            "request_throttler.shutdownTimeout",
            "jmx.log4j.disable",
            "jmx.log4j.mbean",
            "quorum.cnxn.threads.size",
            "follower.nodelay",
            "leader.nodelay",
            "controllerPort",
            "testingonly.initialZxid",
            "test.allowDiscontinuousProposals",
            "jvm.pause.monitor",
            "jvm.pause.info-threshold.ms",
            "jvm.pause.warn-threshold.ms",
            "jvm.pause.sleep.time.ms",
            "log.dir",
            "log.file",
            "root.logger",
            "console.threshold",
            "log.threshold",
            "tracelog.dir",
            "tracelog.file",
        ],
    ),
    (
        ENSEMBLE,
        &[
            "electionAlg",
            "syncEnabled",
            "observer.syncEnabled",
            "oraclePath",
            "leader.maxTimeToWaitForEpoch",
            "leader.ackLoggingFrequency",
            "leader.closeSocketAsync",
            "learner.closeSocketAsync",
            "learner.asyncSending",
            "forward_learner_requests_to_commit_processor_disabled",
            "follower.skipLearnerRequestToNextProcessor",
            "enableEagerACLCheck",
        ],
    ),
    (TICKETS, &["kerberos.minReLoginTimeMs", "kerberos.shutdownTimeoutMs", "requireKerberosConfig", "kinit"]),
    (
        OF_CLIENTS,
        &[
            "sasl.client",
            "sasl.clientconfig",
            "sasl.client.username",
            "server.principal",
            "server.realm",
            "client.secure",
            "clientCnxnSocket",
            "request.timeout",
            "disableAutoWatchReset",
            "shuffleDnsResponse",
            // Kafka's properties, which reach the server through shared JVM flags.
            "set.acl",
            "ssl.client.enable",
            "ssl.cipher.suites",
            "ssl.enabled.protocols",
            "ssl.endpoint.identification.algorithm",
            "ssl.crl.enable",
            "ssl.ocsp.enable",
            "connect",
            "connection.timeout.ms",
            "session.timeout.ms",
            "max.in.flight.requests",
        ],
    ),
    (RENEWAL, &["jaasLoginRenew"]),
    (NEVER_READ, &["requireClientAuthScheme", "requestTraceFile", "quorum.auth.learner.loginContext", "quorum.auth.server.loginContext"]),
    (GROUP_COMMIT, &["flushDelay", "maxWriteQueuePollTime", "maxBatchSize"]),
    (
        NO_QUEUE,
        &[
            "request_throttle_stall_time",
            "requestThrottleStallTime",
            "request_throttle_drop_stale",
            "requestThrottleDropStale",
            "request_stale_latency_check",
            "requestStaleLatencyCheck",
            "request_stale_connection_check",
            "requestStaleConnectionCheck",
            "throttled_op_wait_time",
            "throttledOpWaitTime",
        ],
    ),
    (ALL_ADDRESSES, &["multiAddress.reachabilityCheckEnabled", "multiAddress.reachabilityCheckTimeoutMs"]),
    (AUDIT, &["audit.impl.class"]),
];

const PREFIXES: &[(&str, Group)] = &[("authProvider", AUTH_PROVIDERS), ("sasl.client.", OF_CLIENTS), ("hostProvider.", OF_CLIENTS)];

/// The group of a key without an effect; `None` for any other key.
pub(crate) fn find(key: &str) -> Option<&'static Group> {
    let named = TABLE.iter().find(|(_, keys)| keys.contains(&key)).map(|(group, _)| group);
    let prefixed = || PREFIXES.iter().find(|(prefix, _)| key.starts_with(prefix)).map(|(_, group)| group);
    named.or_else(prefixed).or_else(|| is_logging_variable(key).then_some(&JAVA_LOGGING))
}

/// Whether only clients read this key.
pub(crate) fn is_of_clients(key: &str) -> bool {
    find(key).is_some_and(|group| group.reason == OF_CLIENTS.reason)
}

/// Whether this is one of the properties that Hadoop distributions pass to their Log4j files, such as `security.logger`.
fn is_logging_variable(key: &str) -> bool {
    let setting = ["security.log.", "audit.log.", "auditlog."].iter().find_map(|log| key.strip_prefix(log));
    (key.ends_with(".logger") && !key.starts_with("paddock."))
        || matches!(setting, Some("dir" | "file" | "level" | "threshold" | "maxfilesize" | "maxbackupindex"))
}

/// All keys that the table lists by their full name.
pub(crate) fn keys() -> impl Iterator<Item = &'static str> {
    TABLE.iter().flat_map(|(_, keys)| keys.iter().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_by_name_or_prefix() {
        assert_eq!(find("authProvider.1").map(|group| group.reason), Some(AUTH_PROVIDERS.reason));
        assert_eq!(find("flushDelay").map(|group| group.reason), Some(GROUP_COMMIT.reason));
        assert!(find("snapCount").is_none());
    }
}
