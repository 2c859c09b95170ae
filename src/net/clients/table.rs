//! The table of client connections, indexed by slot. Slots are reused, so messages that may outlive a connection also carry its
//! generation. Watches store only the slot, and must be removed before the slot is freed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::connection::Connection;
use super::connection::state_lock::assert_not_locked;
use crate::ids::ConnectionId;

#[derive(Default)]
struct Slot {
    generation: u32,
    connection: Option<Arc<Connection>>,
}

#[derive(Default)]
struct Inner {
    slots: Vec<Slot>,
    /// The lowest free slot is used first, so that `slots` can shrink after a burst of connections.
    free: BTreeSet<u32>,
    next_generation: u32,
    per_address: BTreeMap<IpAddr, usize>,
    count: usize,
}

/// The connections of the server.
#[derive(Default)]
pub struct ConnectionTable {
    inner: RwLock<Inner>,
    is_draining: AtomicBool,
}

impl ConnectionTable {
    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        assert_not_locked();
        self.inner.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Inner> {
        assert_not_locked();
        self.inner.write()
    }

    /// Allocates an id and adds the connection that `make` creates for it. Returns `None` if a limit is reached. A limit of 0 means
    /// unlimited.
    pub(crate) fn add(
        &self,
        address: IpAddr,
        per_address_max: usize,
        total_max: usize,
        make: impl FnOnce(ConnectionId) -> Arc<Connection>,
    ) -> Option<Arc<Connection>> {
        let mut inner = self.write();
        let here = inner.per_address.get(&address).copied().unwrap_or(0);
        if (per_address_max > 0 && here >= per_address_max) || (total_max > 0 && inner.count >= total_max) {
            return None;
        }
        inner.count += 1;
        inner.per_address.insert(address, here + 1);
        let slot = inner.free.pop_first().unwrap_or_else(|| {
            inner.slots.push(Slot::default());
            inner.slots.len() as u32 - 1
        });
        let generation = inner.next_generation;
        inner.next_generation = generation.wrapping_add(1);
        let connection = make(ConnectionId { slot, generation });
        inner.slots[slot as usize] = Slot { generation, connection: Some(Arc::clone(&connection)) };
        Some(connection)
    }

    /// Frees a connection's slot. Remove its watches first, or the next connection in that slot would inherit them.
    pub fn remove(&self, id: ConnectionId, address: IpAddr) {
        if self.unregister(id, address) {
            self.free_slot(id.slot);
        }
    }

    /// Removes a connection, but reserves its slot until [`Self::free_slot`] is called. Returns false if the connection is unknown.
    pub(super) fn unregister(&self, id: ConnectionId, address: IpAddr) -> bool {
        let mut inner = self.write();
        let slot = inner.slots.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation);
        if slot.and_then(|slot| slot.connection.take()).is_none() {
            return false;
        }
        inner.count -= 1;
        if let Some(here) = inner.per_address.get_mut(&address) {
            *here -= 1;
            if *here == 0 {
                inner.per_address.remove(&address);
            }
        }
        true
    }

    /// Lets a new connection use the slot of an unregistered one.
    pub(super) fn free_slot(&self, slot: u32) {
        let Inner { slots, free, .. } = &mut *self.write();
        free.insert(slot);
        while free.last().is_some_and(|&last| last as usize + 1 == slots.len()) {
            free.pop_last();
            slots.pop();
        }
        if slots.len() < slots.capacity() / 4 {
            slots.shrink_to(2 * slots.len());
        }
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.read().slots.capacity()
    }

    /// The connection with this id, if it is open.
    #[must_use]
    pub fn get(&self, id: ConnectionId) -> Option<Arc<Connection>> {
        let inner = self.read();
        inner.slots.get(id.slot as usize).filter(|slot| slot.generation == id.generation)?.connection.clone()
    }

    /// The connection in this slot.
    #[must_use]
    pub fn in_slot(&self, slot: u32) -> Option<Arc<Connection>> {
        self.read().slots.get(slot as usize)?.connection.clone()
    }

    /// The id of the connection in each of these slots.
    pub(crate) fn ids_in_slots(&self, slots: &[u32]) -> Vec<Option<ConnectionId>> {
        let table = self.read();
        let taken = |slot: u32| table.slots.get(slot as usize).filter(|entry| entry.connection.is_some());
        slots.iter().map(|&slot| Some(ConnectionId { slot, generation: taken(slot)?.generation })).collect()
    }

    /// All connections.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Connection>> {
        self.read().slots.iter().filter_map(|slot| slot.connection.clone()).collect()
    }

    /// Marks the server as shutting down, so that health checks fail from now on.
    pub(crate) fn begin_draining(&self) {
        self.is_draining.store(true, SeqCst);
    }

    /// Whether [`Self::begin_draining`] was called.
    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(SeqCst)
    }

    /// Number of connections from one address.
    pub(super) fn count_of(&self, address: IpAddr) -> usize {
        self.read().per_address.get(&address).copied().unwrap_or(0)
    }

    /// Number of connections.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.read().count
    }

    /// Whether there are no connections.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
