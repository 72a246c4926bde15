//! The forecast of the vote: which voters could find a host dead, by the conditions of [`crate::judge`].

use super::quorum::Defects;
use super::{Estimate, Gap};
use crate::command::{Uncertainty, Verdict};
use crate::health::protection::{Code, ControllerObservation, LevelCheck, LinkTest, Observations};
use crate::health::{Finding, Findings, Operation as Op, RESTART_GRACE, UNKNOWN_GRACE};
use crate::id::ControllerId;
use crate::state::{Host, State};
use crate::time::Millis;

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
    defects: Defects,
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

    fn has_never_heard(&self, host: &Host) -> bool {
        match self.verdict(host) {
            None | Some(Verdict::CannotTell(Uncertainty::NeverSeen)) => true,
            Some(Verdict::Alive { .. }) => false,
            // While the host answers a probe, the vote does not show it.
            Some(_) => self.seen.is_some_and(|seen| seen.never_heard.contains(&host.id)),
        }
    }

    fn runs_on(&self, host: &Host) -> bool {
        let boot = self.seen.and_then(|seen| seen.boot);
        boot.is_some() && boot == host.admitted_boot()
    }

    fn misses(&self, host: &Host) -> bool {
        let is_silent = matches!(
            self.verdict(host),
            Some(Verdict::Unreachable | Verdict::CannotTell(Uncertainty::Waiting | Uncertainty::CutOff))
        );
        is_silent && host.admitted_boot().is_some() && host.maintenance.is_none()
    }

    /// Returns its last check of a level, with its age by now.
    pub(super) fn check(&self, host: &Host, level: u8) -> Option<(Millis, &'a LevelCheck)> {
        let seen = self.seen?;
        let check = seen.check(host, level)?;
        Some((seen.age + check.age, check))
    }

    /// Returns whether it would read a level's Off.
    pub(super) fn reaches(&self, host: &Host, level: u8) -> bool {
        self.check(host, level).is_some_and(|(_, check)| check.failure.is_none())
    }

    /// Returns why it would not vote a host dead for its silence, if these hosts fell silent together.
    fn objection(&self, host: &Host, lost: &[&Host]) -> Option<(Code, &'static str)> {
        let heard = self.heard.saturating_sub(lost.iter().filter(|host| self.hears(host)).count());
        let late = self.late + lost.iter().filter(|host| !self.misses(host)).count();
        if self.seen.is_some_and(|seen| seen.unprobed.contains(&host.id)) {
            Some((Code::ProbesNotSent, "cannot send a probe to it"))
        } else if self.has_never_heard(host) {
            Some((Code::TooFewVoters, "has not heard it since its own start"))
        } else if late > heard {
            Some((Code::TooFewVoters, "would miss more hosts than it hears, and take itself for cut off"))
        } else {
            None
        }
    }
}

impl<'a> Voters<'a> {
    pub(super) fn of(state: &State, observations: &'a Observations, findings: &mut Findings) -> Self {
        let mut voters = Self {
            answering: Vec::new(),
            leader: observations.leader,
            total: 0,
            majority: 1,
            defects: Defects::default(),
        };
        let Some(cluster) = state.cluster() else { return voters };
        voters.total = cluster.voters.len();
        voters.majority = cluster.majority();
        for id in cluster.voters.iter().copied() {
            match why_missing(observations, id) {
                Some(finding) => drop(findings.add(finding.blocking_arming())),
                None => voters.answering.push(Voter::of(state, id, observations.controllers.get(&id))),
            }
        }
        let answering = Vec::from_iter(voters.answering.iter().map(Voter::id));
        voters.defects = Defects::find(state, observations, &answering, findings);
        voters
    }

    /// Returns why these voters would be no working quorum, although they are enough.
    pub(super) fn quorum_obstacle(&self, surviving: &[&Voter<'_>]) -> Option<Gap> {
        if !self.is_majority(surviving.len()) {
            return None;
        }
        let ids = Vec::from_iter(surviving.iter().map(|voter| voter.id));
        self.defects.obstacle(&ids, self.leader, self.majority).cloned()
    }

    /// Returns those that run on none of these hosts.
    pub(super) fn surviving(&self, lost: &[&Host]) -> Vec<&Voter<'a>> {
        self.answering.iter().filter(|voter| !lost.iter().any(|host| voter.runs_on(host))).collect()
    }

