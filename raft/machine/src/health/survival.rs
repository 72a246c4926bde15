//! What a site would and would not survive, and the commands that close each gap. The first `arm` shows it.
//!
//! The times and the obstacles are those of the forecast. The commands are made from what the agents have found.

mod offers;

use std::collections::BTreeSet;

use super::{Advice, Operation as Op, Subject, named};
use crate::health::protection::{Assessment, Code, Forecast, HostFailure, Outlook};
use crate::reaction::PartialFailure;
use crate::segment::Segment;
use crate::state::{Host, State};
use crate::time::{Millis, span};

/// A hung host that is recovered within this time needs no faster means.
const QUICK: Millis = Millis(45_000);

/// Commands are offered for this many segments. A larger site repeats them for the others.
const SEGMENTS_MAX: usize = 3;

/// The answer to one question about a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survival {
    /// The question, such as "A host hangs".
    pub event: &'static str,
    /// Whether the site is known to cope by itself.
    pub is_covered: bool,
    /// What would follow.
    pub outcome: String,
    /// The ways to do better. Any one of them helps.
    pub offers: Vec<Advice>,
}

/// Answers each question. `assessment` must be that of this state, and the state must be armed.
pub fn survival(state: &State, assessment: &Assessment) -> Vec<Survival> {
    let mut sites = Vec::new();
    for segment in state.segments() {
        let hosts = Vec::from_iter(state.hosts().filter(|host| host.segment() == Some(&segment.id)));
        if !hosts.is_empty() && sites.len() < SEGMENTS_MAX {
            sites.push(SegmentHosts { segment, hosts });
        }
    }
    let mut all = vec![protection(state, assessment, &sites)];
    for failure in HostFailure::ALL {
        all.push(host_failure(state, assessment, failure, &sites));
    }
    all.extend([partial_failure(&sites), controller_failure(state), notifications(state)]);
    all
}

/// A segment with its hosts.
struct SegmentHosts<'a> {
    segment: &'a Segment,
    hosts: Vec<&'a Host>,
}

