//! The history of a run, put together from the rig's facts and what the controllers' witnesses said.
//!
//! Everything runs on one machine, so its wall clock orders it. One thing is inferred and not seen: a start is given the token
//! of the newest plan for its host, so one under an older token for the same host passes for a right one. A start that the
//! log has asked of a guest's owner has no token.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorumfence_machine::{Destination, Event, GuestEvent, HostId, InstanceId, Millis, Token, WallMillis};

use crate::observation::{Observation, Seen};

/// Something that happened, on the wall clock of the machine that everything runs on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fact {
    pub at: WallMillis,
    pub seen: Seen,
}

/// Where an instance was ordered to, by the token of each order.
type Plans = BTreeMap<Token, HostId>;

/// Returns the observations of a run in order, without its opening and its end. `since` is when the world opened, and
/// what started before `orders_since` was started by the world's own hand.
pub fn history(mut facts: Vec<Fact>, since: WallMillis, orders_since: WallMillis) -> Vec<Observation> {
    facts.sort_by_key(|fact| (fact.at, rank(&fact.seen)));
    let mut plans: BTreeMap<InstanceId, Plans> = BTreeMap::new();
    // The owner that was asked to start each instance. A retry is no event, so the request holds until the next plan.
    let mut asked: BTreeMap<InstanceId, HostId> = BTreeMap::new();
    for Fact { at, seen } in &mut facts {
        if let Seen::Applied { events, .. } = seen {
            for event in events {
                if let Event::RecoveryPlanned { instance, to: Destination::Host { host, .. }, token, .. } = event {
                    plans.entry(*instance).or_default().insert(*token, host.clone());
                    asked.remove(instance);
                } else if let Event::InstanceChanged { instance, host, what: GuestEvent::Requested(action) } = event
                    && action.power() == Some(true)
                {
                    asked.insert(*instance, host.clone());
                }
            }
        } else if let Seen::Started { instance, host, token } = seen
            && *at >= orders_since
            && asked.get(instance) != Some(host)
        {
            *token = Some(order(plans.entry(*instance).or_default(), host));
        }
    }
    let since_then = |at: WallMillis| Millis(at.0.saturating_sub(since.0));
    facts.into_iter().map(|Fact { at, seen }| Observation { at: since_then(at), seen }).collect()
}

/// Within a millisecond the hardware comes first: nothing is committed before what it rests on.
fn rank(seen: &Seen) -> u8 {
    match seen {
        Seen::PowerOff { .. } => 0,
        Seen::PowerOn { .. } => 1,
        Seen::Ended { .. } => 2,
        // Witnesses have an order among themselves.
        Seen::Running { .. } | Seen::Installed { .. } | Seen::Applied { .. } | Seen::OffSent { .. } => 3,
        Seen::Started { .. } => 4,
        Seen::Opened { .. }
        | Seen::Memory { .. }
        | Seen::OffTaken { .. }
        | Seen::Corrupted { .. }
        | Seen::Changed { .. }
        | Seen::Shown { .. }
        | Seen::RunNotReported { .. }
        | Seen::StopReported { .. }
        | Seen::StatusChecked { .. }
        | Seen::Forecast { .. }
        | Seen::NeedlessAlarm { .. }
        | Seen::Host { .. }
        | Seen::TakenDown { .. }
        | Seen::RemedyTaken { .. }
        | Seen::EvacuationTaken { .. }
        | Seen::EvacuationEnded { .. }
        | Seen::Stopped { .. }
        | Seen::Called { .. }
        | Seen::Answered { .. }
        | Seen::Fault { .. }
        | Seen::Healed
        | Seen::Closed
        | Seen::Convicted { .. } => 5,
    }
}

/// Returns the token that a start must have had: nobody but the product starts a guest during a run, and without a
/// request it does so on a plan. That is the newest plan for this host, or else the newest for any; a start without any
/// plan gets a token that nobody ever decided.
fn order(plans: &Plans, host: &HostId) -> Token {
    let newest = plans.iter().rfind(|(_, to)| *to == host).or(plans.last_key_value());
    newest.map_or(Token::default(), |(token, _)| *token)
}