    /// Returns how many attempts at a level may fail before it is the turn of a voter that reaches it.
    pub(super) fn failing_turns(&self, surviving: &[&Voter<'_>], host: &Host, level: u8) -> u64 {
        let is_cut_off = |voter: &&Voter<'_>| voter.check(host, level).is_some() && !voter.reaches(host, level);
        // The leader has the first turn. If it dies with the host, any other voter may lead.
        let may_first_turn_fail = match surviving.iter().find(|voter| Some(voter.id) == self.leader) {
            Some(leader) => is_cut_off(leader),
            None => surviving.iter().any(is_cut_off),
        };
        if !may_first_turn_fail {
            return 0;
        }
        (self.total - surviving.iter().filter(|voter| voter.reaches(host, level)).count()) as u64
    }

    /// Returns whether so many are a majority of all voters.
    pub(super) fn is_majority(&self, voters: usize) -> bool {
        voters >= self.majority
    }

    /// Checks that a majority would vote a silent host dead. The wait before the vote is not counted here.
    pub(super) fn vote_silent(&self, host: &Host, lost: &[&Host]) -> Estimate {
        let id = &host.id;
        let surviving = self.surviving(lost);
        let left = surviving.len();
        if !self.is_majority(left) {
            let quorum = self.majority;
            let text =
                format!("a controller would go down with host {id}: {left} would be left, and a quorum is {quorum}");
            let advice = "Bring back any controller that does not answer, or run more of them elsewhere.";
            return Err(Gap::certain(Finding::new(Code::TooFewVoters, host, text).advise(advice, [])));
        }
        let mut objections = Vec::new();
        let mut known_to_agree = 0;
        for voter in surviving {
            match voter.objection(host, lost) {
                Some((code, why)) => objections.push((voter.id, code, why)),
                None => known_to_agree += usize::from(voter.seen.is_some()),
            }
        }
        if let Some((voter, code, why)) = objections.first()
            && !self.is_majority(left - objections.len())
        {
            let text = format!("too few controllers would vote host {id} dead if it fell silent: {voter} {why}");
            let advice = "{} shows what each controller hears and can probe.";
            return Err(Gap::certain(Finding::new(*code, host, text).advise(advice, [Op::Doctor.plain()])));
        }
        if !self.is_majority(known_to_agree) {
            let text = format!("too few controllers could be asked whether they would vote host {id} dead");
            let finding = Finding::new(Code::TooFewVoters, host, text).after(UNKNOWN_GRACE);
            return Err(Gap::unknown(
                finding.advise("Upgrade them all to this release, and let them reach each other.", []),
            ));
        }
        Ok(Millis::ZERO)
    }
}

/// Returns the finding about a voter that takes no part now.
fn why_missing(observations: &Observations, id: ControllerId) -> Option<Finding> {
    if observations.controllers.keys().any(|other| observations.link(*other, id) == Some(&LinkTest::GoneBack)) {
        let text = format!("{id} has gone back in time and is refused: it lacks entries that it had acknowledged");
        let advice = "Run {} and {}, then join it again in an empty directory.";
        let remedies = [Op::DemoteMember.plain(), Op::RemoveMember.plain()];
        return Some(Finding::new(Code::VoterMissing, id, text).advise(advice, remedies));
    }
    if observations.answers_leader(id) {
        return None;
    }
    let mut finding = Finding::new(Code::VoterMissing, id, format!("{id} does not answer the leader")).advise(
        "Check its process, its log and its network. If it is permanently gone, {} puts another one in its place.",
        [Op::ReplaceMember.with("NEW")],
    );
    if let Some(leader) = observations.leader
        && let Some(LinkTest::Failed(why)) = observations.link(leader, id)
    {
        finding = finding.detail(&format!("The leader's last try ended with: {why}."));
    }
    Some(finding.after(RESTART_GRACE))
}
