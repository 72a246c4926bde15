//! State recovery from the last surviving controller, after permanent loss of quorum.
//!
//! Entries after the last applied one count too: they may have been committed and acknowledged. Entries that only the
//! other controllers had are lost.

use std::collections::BTreeSet;

use quorumfence_machine::{Command, ControllerId, LogIndex, WallMillis};
use quorumfence_storage::Identity;

use super::{DamageImpact, Error, StorePaths, survey};
use crate::trail::Trail;
use crate::{Backup, EntryContent, Members, Peer, Term};

/// An entry that the state may not hold yet.
enum Entry {
    Command(Box<Command>),
    Voters(BTreeSet<ControllerId>),
}

/// Returns everything that a stopped replica's files hold, as a backup of this moment would. Changes nothing.
pub fn survivor(place: &StorePaths, identity: &Identity) -> Result<Backup, Error> {
    let mut entries: Vec<(LogIndex, Entry)> = Vec::new();
    let survey = survey(place, identity, |at, _, said| match said {
        EntryContent::Blank => {}
        EntryContent::Command(command) => entries.push((at, Entry::Command(Box::new(command.clone())))),
        EntryContent::Voters(voters) => entries.push((at, Entry::Voters(voters.clone()))),
    })?;
    let newest = survey.log.map(|log| log.last).max(survey.applied);
    let path = place.database.clone();
    if survey.installing || survey.snapshots.iter().any(|snapshot| Some(snapshot.at) > newest) {
        return Err(Error::Unfinished { path });
    }
    let is_damaged = survey.damages.iter().any(|damage| damage.harm == DamageImpact::Replica);
    let (Some(mut state), Some(at), false) = (survey.state, newest, is_damaged) else {
        return Err(Error::Damaged { path });
    };
    let mut trail = Trail::open(survey.anchor, &state);
    let mut taken = state.events_from(0).map(|event| event.wall).max().unwrap_or(WallMillis(0));
    for (at, entry) in entries.into_iter().filter(|(at, _)| Some(*at) > survey.applied) {
        match entry {
            Entry::Command(command) => {
                taken = taken.max(command.wall);
                state.apply(at, &command);
            }
            Entry::Voters(voters) => drop(state.apply_voters(at, &voters)),
        }
    }
    trail.follow(&state);
    let mut peers: BTreeSet<Peer> = survey.voters.into_iter().chain(survey.learners).collect();
    // A controller that joined may have been promoted by an entry that is missing here.
    peers.extend(state.controllers().map(|row| Peer { id: row.id, address: row.address.clone() }));
    let terms = [survey.vote.map(|vote| vote.term), survey.log.map(|log| log.term)];
    Ok(Backup {
        taken,
        by: ControllerId(identity.node),
        at,
        term: terms.into_iter().flatten().max().unwrap_or(Term(0)),
        members: Members { at, peers: peers.into_iter().collect() },
        state,
        trail,
    })
}
