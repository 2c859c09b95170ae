//! ACLs: interned lists, and the check of a permission against the identities of a connection (docs/protocol/client.md §8.1).

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use foldhash::fast::FixedState;
use ipnet::IpNet;

use super::footprint::Footprint;
use super::size_classes::Occupancy;
pub use crate::proto::perms;
use crate::proto::records::data::Acl;

/// The id of an interned ACL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AclId(pub u32);

impl AclId {
    /// World, all permissions: what the server itself creates nodes with. Stored as -1 and never part of a snapshot's ACL map.
    pub const OPEN: Self = Self(u32::MAX);

    /// The number in a snapshot (`ReferenceCountedACLCache`).
    #[must_use]
    pub(crate) fn to_disk(self) -> i64 {
        if self == Self::OPEN { -1 } else { i64::from(self.0) }
    }

    /// The id for the number in a snapshot; `None` if it cannot be one.
    #[must_use]
    pub(crate) fn from_disk(id: i64) -> Option<Self> {
        if id == -1 { Some(Self::OPEN) } else { u32::try_from(id).ok().filter(|&id| id != u32::MAX).map(Self) }
    }
}

/// A scheme and an id in it: an identity that a client has, or one that an ACL entry allows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Identity {
    /// "world", "ip", "digest", "super", ...
    pub scheme: String,
    /// The id in the scheme's own syntax.
    pub id: String,
}

impl Identity {
    /// An identity from its two parts.
    #[must_use]
    pub fn new(scheme: &str, id: &str) -> Self {
        Self { scheme: scheme.to_owned(), id: id.to_owned() }
    }

    /// The identity of a client's address: every connection has one.
    #[must_use]
    pub(crate) fn of_address(address: IpAddr) -> Self {
        Self { scheme: "ip".to_owned(), id: address_text(address) }
    }
}

/// An address as Java writes it (`InetAddress.getHostAddress`): all eight groups of IPv6, none left out.
#[must_use]
pub(crate) fn address_text(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

/// One entry of an ACL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AclEntry {
    /// Permission bits, stored as received.
    pub perms: i32,
    /// The identity to which the permissions are granted.
    pub who: Identity,
}

impl AclEntry {
    /// The entry of a record; a null text becomes the empty text.
    #[must_use]
    pub(crate) fn from_record(record: &Acl<'_>) -> Self {
        let who = Identity::new(record.id.scheme.as_deref().unwrap_or_default(), record.id.id.as_deref().unwrap_or_default());
        Self { perms: record.perms, who }
    }

    fn is_of(&self, record: &Acl<'_>) -> bool {
        self.perms == record.perms
            && self.who.scheme == record.id.scheme.as_deref().unwrap_or_default()
            && self.who.id == record.id.id.as_deref().unwrap_or_default()
    }
}

/// The scheme of the identity that `letAnySaslUserDoX` gives to all SASL users. The identity matches `sasl` entries, but is left out when
/// an `auth` entry in a new ACL is expanded.
pub(crate) const SASL_GROUP: &str = "sasl-group";

/// A whole ACL, with the permissions of `world:anyone` computed once. Long lists are checked for clients with many identities, and for each
/// watcher of a znode, under the tree's lock: no check may compare every identity with every entry.
#[derive(Debug, PartialEq, Eq)]
pub struct AclList {
    entries: Vec<AclEntry>,
    world_perms: i32,
    /// An index of the digest, sasl and x509 entries, whose ids must match exactly: (hash of the id, position in `entries`).
    by_id: Box<[(u64, u32)]>,
    networks: Box<[Network]>,
}

/// An entry of the ip scheme.
#[derive(Debug, PartialEq, Eq)]
struct Network {
    perms: i32,
    addresses: IpNet,
}

