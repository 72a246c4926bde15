//! Consistency checks between a replica's stored log positions.
//!
//! Every write goes through one write-ahead log, so a crash leaves the result of a prefix of all writes. What contradicts
//! that was lost on the way, although each value by itself is good.

use super::{Damage, DamageImpact};
use crate::types::LogId;

/// A replica's stored log positions.
#[derive(Debug, Default)]
pub(super) struct Positions {
    /// The term of the last vote; 0 before the first.
    pub(super) vote: u64,
    /// The last entry that left the front of the log.
    pub(super) purged: Option<LogId>,
    /// The last entry that was noted as committed.
    pub(super) committed: Option<LogId>,
    /// The last entry whose effects the records hold.
    pub(super) applied: Option<LogId>,
    /// The last entry of the newest whole snapshot.
    pub(super) snapshot: Option<LogId>,
    /// The last entry of the log, or the last purged one.
    pub(super) last: Option<LogId>,
    /// The log's entry at the last applied index.
    pub(super) at_applied_index: Option<LogId>,
}

impl Positions {
    /// Records the next log entry, and returns an error message if it is out of order.
    pub(super) fn pass(&mut self, id: LogId) -> Option<String> {
        if self.applied.is_some_and(|applied| applied.index == id.index) {
            self.at_applied_index = Some(id);
        }
        let before = self.last.replace(id)?;
        let (earlier, term) = (*before.leader_id, *id.leader_id);
        (term < earlier).then(|| format!("it is of term {term}, and follows one of term {earlier}"))
    }

    /// Returns all contradictions between the positions.
    pub(super) fn contradictions(&self) -> Vec<Damage> {
        let index = |id: Option<LogId>| id.map(|id| id.index);
        let mut damages = Vec::new();
        let mut report = |place: &str, reason: String| {
            damages.push(Damage { place: place.into(), reason, harm: DamageImpact::Replica });
        };
        // A snapshot that is ahead of the records is installed at the next start.
        let state = index(self.applied.max(self.snapshot));
        if let Some(purged) = index(self.purged).filter(|purged| state < Some(*purged)) {
            report("the state", format!("it ends at {}, and the log begins behind #{purged}", shown(state)));
        }
        let known = state.max(index(self.last));
        if let Some(committed) = index(self.committed).filter(|committed| known < Some(*committed)) {
            report("the log", format!("it ends at {}, and #{committed} was committed", shown(known)));
        }
        if let (Some(applied), Some(found)) = (self.applied, self.at_applied_index)
            && applied != found
        {
            let (at, applied, found) = (applied.index, *applied.leader_id, *found.leader_id);
            report("the log", format!("its entry #{at} is of term {found}, applied was one of term {applied}"));
        }
        let term = self.last.map_or(0, |last| *last.leader_id);
        if self.vote < term {
            report("the vote", format!("it is of term {}, and the log has entries of term {term}", self.vote));
        }
        damages
    }
}

fn shown(index: Option<u64>) -> String {
    index.map_or_else(|| "nothing".into(), |index| format!("#{index}"))
}

#[cfg(test)]
mod tests {
    use quorumfence_proto::pb;

    use super::*;
    use crate::codec::log_id_from_pb;

    fn id(term: u64, index: u64) -> Option<LogId> {
        Some(log_id_from_pb(&pb::LogId { term, node_id: 0, index }))
    }

    /// A replica that has purged #10, applied #20 and holds entries up to #30.
    fn sound() -> Positions {
        Positions {
            vote: 3,
            purged: id(1, 10),
            committed: id(2, 19),
            applied: id(2, 20),
            snapshot: id(2, 15),
            last: id(3, 30),
            at_applied_index: id(2, 20),
        }
    }

    fn check(positions: &Positions, expect: &[&str]) {
        let told: Vec<String> = positions
            .contradictions()
            .into_iter()
            .map(|damage| format!("{}: {}", damage.place, damage.reason))
            .collect();
        assert_eq!(told, expect, "{positions:?}");
    }

    #[test]
    fn what_a_crash_may_leave_is_sound() {
        check(&Positions::default(), &[]);
        check(&sound(), &[]);
        // A snapshot is published, and its records are not there yet.
        check(&Positions { snapshot: id(3, 40), ..sound() }, &[]);
        // Its records are there, and the log was not purged yet.
        check(&Positions { applied: id(3, 40), snapshot: id(3, 40), at_applied_index: None, ..sound() }, &[]);
        check(&Positions { committed: None, ..sound() }, &[]);
    }

    #[test]
    fn what_no_crash_leaves_is_told() {
        let old = Positions { applied: id(1, 8), snapshot: None, at_applied_index: None, ..sound() };
        check(&old, &["the state: it ends at #8, and the log begins behind #10"]);
        check(&Positions { committed: id(3, 31), ..sound() }, &["the log: it ends at #30, and #31 was committed"]);
        let other = Positions { at_applied_index: id(1, 20), ..sound() };
        check(&other, &["the log: its entry #20 is of term 1, applied was one of term 2"]);
        check(&Positions { vote: 2, ..sound() }, &["the vote: it is of term 2, and the log has entries of term 3"]);
    }

    #[test]
    fn terms_never_fall_along_the_log() {
        let mut positions = Positions { last: None, ..sound() };
        let mut pass = |term, index| positions.pass(id(term, index).expect("it is one"));
        assert_eq!([pass(2, 20), pass(3, 21)], [None, None]);
        assert_eq!(pass(2, 22).as_deref(), Some("it is of term 2, and follows one of term 3"));
    }
}
