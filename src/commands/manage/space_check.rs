//! Predicts the disk space shortages that a server would report, from its files and, if it is running, from its current size.
//!
//! Beside a running server, the check loads no tree, because both may share a memory limit.

use serde::Deserialize;

use super::admin_request;
use super::top::SILENCE_MAX;
use crate::admin::documents::top::SizeTable;
use crate::client::target::{self, Usage};
use crate::client::words::{self, Answer};
use crate::commands::locate::{client_port, local_socket};
use crate::config::{Config, MemoryPlan, SnapshotCompression, StorageSettings};
use crate::console::size;
use crate::database::{DatabaseSettings, Extent, inspect_either};
use crate::proto::records::data::StatPersisted;
use crate::storage::space::Measurement;
use crate::storage::{Compression, RealFileSystem, RecoveryOptions, SnapshotVisitor, StoreLink, list_snapshots, read_snapshot};
use crate::tree::data_tree::ZNODE_RECORD_BYTES;

/// The check loads a tree whose files are smaller than this, if its size decides whether the disk space suffices.
const LOADED_BYTES_MAX: i64 = 512 << 20;
/// Keeps the plan's arithmetic from overflowing, whatever a server has answered.
const TREE_BYTES_MAX: u64 = 1 << 48;

/// The volumes that are short whatever the size of the tree.
pub(super) fn shortages_of_any_tree(storage: &StorageSettings) -> Vec<String> {
    let mut measured = Measurement::of_volumes(storage);
    if !measured.is_ample() {
        // Without the listing, only the free space counts.
        let _ = measured.list_files(&RealFileSystem);
    }
    shortages(&measured)
}

fn shortages(measured: &Measurement) -> Vec<String> {
    measured.plan().shortages.into_iter().map(|(.., text)| text).collect()
}

/// The shortages that the server would report once it has loaded its data.
pub(super) fn shortages_at_start(settings: &Config, is_running: bool) -> Vec<String> {
    let storage = &settings.storage;
    let options = RecoveryOptions::new(&storage.data_dir, &storage.data_log_dir, false);
    let mut measured = Measurement::of_volumes(storage);
    let files = measured.list_files(&RealFileSystem).ok().and(measured.files.as_ref());
    let (newest_bytes, most_bytes) = files.map_or((0, 0), |files| (files.newest_snapshot_bytes(), files.newest_state_bytes()));
    let link = StoreLink::in_use(&RealFileSystem, &options.snap_dir).ok().flatten().filter(|_| storage.store.on_disk);
    measured.tree_bytes = link.as_ref().map_or(most_bytes, |link| link.snapshot_bytes as i64);
    let current = (is_running && !measured.is_ample()).then(|| running_tree_bytes(settings, link.is_some())).flatten();
    if link.is_some() {
        measured.tree_bytes = current.unwrap_or(measured.tree_bytes);
        measured.store_bytes = measured.store_files_bytes;
        measured.compressed_bytes = measured.store_bytes.min(measured.tree_bytes);
        let budget = paddock_engine::Budget::split(MemoryPlan::of(settings).cache_bytes);
        measured.store_work_bytes = budget.compaction_bytes(measured.store_bytes as u64) as i64;
        return shortages(&measured);
    }
    let mut judge = |tree_bytes: i64, file_bytes: i64| {
        measured.tree_bytes = tree_bytes;
        measured.compressed_bytes = file_bytes.min(tree_bytes);
        shortages(&measured)
    };
    // The log does not tell how much of it has added to the tree.
    let at_most = judge(current.unwrap_or(most_bytes), most_bytes);
    let is_plain = storage.snapshot_compression == SnapshotCompression::Plain;
    match current {
        _ if at_most.is_empty() => at_most,
        Some(_) if is_plain => at_most,
        // As in the server's own estimate, new znodes may not compress at all.
        Some(bytes) => judge(bytes, newest_bytes + (bytes - newest_tree_bytes(&options).unwrap_or(newest_bytes)).max(0)),
        None if is_running => {
            let at_least = judge(newest_bytes, newest_bytes);
            if at_least.is_empty() { vec![unknown_size(storage, newest_bytes, most_bytes)] } else { at_least }
        }
        None => {
            let load = || inspect_either(&RealFileSystem, &options, &DatabaseSettings::for_tools(false), Extent::All).ok();
            let loaded = (most_bytes < LOADED_BYTES_MAX && is_plain).then(load).flatten();
            judge(loaded.map_or(newest_bytes, |loaded| loaded.tree.snapshot_bytes() as i64), newest_bytes)
        }
    }
}

fn unknown_size(storage: &StorageSettings, least_bytes: i64, most_bytes: i64) -> String {
    let [least, most] = [least_bytes, most_bytes].map(|bytes| size::format(bytes as u64));
    format!(
        "the disk space for {} may not suffice: the running server did not report its size. The space suffices for a snapshot of {least}, \
         but the log may have added data up to {most}. Run this command as the server's user, add mntr to 4lw.commands.whitelist, or stop \
         the server first",
        storage.data_dir.display()
    )
}

/// The size of an uncompressed snapshot of the running server's tree. Most servers do not allow `mntr`, but Paddock can count its znodes
/// for `top`. That would take too long with the disk store, which records its size at each flush.
fn running_tree_bytes(settings: &Config, is_on_disk: bool) -> Option<i64> {
    let of_metrics = || {
        let (host, transport) = client_port(settings, &target::from_variables().connect, Usage::Words).ok()?;
        let Answer::Text(text) = words::ask_host(&host, &transport, "mntr") else { return None };
        let metric = |name| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        metric("zk_znode_count").zip(metric("zk_approximate_data_size"))
    };
    let of_count = || {
        let socket = (!is_on_disk).then(|| local_socket(&settings.storage.data_dir))?.ok()?;
        let report = admin_request::send_within(&[socket], "GET", "top?by=size&limit=1", SILENCE_MAX).ok()?;
        SizeTable::deserialize(&report["size"]).ok().filter(|table| table.is_complete).map(|table| (table.znodes, table.bytes))
    };
    let (znodes, bytes) = of_metrics().or_else(of_count)?;
    Some(znodes.saturating_mul(ZNODE_RECORD_BYTES).saturating_add(bytes).min(TREE_BYTES_MAX) as i64)
}

/// Adds up the uncompressed size of a snapshot's znodes.
struct ZnodeBytes(u64);

impl SnapshotVisitor for ZnodeBytes {
    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        self.0 += ZNODE_RECORD_BYTES + (path.len() + data.map_or(0, <[u8]>::len)) as u64;
        Ok(())
    }
}

/// The size of the tree in the newest snapshot, if that is compressed.
fn newest_tree_bytes(RecoveryOptions { snap_dir, .. }: &RecoveryOptions) -> Option<i64> {
    let newest = list_snapshots(&RealFileSystem, snap_dir).ok()?.into_iter().next().filter(|it| it.compression != Compression::None)?;
    let mut bytes = ZnodeBytes(0);
    read_snapshot(&RealFileSystem, &snap_dir.join(&newest.name), newest.compression, &mut bytes).ok()?;
    Some(bytes.0 as i64)
}
