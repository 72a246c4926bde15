//! Votes about each host, rebuilt from the committed events alone.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{BootId, ControllerId, Event, HostEvent, HostId, Verdict};

use super::reactions::FENCE_FOR_STORAGE;

/// The votes that count, and what may rest on them.
///
/// Events tell each change of a verdict, so an unchanged one is the last that was told. Voters are known once an event
/// named them; before that nothing is judged.
#[derive(Debug, Default)]
pub(crate) struct Ballot {
    voters: BTreeSet<ControllerId>,
    hosts: BTreeMap<HostId, Votes>,
}

#[derive(Debug, Default)]
struct Votes {
    cast: BTreeMap<ControllerId, Verdict>,
    admitted: Option<BootId>,
    /// Whether its fence is decided and not proven.
    is_decided: bool,
    /// Whether it is lost by votes, and whether an operator or its lost storage calls for its fence.
    is_voted_lost: bool,
    is_ordered: bool,
}

impl Ballot {
    /// Takes in one event of a committed entry, and returns whether it rested on a majority.
    ///
    /// # Errors
    /// Says which majority is missing, or which decision was undone.
    pub(crate) fn take(&mut self, event: &Event) -> Result<(), String> {
        if let Event::VotersChanged { voters } = event {
            self.voters = voters.iter().copied().collect();
            self.hosts.values_mut().for_each(|votes| votes.cast.retain(|voter, _| voters.contains(voter)));
        } else if let Event::VoteCast { controller, host, verdict } = event {
            self.hosts.entry(host.clone()).or_default().cast.insert(*controller, *verdict);
        } else if let Event::HostLost { host, .. } = event {
            let admitted = self.hosts.get(host).and_then(|votes| votes.admitted);
            self.majority(host, |verdict| condemns(verdict, admitted))
                .map_err(|why| format!("{host} is lost, {why}"))?;
            self.hosts.entry(host.clone()).or_default().is_voted_lost = true;
        } else if let Event::HostRegained { host } = event {
            self.regained(host).map_err(|why| format!("{host} counts as alive again, {why}"))?;
            let votes = self.hosts.entry(host.clone()).or_default();
            (votes.is_voted_lost, votes.is_ordered) = (false, false);
        } else if let Event::HostChanged { host, what } = event
            && (matches!(what, HostEvent::FenceOrdered { .. }) || *what == FENCE_FOR_STORAGE)
        {
            self.hosts.entry(host.clone()).or_default().is_ordered = true;
        } else if let Event::HostAdmitted { host, boot } = event {
            self.admitted(host, *boot).map_err(|why| format!("{host} is admitted in boot {boot}, {why}"))?;
        } else if let Event::FenceDecided { host, .. } = event {
            self.hosts.entry(host.clone()).or_default().is_decided = true;
        } else if let Event::HostFenced { host, .. }
        | Event::HostChanged { host, what: HostEvent::FenceWithdrawn { .. } } = event
        {
            self.hosts.entry(host.clone()).or_default().is_decided = false;
        }
        Ok(())
    }

    /// Returns whether a majority hears the admitted boot of a host.
    pub(crate) fn hears(&self, host: &HostId) -> bool {
        let admitted = self.hosts.get(host).and_then(|votes| votes.admitted);
        admitted.is_some_and(|boot| self.agrees(host, Verdict::Alive { boot }))
    }

    /// Returns whether a majority has this verdict on a host.
    pub(crate) fn agrees(&self, host: &HostId, on: Verdict) -> bool {
        !self.voters.is_empty() && self.majority(host, |verdict| verdict == on).is_ok()
    }

    pub(crate) fn voters(&self) -> usize {
        self.voters.len()
    }

    fn regained(&self, host: &HostId) -> Result<(), String> {
        let votes = self.hosts.get(host);
        if votes.is_some_and(|votes| votes.is_decided) {
            return Err("although its fence is decided and not proven".into());
        }
        // No majority had called it lost, so none has to take that back.
        if votes.is_some_and(|votes| votes.is_ordered && !votes.is_voted_lost) {
            return Ok(());
        }
        let Some(boot) = votes.and_then(|votes| votes.admitted) else { return Ok(()) };
        self.majority(host, |verdict| verdict == Verdict::Alive { boot })
    }

    /// What was said about an earlier boot says nothing about the admitted one.
    fn admitted(&mut self, host: &HostId, boot: BootId) -> Result<(), String> {
        let heard = self.majority(host, |verdict| verdict == Verdict::Alive { boot });
        let votes = self.hosts.entry(host.clone()).or_default();
        votes.cast.retain(|_, verdict| *verdict == Verdict::Alive { boot });
        votes.admitted = Some(boot);
        (votes.is_voted_lost, votes.is_ordered) = (false, false);
        heard
    }

    fn majority(&self, host: &HostId, says_so: impl Fn(Verdict) -> bool) -> Result<(), String> {
        let cast = self.hosts.get(host).map(|votes| &votes.cast);
        let count = cast.into_iter().flatten().filter(|(_, verdict)| says_so(**verdict)).count();
        let (voters, needed) = (self.voters.len(), self.voters.len() / 2 + 1);
        if voters > 0 && count < needed {
            return Err(format!("and {count} of {voters} voters say so, of which it takes {needed}"));
        }
        Ok(())
    }
}

/// Whoever hears another boot than the admitted one condemns what ran in that.
fn condemns(verdict: Verdict, admitted: Option<BootId>) -> bool {
    match verdict {
        Verdict::Unreachable | Verdict::PoweredOff => true,
        Verdict::Alive { boot } => admitted != Some(boot),
        Verdict::CannotTell(_) => false,
    }
}
