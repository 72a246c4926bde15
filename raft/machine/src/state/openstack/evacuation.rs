//! Evacuations: what Nova has on a fenced host, and how it is moved.
//!
//! ```text
//! proof ─▶ intent: force the service down ─▶ EvacuationPlan ─▶ for each instance: intent ─▶ one call ─▶ EvacuationResult
//!                                                                            └─ a crash ─▶ read back, no call ─┘
//! ```
//!
//! Nova carries out every call, and two concurrent ones for one instance both fail. So a call needs an intent, an
//! instance has one intent at a time, and the next waits until no earlier call can arrive (promise S9). An instance
//! that may already run on another host waits until that is ruled out, or for an operator.
//!
//! | module | subject |
//! | --- | --- |
//! | `schedule` | which calls are due |
//! | `route` | the scheduler's choice, or a reserved host |
//! | `result` | what follows from each way in which a call can end |
//! | `stranded` | servers that may run on another host |
//! | `down` | the list of servers that are down |

mod down;
mod evacuee;
mod force_down;
mod life;
mod result;
mod route;
mod schedule;
mod stranded;
mod tags;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::evacuee::{EvacuationStage, Evacuee};
pub use self::force_down::ForceDownIntent;
pub(in crate::state) use self::life::check_life;
pub(in crate::state) use self::result::{CallResult, result};
use self::route::Candidates;
pub use self::route::Route;
pub(in crate::state) use self::route::{ENABLE_FAILURES_MAX, note_unlike_hosts, replace};
use self::schedule::next;
pub(crate) use self::schedule::work;
pub use self::stranded::TargetFailures;
pub(in crate::state) use self::stranded::retry_stranded;
pub(in crate::state) use self::tags::tags_read;
use super::servers;
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::{EvacuationLimits, NovaInstance, Stay};
use crate::outcome::Outcome;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::segment::{Platform, RecoveryMethod};
use crate::state::apply::Effect;
use crate::state::{Host, HostState, State, recovery, vote};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

/// The most doublings of a backoff.
const DOUBLINGS_MAX: u32 = 4;

/// How long Nova may take to act on a call: longer than the timeouts of load balancers, its database and message bus.
pub(in crate::state) const LATE_CALL: Millis = Millis(300_000);

/// A load balancer may duplicate a call, as nginx does when its first upstream disconnects. This long after the answer
/// the duplicate has been carried out or dropped.
const DUPLICATE_CALL: Millis = Millis(60_000);

/// The evacuation of one fenced host whose instances are Nova's. It is there until the host is admitted again.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Evacuation {
    /// The fence that it rests on.
    pub fence: Token,
    /// The host.
    pub host: HostId,
    /// The entry that committed the plan; `None` until Nova has listed the instances.
    pub planned_at: Option<LogIndex>,
    /// Failed attempts to list them.
    pub failures: u32,
    /// Why the last one failed.
    pub trouble: Option<Outcome<()>>,
    /// The earliest next attempt. After the plan, if instances may wait for a reserved host or tags: the plan's time.
    pub not_before: ClusterTime,
    /// A force-down call may still reach Nova until then.
    pub quiet_from: ClusterTime,
    /// The intent of that call, if it is the only one in flight.
    pub teller: ForceDownIntent,
    /// What is to be moved, or stays.
    pub evacuees: BTreeMap<InstanceId, Evacuee>,
}

impl Evacuation {
    /// Returns from when on no call for it can arrive.
    fn quiet_from(&self) -> ClusterTime {
        self.evacuees.values().map(|row| row.quiet_from).max().unwrap_or_default().max(self.quiet_from)
    }
}

fn doubled(pause: Millis, times: u32) -> Millis {
    pause.times(1 << times.min(DOUBLINGS_MAX))
}

impl State {
    /// Returns the evacuations of fenced hosts, oldest first.
    pub fn evacuations(&self) -> impl Iterator<Item = &Evacuation> {
        self.evacuations.values()
    }

