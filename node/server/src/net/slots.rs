//! Connection slot pool with fair eviction between addresses.
//!
//! A new connection always gets a slot. In a full pool the address with the most slots loses its oldest, so a flood
//! from one address evicts only its own connections.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

/// Identifies a connection, in order of arrival.
pub(crate) type Number = u64;

/// The occupied slots. The caller keeps the connections, by slot id.
#[derive(Debug)]
pub(crate) struct Crowd {
    places: usize,
    taken: usize,
    next: Number,
    inside: BTreeMap<IpAddr, BTreeSet<Number>>,
}

impl Crowd {
    pub(crate) fn new(places: usize) -> Self {
        Self { places, taken: 0, next: 0, inside: BTreeMap::new() }
    }

    /// Takes a slot. Returns its id, and the slot evicted for it, if any.
    pub(crate) fn enter(&mut self, from: IpAddr) -> (Number, Option<Number>) {
        let number = self.next;
        self.next += 1;
        self.taken += 1;
        self.inside.entry(group(from)).or_default().insert(number);
        let goes = if self.taken > self.places { self.push_out() } else { None };
        (number, goes)
    }

    /// Returns whether the next connection would evict one.
    pub(crate) fn is_full(&self) -> bool {
        self.taken >= self.places
    }

    /// Returns the slot that would be evicted next, and how many its address holds.
    pub(crate) fn next_to_go(&self) -> Option<(Number, usize)> {
        self.heaviest().map(|(_, oldest, places)| (oldest, places))
    }

    /// Evicts the oldest slot of the address that holds the most.
    pub(crate) fn push_out(&mut self) -> Option<Number> {
        let (address, oldest, _) = self.heaviest()?;
        self.leave(address, oldest);
        Some(oldest)
    }

    fn heaviest(&self) -> Option<(IpAddr, Number, usize)> {
        let weight = |numbers: &BTreeSet<Number>| (numbers.len(), Reverse(numbers.first().copied()));
        let (address, numbers) = self.inside.iter().max_by_key(|(_, numbers)| weight(numbers))?;
        Some((*address, *numbers.first()?, numbers.len()))
    }

    /// Frees a slot. Does nothing if it was evicted.
    pub(crate) fn leave(&mut self, from: IpAddr, number: Number) {
        let address = group(from);
        let Some(numbers) = self.inside.get_mut(&address) else { return };
        self.taken -= usize::from(numbers.remove(&number));
        if numbers.is_empty() {
            self.inside.remove(&address);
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
    fn whoever_floods_pushes_itself_out() {
        let mut crowd = Crowd::new(4);
        let (honest, flooding) = (address("192.0.2.1"), address("192.0.2.9"));
        assert_eq!(crowd.enter(honest), (0, None));
        assert_eq!([(); 3].map(|()| crowd.enter(flooding).1), [None; 3]);
        assert_eq!([(); 3].map(|()| crowd.enter(flooding)), [(4, Some(1)), (5, Some(2)), (6, Some(3))]);
        assert_eq!(crowd.enter(honest), (7, Some(4)));
        assert_eq!(
            (crowd.is_full(), crowd.next_to_go()),
            (true, Some((0, 2))),
            "of two addresses with two places each"
        );
        crowd.leave(honest, 0);
        assert!(!crowd.is_full());
        assert_eq!(crowd.enter(flooding), (8, None), "a place was free");
    }

    #[test]
    fn among_equals_the_oldest_goes_and_never_the_one_who_comes() {
        let mut crowd = Crowd::new(2);
        for number in 0..2 {
            assert_eq!(crowd.enter(address(&format!("192.0.2.{number}"))), (number, None));
        }
        assert_eq!(crowd.enter(address("192.0.2.9")), (2, Some(0)));
        crowd.leave(address("192.0.2.0"), 0);
        assert_eq!(crowd.enter(address("192.0.2.10")), (3, Some(1)), "who was pushed out leaves no second place");
    }

    #[test]
    fn addresses_of_one_network_and_both_spellings_of_one_address_count_as_one() {
        assert_eq!(group(address("2001:db8::1")), group(address("2001:db8::ffff:2")));
        assert_ne!(group(address("2001:db8::1")), group(address("2001:db8:0:1::1")));
        assert_eq!(group(address("::ffff:192.0.2.1")), address("192.0.2.1"));
    }
}
