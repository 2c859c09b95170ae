//! The stable codes of findings. Each code is a heading in docs/operating/troubleshooting.md, and a released code must never change.

/// Decides when a report becomes a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A condition that is a finding at once.
    Fault,
    /// A condition that also occurs briefly during a start or an election. It is a finding only if it lasts.
    Outage,
    /// An event that is logged as a warning at once, and is a finding if it repeats.
    Failure,
    /// An event that also occurs in normal operation. It is a warning and a finding only if it repeats.
    Symptom,
}

macro_rules! codes {
    ($($variant:ident $name:literal $rule:ident,)*) => {
        /// The kind of a finding. Findings are listed in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Code {
            $($variant,)*
        }

        impl Code {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            pub(super) fn rule(self) -> Rule {
                match self {
                    $(Self::$variant => Rule::$rule,)*
                }
            }
        }
    };
}

codes! {
    // The server's process.
    CannotStart "cannot-start" Fault,
    NotRunning "not-running" Fault,
    NotResponding "not-responding" Fault,
    ListenFailed "listen-failed" Outage,
    // The configuration.
    DuplicateMyid "duplicate-myid" Failure,
    LoopbackAddress "loopback-address" Outage,
    MembershipMismatch "membership-mismatch" Outage,
    SettingsMismatch "settings-mismatch" Outage,
    SecurityMismatch "security-mismatch" Fault,
    UnknownSecurityKey "unknown-security-key" Fault,
    RestartPending "restart-pending" Fault,
    ClientPortLoopback "client-port-loopback" Fault,
    PartialClientAddresses "partial-client-addresses" Fault,
    UnexpectedStandalone "unexpected-standalone" Fault,
    DataReadable "data-readable" Fault,
    TtlDisabled "ttl-disabled" Fault,
    OpenRootAcl "open-root-acl" Fault,
    CertificateInvalid "certificate-invalid" Fault,
    CertificateExpiring "certificate-expiring" Fault,
    NotVoting "not-voting" Outage,
    // The host's resources.
    DiskSpaceLow "disk-space-low" Fault,
    SnapshotFailed "snapshot-failed" Outage,
    NoHistoryBase "no-history-base" Fault,
    DiskStalled "disk-stalled" Outage,
    SlowFsync "slow-fsync" Failure,
    CpuStarvation "cpu-starvation" Outage,
    ClockDifference "clock-difference" Fault,
    TreeMemory "tree-memory" Fault,
    OpenFiles "open-files" Failure,
    // Connections between servers.
    PeerRejected "peer-rejected" Failure,
    PeerUnreachable "peer-unreachable" Outage,
    FailoverCheckFailed "failover-check-failed" Fault,
    LeaderUnreachable "leader-unreachable" Outage,
    FollowerNotSynced "follower-not-synced" Outage,
    FollowerLagging "follower-lagging" Fault,
    NetworkCorruption "network-corruption" Failure,
    LeaderDistant "leader-distant" Outage,
    FrequentElections "frequent-elections" Symptom,
    NoQuorum "no-quorum" Outage,
    // Past events that may have cost data.
    RestoreReplaced "restore-replaced" Fault,
    DataLoss "data-loss" Fault,
    // Clients. All codes from here on are private.
    ConnectionLimit "connection-limit" Failure,
    RequestTooLarge "request-too-large" Failure,
    ResponseTooLarge "response-too-large" Symptom,
    TenantThrottled "tenant-throttled" Fault,
    ClientTls "client-tls" Failure,
    ClientAuth "client-auth" Failure,
    SnapshotRefused "snapshot-refused" Failure,
    ClientAhead "client-ahead" Failure,
    ClientMemory "client-memory" Failure,
    SequenceExhaustion "sequence-exhaustion" Fault,
    QuotaExceeded "quota-exceeded" Failure,
    SessionExpired "session-expired" Symptom,
}

impl Code {
    /// Whether the text can name a znode or a client, so that only administrators may read it. An error about corrupt data can name a
    /// znode, the compared settings include identities, and any client can connect to a port for servers.
    pub(super) fn is_private(self) -> bool {
        use Code::{ConnectionLimit, NotRunning, OpenFiles, PeerRejected, SecurityMismatch, SettingsMismatch, SnapshotFailed};
        self >= ConnectionLimit || [NotRunning, SnapshotFailed, SettingsMismatch, SecurityMismatch, OpenFiles, PeerRejected].contains(&self)
    }

    /// Whether `line` is a printed finding with this code.
    pub(crate) fn marks(self, line: &str) -> bool {
        line.ends_with(&format!(" [{}]", self.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_a_heading_in_the_troubleshooting_guide() {
        let guide = std::fs::read_to_string("docs/operating/troubleshooting.md").expect("the guide exists");
        let missing: Vec<_> = Code::ALL.iter().filter(|code| !guide.contains(&format!("\n### {}\n", code.name()))).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