    /// Returns an instance that Nova is to move.
    pub fn evacuee(&self, token: &Token, instance: &InstanceId) -> Option<&Evacuee> {
        self.evacuations.get(token)?.evacuees.get(instance)
    }

    /// Returns when the evacuation of an instance that is under way needs a person.
    pub fn evacuation_deadline(&self, token: &Token, instance: &InstanceId) -> Option<ClusterTime> {
        let row = self.evacuations.get(token)?;
        let last_moment_to_call = row.evacuees.get(instance)?.quiet_from.0.saturating_sub(LATE_CALL.0);
        Some(ClusterTime(last_moment_to_call).after(self.evacuation_limits(&row.host).timeout()))
    }

    fn evacuation_limits(&self, host: &HostId) -> EvacuationLimits {
        match self.segment_of(host) {
            Some(segment) => *segment.policy.evacuations,
            None => EvacuationLimits::default(),
        }
    }

    /// Returns who starts and stops the instances of a host.
    pub fn platform(&self, host: &HostId) -> Platform {
        self.segment_of(host).map_or(Platform::Libvirt, |segment| segment.platform)
    }
}

/// Opens the evacuation of a host that is proven dead. An earlier one of it ends: Nova is asked anew what is there.
pub(in crate::state) fn open(state: &mut State, host: &HostId, fence: Token) {
    if !state.platform(host).is_nova() {
        return;
    }
    let quiet_from = state.evacuations.values().filter(|row| row.host == *host).map(Evacuation::quiet_from).max();
    forget(state, host);
    let evacuation = Evacuation {
        fence,
        host: host.clone(),
        planned_at: None,
        failures: 0,
        trouble: None,
        not_before: quiet_from.unwrap_or_default(),
        quiet_from: quiet_from.unwrap_or_default(),
        teller: ForceDownIntent::default(),
        evacuees: BTreeMap::new(),
    };
    state.evacuations.insert(fence, evacuation);
}

fn forget(state: &mut State, host: &HostId) {
    let of_host: Vec<Token> = state.evacuations.values().filter(|row| row.host == *host).map(|row| row.fence).collect();
    for fence in of_host {
        state.evacuations.remove(&fence);
    }
    route::forget_unlike_hosts(state, host);
}

/// Ends the evacuation of a host that is admitted again, or leaves its segment.
pub(in crate::state) fn close(state: &mut State, host: &HostId, why: Stay) -> Vec<Event> {
    down::closed(state, host);
    let mut events = Vec::new();
    for row in state.evacuations.values().filter(|row| row.host == *host) {
        if row.planned_at.is_none() && row.failures > 0 {
            events.push(Event::EvacuationUnknown { host: host.clone(), token: row.fence });
        }
        let left = row.evacuees.values().filter(|evacuee| evacuee.is_due());
        events.extend(left.map(|evacuee| stays(row, evacuee, why)));
    }
    forget(state, host);
    events
}

fn stays(row: &Evacuation, evacuee: &Evacuee, why: Stay) -> Event {
    Event::InstanceStays { instance: evacuee.instance.id, host: row.host.clone(), token: row.fence, why }
}

/// Returns whether something is still to be done for a host's instances.
pub(in crate::state) fn is_under_way(state: &State, host: &HostId) -> bool {
    state.evacuations.values().any(|row| row.host == *host && is_moving(state, row))
}

/// Returns whether Nova may be asked again to move an instance of a host, which must stay off until then.
pub(in crate::state) fn is_retried(state: &State, host: &HostId) -> bool {
    let open = state.evacuations.values().filter(|row| row.host == *host && may_begin(state, row));
    open.flat_map(|row| row.evacuees.values()).any(|evacuee| evacuee.is_due() || evacuee.target_failures.open.is_some())
}

/// Returns how many instances of a fence stay, once none is moving. Those that did not opt in are not counted.
pub(in crate::state) fn parked(state: &State, fence: &Token) -> Option<u32> {
    let Some(row) = state.evacuations.get(fence) else { return Some(0) };
    let is_home = |row: &&Evacuee| !matches!(row.stage, EvacuationStage::Evacuated(_));
    let parked = row.evacuees.values().filter(is_home).filter(|row| row.stays() != Some(Stay::NotOptedIn)).count();
    (!is_moving(state, row)).then(|| u32::try_from(parked).unwrap_or(u32::MAX))
}