fn protection(state: &State, assessment: &Assessment, sites: &[SegmentHosts<'_>]) -> Survival {
    let protected = assessment.guests.len();
    let mut outcome = format!("{protected} of {} that run", protected + assessment.not_opted_in as usize);
    let pending = state.instances().filter(|guest| state.lacks_default_protection(guest)).count();
    if pending > 0 {
        outcome += &format!("; {pending} still have to be tagged");
    }
    let is_covered = assessment.not_opted_in == 0;
    let mut offers = Vec::new();
    if !is_covered || protected == 0 {
        offers.extend(sites.iter().filter_map(offers::protect_all));
    }
    Survival { event: "Protected guests", is_covered, outcome, offers }
}

fn host_failure(state: &State, assessment: &Assessment, failure: HostFailure, sites: &[SegmentHosts<'_>]) -> Survival {
    // A site without protected guests learns at least whether its hosts would be fenced.
    let forecasts: Vec<(String, &Forecast)> = if assessment.guests.is_empty() {
        assessment.hosts.iter().map(|(host, forecast)| (host.to_string(), forecast)).collect()
    } else {
        assessment.guests.values().map(|guest| (guest.name.clone(), &guest.forecast)).collect()
    };
    let verb = if assessment.guests.is_empty() { "fenced" } else { "recovered" };
    let mut longest = Millis::ZERO;
    let mut left_down = Vec::new();
    let mut first_obstacle = None;
    let mut codes = BTreeSet::new();
    let mut is_certain = false;
    for (name, forecast) in &forecasts {
        match forecast.of(failure) {
            Outlook::After(time) => longest = longest.max(*time),
            outlook @ (Outlook::Blocked(obstacle) | Outlook::Unknown(obstacle)) => {
                left_down.push(name.clone());
                first_obstacle.get_or_insert(obstacle);
                codes.insert(obstacle.code);
                is_certain |= matches!(outlook, Outlook::Blocked(_));
            }
        }
    }

    let time = span(Millis(longest.0.next_multiple_of(1000)));
    let verdict = if is_certain { format!("NOT {verb}") } else { "NOT KNOWN yet".into() };
    let lacks_means = codes.contains(&Code::NoOutlets) || codes.contains(&Code::NoFencingDevice);
    let mut outcome = match first_obstacle {
        None if forecasts.is_empty() => "no host is enrolled".into(),
        None => format!("{verb} after about {time}"),
        Some(obstacle) if obstacle.code == Code::NoOutlets => {
            format!("{verdict} until a person confirms that it is off: {}", named(&left_down))
        }
        Some(obstacle) => format!("{verdict}: {}, because {}. {}", named(&left_down), obstacle.text, obstacle.advice),
    };
    if !left_down.is_empty() && left_down.len() < forecasts.len() {
        outcome = format!("{}. The others are {verb} after about {time}", outcome.trim_end_matches('.'));
    }
    let (event, offers) = match failure {
        HostFailure::PowerLoss => {
            let offers = sites.iter().filter_map(|site| offers::release_file_locks(state, site));
            ("A host goes off, and its BMC answers", offers.collect())
        }
        HostFailure::Hang if longest > QUICK => ("A host hangs", sites.iter().flat_map(offers::for_hangs).collect()),
        HostFailure::Hang => ("A host hangs", Vec::new()),
        HostFailure::Dark => {
            let offers = if lacks_means {
                sites.iter().flat_map(offers::for_dark_hosts).collect()
            } else {
                // A lease begins only after the segment's wait.
                let self_fencing = sites.iter().filter(|site| site.segment.policy.fencing.watchdog.0.is_some());
                self_fencing.filter_map(offers::storage_heartbeats).collect()
            };
            ("A host's plug is pulled, and its BMC goes dark", offers)
        }
    };
    Survival { event, is_covered: left_down.is_empty() && !forecasts.is_empty(), outcome, offers }
}

fn partial_failure(sites: &[SegmentHosts<'_>]) -> Survival {
    let mut outcomes = Vec::new();
    let mut offers = Vec::new();
    for site in sites {
        let reactions = &site.segment.policy.reactions;
        if reactions.failures != Default::default() {
            let id = &site.segment.id;
            outcomes.push(format!("segment {id} recovers from {} after {}", reactions.failures, span(reactions.wait)));
        }
        offers.extend(offers::for_partial_failures(site));
    }
    let covers_all = |site: &SegmentHosts<'_>| {
        PartialFailure::ALL.iter().all(|failure| site.segment.policy.reactions.covers(*failure))
    };
    let is_covered = !sites.is_empty() && sites.iter().all(covers_all);
    if !is_covered {
        outcomes.push(if outcomes.is_empty() { "alarm only" } else { "alarm only for the rest" }.into());
    }
    let event = "A host answers, but is frozen or has lost its storage or uplink";
    Survival { event, is_covered, outcome: outcomes.join("; "), offers }
}

fn controller_failure(state: &State) -> Survival {
    let event = "A controller fails";
    let voters = state.cluster().map_or(0, |cluster| cluster.voters.len());
    if voters >= 3 {
        return Survival { event, is_covered: true, outcome: "the others go on".into(), offers: Vec::new() };
    }
    let token = Op::CreateToken.with("--role controller");
    let offer = Advice::new(&Subject::Cluster, "Join controllers until there are three, with a token of {}.", [token]);
    Survival { event, is_covered: false, outcome: "NOTHING is recovered while it is down".into(), offers: vec![offer] }
}

fn notifications(state: &State) -> Survival {
    let event = "Who is told";
    let targets = Vec::from_iter(state.notify_targets().map(|target| target.id.to_string()));
    if !targets.is_empty() {
        return Survival { event, is_covered: true, outcome: named(&targets), offers: Vec::new() };
    }
    let target = Op::SetTarget.with("chat --protocol slack --url-file FILE");
    let offer = Advice::new(&Subject::Cluster, "Add a chat, mail or webhook target, as with {}.", [target]);
    Survival { event, is_covered: false, outcome: "NOBODY".into(), offers: vec![offer] }
}