impl AclList {
    /// A list of entries, in their order.
    #[must_use]
    pub fn new(entries: Vec<AclEntry>) -> Self {
        let world = entries.iter().filter(|entry| entry.who.scheme == "world" && entry.who.id == "anyone");
        let world_perms = world.fold(0, |all, entry| all | entry.perms);
        let exact = (0..).zip(&entries).filter(|(_, entry)| matches!(entry.who.scheme.as_str(), "digest" | "sasl" | "x509"));
        let mut by_id: Box<[(u64, u32)]> = exact.map(|(at, entry)| (hash_of(&entry.who.id), at)).collect();
        by_id.sort_unstable();
        let network = |entry: &AclEntry| Some(Network { perms: entry.perms, addresses: parse_ip_pattern(&entry.who.id)? });
        let networks = entries.iter().filter(|entry| entry.who.scheme == "ip").filter_map(network).collect();
        Self { entries, world_perms, by_id, networks }
    }

    fn is_of(&self, records: &[Acl<'_>]) -> bool {
        self.entries.len() == records.len() && self.entries.iter().zip(records).all(|(entry, record)| entry.is_of(record))
    }

    /// Whether some client lacks some permission.
    pub(crate) fn is_restrictive(&self) -> bool {
        self.world_perms & perms::ALL != perms::ALL && !self.entries.is_empty()
    }

    /// The entries in their order.
    #[must_use]
    pub fn entries(&self) -> &[AclEntry] {
        &self.entries
    }

    /// Whether one of `identities` has *any* of the bits of `wanted` (`ZooKeeperServer.checkACL`). An empty list allows all.
    #[must_use]
    pub fn allows(&self, wanted: i32, identities: &[Identity]) -> bool {
        self.world_perms & wanted != 0 || self.entries.is_empty() || identities.iter().any(|identity| self.allows_one(wanted, identity))
    }

    fn allows_one(&self, wanted: i32, identity: &Identity) -> bool {
        match identity.scheme.as_str() {
            "super" => true,
            "digest" | "x509" => self.allows_equal(wanted, identity),
            "ip" if !self.networks.is_empty() => identity.id.parse().is_ok_and(|address| self.allows_address(wanted, address)),
            "sasl" | SASL_GROUP => self.allows_sasl(wanted, identity),
            _ => false,
        }
    }

    /// The user `super` matches every entry of the scheme, as in ZooKeeper.
    #[inline(never)]
    fn allows_sasl(&self, wanted: i32, identity: &Identity) -> bool {
        match (identity.scheme.as_str(), identity.id.as_str()) {
            (SASL_GROUP, id) => self.allows_equal(wanted, &Identity::new("sasl", id)),
            (_, "super") => self.entries.iter().any(|entry| entry.perms & wanted != 0 && entry.who.scheme == "sasl"),
            _ => self.allows_equal(wanted, identity),
        }
    }

    fn allows_equal(&self, wanted: i32, identity: &Identity) -> bool {
        if self.by_id.is_empty() {
            return false;
        }
        let hash = hash_of(&identity.id);
        let first = self.by_id.partition_point(|&(other, _)| other < hash);
        let same_hash = self.by_id[first..].iter().take_while(|&&(other, _)| other == hash);
        same_hash.map(|&(_, at)| &self.entries[at as usize]).any(|entry| entry.perms & wanted != 0 && entry.who == *identity)
    }

    fn allows_address(&self, wanted: i32, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.perms & wanted != 0 && network.addresses.contains(&address))
    }
}

fn hash_of(id: &str) -> u64 {
    FixedState::with_seed(0).hash_one(id)
}

/// The network of an `ip` id; `None` if the syntax is wrong (`IPAuthenticationProvider.isValid`). ZooKeeper accepts signs and leading
/// zeros, so the parser of `IpNet` does not fit.
#[must_use]
pub fn parse_ip_pattern(pattern: &str) -> Option<IpNet> {
    let (address, bits) = match pattern.split_once('/') {
        Some((address, bits)) => (address, Some(bits.parse::<i32>().ok()?)),
        None => (pattern, None),
    };
    let network: IpAddr = if address.contains(':') { parse_ipv6(address)?.into() } else { parse_ipv4(address)?.into() };
    match bits {
        Some(bits) => IpNet::new(network, u8::try_from(bits).ok()?).ok(),
        None => Some(network.into()),
    }
}

