//! Opens a disk store and loads the data that always stays in memory: sessions, ACLs, quotas and ephemerals.

use std::sync::Arc;

use paddock_engine::Engine;

use super::cache::DiskState;
use super::fetch::{Fetch, Need};
use super::head::{Head, HeadError};
use super::layout::{self, ACL, ACL_USES, OWNED, SESSION, UNCOUNTED, ZNODE, expect_intact, split_number_key};
use crate::ids::SessionId;
use crate::tree::acl::AclId;
use crate::tree::data_tree::DataTree;
use crate::tree::path;
use crate::tree::stat::{OwnerKind, OwnerRules, TTL_MS_MAX};

const EPHEMERALS_PER_FETCH: usize = 16_384;

/// How a disk store is opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskOptions {
    /// The seed of the path hash.
    pub seed: u64,
    /// The rules for decoding a znode's `ephemeralOwner` field.
    pub rules: OwnerRules,
    /// Whether digests are compared and shown.
    pub digest_enabled: bool,
    /// Size of the cache of znodes. The engine has memory of its own.
    pub cache_bytes: usize,
}

/// All entries of a kind.
fn entries<T>(engine: &dyn Engine, kind: u8, decode: fn(&[u8], &[u8]) -> Option<T>) -> Vec<T> {
    let mut found = Vec::new();
    engine.view().scan(&[kind], &[kind + 1], &mut |key, value| {
        found.push(expect_intact(engine, key, decode(key, value)));
        true
    });
    found
}

fn pair(key: &[u8], mut value: &[u8]) -> Option<(i64, i64)> {
    Some((split_number_key(key)?.0, layout::take_numbers::<1>(&mut value)?[0]))
}

/// Visits the paths of all ephemerals. Containers and TTL znodes, of which there may be any number, are skipped unread.
fn visit_ephemerals(engine: &dyn Engine, rules: OwnerRules, mut visit: impl FnMut(&str)) {
    let view = engine.view();
    let mut next = Some(0);
    while let Some(first) = next.take() {
        view.scan(&layout::number_key(OWNED, first), &[OWNED + 1], &mut |key, _| {
            let (owner, path) = expect_intact(engine, key, split_number_key(key));
            let last_skipped = match rules.kind(owner) {
                OwnerKind::Ephemeral(_) => {
                    visit(path);
                    return true;
                }
                OwnerKind::Ttl(_) => owner | TTL_MS_MAX,
                OwnerKind::None | OwnerKind::Container => owner,
            };
            next = last_skipped.cast_unsigned().checked_add(1).map(u64::cast_signed);
            false
        });
    }
}

impl DataTree {
    /// The tree and the sessions of an engine's last batch. The tree is [not committed](Self::set_committed).
    ///
    /// # Errors
    /// When the engine holds no store that this program can read.
    pub fn open(engine: Arc<dyn Engine>, options: DiskOptions) -> Result<(Self, Vec<(SessionId, i32)>), HeadError> {
        let mut tree = Self::open_without_sessions(&engine, options)?;
        let mut paths = Vec::new();
        visit_ephemerals(&*engine, options.rules, |path| {
            paths.push(path.to_owned());
            if paths.len() == EPHEMERALS_PER_FETCH {
                tree.load_ephemerals(&*engine, std::mem::take(&mut paths));
            }
        });
        tree.load_ephemerals(&*engine, paths);
        tree.disk_and_slab().0.waits = 0.into();
        let mut sessions: Vec<_> =
            entries(&*engine, SESSION, pair).into_iter().map(|(id, timeout_ms)| (SessionId(id), timeout_ms as i32)).collect();
        sessions.sort_unstable();
        Ok((tree, sessions))
    }

    fn load_ephemerals(&mut self, engine: &dyn Engine, mut paths: Vec<String>) {
        if paths.is_empty() {
            return;
        }
        paths.sort_unstable();
        let mut fetch = Fetch::default();
        paths.iter().for_each(|path| self.need(path, Need::Stat, &mut fetch));
        fetch.run();
        self.admit(fetch);
        for path in paths {
            expect_intact(engine, path.as_bytes(), self.load(&path));
        }
    }

    pub(super) fn open_without_sessions(engine: &Arc<dyn Engine>, options: DiskOptions) -> Result<Self, HeadError> {
        let head = Head::read(&**engine)?;
        let mut disk = DiskState::new(Arc::clone(engine), head, options.cache_bytes);
        let engine = &**engine;
        disk.uncounted.extend(entries(engine, UNCOUNTED, |key, _| String::from_utf8(key[1..].to_vec()).ok()));
        let mut tree = Self::bare(options.seed, options.rules, options.digest_enabled);
        tree.disk = Some(Box::new(disk));
        tree.set_last_zxid(head.zxid);
        tree.digest = head.digest;
        tree.is_fuzzy = head.is_fuzzy;
        tree.epoch_began = head.epoch_began;
        for (id, list) in entries(engine, ACL, |key, value| Some((split_number_key(key)?.0, layout::decode_acl(value)?))) {
            tree.acls.put(id as u32, list);
        }
        for (id, uses) in entries(engine, ACL_USES, pair) {
            tree.acls.add_uses(AclId(id as u32), uses as u64);
        }
        let key = layout::path_key(ZNODE, "");
        let root = expect_intact(engine, &key, engine.get(&key));
        tree.cache(None, "", &layout::znode_entry(engine, &key, &root).1);
        tree.load(path::CONFIG);
        if let Some(quotas) = tree.load(path::QUOTA) {
            tree.cache_subtree(quotas, usize::MAX);
        }
        tree.find_quotas().iter().for_each(|of| tree.quotas.add(of));
        Ok(tree)
    }
}