/// Returns for how long something that Nova was asked for may still be carried out, whatever became of the host since.
pub(in crate::state) fn may_be_called_for(state: &State, host: &HostId) -> Option<Millis> {
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let quiet_from = state.evacuations.values().filter(|row| row.host == *host).map(Evacuation::quiet_from).max()?;
    (clock < quiet_from).then(|| quiet_from.since(clock))
}

fn is_moving(state: &State, row: &Evacuation) -> bool {
    let is_begun = row.evacuees.values().any(|evacuee| evacuee.intent().is_some());
    let waits = || row.evacuees.values().any(|evacuee| evacuee.stage == EvacuationStage::Waiting);
    is_begun || (may_begin(state, row) && (row.planned_at.is_none() || waits()))
}

/// Returns why an evacuation delays its host's admission: Nova may be moving instances, or be about to. The instances
/// of a host that rebooted by itself are listed once, so that operators learn which are off.
pub(in crate::state) fn awaited(state: &State, host: &HostId, clock: ClusterTime) -> Option<Reason> {
    let row = state.evacuations.values().find(|row| row.host == *host)?;
    let begun = row.evacuees.values().filter(|evacuee| evacuee.intent().is_some()).count();
    if begun > 0 {
        return Some(Reason::WaitsForInstances { left: u32::try_from(begun).unwrap_or(u32::MAX) });
    }
    if clock < row.quiet_from() {
        return Some(Reason::WaitsForPermits);
    }
    let is_asked = row.planned_at.is_none() && row.failures == 0 && may_list(state, row);
    is_asked.then_some(Reason::WaitsForNova { why: Outcome::Observed(()) })
}

pub(in crate::state) fn plan(
    state: &mut State,
    at: LogIndex,
    token: Token,
    instances: &Outcome<Vec<NovaInstance>>,
    settled: Option<LogIndex>,
) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let settings = state.settings();
    let row =
        state.evacuations.get(&token).filter(|row| row.planned_at.is_none()).ok_or(Rejected::NoParent(token.0))?;
    let platform = state.platform(&row.host);
    let has_reserve = has_reserve(state, row);
    let row = state.evacuations.get_mut(&token).ok_or(Rejected::NoParent(token.0))?;
    let (trouble, pause) = match instances {
        Outcome::Observed(instances) => {
            row.evacuees = instances.iter().map(|instance| (instance.id, Evacuee::of(instance, platform))).collect();
            (row.planned_at, row.trouble) = (Some(at), None);
            if has_reserve || instances.iter().any(|instance| instance.tags_unread) {
                row.not_before = clock;
            }
            if std::mem::take(&mut row.teller).is(settled) {
                row.quiet_from = clock.after(DUPLICATE_CALL);
            }
            let instances = u32::try_from(row.evacuees.len()).unwrap_or(u32::MAX);
            let mut events = vec![Event::EvacuationPlanned { host: row.host.clone(), token, instances }];
            events.extend(row.evacuees.values().filter_map(|evacuee| Some(stays(row, evacuee, evacuee.stays()?))));
            down::planned(state, token);
            events.extend(recovery::finished_event(state, token));
            return Ok((Reply::Done, events));
        }
        // A refusal needs an operator, and repeated logins may lock the account.
        Outcome::Refused(refusal) => (Outcome::Refused(*refusal), settings.human_retry_pause),
        Outcome::Unknown(doubt) => (Outcome::Unknown(*doubt), settings.retry_pause),
    };
    row.not_before = clock.after(doubled(pause, row.failures));
    row.failures += 1;
    row.trouble = Some(trouble);
    Ok((Reply::Done, Vec::new()))
}

