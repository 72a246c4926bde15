//! Assessment of voters: which of them could find a host dead, by the conditions of [`crate::judge`].

use std::collections::BTreeSet;

use super::Findings;
use super::devices::Lack;
use crate::protection::{Code, ControllerObservation, Finding, LevelCheck, Observations};
use crate::{ControllerId, Host, HostId, Millis, State, Uncertainty, Verdict};

/// A voter that answers the leader.
#[derive(Debug)]
pub(super) struct Voter<'a> {
    id: ControllerId,
    /// `None` if it could not be asked.
    seen: Option<&'a ControllerObservation>,
    /// The hosts that it hears.
    heard: usize,
    /// The hosts that it misses for no known reason.
    late: usize,
}

/// The voters that answer the leader.
#[derive(Debug)]
pub(super) struct Voters<'a> {
    answering: Vec<Voter<'a>>,
    leader: Option<ControllerId>,
    /// With those that do not answer.
    total: usize,
    majority: usize,
}

impl<'a> Voter<'a> {
    fn of(state: &State, id: ControllerId, seen: Option<&'a ControllerObservation>) -> Self {
        let mut voter = Self { id, seen, heard: 0, late: 0 };
        for host in state.hosts().filter(|host| host.enrolment.is_some()) {
            voter.heard += usize::from(voter.hears(host));
            voter.late += usize::from(voter.misses(host));
        }
        voter
    }

    pub(super) fn id(&self) -> ControllerId {
        self.id
    }

    /// Returns what it observes; `None` if it could not be asked.
    pub(super) fn seen(&self) -> Option<&'a ControllerObservation> {
        self.seen
    }

    fn verdict(&self, host: &Host) -> Option<Verdict> {
        host.votes.get(&self.id).map(|vote| vote.verdict)
    }

    fn hears(&self, host: &Host) -> bool {
        matches!(self.verdict(host), Some(Verdict::Alive { .. }))
    }

    /// While the host answers a probe, the vote does not show that.
    fn has_never_heard(&self, host: &Host) -> bool {
        matches!(self.verdict(host), None | Some(Verdict::CannotTell(Uncertainty::NeverSeen)))
            || (!self.hears(host) && self.seen.is_some_and(|seen| seen.never_heard.contains(&host.id)))
    }

    fn misses(&self, host: &Host) -> bool {
        let is_silent = matches!(
            self.verdict(host),
            Some(Verdict::Unreachable | Verdict::CannotTell(Uncertainty::Waiting | Uncertainty::CutOff))
        );
        is_silent && host.admitted_boot().is_some() && host.maintenance.is_none()
    }

    /// Returns its last check of a level, with its age by now.
    pub(super) fn check(&self, host: &HostId, level: u8) -> Option<(Millis, &'a LevelCheck)> {
        let seen = self.seen?;
        let check = seen.levels.get(host)?.get(&level)?;
        Some((seen.age + check.age, check))
    }

    /// Returns whether it would read a level's Off.
    pub(super) fn reaches(&self, host: &Host, level: u8) -> bool {
        self.check(&host.id, level).is_some_and(|(_, check)| check.failure.is_none())
    }

    /// Returns why it would not vote a host dead for its silence, if these hosts fell silent together.
    fn objection(&self, host: &Host, lost: &[&Host]) -> Option<(Code, &'static str)> {
        let heard = self.heard.saturating_sub(lost.iter().filter(|host| self.hears(host)).count());
        let late = self.late + lost.iter().filter(|host| !self.misses(host)).count();
        if self.seen.is_some_and(|seen| seen.unprobed.contains(&host.id)) {
            Some((Code::ProbesNotSent, "cannot send a probe to it"))
        } else if self.has_never_heard(host) {
            Some((Code::TooFewVoters, "has not heard it since its own start"))
        } else {
            (late > heard)
                .then_some((Code::TooFewVoters, "would miss more hosts than it hears, and take itself for cut off"))
        }
    }
}