/// Four numbers as Java reads them: leading zeros and signs do not matter.
fn parse_ipv4(text: &str) -> Option<Ipv4Addr> {
    let octets: Option<Vec<u8>> = text.split('.').map(|part| u8::try_from(part.parse::<i32>().ok()?).ok()).collect();
    Some(<[u8; 4]>::try_from(octets?).ok()?.into())
}

/// Up to eight groups of up to four characters, with at most one `::`, which stands for at least one group. A group may have a sign,
/// as any number in Java; the two low bytes count.
fn parse_ipv6(text: &str) -> Option<Ipv6Addr> {
    let groups = |part: &str| -> Option<Vec<u16>> {
        let group = |group: &str| (group.chars().count() <= 4).then(|| i32::from_str_radix(group, 16).ok().map(|value| value as u16))?;
        if part.is_empty() { Some(Vec::new()) } else { part.split(':').map(group).collect() }
    };
    let mut all = [0_u16; 8];
    match text.split("::").collect::<Vec<_>>()[..] {
        [whole] => all = <[u16; 8]>::try_from(groups(whole)?).ok()?,
        [front, back] => {
            let front = groups(front)?;
            let back = groups(back)?;
            if front.len() + back.len() >= all.len() {
                return None;
            }
            all[..front.len()].copy_from_slice(&front);
            let start = all.len() - back.len();
            all[start..].copy_from_slice(&back);
        }
        _ => return None,
    }
    Some(all.into())
}

struct Interned {
    list: Arc<AclList>,
    use_count: u64,
}

/// All ACLs in use, each stored once.
pub struct AclTable {
    by_id: BTreeMap<u32, Interned>,
    by_entries: BTreeMap<Vec<AclEntry>, u32>,
    open: Arc<AclList>,
    next_id: u32,
    /// The most recently interned list. Checking it first is fast because most znodes share one ACL.
    last: u32,
    /// The number of [restrictive](AclList::is_restrictive) lists.
    pub(super) restrictive_count: usize,
    /// The memory of all lists.
    pub(super) occupancy: Occupancy,
}

impl Default for AclTable {
    fn default() -> Self {
        let everyone = AclEntry { perms: perms::ALL, who: Identity::new("world", "anyone") };
        let open = Arc::new(AclList::new(vec![everyone]));
        Self {
            by_id: BTreeMap::new(),
            by_entries: BTreeMap::new(),
            open,
            next_id: 1,
            last: 0,
            restrictive_count: 0,
            occupancy: Occupancy::default(),
        }
    }
}

impl AclTable {
    /// The id of a list, added if it is new. Counts one use.
    pub(crate) fn intern(&mut self, entries: Vec<AclEntry>) -> AclId {
        let id = match self.by_entries.get(&entries) {
            Some(&id) => id,
            None => {
                let id = self.free_id();
                self.put(id, entries);
                self.next_id = id + 1;
                id
            }
        };
        self.add_use(AclId(id));
        AclId(id)
    }

    /// Returns the next unused id. Ids must wrap around, because short-lived znodes with unique ACLs keep consuming them.
    fn free_id(&self) -> u32 {
        let mut id = self.next_id;
        loop {
            id = if AclId(id) == AclId::OPEN { 1 } else { id };
            if !self.by_id.contains_key(&id) {
                return id;
            }
            id += 1;
        }
    }

