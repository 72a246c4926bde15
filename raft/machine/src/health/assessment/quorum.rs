//! The forecast of the quorum: whether the voters that a failure leaves could commit entries among themselves (rule 62
//! in deploy/docs/safety.md).
//!
//! | defect | the quorum cannot count on |
//! | --- | --- |
//! | A disk is slow or nearly full. | that voter |
//! | A link fails in either direction, or is not tested yet. | those two voters together |
//!
//! A wrong clock does harm only where it breaks links, and is then named in their place. A controller of release 0.3.0
//! tests nothing, and has no defects of its own.

use std::collections::BTreeMap;

use super::Gap;
use crate::health::protection::{Code, LinkTest, Observations, QuorumTests};
use crate::health::{Finding, Findings, RESTART_GRACE, UNKNOWN_GRACE, Urgency};
use crate::id::ControllerId;
use crate::state::State;
use crate::time::{Millis, span};

/// A recovery is a chain of some ten entries, and each may wait for several syncs.
const SYNC_TIME_MAX: Millis = Millis(500);

/// RocksDB reserves about 70 MiB for each write-ahead log, and a snapshot needs room too.
const FREE_MIB_MIN: u64 = 256;

/// A report may be up to two seconds old when it arrives, so a smaller skew cannot be told.
const SKEW_NOTICED: Millis = Millis(3000);

/// Certificates are valid from a day before they are made, so a larger skew can have them refused.
const SKEW_HARMFUL: Millis = Millis(86_400_000);

/// The reason why some voters cannot all be counted on at once.
#[derive(Debug)]
struct Defect {
    voters: Vec<ControllerId>,
    gap: Gap,
}

/// The defects among the voters that answer the leader.
#[derive(Debug, Default)]
pub(super) struct Defects(Vec<Defect>);

impl Defects {
    /// Finds the defects, and reports those that are known. They need a person even while no guest depends on them.
    pub(super) fn find(
        state: &State,
        observations: &Observations,
        voters: &[ControllerId],
        findings: &mut Findings,
    ) -> Self {
        let clocks = wrong_clocks(observations);
        let mut defects = Vec::new();
        let mut untested = Vec::new();
        for &from in voters {
            let Some(tests) = observations.quorum_tests(from) else { continue };
            if let Some(finding) = check_disk(from, tests) {
                defects.push(Defect { voters: vec![from], gap: Gap::unknown(finding) });
            }
            for &to in voters.iter().filter(|to| **to != from) {
                let Some(test) = tests.links.get(&to) else {
                    untested.push(Defect { voters: vec![from, to], gap: Gap::unknown(untested_link(from, to)) });
                    continue;
                };
                let Some(why) = test.failure() else { continue };
                let mut clocks_of_both = clocks.get(&from).into_iter().chain(clocks.get(&to));
                let finding = match clocks_of_both.find(|clock| clock.urgency > Urgency::Hint) {
                    Some(clock) => breaking_link(clock, from, to),
                    None => broken_link(state, observations, from, to, why),
                };
                defects.push(Defect {
                    voters: vec![from, to],
                    gap: Gap::certain(finding.after(RESTART_GRACE).blocking_arming()),
                });
            }
        }
        for defect in &defects {
            defect.gap.clone().report(findings);
        }
        for clock in clocks.into_values() {
            findings.add(clock);
        }
        defects.append(&mut untested);
        Self(defects)
    }

    /// Returns why no `majority` of these voters would work together. A leader among them stays, so it must take part.
    pub(super) fn obstacle(
        &self,
        voters: &[ControllerId],
        leader: Option<ControllerId>,
        majority: usize,
    ) -> Option<&Gap> {
        let defect = self.0.iter().find(|defect| defect.voters.iter().all(|id| voters.contains(id)))?;
        if voters.len() > majority {
            // The others may do without one of the voters that have this defect.
            for spared in defect.voters.iter().filter(|id| Some(**id) != leader) {
                let others = Vec::from_iter(voters.iter().copied().filter(|id| id != spared));
                self.obstacle(&others, leader, majority)?;
            }
        }
        Some(&defect.gap)
    }
}

