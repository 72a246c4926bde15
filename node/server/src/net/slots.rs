//! Connection slot pool with fair eviction between addresses.
//!
//! A new connection always gets a slot. In a full pool the address with the most slots loses its oldest, so a flood
//! from one address evicts only its own connections.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

/// Identifies a connection, in order of arrival.
pub(crate) type SlotId = u64;

/// The occupied slots. The caller keeps the connections, by slot id.
#[derive(Debug)]
pub(crate) struct SlotPool {
    slots: usize,
    taken: usize,
    next: SlotId,
    by_address: BTreeMap<IpAddr, BTreeSet<SlotId>>,
}

impl SlotPool {
    pub(crate) fn new(slots: usize) -> Self {
        Self { slots, taken: 0, next: 0, by_address: BTreeMap::new() }
    }

    /// Takes a slot. Returns its id, and the slot evicted for it, if any.
    pub(crate) fn acquire(&mut self, from: IpAddr) -> (SlotId, Option<SlotId>) {
        let slot = self.next;
        self.next += 1;
        self.taken += 1;
        self.by_address.entry(group(from)).or_default().insert(slot);
        let evicted = if self.taken > self.slots { self.evict() } else { None };
        (slot, evicted)
    }

    /// Returns whether the next connection would evict one.
    pub(crate) fn is_full(&self) -> bool {
        self.taken >= self.slots
    }

    /// Returns the slot that would be evicted next, and how many its address holds.
    pub(crate) fn eviction_candidate(&self) -> Option<(SlotId, usize)> {
        self.heaviest().map(|(_, oldest, slots)| (oldest, slots))
    }

    /// Evicts the oldest slot of the address that holds the most.
    pub(crate) fn evict(&mut self) -> Option<SlotId> {
        let (address, oldest, _) = self.heaviest()?;
        self.release(address, oldest);
        Some(oldest)
    }

    fn heaviest(&self) -> Option<(IpAddr, SlotId, usize)> {
        let weight = |numbers: &BTreeSet<SlotId>| (numbers.len(), Reverse(numbers.first().copied()));
        let (address, numbers) = self.by_address.iter().max_by_key(|(_, numbers)| weight(numbers))?;
        Some((*address, *numbers.first()?, numbers.len()))
    }

    /// Frees a slot. Does nothing if it was evicted.
    pub(crate) fn release(&mut self, from: IpAddr, slot: SlotId) {
        let address = group(from);
        let Some(numbers) = self.by_address.get_mut(&address) else { return };
        self.taken -= usize::from(numbers.remove(&slot));
        if numbers.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

/// Groups IPv6 addresses by /64, since one machine can use a whole prefix.
fn group(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn a_flood_evicts_its_own_connections() {
        let mut pool = SlotPool::new(4);
        let (honest, flooding) = (address("192.0.2.1"), address("192.0.2.9"));
        assert_eq!(pool.acquire(honest), (0, None));
        assert_eq!([(); 3].map(|()| pool.acquire(flooding).1), [None; 3]);
        assert_eq!([(); 3].map(|()| pool.acquire(flooding)), [(4, Some(1)), (5, Some(2)), (6, Some(3))]);
        assert_eq!(pool.acquire(honest), (7, Some(4)));
        assert_eq!(
            (pool.is_full(), pool.eviction_candidate()),
            (true, Some((0, 2))),
            "of two addresses with two places each"
        );
        pool.release(honest, 0);
        assert!(!pool.is_full());
        assert_eq!(pool.acquire(flooding), (8, None), "a place was free");
    }

    #[test]
    fn among_equals_the_oldest_goes_and_never_the_one_who_comes() {
        let mut pool = SlotPool::new(2);
        for slot in 0..2 {
            assert_eq!(pool.acquire(address(&format!("192.0.2.{slot}"))), (slot, None));
        }
        assert_eq!(pool.acquire(address("192.0.2.9")), (2, Some(0)));
        pool.release(address("192.0.2.0"), 0);
        assert_eq!(pool.acquire(address("192.0.2.10")), (3, Some(1)), "who was pushed out leaves no second place");
    }

    #[test]
    fn addresses_of_one_network_and_both_spellings_of_one_address_count_as_one() {
        assert_eq!(group(address("2001:db8::1")), group(address("2001:db8::ffff:2")));
        assert_ne!(group(address("2001:db8::1")), group(address("2001:db8:0:1::1")));
        assert_eq!(group(address("::ffff:192.0.2.1")), address("192.0.2.1"));
    }
}
