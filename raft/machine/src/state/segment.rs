//! Segments, and which hosts belong to them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::apply::Effect;
use super::openstack::evacuation;
use super::{AgentFacts, Host, HostState, State, awaited_inventories, certificates, location, reserve};
use crate::{
    Added, Enrolment, Event, HeartbeatSetting, HostId, InstanceId, LOSSES_MAX, Label, LogIndex, Millis, Placement,
    PolicyField, RecoveryMethod, Rejected, Reply, Rules, Segment, SegmentId, Stay,
};

/// A page of text fits in; more is a wrong file.
const LABEL_BYTES_MAX: usize = 4096;

/// Nova's limit for a metadata key.
const KEY_BYTES_MAX: usize = 255;

/// With their back-off, more do not fit into the hour in which they count.
const RESTART_ATTEMPTS_MAX: u32 = 10;

/// Outside this range a ratio is more likely a percentage or a typing error.
const OVERCOMMIT_PERCENT: RangeInclusive<u32> = 10..=1000;

/// Nova's default was 16 for many years.
const VCPU_PERCENT: RangeInclusive<u32> = 10..=6400;

/// A host that has just booted may still be mounting its storage.
const RESTORE_AFTER: RangeInclusive<Millis> = Millis(10_000)..=Millis(86_400_000);

/// Every file of a guest is compared with each declared path.
const SHARED_PATHS_MAX: usize = 64;

/// An agent restart needs seconds, and after a day nobody expects the host back.
const STOP_GRACE: RangeInclusive<Millis> = Millis(10_000)..=Millis(86_400_000);
/// `PATH_MAX` of Linux.
const PATH_BYTES_MAX: usize = 4096;

pub(super) fn create(state: &mut State, segment: &Segment) -> Effect {
    if state.segments.contains(&segment.id) {
        return Err(Rejected::SegmentExists(segment.id.clone()));
    }
    let segment = location::inherited(state, segment.clone())?;
    check(&segment)?;
    check_api_name(state, &segment.id, &segment.label)?;
    state.segments.insert(segment.id.clone(), segment.clone());
    Ok((Reply::Done, vec![Event::SegmentCreated { segment: segment.id.clone() }]))
}

pub(super) fn check(segment: &Segment) -> Result<(), Rejected> {
    refuse(segment.invalid_value())?;
    check_label(&segment.label)
}

