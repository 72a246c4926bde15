//! Raft invariants that must hold at every moment, and that openraft does not check in this build (`Cargo.toml`
//! says why): a term has one leader, and the borders of a log stand in their order.

use std::collections::BTreeMap;

use quorumfence_machine::ControllerId;
use quorumfence_raft::{Status, Term};

use super::Sim;

impl Sim {
    /// Looks at every controller that runs.
    pub(super) fn look_at_the_group(&mut self) {
        for (id, term) in self.leaders().collect::<Vec<_>>() {
            if let Some(why) = contest(&mut self.led, term, id) {
                self.record.doubt("state", why);
            }
        }
        for id in self.ids() {
            let status = self.network.station(id).map(|station| station.replica.status());
            if let Some(why) = status.as_ref().and_then(disorder) {
                self.record.doubt("state", format!("the log of {id} is out of order: {why}"));
            }
        }
    }
}

/// Notes who leads in a term. Says who else did.
fn contest(led: &mut BTreeMap<Term, ControllerId>, term: Term, id: ControllerId) -> Option<String> {
    let first = *led.entry(term).or_insert(id);
    (first != id).then(|| format!("{first} and {id} both led in term {term}"))
}

/// Says which border of a log stands before one that it follows.
fn disorder(status: &Status) -> Option<String> {
    let borders = [
        ("purged", status.purged),
        ("snapshot", status.snapshot),
        ("applied", status.applied),
        ("last", status.last_log),
    ];
    let is_wrong = |pair: &&[(&str, _)]| pair[0].1 > pair[1].1;
    let [(before, first), (after, second)] = borders.windows(2).find(is_wrong)? else { return None };
    Some(format!("{before} is {first:?} and {after} is {second:?}"))
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::LogIndex;

    use super::*;

    /// Returns the status of a replica with these borders: purged, snapshot, applied and last.
    fn status([purged, snapshot, applied, last]: [Option<u64>; 4]) -> Status {
        Status {
            id: ControllerId(1),
            term: Term(1),
            leader: None,
            leads: false,
            last_log: last.map(LogIndex),
            committed: None,
            applied: applied.map(LogIndex),
            snapshot: snapshot.map(LogIndex),
            purged: purged.map(LogIndex),
            members_at: LogIndex(0),
            changing: false,
            voters: Vec::new(),
            learners: Vec::new(),
            followers: BTreeMap::new(),
        }
    }

    #[test]
    fn the_borders_of_a_log_stand_in_their_order() {
        for whole in [[None; 4], [Some(4); 4], [Some(1), Some(2), Some(3), Some(4)], [None, None, Some(3), Some(3)]] {
            assert_eq!(disorder(&status(whole)), None, "{whole:?}");
        }
        for (wrong, why) in [
            ([Some(3), Some(2), Some(4), Some(4)], "purged is Some(LogIndex(3)) and snapshot is Some(LogIndex(2))"),
            ([None, Some(3), None, Some(4)], "snapshot is Some(LogIndex(3)) and applied is None"),
            ([None, None, Some(4), Some(3)], "applied is Some(LogIndex(4)) and last is Some(LogIndex(3))"),
        ] {
            assert_eq!(disorder(&status(wrong)).as_deref(), Some(why));
        }
    }

    #[test]
    fn two_leaders_in_one_term_are_found_out() {
        let mut led = BTreeMap::new();
        for (term, id) in [(1, 1), (1, 1), (2, 2), (3, 1)] {
            assert_eq!(contest(&mut led, Term(term), ControllerId(id)), None);
        }
        let why = contest(&mut led, Term(2), ControllerId(3)).unwrap();
        assert_eq!(why, "controller-2 and controller-3 both led in term 2");
    }
}