    /// As [`Self::intern`], from records. Allocates nothing for the list that was interned last.
    pub(crate) fn intern_records(&mut self, records: &[Acl<'_>]) -> AclId {
        let id = match self.by_id.get_mut(&self.last).filter(|interned| interned.list.is_of(records)) {
            Some(interned) => {
                interned.use_count += 1;
                AclId(self.last)
            }
            None => self.intern(records.iter().map(AclEntry::from_record).collect()),
        };
        self.last = id.0;
        id
    }

    /// Returns the ACL for these records. Reuses the most recently interned list if it matches, and otherwise builds a new list.
    #[must_use]
    pub(crate) fn list_of(&self, records: &[Acl<'_>]) -> Arc<AclList> {
        match self.by_id.get(&self.last).filter(|interned| interned.list.is_of(records)) {
            Some(interned) => Arc::clone(&interned.list),
            None => Arc::new(AclList::new(records.iter().map(AclEntry::from_record).collect())),
        }
    }

    /// Adds a list under its id in a snapshot.
    pub(crate) fn put(&mut self, id: u32, entries: Vec<AclEntry>) {
        // A corrupt snapshot may have an id twice.
        self.forget(id);
        self.occupancy.add(Footprint::of_acl(&entries).whole as usize);
        self.by_entries.insert(entries.clone(), id);
        let list = Arc::new(AclList::new(entries));
        self.restrictive_count += usize::from(list.is_restrictive());
        self.by_id.insert(id, Interned { list, use_count: 0 });
        self.next_id = self.next_id.max(id + 1);
    }

    /// Increments an ACL's reference count.
    pub(crate) fn add_use(&mut self, id: AclId) {
        self.add_uses(id, 1);
    }

    pub(super) fn add_uses(&mut self, id: AclId, uses: u64) {
        if let Some(interned) = self.by_id.get_mut(&id.0) {
            interned.use_count += uses;
        }
    }

    /// Increments an ACL's reference count for a znode loaded from a snapshot. If the snapshot lacks the ACL, all access is denied.
    pub(super) fn add_loaded_use(&mut self, id: AclId) {
        if !self.contains(id) {
            self.put(id.0, vec![AclEntry { perms: 0, who: Identity::new("world", "anyone") }]);
        }
        self.add_use(id);
    }

    /// The number of znodes that use this ACL.
    pub(super) fn use_count(&self, id: AclId) -> u64 {
        self.by_id.get(&id.0).map_or(0, |interned| interned.use_count)
    }

    /// Decrements a list's reference count, and removes the list at zero.
    pub(crate) fn release(&mut self, id: AclId) {
        let Some(interned) = self.by_id.get_mut(&id.0) else { return };
        interned.use_count = interned.use_count.saturating_sub(1);
        if interned.use_count == 0 {
            self.forget(id.0);
        }
    }

    fn forget(&mut self, id: u32) {
        let Some(interned) = self.by_id.remove(&id) else { return };
        self.restrictive_count -= usize::from(interned.list.is_restrictive());
        self.occupancy.remove(Footprint::of_acl(interned.list.entries()).whole as usize);
        if self.by_entries.get(interned.list.entries()) == Some(&id) {
            self.by_entries.remove(interned.list.entries());
        }
    }

    /// The memory of all lists, bytes.
    pub(super) fn bytes(&self) -> i64 {
        self.occupancy.bytes() as i64
    }

    /// Copies about `bytes_max` of lists into new allocations, starting at id `first`. Returns the id to continue at, if lists remain.
    pub(super) fn reallocate_from(&mut self, first: u32, bytes_max: usize) -> Option<u32> {
        let mut bytes = 0;
        for (&id, interned) in self.by_id.range_mut(first..) {
            if bytes >= bytes_max {
                return Some(id);
            }
            let entries = interned.list.entries();
            bytes += Footprint::of_acl(entries).whole as usize;
            let key = entries.to_vec();
            if let Some(indexed) = self.by_entries.remove(entries) {
                self.by_entries.insert(key, indexed);
            }
            interned.list = Arc::new(AclList::new(entries.to_vec()));
        }
        None
    }

    /// The memory that a list of [`Self::list_of`] would add to the table.
    #[must_use]
    pub(crate) fn growth_by(&self, list: &Arc<AclList>) -> Footprint {
        let is_known = Arc::strong_count(list) > 1 || self.by_entries.contains_key(list.entries());
        if is_known { Footprint::default() } else { Footprint::of_acl(list.entries()) }
    }

    /// Removes the lists that no znode uses: a snapshot may hold some.
    pub(crate) fn purge_unused(&mut self) {
        let unused: Vec<u32> = self.by_id.iter().filter(|(_, interned)| interned.use_count == 0).map(|(&id, _)| id).collect();
        for id in unused {
            self.forget(id);
        }
    }

    /// Whether an id can be used.
    #[must_use]
    pub fn contains(&self, id: AclId) -> bool {
        id == AclId::OPEN || self.by_id.contains_key(&id.0)
    }

    /// The list of an id. An unknown id allows nothing: a corrupt snapshot must not open a znode to every client.
    #[must_use]
    pub(crate) fn list(&self, id: AclId) -> Arc<AclList> {
        Arc::clone(self.list_ref(id))
    }

    /// The list of an id, borrowed.
    #[must_use]
    pub(crate) fn list_ref(&self, id: AclId) -> &Arc<AclList> {
        if id == AclId::OPEN {
            return &self.open;
        }
        &self.by_id.get(&id.0).expect("a znode's ACL is in the table as long as the znode lives").list
    }

    /// All lists with their ids, for a snapshot.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (AclId, &Arc<AclList>)> {
        self.by_id.iter().map(|(&id, interned)| (AclId(id), &interned.list))
    }

    /// The lists from an id on, with their ids.
    pub(crate) fn iter_from(&self, first: u32) -> impl Iterator<Item = (u32, &Arc<AclList>)> {
        self.by_id.range(first..).map(|(&id, interned)| (id, &interned.list))
    }

    /// The number of znodes with each list.
    pub(super) fn use_counts(&self) -> impl Iterator<Item = (AclId, u64)> {
        self.by_id.iter().map(|(&id, interned)| (AclId(id), interned.use_count))
    }

    /// Number of lists.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether the table has no ACLs.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::data::Id;

    fn entry(perms: i32, scheme: &str, id: &str) -> AclEntry {
        AclEntry { perms, who: Identity::new(scheme, id) }
    }

    #[test]
    fn equal_lists_share_an_id_until_the_last_use_ends() {
        let mut table = AclTable::default();
        let first = table.intern(vec![entry(31, "world", "anyone")]);
        assert_eq!(first, AclId(1));
        assert_eq!(table.intern(vec![entry(31, "world", "anyone")]), first);
        table.release(first);
        assert!(table.contains(first));
        table.release(first);
        assert!(table.is_empty());
        assert_eq!(table.intern(vec![entry(1, "world", "anyone")]), AclId(2));
    }

    #[test]
    fn acl_ids_wrap_around_without_granting_access() {
        let mut table = AclTable::default();
        table.put(1, vec![entry(1, "ip", "::1")]);
        table.put(u32::MAX - 2, vec![entry(2, "ip", "::1")]);
        let ids: Vec<AclId> = (3..6).map(|perms| table.intern(vec![entry(perms, "digest", "secret")])).collect();
        assert_eq!(ids, [AclId(u32::MAX - 1), AclId(2), AclId(3)]);
        assert!(ids.iter().all(|&id| table.list(id).entries()[0].who.id == "secret"));
    }

    #[test]
    fn records_are_interned_like_their_entries() {
        let record = |perms, id: Option<&'static str>| Acl { perms, id: Id { scheme: Some("digest".into()), id: id.map(Into::into) } };
        let mut table = AclTable::default();
        let first = table.intern_records(&[record(1, Some("u:h"))]);
        assert_eq!(table.intern_records(&[record(1, Some("u:h"))]), first, "the one that came last");
        let other = table.intern_records(&[record(1, None)]);
        assert_ne!(other, first);
        assert_eq!(table.intern_records(&[record(1, Some("u:h"))]), first, "one that came before");
        assert_eq!(table.intern(vec![entry(1, "digest", "")]), other, "null is the empty text");
        (0..3).for_each(|_| table.release(first));
        assert!(!table.contains(first) && table.contains(other));
        assert_ne!(table.intern_records(&[record(1, Some("u:h"))]), first, "a list that is gone is not taken for the last one");
    }

    #[test]
    fn a_list_in_use_is_shared() {
        let records = [Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }];
        let mut table = AclTable::default();
        let before = table.list_of(&records);
        let id = table.intern_records(&records);
        assert_eq!(before, table.list_of(&records));
        assert!(Arc::ptr_eq(&table.list_of(&records), table.list_ref(id)));
    }

