//! Builds a disk store from a snapshot in bounded memory.
//!
//! Znodes are first written without their child counts. Siblings have adjacent keys, so a single scan can then count each parent's
//! children.

use std::borrow::Cow;
use std::sync::Arc;

use paddock_engine::{Batch, Engine, EngineView};

use super::head::Head;
use super::layout::{self, ACL_USES, DATA, Ranks, SESSION, ZNODE, ZnodeRecord, path_key};
use super::open::DiskOptions;
use crate::ids::{SessionId, Zxid};
use crate::tree::acl::{AclEntry, AclId, AclTable};
use crate::tree::data_tree::DataTree;
use crate::tree::digest::node_digest;
use crate::tree::stat::{OwnerRules, StatFields, TTL_MASK, TTL_MS_MAX};
use crate::tree::store::NodeId;
use crate::tree::{path, quota};

const BATCH_BYTES: usize = 512 << 10;

/// Fills an empty engine. The head record is written last, so a partly loaded store cannot be opened.
pub struct Loader {
    engine: Arc<dyn Engine>,
    batch: Batch,
    key: Vec<u8>,
    acls: AclTable,
    ranks: Ranks,
    head: Head,
    has_ttl_znodes: bool,
}

impl Loader {
    /// `engine` is empty.
    #[must_use]
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            batch: Batch::default(),
            key: Vec::new(),
            acls: AclTable::default(),
            ranks: Ranks::default(),
            head: Head::default(),
            has_ttl_znodes: false,
        }
    }

    /// A session of the snapshot.
    pub fn session(&mut self, id: SessionId, timeout_ms: i32) {
        layout::put_pair(&mut self.batch, SESSION, id.0, timeout_ms.into());
        self.write_beyond(BATCH_BYTES);
    }

    /// Adds an ACL from the snapshot. All ACLs precede the znodes.
    pub(crate) fn acl(&mut self, id: AclId, entries: Vec<AclEntry>) {
        self.acls.put(id.0, entries);
    }

    pub(crate) fn acls(&self) -> &AclTable {
        &self.acls
    }

    /// A znode of the snapshot.
    ///
    /// # Errors
    /// When the path can name no znode.
    pub fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: AclId, stat: StatFields) -> Result<(), String> {
        let path = path::canonical(path);
        match path::split(path) {
            Some((parent, quota::LIMITS)) if quota::trim(parent).starts_with('/') => {
                self.batch.put(&layout::uncounted_key(quota::trim(parent)), &[])
            }
            Some((_, "")) | None if !path.is_empty() => return Err(format!("no parent for {path}")),
            _ => {}
        }
        self.acls.add_loaded_use(acl);
        self.has_ttl_znodes |= stat.ephemeral_owner & !TTL_MS_MAX == TTL_MASK;
        let record = ZnodeRecord {
            stat,
            acl,
            child_count: 0,
            names_bytes: 0,
            data_len: data.map_or(0, <[u8]>::len),
            digest: (!path::is_excluded_from_digest(path)).then(|| node_digest(path, data, &stat)),
            data: data.map(Cow::Borrowed),
            rank: self.ranks.next(stat.czxid),
            has_child_numbered_ahead: false,
        };
        self.head.digest = self.head.digest.wrapping_add(record.digest.map_or(0, u64::from));
        self.head.znodes += 1;
        self.head.data_size += (path.len() + record.data_len) as u64;
        if record.is_apart() {
            self.batch.put(&path_key(DATA, path), data.unwrap_or_default());
        }
        self.put(path, &record);
        Ok(())
    }

    /// The znodes of a new database, in place of a snapshot.
    pub fn predefined(&mut self) {
        self.copy(&DataTree::new(0, OwnerRules::default(), true));
    }

    /// The ACLs and znodes of a tree in memory. The rest of a snapshot may follow.
    pub(crate) fn copy(&mut self, tree: &DataTree) {
        tree.acls().iter().for_each(|(id, list)| self.acl(id, list.entries().to_vec()));
        for id in (0..tree.store.slot_count()).map(NodeId).filter(|&id| tree.store.contains(id)) {
            self.znode(&tree.path(id), tree.store.data(id), tree.store.acl(id), tree.stat_fields(id)).expect("a tree's paths are valid");
        }
    }

    /// The rules for a reader without the server's configuration. With the default rules, TTL znodes would stay cached like ephemerals.
    pub(crate) fn owner_rules(&self) -> OwnerRules {
        OwnerRules { extended_types: self.has_ttl_znodes, emulate_353: false }
    }

    fn put(&mut self, path: &str, record: &ZnodeRecord<'_>) {
        record.put(path.as_bytes(), &mut self.key, &mut self.batch);
        self.write_beyond(BATCH_BYTES);
    }

    fn write_beyond(&mut self, bytes: usize) {
        if self.batch.bytes() > bytes {
            self.batch.sort();
            self.engine.write(&self.batch);
            self.batch.clear();
        }
    }

    /// Completes the store as the state at `zxid`, and makes it durable.
    ///
    /// # Errors
    /// When the znodes are no tree: the snapshot is corrupt.
    pub fn finish(mut self, zxid: Zxid, is_fuzzy: bool) -> Result<Head, String> {
        self.write_beyond(0);
        match self.count_children(&*self.engine.view())? {
            0 => return Err("there is no root znode".to_owned()),
            found if found != self.head.znodes => return Err(format!("{} znodes appear twice", self.head.znodes - found)),
            _ => {}
        }
        let acls = std::mem::take(&mut self.acls);
        for (id, uses) in acls.use_counts().filter(|&(_, uses)| uses > 0) {
            layout::put_acl(&mut self.batch, id, acls.list_ref(id).entries());
            layout::put_pair(&mut self.batch, ACL_USES, id.0.into(), uses as i64);
            self.write_beyond(BATCH_BYTES);
        }
        Head { zxid, is_fuzzy, ..self.head }.put(&mut self.batch);
        self.write_beyond(0);
        let mut tree = DataTree::open_without_sessions(&self.engine, DiskOptions::default()).map_err(|error| error.to_string())?;
        while let Some(mut count) = tree.begin_count() {
            count.run();
            tree.end_count(count);
        }
        tree.put_layer(&mut self.batch);
        self.write_beyond(0);
        self.engine.flush();
        Ok(tree.head())
    }

    /// Rewrites every parent with the count and total name length of its children. Returns the number of znodes.
    fn count_children(&mut self, view: &dyn EngineView) -> Result<u64, String> {
        let engine = Arc::clone(&self.engine);
        let mut family: Option<(String, ZnodeRecord<'static>)> = None;
        let mut found = 0;
        let mut orphan = None;
        view.scan(&[ZNODE], &[ZNODE + 1], &mut |key, _| {
            found += 1;
            let path = layout::path_of(&*engine, key);
            let Some((parent, name)) = path::split(path) else { return true };
            if let Some((counted, record)) = family.take_if(|(counted, _)| counted != parent) {
                self.put(&counted, &record);
            }
            if family.is_none() {
                let key = path_key(ZNODE, parent);
                family = view.get(&key).map(|value| (parent.to_owned(), layout::znode_entry(&*engine, &key, &value).1.into_owned()));
            }
            let Some((_, record)) = &mut family else {
                orphan = Some(format!("no parent for {path}"));
                return false;
            };
            record.child_count += 1;
            record.names_bytes += name.len() as u64;
            record.has_child_numbered_ahead |= layout::is_numbered_ahead(name, record.stat.cversion);
            true
        });
        if let Some((counted, record)) = family {
            self.put(&counted, &record);
        }
        orphan.map_or(Ok(found), Err)
    }
}