fn check_disk(id: ControllerId, tests: &QuorumTests) -> Option<Finding> {
    let finding = |text| Finding::new(Code::ControllerDisk, id, text).after(RESTART_GRACE);
    if let Some(why) = &tests.disk_failure {
        return Some(finding(format!("{id} cannot test its disk: {why}")).advise("Check that disk and its log.", []));
    }
    if tests.sync_time > SYNC_TIME_MAX {
        let text = format!("the disk of {id} takes {} for a sync", tests.sync_time);
        return Some(
            finding(text).advise("Take other load off that disk, or move the controller to a faster one.", []),
        );
    }
    let free_mib = tests.free_bytes? >> 20;
    if free_mib >= FREE_MIB_MIN {
        return None;
    }
    let advice = format!("Keep at least {FREE_MIB_MIN} MiB free in its data directory. It stops when a write fails.");
    Some(finding(format!("the disk of {id} has only {free_mib} MiB free")).detail(&advice))
}

fn untested_link(from: ControllerId, to: ControllerId) -> Finding {
    Finding::new(Code::LinkBroken, to, format!("{from} has not tested its link to {to} yet"))
        .advise("That takes some seconds. If it lasts, read the logs of both.", [])
        .after(UNKNOWN_GRACE)
}

fn broken_link(state: &State, observations: &Observations, from: ControllerId, to: ControllerId, why: &str) -> Finding {
    // One bad port breaks all links of its controller, and should be one alarm.
    let subject = if count_broken_links(observations, from) > count_broken_links(observations, to) { from } else { to };
    let address = state.controllers().find(|row| row.id == to).map_or("its port", |row| &row.address);
    Finding::new(Code::LinkBroken, subject, format!("{from} does not reach {to}: {why}"))
        .detail(&format!("Let {from} connect to {address}: check the firewalls, the MTU and the name on that path."))
}

/// Counts the failing links from and to a controller.
fn count_broken_links(observations: &Observations, id: ControllerId) -> usize {
    let others = observations.controllers.keys();
    let tests = others.flat_map(|other| [observations.link(id, *other), observations.link(*other, id)]);
    tests.flatten().filter_map(LinkTest::failure).count()
}

/// Turns the note about a clock into the cause of a broken link.
fn breaking_link(clock: &Finding, from: ControllerId, to: ControllerId) -> Finding {
    let mut finding = clock.clone().urgency(Urgency::Now);
    finding.text += &format!(", and {from} cannot connect to {to}");
    finding
}

/// Returns a finding for each controller whose clock is far from the median.
fn wrong_clocks(observations: &Observations) -> BTreeMap<ControllerId, Finding> {
    let mut clocks = Vec::new();
    for (id, seen) in &observations.controllers {
        if let Some(tests) = &seen.quorum_tests {
            clocks.push((tests.wall.0.saturating_add(seen.age.0), *id));
        }
    }
    clocks.sort_unstable();
    let mut findings = BTreeMap::new();
    let Some(&(median, reference)) = clocks.get(clocks.len() / 2) else { return findings };
    for (wall, id) in clocks {
        let skew = Millis(wall.abs_diff(median));
        if skew > SKEW_NOTICED {
            let direction = if wall < median { "behind" } else { "ahead of" };
            let text = format!("the clock of {id} is {} {direction} that of {reference}", span(skew));
            let finding = Finding::new(Code::ClocksApart, id, text)
                .urgency(if skew > SKEW_HARMFUL { Urgency::Note } else { Urgency::Hint })
                .advise("Let an NTP client set the clock of every controller's machine.", []);
            findings.insert(id, finding);
        }
    }
    findings
}