/// Permits one call: to force the host down, or to evacuate a scheduled instance for which no earlier call can arrive.
pub(in crate::state) fn intend(
    state: &mut State,
    at: LogIndex,
    token: Token,
    id: Option<InstanceId>,
    life: Millis,
) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    check_life(state, life)?;
    let Some(id) = id else {
        let row = state.evacuations.get(&token).filter(|row| row.planned_at.is_none() && may_begin(state, row));
        row.ok_or(Rejected::NoParent(token.0))?;
        let row = state.evacuations.get_mut(&token).ok_or(Rejected::NoParent(token.0))?;
        row.teller = ForceDownIntent((clock >= row.quiet_from).then_some(at));
        row.quiet_from = clock.after(life).after(LATE_CALL);
        return Ok((Reply::Permit(at), Vec::new()));
    };
    let next = next(state).into_iter().find(|(row, evacuee)| row.fence == token && evacuee.instance.id == id);
    let (row, evacuee) = next.filter(|(_, evacuee)| evacuee.intent().is_none()).ok_or(Rejected::NoAssignment(id))?;
    if clock < evacuee.quiet_from {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    let to = Candidates::of(state, &row.host).target(evacuee).map(|host| host.id.clone());
    let row = state.evacuations.get_mut(&token).ok_or(Rejected::NoParent(token.0))?;
    let evacuee = row.evacuees.get_mut(&id).ok_or(Rejected::NoAssignment(id))?;
    evacuee.route.to = to;
    evacuee.stage = EvacuationStage::Begun(at);
    evacuee.quiet_from = clock.after(life).after(LATE_CALL);
    // A retry emits no event.
    let is_first = evacuee.not_before == ClusterTime::default();
    let host = row.host.clone();
    servers::departs(state, &host, id);
    let begun = Event::EvacuationBegun { instance: id, host, token };
    Ok((Reply::Permit(at), is_first.then_some(begun).into_iter().collect()))
}

fn and_finished(state: &State, token: Token, event: Event) -> Vec<Event> {
    [event].into_iter().chain(recovery::finished_event(state, token)).collect()
}

impl State {
    /// Returns whether a fenced host may run instances again.
    pub fn is_back(&self, host: &HostId) -> bool {
        vote::is_back(self, host)
    }

    /// Returns how many instances of a fenced host wait for Nova, or are being moved.
    pub(crate) fn moving(&self, row: &Evacuation) -> u32 {
        let waits = may_begin(self, row);
        let moves = |row: &&Evacuee| row.intent().is_some() || (waits && row.stage == EvacuationStage::Waiting);
        u32::try_from(row.evacuees.values().filter(moves).count()).unwrap_or(u32::MAX)
    }

    /// Returns how many instances stay on a fenced host, by reason. Waiting ones are not moved once the host is back.
    pub(crate) fn staying(&self, row: &Evacuation) -> BTreeMap<Stay, u32> {
        let is_back = may_list(self, row) && vote::is_back(self, &row.host);
        let why = |evacuee: &Evacuee| match evacuee.stays() {
            _ if is_back && evacuee.is_due() => Some(Stay::HostIsBack),
            why => why,
        };
        let mut staying = BTreeMap::new();
        for why in row.evacuees.values().filter_map(why) {
            *staying.entry(why).or_default() += 1;
        }
        staying
    }
}

/// Returns whether Nova may be asked to move what a host has. Once the host boots again, its instances may run there.
fn may_begin(state: &State, row: &Evacuation) -> bool {
    may_list(state, row) && !vote::is_back(state, &row.host)
}

/// Returns whether instances of a host may have to wait for a reserved one.
fn has_reserve(state: &State, row: &Evacuation) -> bool {
    state.segment_of(&row.host).is_some_and(|segment| segment.method != RecoveryMethod::Auto)
}

/// Returns whether Nova may be asked to list a host's instances.
fn may_list(state: &State, row: &Evacuation) -> bool {
    let host = state.hosts.get(&row.host);
    let is_fenced = host.is_some_and(|host| host.state == HostState::Fenced { token: row.fence });
    let segment = host.and_then(Host::segment).and_then(|segment| state.segments.get(segment));
    is_fenced && segment.is_some_and(|segment| segment.evacuation_enabled)
}