/// The name of a value, and why it is refused.
type InvalidValue = (&'static str, String);

fn refuse(invalid: Option<InvalidValue>) -> Result<(), Rejected> {
    invalid.map_or(Ok(()), |(_, why)| Err(Rejected::Invalid(why)))
}

impl Segment {
    /// Returns the first value that breaks a rule, by its key in JSON, and why it is refused.
    pub fn invalid_value(&self) -> Option<InvalidValue> {
        invalid_policy(self)
            .or_else(|| Some(("rules", invalid_rules(self)?)))
            .or_else(|| invalid_placement(self))
            .or_else(|| invalid_planning(self))
            .or_else(|| self.policy.fencing.invalid_value())
            .or_else(|| self.policy.guest_checks.invalid_value())
    }
}

fn invalid_policy(segment: &Segment) -> Option<InvalidValue> {
    if segment.failure_threshold == 0 || segment.check_interval.0 < 50 {
        let why = "a segment needs a failure threshold of at least 1 and a check interval of at least 50 ms";
        return Some((if segment.failure_threshold == 0 { "failureThreshold" } else { "checkIntervalMs" }, why.into()));
    }
    if !STOP_GRACE.contains(&segment.policy.stop_grace) {
        return Some(("stopGraceMs", "the stop grace is a time from 10 s to 24 h".into()));
    }
    if let Err(why) = segment.policy.storage_heartbeat.to_string().parse::<HeartbeatSetting>() {
        return Some(("storageHeartbeat", why));
    }
    (segment.minimum_healthy_percent > 100)
        .then(|| ("minimumHealthyPercent", "the minimum healthy share is a percentage from 0 to 100".into()))
}

fn invalid_rules(segment: &Segment) -> Option<String> {
    if !segment.platform.is_nova() && segment.rules != Rules::default() {
        return Some(format!("these rules are for Nova, and the instances of segment {} are libvirt's", segment.id));
    }
    if segment.rules.max_restart_attempts > RESTART_ATTEMPTS_MAX {
        return Some(format!("max_restart_attempts is a number from 0 to {RESTART_ATTEMPTS_MAX}"));
    }
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_:. ".contains(letter);
    let is_key = |key: &str| (1..=KEY_BYTES_MAX).contains(&key.len()) && key.chars().all(is_allowed);
    (!is_key(&segment.rules.metadata_key) || !is_key(&segment.rules.restart_metadata_key))
        .then(|| format!("no server can have this key: Nova takes 1 to {KEY_BYTES_MAX} letters, digits and '-_:. '"))
}

fn invalid_placement(segment: &Segment) -> Option<InvalidValue> {
    let placement = &segment.placement;
    let is_plain = |path: &str| {
        let has_plain_parts = |rest: &str| rest.split('/').all(|part| !matches!(part, "" | "." | ".."));
        path.strip_prefix('/').is_some_and(has_plain_parts) && !path.contains(char::is_control)
    };
    let paths = &placement.shared_storage;
    let why = if segment.platform.is_nova() && !placement.is_unset() {
        format!("Nova places the instances of segment {}; overcommit and shared storage are for libvirt", segment.id)
    } else if !OVERCOMMIT_PERCENT.contains(&placement.overcommit_percent) {
        return Some(("overcommitPercent", "the overcommit ratio is a number from 0.1 to 10".into()));
    } else if paths.len() > SHARED_PATHS_MAX || paths.iter().any(|path| path.len() > PATH_BYTES_MAX) {
        format!("a segment has at most {SHARED_PATHS_MAX} shared paths of {PATH_BYTES_MAX} bytes; name a common parent")
    } else if let Some(path) = paths.iter().find(|path| !is_plain(path)) {
        format!("{path:?} cannot be shared storage; give an absolute path below '/' without '..', such as /srv/vm")
    } else {
        return None;
    };
    Some((if paths.is_empty() { "overcommitPercent" } else { "sharedStorage" }, why))
}

fn invalid_planning(segment: &Segment) -> Option<InvalidValue> {
    let planning = &segment.policy.planning;
    if segment.platform.is_nova() && !planning.is_unset() {
        let id = &segment.id;
        let why = format!(
            "Nova places the instances of segment {id}; the vCPU ratio, the losses to tolerate and restores are for libvirt"
        );
        return Some(("instances", why));
    }
    if planning.vcpu_percent != 0 && !VCPU_PERCENT.contains(&planning.vcpu_percent) {
        return Some(("vcpuPercent", "the vCPU ratio is off, or a number from 0.1 to 64".into()));
    }
    if usize::from(planning.losses_wanted) > LOSSES_MAX {
        return Some(("tolerate", format!("the losses to tolerate are a number from 0 to {LOSSES_MAX}")));
    }
    if planning.restore_after != Millis::ZERO && !RESTORE_AFTER.contains(&planning.restore_after) {
        return Some(("restoreAfterMs", "the wait before a restore is off, or a time from 10 s to 24 h".into()));
    }
    planning.restore_options().invalid_value().map(|(_, why)| ("restoreUri", why))
}

pub(super) fn change_placement(
    state: &mut State,
    id: &SegmentId,
    overcommit_percent: Option<u32>,
    shared_storage: Option<&BTreeSet<String>>,
) -> Effect {
    let mut segment = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?.clone();
    let placement = Placement {
        overcommit_percent: overcommit_percent.unwrap_or(segment.placement.overcommit_percent),
        shared_storage: shared_storage.unwrap_or(&segment.placement.shared_storage).clone(),
    };
    *segment.placement = placement.clone();
    refuse(invalid_placement(&segment))?;
    state.segments.insert(id.clone(), segment);
    Ok((Reply::Done, vec![Event::PlacementChanged { segment: id.clone(), placement }]))
}

fn check_label(label: &Label) -> Result<(), Rejected> {
    let bytes = label.kind.len() + label.text.len() + label.alias.name.as_ref().map_or(0, String::len);
    if bytes > LABEL_BYTES_MAX {
        let why = format!("{bytes} bytes are to be written on it, and {LABEL_BYTES_MAX} fit");
        return Err(Rejected::Invalid(why));
    }
    Ok(())
}

/// Refuses a name that another segment has in the Masakari API.
fn check_api_name(state: &State, id: &SegmentId, label: &Label) -> Result<(), Rejected> {
    let name = label.alias.name.as_deref().unwrap_or(id.as_str());
    let other = state.segments.values().find(|other| other.id != *id && other.api_name() == name);
    other.map_or(Ok(()), |other| Err(Rejected::SegmentExists(other.id.clone())))
}

impl State {
    /// Refuses a compute service that is another host's: fencing the one would evacuate the other.
    pub fn check_compute_name(&self, host: &HostId, name: &str) -> Result<(), Rejected> {
        let compute: HostId =
            name.to_ascii_lowercase().parse().map_err(|error| Rejected::Invalid(format!("{error}")))?;
        match self
            .hosts
            .values()
            .find(|other| other.id != *host && (other.id == compute || other.compute_id() == compute))
        {
            Some(other) => Err(Rejected::Conflict(format!("compute service {name} belongs to host {}", other.id))),
            None => Ok(()),
        }
    }
}

pub(super) fn switch(state: &mut State, wall: crate::WallMillis, id: &SegmentId, evacuation_enabled: bool) -> Effect {
    let segment = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    let label = Label { changed: Some(wall), ..segment.label.clone() };
    change(state, id, Some(evacuation_enabled), &label)
}

pub(super) fn change(state: &mut State, id: &SegmentId, evacuation_enabled: Option<bool>, label: &Label) -> Effect {
    check_label(label)?;
    check_api_name(state, id, label)?;
    let segment = state.segments.get_mut(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    segment.evacuation_enabled = evacuation_enabled.unwrap_or(segment.evacuation_enabled);
    if evacuation_enabled.is_some() && segment.policy.location.is_some() {
        segment.policy.own.insert(PolicyField::Evacuation);
    }
    segment.label = label.clone();
    let evacuation_enabled = segment.evacuation_enabled;
    Ok((Reply::Done, vec![Event::SegmentChanged { segment: id.clone(), evacuation_enabled }]))
}

pub(super) fn change_recovery(
    state: &mut State,
    id: &SegmentId,
    method: Option<RecoveryMethod>,
    rules: Option<&Rules>,
) -> Effect {
    let known = state.segments.get(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    let (method, rules) = (method.unwrap_or(known.method), rules.unwrap_or(&known.rules).clone());
    let segment = Segment { method, rules: rules.clone(), ..known.clone() };
    check(&segment)?;
    state.segments.insert(id.clone(), segment);
    Ok((Reply::Done, vec![Event::RecoveryChanged { segment: id.clone(), method, rules }]))
}

/// Hosts are never released implicitly, because they would lose their fencing levels.
pub(super) fn delete(state: &mut State, id: &SegmentId) -> Effect {
    let hosts = state.hosts.values().filter(|host| host.segment() == Some(id)).count();
    if hosts > 0 {
        return Err(Rejected::Conflict(format!("segment {id} has {hosts} host(s); take them out of it first")));
    }
    state.segments.remove(id).ok_or_else(|| Rejected::UnknownSegment(id.clone()))?;
    Ok((Reply::Done, vec![Event::SegmentDeleted { segment: id.clone() }]))
}

pub(super) fn place(state: &mut State, name: &HostId, segment: &SegmentId, label: &Label, is_there: bool) -> Effect {
    check_label(label)?;
    label.alias.name.iter().try_for_each(|alias| state.check_compute_name(name, alias))?;
    if !state.segments.contains(segment) {
        return Err(Rejected::UnknownSegment(segment.clone()));
    }
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if let Some(other) = host.segment().filter(|other| *other != segment) {
        return Err(Rejected::Conflict(format!("host {name} is in segment {other}; take it out of it first")));
    }
    if is_there && host.enrolment.is_none() {
        return Err(Rejected::Conflict(format!("host {name} has left segment {segment} meanwhile")));
    }
    if host.label.alias.name != label.alias.name
        && state
            .evacuations
            .values()
            .any(|row| row.host == *name && row.evacuees.values().any(|one| one.intent().is_some()))
    {
        return Err(Rejected::Conflict(format!(
            "Nova is moving servers of host {name}, so its compute name cannot change until that has ended"
        )));
    }
    change_platform(state, name, segment)?;
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    host.label = label.clone();
    if host.enrolment.is_some() {
        return Ok((Reply::Done, Vec::new()));
    }
    host.enrolment = Some(Enrolment {
        segment: segment.clone(),
        ping: None,
        health: None,
        levels: Vec::new(),
        more_probes: Added::default(),
    });
    Ok((Reply::Done, vec![Event::HostEnrolled { host: name.clone(), levels: Vec::new() }]))
}

/// Drops the instances that an agent registered before its host joined a Nova segment. Recoveries in progress must
/// first finish on the old platform.
pub(super) fn change_platform(state: &mut State, name: &HostId, segment: &SegmentId) -> Result<(), Rejected> {
    let is_novas = state.segments.get(segment).is_some_and(|segment| segment.platform.is_nova());
    if state.platform(name).is_nova() == is_novas {
        return Ok(());
    }
    if state.hosts.get(name).is_some_and(|host| is_needed(state, host)) {
        return Err(Rejected::Conflict(format!(
            "the instances of host {name} would belong to somebody else in segment {segment}, and some have no other home yet; \
             'quorumfence explain host {name}' says what is awaited"
        )));
    }
    if is_novas {
        let owned = state.instances_of(name).map(|row| row.id);
        for id in owned.collect::<Vec<InstanceId>>() {
            state.instances.remove(&id);
        }
        state
            .hosts
            .get_mut(name)
            .and_then(|host| host.agent.as_mut())
            .into_iter()
            .for_each(AgentFacts::clear_inventory);
    }
    Ok(())
}

/// Takes a host out of its segment, once no fence or recovery needs its enrolment. Maintenance ends too, since nothing
/// is started on a host without a segment. Only a host whose agent was revoked stays in maintenance, as it would look
/// dead.
pub(super) fn release(state: &mut State, at: LogIndex, name: &HostId) -> Effect {
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.enrolment.is_none() {
        return Ok((Reply::Done, Vec::new()));
    }
    if state.fenced_but_alive(host).is_some() {
        return Err(Rejected::Conflict(format!(
            "host {name} was declared fenced but is still running, so its guests may run twice; power it off first with \
             'quorumfence host fence {name} --force --reason TEXT'"
        )));
    }
    if super::fallback::blocklist::may_be_listed(host) {
        return Err(Rejected::Conflict(format!(
            "host {name} is in Ceph's blocklist; if it is off, say so with 'quorumfence host confirm-dead {name} --reason \
             TEXT', and try again once its entry is removed"
        )));
    }
    if is_needed(state, host) {
        return Err(Rejected::Conflict(format!(
            "host {name} is lost, or instances of it have no other home yet, or are on their way to it; 'quorumfence explain \
             host {name}' says what is awaited"
        )));
    }
    if let Some(left) = evacuation::may_be_called_for(state, name) {
        return Err(Rejected::Conflict(format!(
            "Nova may still carry out what it was asked for about host {name}; try again in {left}"
        )));
    }
    if let Some(lost) = lost_beside(state, host) {
        return Err(Rejected::Conflict(format!(
            "host {name} is not healthy, and {lost} of its segment is lost: without the one the other would no more be held back for \
             the hosts that must stay healthy; wait until {lost} is fenced or heard, or say that it is dead with 'quorumfence host \
             confirm-dead {lost}'"
        )));
    }
    let may_end_maintenance = certificates::check_heard(state, name).is_ok();
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    (host.enrolment, host.label, host.life.power) = (None, Label::default(), None);
    let mut events = vec![Event::HostReleased { host: name.clone() }];
    host.service.servers.is_drained = false;
    let ended = host.maintenance.take_if(|_| may_end_maintenance);
    events.extend(ended.map(|_| Event::MaintenanceEnded { host: name.clone() }));
    events.extend(reserve::released(state, at, name));
    events.extend(evacuation::close(state, name, Stay::Released));
    Ok((Reply::Done, events))
}

pub(super) fn is_needed(state: &State, host: &Host) -> bool {
    let is_lost = match host.state {
        HostState::Lost { .. } | HostState::Fencing { .. } => true,
        HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => false,
    };
    let is_awaited = awaited_inventories(state).any(|(dead, awaited)| *dead == host.id || *awaited == host.id);
    let moves = |row: &super::Instance| {
        let is_target = row.assignment().is_some_and(|assignment| assignment.host == host.id);
        is_target || (row.owner == host.id && (row.recovery.is_some() || row.may_have_died.is_some()))
    };
    is_lost || is_awaited || evacuation::is_under_way(state, &host.id) || state.instances.values().any(moves)
}

/// Returns a lost host beside one that is fenced or in maintenance. Minimum-healthy counts the latter before cluster
/// version 4.
fn lost_beside<'a>(state: &'a State, host: &Host) -> Option<&'a HostId> {
    let is_lost = |other: &&Host| other.segment() == host.segment() && matches!(other.state, HostState::Lost { .. });
    let is_unhealthy = matches!(host.state, HostState::Fenced { .. }) || host.maintenance.is_some();
    let is_unhealthy = is_unhealthy && !(state.protects_hosts() && host.maintenance.is_some());
    state.hosts.values().filter(|_| is_unhealthy).find(is_lost).map(|other| &other.id)
}