    #[test]
    fn any_requested_permission_suffices_and_super_bypasses_the_acl() {
        let list = AclList::new(vec![entry(perms::READ, "digest", "u:h"), entry(perms::ADMIN, "ip", "10.0.0.0/8")]);
        let user = [Identity::new("digest", "u:h")];
        assert!(list.allows(perms::READ | perms::WRITE, &user));
        assert!(!list.allows(perms::WRITE, &user));
        assert!(list.allows(perms::ADMIN, &[Identity::new("ip", "10.200.3.4")]));
        assert!(!list.allows(perms::ADMIN, &[Identity::new("ip", "11.0.0.1")]));
        assert!(list.allows(perms::ALL, &[Identity::new("super", "")]));
    }

    #[test]
    fn every_entry_of_a_long_list_is_found() {
        let digest = |at: usize| format!("u{}:h", at * 7 % 1000);
        let list = AclList::new((0..1000).map(|at| entry(1 << (at % 5), "digest", &digest(at))).collect());
        for at in 0..1000 {
            assert!(list.allows(1 << (at % 5), &[Identity::new("digest", &digest(at))]));
            assert!(!list.allows(31 & !(1 << (at % 5)), &[Identity::new("digest", &digest(at))]));
        }
        assert!(!list.allows(31, &[Identity::new("digest", "u1000:h"), Identity::new("ip", "u1:h"), Identity::new("x509", "u1:h")]));
        let twice = AclList::new(vec![entry(1, "digest", "u:h"), entry(2, "digest", "u:h")]);
        assert!(twice.allows(1, &[Identity::new("digest", "u:h")]) && twice.allows(2, &[Identity::new("digest", "u:h")]));
    }

