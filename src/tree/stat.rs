//! The stat of a znode: the stored fields, and the form that a client sees (docs/protocol/client.md §6.2).

use crate::proto::records::data::Stat;

/// The owner that marks a container (docs/protocol/files.md §4.3).
pub(crate) const CONTAINER_OWNER: i64 = i64::MIN;
/// The top byte that marks a TTL znode; the low 40 bits are the TTL in ms.
pub(crate) const TTL_MASK: i64 = 0xff_u64.wrapping_shl(56) as i64;
/// The longest TTL, in ms.
pub(crate) const TTL_MS_MAX: i64 = 0xff_ffff_ffff;

/// The stored fields of a stat. `cversion` is the raw one: it counts creations of children and never decreases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StatFields {
    /// Zxid of the txn that created the znode.
    pub czxid: i64,
    /// Zxid of the last change of data.
    pub mzxid: i64,
    /// Zxid of the last creation or deletion of a child.
    pub pzxid: i64,
    /// Time of creation, ms of the leader's clock.
    pub ctime: i64,
    /// Time of the last change of data, ms.
    pub mtime: i64,
    /// Number of changes of data.
    pub version: i32,
    /// Number of creations of children.
    pub cversion: i32,
    /// Number of changes of the ACL.
    pub aversion: i32,
    /// 0, a session, [`CONTAINER_OWNER`] or a TTL.
    pub ephemeral_owner: i64,
}

/// Kind of a znode, as its stored owner encodes it (`EphemeralType.get`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OwnerKind {
    /// A persistent znode.
    None,
    /// A container.
    Container,
    /// A znode with a time to live in ms.
    Ttl(i64),
    /// An ephemeral of that session.
    Ephemeral(i64),
}

impl OwnerKind {
    /// The first time at which a znode without children, whose data was written at `mtime`, is due for removal. `i64::MAX` means never.
    pub(super) fn due_ms(self, mtime: i64, cversion: i32, never_used_ms: i64) -> i64 {
        match self {
            Self::Container if cversion > 0 => i64::MIN,
            Self::Container if never_used_ms != 0 => mtime.saturating_add(never_used_ms).saturating_add(1),
            Self::Ttl(ttl_ms) => mtime.saturating_add(ttl_ms).saturating_add(1),
            Self::Container | Self::None | Self::Ephemeral(_) => i64::MAX,
        }
    }
}

/// Rules for decoding owners: both switches come from the configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OwnerRules {
    /// `extendedTypesEnabled`: TTL znodes exist.
    pub extended_types: bool,
    /// `emulate353TTLNodes`: the encoding of ZooKeeper 3.5.3 is read too, where any negative owner is a TTL. It is never written.
    pub emulate_353: bool,
}

impl OwnerRules {
    /// Decodes a stored owner.
    #[must_use]
    pub(crate) fn kind(self, owner: i64) -> OwnerKind {
        match owner {
            0 => OwnerKind::None,
            CONTAINER_OWNER => OwnerKind::Container,
            // Java takes the low 40 bits in both encodings (`EphemeralType.TTL.getValue`).
            _ if self.extended_types && (owner & TTL_MASK == TTL_MASK || self.emulate_353 && owner < 0) => {
                OwnerKind::Ttl(owner & TTL_MS_MAX)
            }
            _ => OwnerKind::Ephemeral(owner),
        }
    }
}

/// Encodes a TTL as an owner (`EphemeralType.TTL.toEphemeralOwner`).
#[must_use]
pub(crate) fn ttl_owner(ttl_ms: i64) -> i64 {
    TTL_MASK | ttl_ms
}

/// Whether an owner is that of a TTL znode, in either encoding. No server creates session ids of this form, not even those with the ids 128
/// and 255.
#[must_use]
pub(crate) fn is_ttl_owner(owner: i64) -> bool {
    matches!(owner & !TTL_MS_MAX, TTL_MASK | i64::MIN) && owner != CONTAINER_OWNER
}

impl StatFields {
    /// Whether a txn has changed this predefined znode or its children.
    pub(crate) fn has_changed(&self) -> bool {
        self.pzxid > 0 || self.mzxid > 0 || self.aversion > 0
    }

    /// The stat of a znode that a txn just created.
    #[must_use]
    pub(crate) fn created(zxid: i64, time_ms: i64, ephemeral_owner: i64) -> Self {
        Self { czxid: zxid, mzxid: zxid, pzxid: zxid, ctime: time_ms, mtime: time_ms, ephemeral_owner, ..Self::default() }
    }

    /// The stat that a client sees (`DataNode.copyStat`): the visible `cversion` counts creations and deletions of children.
    #[must_use]
    pub(crate) fn visible(&self, data_length: usize, child_count: u32, rules: OwnerRules) -> Stat {
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.cversion.wrapping_mul(2).wrapping_sub(child_count as i32),
            aversion: self.aversion,
            ephemeral_owner: match rules.kind(self.ephemeral_owner) {
                OwnerKind::Ephemeral(owner) => owner,
                _ => 0,
            },
            data_length: data_length as i32,
            num_children: child_count as i32,
            pzxid: self.pzxid,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXTENDED: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

    #[test]
    fn ephemeral_owner_values_decode_to_their_kind() {
        assert_eq!(EXTENDED.kind(ttl_owner(500)), OwnerKind::Ttl(500));
        assert_eq!(OwnerRules::default().kind(TTL_MASK | 5), OwnerKind::Ephemeral(TTL_MASK | 5));
        assert!(
            is_ttl_owner(i64::MIN | 5)
                && is_ttl_owner(TTL_MASK | 5)
                && !is_ttl_owner(TTL_MASK | 5 << 40)
                && !is_ttl_owner(CONTAINER_OWNER)
                && !is_ttl_owner(5)
        );
        assert_eq!(OwnerRules::default().kind(CONTAINER_OWNER), OwnerKind::Container);
        assert_eq!(OwnerRules::default().kind(77), OwnerKind::Ephemeral(77));
    }

    /// The TTL must decode correctly from both the ZooKeeper 3.5.3 encoding and the current one.
    #[test]
    fn both_encodings_of_a_ttl_are_read() {
        let emulating = OwnerRules { extended_types: true, emulate_353: true };
        for owner in [ttl_owner(60_000), i64::MIN | 60_000] {
            assert_eq!(emulating.kind(owner), OwnerKind::Ttl(60_000), "{owner:x}");
        }
        assert_eq!(emulating.kind(CONTAINER_OWNER), OwnerKind::Container);
        assert_eq!(EXTENDED.kind(i64::MIN | 60_000), OwnerKind::Ephemeral(i64::MIN | 60_000));
        assert_eq!(ttl_owner(60_000).cast_unsigned(), 0xff00_0000_0000_ea60, "Java reads no other one without the switch");
    }

    #[test]
    fn visible_cversion_counts_creations_and_deletions() {
        let stat = StatFields { cversion: 2, ..StatFields::created(1, 1, 0) };
        assert_eq!(stat.visible(0, 1, EXTENDED).cversion, 3);
    }

    #[test]
    fn only_a_session_shows_as_owner() {
        let stat = |owner| StatFields::created(1, 1, owner).visible(0, 0, EXTENDED).ephemeral_owner;
        assert_eq!((stat(CONTAINER_OWNER), stat(TTL_MASK | 9), stat(42)), (0, 0, 42));
    }
}