impl<'a> Voters<'a> {
    pub(super) fn of(state: &State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let all = state.cluster().map(|cluster| cluster.voters.clone()).unwrap_or_default();
        let leader = observations.leader.and_then(|leader| observations.controllers.get(&leader));
        let answering: BTreeSet<ControllerId> = leader.map_or_else(|| all.clone(), |leader| &all & &leader.answering);
        for id in all.difference(&answering) {
            let advice = format!(
                "Check its process, its log and its network. If it is permanently gone, 'quorumfence member replace {id} NEW' \
                 puts another one in its place."
            );
            findings.add(Finding::new(Code::VoterMissing, id, format!("{id} does not answer the leader"), advice));
        }
        let voters = answering.into_iter().map(|id| Voter::of(state, id, observations.controllers.get(&id)));
        Self {
            answering: voters.collect(),
            leader: observations.leader,
            total: all.len(),
            majority: state.cluster().map_or(1, crate::Cluster::majority),
        }
    }

    /// Returns those that run on none of these hosts.
    pub(super) fn surviving(&self, lost: &[&Host]) -> Vec<&Voter<'a>> {
        let runs_there = |voter: &Voter<'_>| {
            let boot = voter.seen.and_then(|seen| seen.boot);
            boot.is_some() && lost.iter().any(|host| host.admitted_boot() == boot)
        };
        self.answering.iter().filter(|voter| !runs_there(voter)).collect()
    }

    /// Returns how many attempts at a level may fail before it is the turn of a voter that reaches it. The leader is first.
    pub(super) fn failing_turns(&self, surviving: &[&Voter<'_>], host: &Host, level: u8) -> u64 {
        let is_cut_off = |voter: &Voter<'_>| voter.check(&host.id, level).is_some() && !voter.reaches(host, level);
        let leader = surviving.iter().find(|voter| Some(voter.id) == self.leader);
        if leader.map_or_else(|| surviving.iter().any(|voter| is_cut_off(voter)), |leader| is_cut_off(leader)) {
            (self.total - surviving.iter().filter(|voter| voter.reaches(host, level)).count()) as u64
        } else {
            0
        }
    }

    /// Returns whether a majority of all voters is among these.
    pub(super) fn is_majority(&self, voters: usize) -> bool {
        voters >= self.majority
    }

    /// Checks that a majority would vote a silent host dead.
    pub(super) fn vote_silent(&self, host: &Host, lost: &[&Host]) -> Result<(), Lack> {
        let id = &host.id;
        let surviving = self.surviving(lost);
        if !self.is_majority(surviving.len()) {
            let text = format!(
                "a controller would go down with host {id}: {} would be left, and a quorum is {}",
                surviving.len(),
                self.majority
            );
            let advice = "Bring back any controller that does not answer, or run more of them elsewhere.";
            return Err(Lack::certain(Finding::new(Code::TooFewVoters, id, text, advice)));
        }
        let (willing, objecting): (Vec<&Voter<'_>>, Vec<&Voter<'_>>) =
            surviving.into_iter().partition(|voter| voter.objection(host, lost).is_none());
        let first = objecting.first().and_then(|voter| Some((voter.id, voter.objection(host, lost)?)));
        if let Some((voter, (code, why))) = first.filter(|_| !self.is_majority(willing.len())) {
            let text = format!("too few controllers would vote host {id} dead if it fell silent: {voter} {why}");
            let advice = "'quorumfence doctor' shows what each controller hears and can probe.";
            return Err(Lack::certain(Finding::new(code, id, text, advice)));
        }
        if self.is_majority(willing.iter().filter(|voter| voter.seen.is_some()).count()) {
            return Ok(());
        }
        let text = format!("too few controllers could be asked whether they would vote host {id} dead");
        let advice = "Upgrade them all to this release, and let them reach each other.";
        Err(Lack::possible(Finding::new(Code::TooFewVoters, id, text, advice).needs_person_if(false)))
    }
}