    /// The format matters because whoAmI returns it, and the leader compares it with ACL entries.
    #[test]
    fn an_address_is_an_identity_in_javas_form() {
        for (address, id) in [("127.0.0.1", "127.0.0.1"), ("::1", "0:0:0:0:0:0:0:1"), ("2001:db8::a:0:0:1", "2001:db8:0:0:a:0:0:1")] {
            let identity = Identity::of_address(address.parse().expect("an address"));
            assert_eq!(identity, Identity::new("ip", id));
            assert!(AclList::new(vec![entry(1, "ip", address)]).allows(1, &[identity]));
        }
    }

    #[test]
    fn ip_patterns_are_interpreted_as_in_zookeeper() {
        let ip_matches =
            |address: &str, pattern: &str| AclList::new(vec![entry(1, "ip", pattern)]).allows(1, &[Identity::new("ip", address)]);
        assert!(ip_matches("fe80::1", "fe80::/10"));
        assert!(!ip_matches("10.0.0.1", "::/0"));
        assert!(ip_matches("1.2.3.4", "0.0.0.0/0"));
        assert!(ip_matches("127.0.0.1", "127.00.0.01/+8"));
        assert!(ip_matches("1:2:3:4:5:6:7:8", "01:2:3:4:5:6:7:0008"));
        for wrong in ["", "1.2.3", "1.2.3.4/33", "1.2.3.4/x", "::1/129", "::ffff:1.2.3.4", "256.1.1.1", "1.2.3.4/", "1.2.3.4/-1"] {
            assert!(parse_ip_pattern(wrong).is_none(), "{wrong}");
        }
        for wrong in ["1:2:3:4:5:6:7", "1::2::3", "1:2:3:4:5:6:7::8", ":1::2", "00001::", "::g", ":::"] {
            assert!(parse_ip_pattern(wrong).is_none(), "{wrong}");
        }
    }
}
