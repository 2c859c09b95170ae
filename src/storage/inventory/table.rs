//! Every file and directory that may be in a data directory. Other modules take their file names from here.
//!
//! Older releases and ZooKeeper read these files, so a name must never change. After a change to a row, rewrite the manual's table with
//! `UPDATE_FILES_PAGE=1 cargo test --lib inventory`.

use super::InventoryRow;
use super::Lifetime::{Lasting, Temporary};
use super::Location::{DataDir, LogDir, Logs, Quarantine, Snapshots, Store};
use super::Treatment::{
    BlankForInitialize, BlankForRestore, CopiedIfCorrupt, CopiedIfUnconfirmed, CopiedWithStore, HoldsOldData, InitializeDeletes,
    RepairMoves, RepairReports, RestoreDeletes, RestoreKeeps, StartupDeletes,
};

/// Each row is `[CONSTANT =] "name" ["rest of a pattern"], [locations], lifetime, [treatments], if corrupt, purpose;`. The constant holds
/// the first string. In a pattern, `*` stands for any text, and a final `#` for a decimal number.
macro_rules! table {
    ($(
        $($constant:ident =)? $name:literal $($rest:literal)?,
        $locations:expr, $lifetime:expr, $treatments:expr, $if_corrupt:expr, $purpose:literal;
    )*) => {
        $($(pub(crate) const $constant: &str = $name;)?)*

        pub(super) const TABLE: &[InventoryRow] = &[$(InventoryRow {
            pattern: concat!($name $(, $rest)?),
            locations: &$locations,
            lifetime: $lifetime,
            treatments: &$treatments,
            if_corrupt: $if_corrupt,
            purpose: $purpose,
        }),*];
    };
}

/// No decision about data depends on the content.
const HARMLESS: &str = "";
/// The file counts as missing.
const IGNORED: &str = "Ignored";
/// The server repairs its data, or refuses to start.
const NEEDS_REPAIR: &str = "Needs repair";

