//! Console logins that have ended early. A login is a signed ticket, so only its end has to be remembered.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::command::Actor;
use crate::time::WallMillis;

/// At most this many ended tickets are remembered for one user.
const TICKETS_MAX: usize = 128;

/// A ticket is remembered this long past its expiry, for a controller whose clock is behind.
const CLOCK_MARGIN_MS: u64 = 3_600_000;

/// A link that was used, or a session whose user has logged out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginEnd {
    /// Its user.
    pub user: Actor,
    /// The ticket's random id.
    pub ticket: [u8; 16],
    /// When the ticket expires anyway.
    pub expires: WallMillis,
}

/// The ended tickets of one user.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct EndedLogins {
    /// The user.
    pub user: Actor,
    /// The ids of the ended tickets, each with its expiry.
    pub tickets: BTreeMap<[u8; 16], WallMillis>,
    /// All tickets that expire by this time count as ended. This covers those that were evicted from `tickets`.
    pub all_until: WallMillis,
}

impl EndedLogins {
    /// Returns an empty record.
    pub fn new(user: Actor) -> Self {
        Self { user, tickets: BTreeMap::new(), all_until: WallMillis(0) }
    }

    /// Returns whether a ticket has ended.
    pub fn covers(&self, end: &LoginEnd) -> bool {
        end.expires <= self.all_until || self.tickets.contains_key(&end.ticket)
    }

    /// Ends a ticket, and returns whether it was valid until now.
    pub fn add(&mut self, end: &LoginEnd, now: WallMillis) -> bool {
        if self.covers(end) {
            return false;
        }
        self.tickets.retain(|_, expires| !is_expired_everywhere(*expires, now));
        self.tickets.insert(end.ticket, end.expires);
        if self.tickets.len() > TICKETS_MAX {
            // An evicted ticket must not become valid again, so every ticket that expires no later ends with it.
            let earliest = self.tickets.values().copied().min().unwrap_or(self.all_until);
            self.all_until = self.all_until.max(earliest);
            self.tickets.retain(|_, expires| *expires > earliest);
        }
        true
    }

    /// Returns whether all ended tickets have expired, so that the record can be deleted.
    pub fn is_obsolete(&self, now: WallMillis) -> bool {
        is_expired_everywhere(self.all_until, now)
            && self.tickets.values().all(|expires| is_expired_everywhere(*expires, now))
    }
}

fn is_expired_everywhere(expires: WallMillis, now: WallMillis) -> bool {
    expires.0.saturating_add(CLOCK_MARGIN_MS) < now.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_record_keeps_ended_tickets_invalid_and_spares_tickets_that_expire_later() {
        let user = Actor::Reader("bob".into());
        let end =
            |number: u8| LoginEnd { user: user.clone(), ticket: [number; 16], expires: WallMillis(number.into()) };
        let mut record = EndedLogins::new(user.clone());
        for number in 1..=200 {
            assert!(record.add(&end(number), WallMillis(0)));
        }
        assert_eq!(record.tickets.len(), TICKETS_MAX);
        assert!((1..=200).all(|number| !record.add(&end(number), WallMillis(0))));
        assert!(!record.covers(&LoginEnd { ticket: [0; 16], ..end(73) }));
        assert_eq!([200, 201].map(|time| record.is_obsolete(WallMillis(time + CLOCK_MARGIN_MS))), [false, true]);
    }
}
