//! Tests of the inventory, and the generator of its table in docs/internals/storage-details.md.

use std::fs;

use super::Treatment::*;
use super::*;

const MARKER: &str = "<!-- Generated from src/storage/inventory/table.rs by: UPDATE_FILES_PAGE=1 cargo test --lib inventory -->\n";

fn row_text(row: &InventoryRow) -> String {
    let location = |location: &Location| match location {
        Location::DataDir => "`dataDir`",
        Location::LogDir => "`dataLogDir`",
        Location::Snapshots => "`dataDir/version-2`",
        Location::Logs => "`dataLogDir/version-2`",
        Location::Store => "`storeDir`",
        Location::Quarantine => "`version-2.damaged`, `damaged-store`",
    };
    let restore = |treatment: &Treatment| match treatment {
        RestoreKeeps => Some("Keeps"),
        RestoreDeletes => Some("Deletes"),
        _ => None,
    };
    let repair = |treatment: &Treatment| match treatment {
        StartupDeletes => Some("Deletes"),
        CopiedIfCorrupt | CopiedWithStore | RepairMoves => Some("Quarantines"),
        _ => None,
    };
    let cells: [&str; 7] = [
        &format!("`{}`", row.pattern.replace('#', "N")),
        &row.locations.iter().map(location).collect::<Vec<_>>().join(", "),
        row.purpose,
        if row.lifetime == Lifetime::Temporary { "yes" } else { "" },
        row.if_corrupt,
        row.treatments.iter().find_map(restore).unwrap_or_default(),
        row.treatments.iter().find_map(repair).unwrap_or_default(),
    ];
    format!("| {} |\n", cells.join(" | ")).replace("|  ", "| ").replace("](docs/internals/", "](").replace("](docs/", "](../")
}

#[test]
fn the_manual_matches_the_table() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/internals/storage-details.md");
    let page = fs::read_to_string(&file).expect("the page exists");
    let (before, rest) = page.split_once(MARKER).expect("the page marks the table");
    let (_, after) = rest[1..].split_once("\n\n").expect("text follows the table");
    let rows: String = TABLE.iter().map(row_text).collect();
    let head = "| Name | Directory | Purpose | Temporary | If corrupt | Restore | Repair |\n|---|---|---|---|---|---|---|\n";
    let expected = format!("{before}{MARKER}\n{head}{rows}\n{after}");
    if std::env::var_os("UPDATE_FILES_PAGE").is_some() {
        fs::write(&file, expected).expect("writable");
    } else {
        assert!(page == expected, "{} differs from the table: run UPDATE_FILES_PAGE=1 cargo test --lib inventory", file.display());
    }
}

/// A pattern or a treatment on the wrong row deletes data, or lets a restore combine two histories.
#[test]
fn data_and_records_are_never_deleted_as_leftovers_or_overlooked_by_a_restore() {
    let data = ["snapshot.5", "snapshot.5.gz", "log.5", "paddock-install.5", "paddock-truncate.5", "paddock-store", "generation.1"];
    let records =
        [VERSION, SYNCED, MARKED, STORE_LINK, ACCEPTED_EPOCH, CURRENT_EPOCH, LOSS, DIVERGED, REPAIRING, RESTORED, ROLLBACK, ALONE];
    for name in data.into_iter().chain(records) {
        for treatment in [StartupDeletes, RestoreDeletes, RestoreKeeps, BlankForRestore, BlankForInitialize] {
            assert!(!treatment.applies_to(name), "{treatment:?} {name}");
        }
    }
    assert!(StartupDeletes.rows().all(|row| row.lifetime == Lifetime::Temporary));
    assert!(RestoreDeletes.rows().all(|row| !row.treatments.contains(&HoldsOldData)));
}

#[test]
fn a_pattern_matches_only_its_own_names() {
    for (treatment, own, other) in [
        (StartupDeletes, "paddock-snapshot-received.1.tmp", "paddock-snapshot.1"),
        (StartupDeletes, "snapshot.5.tmp", "log.5.tmp"),
        (RestoreKeeps, "version-2.kept.1", "version-2"),
        (RestoreDeletes, "paddock.waiting", "paddock.waiting.old"),
        (InitializeDeletes, "generation.12", "generation.12.saved"),
        (InitializeDeletes, "generation.0", "generation."),
    ] {
        assert!(treatment.applies_to(own) && !treatment.applies_to(other), "{treatment:?} {own} {other}");
    }
}

#[test]
fn quarantined_data_includes_the_files_that_a_start_from_it_needs() {
    assert_eq!(CopiedIfCorrupt.names(), [SYNCED, EPOCH_ENDS, STORE_LINK, ACCEPTED_EPOCH, CURRENT_EPOCH]);
    assert_eq!(CopiedIfUnconfirmed.names(), [EPOCH_ENDS, STORE_LINK, ACCEPTED_EPOCH, CURRENT_EPOCH]);
    assert_eq!(CopiedWithStore.names(), [IDENTITY, STORE_CORRUPTION, READ_ERROR]);
}

/// The crate `config` and the module `findings` are below `storage`, and cannot import the table.
#[test]
fn the_names_of_lower_layers_are_listed() {
    let storage = crate::config::Config::new(Path::new("/data"), 1).storage;
    assert_eq!(storage.store_dir(), Path::new("/data").join(STORE));
    assert!(RestoreDeletes.applies_to(crate::findings::file::NAME));
    assert!(RestoreDeletes.applies_to(crate::findings::file::PRIVATE_NAME));
    assert!(RestoreKeeps.applies_to(crate::config::IGNORE_NEARBY_NAME));
}

#[test]
fn an_unknown_or_misplaced_file_is_unlisted() {
    let root = tempfile::tempdir().expect("a directory");
    let listed = ["data/myid", "data/version-2/paddock.loss", "data/version-2/paddock.loss.tmp", "log/version-2/log.1"];
    let unlisted = ["data/paddock.new", "data/version-2/log.1", "data/version-2/paddock.new.tmp", "log/myid"];
    for path in listed.iter().chain(&unlisted).map(|name| root.path().join(name)) {
        fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(path, "")).expect("writable");
    }
    assert_eq!(unlisted_files(&root.path().join("data"), &root.path().join("log")), unlisted.map(|name| root.path().join(name)));
    assert!(is_unlisted_data_file(Path::new("version-2/paddock.new")) && !is_unlisted_data_file(Path::new("version-2/paddock.loss")));
}