table! {
    VERSION = "version-2", [DataDir, LogDir], Lasting, [], HARMLESS, "Data files";
    MYID = "myid", [DataDir], Lasting, [RestoreKeeps, BlankForRestore], "Stops startup", "Server ID";
    INITIALIZE = "initialize", [DataDir], Lasting, [RestoreKeeps, BlankForRestore], HARMLESS, "Allows one empty start";
    "lost+found", [DataDir, LogDir, Store], Lasting, [RestoreKeeps, BlankForRestore, BlankForInitialize], HARMLESS, "File system's own";
    "zookeeper_server.pid", [DataDir], Lasting, [RestoreKeeps], HARMLESS, "Process ID";
    "paddock.pid", [DataDir], Lasting, [RestoreKeeps], HARMLESS, "Process ID, from the [migration guide](docs/migration.md)";
    "zoo.cfg*", [DataDir], Lasting, [], "Stops startup", "Configuration, if stored here";
    "zookeeper_audit.log*", [DataDir], Lasting, [RestoreKeeps], HARMLESS, "[Audit log](docs/operating/audit-log.md)";
    WRITERS = "paddock.writers" "*", [DataDir], Lasting, [RestoreKeeps], HARMLESS, "[Who wrote](docs/reference/history.md#who-wrote)";
    "paddock.ignore-nearby*", [DataDir], Lasting, [RestoreKeeps], HARMLESS, "Disables the search for misplaced data";
    WAITING = "paddock.waiting", [DataDir], Lasting, [RestoreDeletes], HARMLESS, "Why the server waits";
    WAITING_LOSS = "paddock.waiting-loss", [DataDir], Lasting, [RestoreDeletes], IGNORED, "What a forced recovery would lose";
    MOST_RECENT_REPLICA = "paddock.best-copy", [DataDir], Lasting, [RestoreDeletes], IGNORED, "Allows one start from corrupt files";
    ACCEPT_LOSS = "paddock.accept-loss", [DataDir], Lasting, [RestoreDeletes], "Also discards diverged data", "Forces a recovery";
    "paddock.findings", [DataDir], Lasting, [RestoreDeletes], HARMLESS, "[Findings](docs/operating/troubleshooting.md#findings)";
    "paddock.findings-private", [DataDir], Lasting, [RestoreDeletes], HARMLESS, "The same, with the names of znodes and clients";
    REPAIRS = "paddock.repairs", [DataDir], Lasting, [RestoreKeeps], IGNORED, "Times of recent repairs";
    "paddock.root-acl-due", [DataDir], Lasting, [RestoreDeletes], HARMLESS, "The image must still set ACLs";
    "paddock-root-acl.cfg", [DataDir], Temporary, [RestoreKeeps], HARMLESS, "Configuration for setting them";
    RESTORE = "paddock-restore.tmp", [DataDir], Temporary, [RestoreKeeps, BlankForRestore], HARMLESS, "Unfinished restore";
    REPLAY = "paddock-replay-" "*", [DataDir], Temporary, [RestoreKeeps], HARMLESS, "A command's scratch store";
    STORE = "paddock-store", [DataDir], Lasting, [], HARMLESS, "Default `storeDir`";

    CORRUPT = "version-2.damaged", [DataDir, LogDir], Lasting, [RestoreKeeps, HoldsOldData], HARMLESS,
        "Files that the last repair replaced";
    REPLACED = "version-2.replaced", [DataDir, LogDir], Lasting, [RestoreKeeps, HoldsOldData], HARMLESS,
        "Files [replaced without confirmation](docs/internals/recovery.md#files-replaced-during-synchronization)";
    TRUNCATED = "version-2.truncated", [LogDir], Lasting, [RestoreKeeps, HoldsOldData], HARMLESS,
        "Transactions that the last truncations discarded";
    MOVED_AWAY = "version-2." "*", [DataDir, LogDir], Lasting, [RestoreKeeps, HoldsOldData], HARMLESS,
        "Other old data, such as `kept.N` and `before-restore.ZXID`";
    REPAIR = "repair-" "*", [DataDir, Store], Lasting, [RestoreKeeps, HoldsOldData], HARMLESS, "Originals from `paddock repair`";
    SUPERSEDED = "superseded", [Quarantine], Lasting, [], HARMLESS, "The next repair may delete this directory";

    "snapshot.*", [Snapshots], Lasting, [], NEEDS_REPAIR, "Snapshots";
    "log.*", [Logs], Lasting, [], NEEDS_REPAIR, "Transaction log";
    LOCK = "paddock.lock", [Snapshots, Logs, Store], Lasting, [], HARMLESS, "Excludes a second server";
    ELECTION_LOCK = "paddock.election.lock", [Snapshots], Lasting, [], HARMLESS, "Locked while there is no leader";
    SYNCED = "paddock.synced", [Logs], Lasting, [CopiedIfCorrupt], NEEDS_REPAIR, "How much of the log is durable";
    MARKED = "paddock.marked", [Logs], Lasting, [], HARMLESS, "This member had a log";
    EPOCH_ENDS = "paddock.epoch-ends", [Logs], Lasting, [CopiedIfCorrupt, CopiedIfUnconfirmed], IGNORED, "Reveals missing log files";
    STORE_LINK = "paddock.store", [Snapshots], Lasting, [CopiedIfCorrupt, CopiedIfUnconfirmed], NEEDS_REPAIR, "Link to the disk store";
    ACCEPTED_EPOCH = "acceptedEpoch", [Snapshots], Lasting, [CopiedIfCorrupt, CopiedIfUnconfirmed], NEEDS_REPAIR, "Last promised epoch";
    CURRENT_EPOCH = "currentEpoch", [Snapshots], Lasting, [CopiedIfCorrupt, CopiedIfUnconfirmed], NEEDS_REPAIR, "Last adopted epoch";
    MEMBERS = "paddock.members", [Snapshots], Lasting, [], IGNORED, "Voters that wrote the data";
    LINES = "paddock.lines", [Snapshots], Lasting, [], IGNORED, "Detects edited server lines";
    COPY_ID = "paddock-copy-id", [Snapshots], Lasting, [], IGNORED, "Identifies the directory to the archiver";
    LOSS = "paddock.loss", [Snapshots], Lasting, [], IGNORED, "Makes the next leader end all sessions";
    LOST_MEMBERS = "paddock.lost", [Snapshots], Lasting, [], IGNORED, "Members removed by force";
    DIVERGED = "paddock.diverged", [Snapshots], Lasting, [], "Still applies", "Keeps a diverged server from voting";
    REPAIRING = "paddock.repairing", [Snapshots], Lasting, [], HARMLESS, "Unfinished repair";
    RESTORED = "paddock.restored", [Snapshots], Lasting, [], "`paddock.loss` decides", "Describes a restore";
    ROLLBACK = "paddock.rollback", [Snapshots], Lasting, [], IGNORED, "Whether the restore may discard writes";
    "paddock.newer-voters", [Snapshots], Lasting, [], IGNORED, "Unused after 0.9.0";
    FIRST_START = "paddock.first-start", [Snapshots], Temporary, [StartupDeletes], IGNORED, "Rejects an old log after a restore";
    "paddock.restore-replaced", [Snapshots], Lasting, [], HARMLESS, "Stored finding";
    "paddock.data-loss", [Snapshots], Lasting, [], HARMLESS, "Stored finding";
    ALONE = "paddock.alone", [Snapshots], Lasting, [], IGNORED, "Last epoch without other voters";
    SOLE = "paddock.sole", [Snapshots], Lasting, [], IGNORED, "The same, up to 0.6.0";
    STANDALONE = "paddock.standalone", [Snapshots], Lasting, [], IGNORED, "The same, up to 0.6.0";

    NEW_SNAPSHOT = "paddock-snapshot" "*.tmp", [Snapshots, Logs], Temporary, [StartupDeletes, RepairReports], HARMLESS,
        "Unfinished snapshot, snapshot request or free space test";
    NEW_LOG = "paddock-log" ".*.tmp", [Logs], Temporary, [StartupDeletes, RepairReports], HARMLESS, "Unfinished log file";
    "paddock-log-needed.*.tmp", [Logs], Temporary, [StartupDeletes], HARMLESS, "Log position that a learner needs";
    "snapshot.*.tmp", [Snapshots], Temporary, [StartupDeletes], HARMLESS, "ZooKeeper's unfinished snapshot";
    "acceptedEpoch.tmp", [Snapshots], Temporary, [StartupDeletes], HARMLESS, "Unfinished epoch file";
    TRUNCATE = "paddock-truncate" ".*", [Snapshots], Temporary, [RepairReports], HARMLESS, "Truncation that startup completes";
    INSTALL = "paddock-install" ".*", [Snapshots], Temporary, [RepairReports], NEEDS_REPAIR, "Snapshot that startup installs";
    SCRUB_REQUEST = "paddock-scrub" "-*.tmp", [Snapshots], Temporary, [], HARMLESS, "Request from `paddock scrub`";
    WRITERS_REQUEST = "paddock-writers" "-*.tmp", [Snapshots], Temporary, [], HARMLESS, "Request from `paddock history`";
    ACCESS = "paddock-access." "*.tmp", [Snapshots], Temporary, [], HARMLESS, "Proves a command's access";
    PROBE = "paddock.probe.tmp", [Logs], Temporary, [], HARMLESS, "Disk health probe";

    IDENTITY = "identity", [Store], Lasting, [CopiedWithStore, RepairMoves, InitializeDeletes], NEEDS_REPAIR, "Identifies the disk store";
    GENERATION = "generation." "#", [Store], Lasting, [RepairMoves, InitializeDeletes], NEEDS_REPAIR, "RocksDB database";
    STORE_CORRUPTION = "damaged", [Store], Lasting, [CopiedWithStore, RepairMoves], HARMLESS, "The store is corrupt";
    READ_ERROR = "read-error", [Store], Lasting, [CopiedWithStore], HARMLESS, "The store must be checked";
    CORRUPT_STORE = "damaged-store" "*", [Store], Lasting, [HoldsOldData], HARMLESS, "Stores that repairs replaced";
    REPLACED_STORE = "replaced-store", [Store], Lasting, [], HARMLESS, "Store replaced without confirmation";
}
