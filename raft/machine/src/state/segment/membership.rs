//! Hosts that join and leave segments.
//!
//! A host's enrolment names its segment and holds its fencing levels. The host keeps it for as long as a fence or a
//! recovery depends on it.

use super::limits::check_label;
use crate::added::Added;
use crate::command::Enrolment;
use crate::event::Event;
use crate::id::{HostId, InstanceId, SegmentId};
use crate::openstack::evacuation::Stay;
use crate::reply::{Rejected, Reply};
use crate::segment::Label;
use crate::state::apply::Effect;
use crate::state::fallback::blocklist;
use crate::state::openstack::evacuation;
use crate::state::{Host, HostState, Instance, State, awaited_inventories, certificates, reserve};
use crate::token::LogIndex;

impl State {
    /// Refuses a compute service that is another host's: fencing the one would evacuate the other.
    pub fn check_compute_name(&self, host: &HostId, name: &str) -> Result<(), Rejected> {
        let compute: HostId =
            name.to_ascii_lowercase().parse().map_err(|error| Rejected::Invalid(format!("{error}")))?;
        for other in self.hosts.values() {
            if other.id != *host && (other.id == compute || other.compute_id() == compute) {
                return Err(Rejected::Conflict(format!("compute service {name} belongs to host {}", other.id)));
            }
        }
        Ok(())
    }
}

/// Puts a host into a segment without fencing levels, or changes the label of a host that is in it already.
pub(in crate::state) fn place(
    state: &mut State,
    name: &HostId,
    segment: &SegmentId,
    label: &Label,
    must_be_member: bool,
) -> Effect {
    check_label(label)?;
    if let Some(compute_name) = &label.alias.name {
        state.check_compute_name(name, compute_name)?;
    }
    if !state.segments.contains(segment) {
        return Err(Rejected::UnknownSegment(segment.clone()));
    }
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if let Some(other) = host.segment()
        && other != segment
    {
        return Err(Rejected::Conflict(format!("host {name} is in segment {other}; take it out of it first")));
    }
    if must_be_member && host.enrolment.is_none() {
        return Err(Rejected::Conflict(format!("host {name} has left segment {segment} meanwhile")));
    }
    if host.label.alias.name != label.alias.name && has_evacuation_intent(state, name) {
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

/// Returns whether an evacuation of one of the host's guests has an intent, so that Nova may be acting on it.
fn has_evacuation_intent(state: &State, name: &HostId) -> bool {
    let of_host = state.evacuations.values().filter(|evacuation| evacuation.host == *name);
    of_host.flat_map(|evacuation| evacuation.evacuees.values()).any(|guest| guest.intent().is_some())
}

/// Prepares a host for a segment that may be on the other platform, libvirt or Nova. Recoveries in progress must first
/// finish on the old platform.
pub(in crate::state) fn change_platform(state: &mut State, name: &HostId, segment: &SegmentId) -> Result<(), Rejected> {
    let joins_nova = state.segments.get(segment).is_some_and(|segment| segment.platform.is_nova());
    if state.platform(name).is_nova() == joins_nova {
        return Ok(());
    }
    if let Some(host) = state.hosts.get(name)
        && is_needed(state, host)
    {
        return Err(Rejected::Conflict(format!(
            "the instances of host {name} would belong to somebody else in segment {segment}, and some have no other home yet; \
             'quorumfence explain host {name}' says what is awaited"
        )));
    }
    if joins_nova {
        // The guests are Nova's from now on, so the cluster forgets those that the host's agent has registered.
        let guests: Vec<InstanceId> = state.instances_of(name).map(|guest| guest.id).collect();
        for id in guests {
            state.instances.remove(&id);
        }
        if let Some(host) = state.hosts.get_mut(name)
            && let Some(agent) = &mut host.agent
        {
            agent.clear_inventory();
        }
    }
    Ok(())
}

/// Takes a host out of its segment, once no fence or recovery needs its enrolment.
pub(in crate::state) fn release(state: &mut State, at: LogIndex, name: &HostId) -> Effect {
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.enrolment.is_none() {
        return Ok((Reply::Done, Vec::new()));
    }
    check_release(state, host)?;
    // Maintenance ends, since nothing is started on a host without a segment. Only a host whose agent was revoked stays
    // in maintenance, because it would look dead.
    let may_end_maintenance = certificates::check_heard(state, name).is_ok();
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    host.enrolment = None;
    host.label = Label::default();
    host.life.power = None;
    host.service.servers.is_drained = false;
    let mut events = vec![Event::HostReleased { host: name.clone() }];
    if may_end_maintenance && host.maintenance.is_some() {
        host.maintenance = None;
        events.push(Event::MaintenanceEnded { host: name.clone() });
    }
    events.extend(reserve::released(state, at, name));
    events.extend(evacuation::close(state, name, Stay::Released));
    Ok((Reply::Done, events))
}

fn check_release(state: &State, host: &Host) -> Result<(), Rejected> {
    let name = &host.id;
    if state.fenced_but_alive(host).is_some() {
        return Err(Rejected::Conflict(format!(
            "host {name} was declared fenced but is still running, so its guests may run twice; power it off first with \
             'quorumfence host fence {name} --force --reason TEXT'"
        )));
    }
    if blocklist::may_be_listed(host) {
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
    // Without an unhealthy host the healthy share of the segment rises. That could let a fence through which
    // minimum-healthy holds back (S5).
    if counts_as_unhealthy(state, host)
        && let Some(lost) = lost_host_in_segment_of(state, host)
    {
        return Err(Rejected::Conflict(format!(
            "host {name} is not healthy, and {lost} of its segment is lost: without the one the other would no more be held back for \
             the hosts that must stay healthy; wait until {lost} is fenced or heard, or say that it is dead with 'quorumfence host \
             confirm-dead {lost}'"
        )));
    }
    Ok(())
}

/// Returns whether a fence or a recovery that is not finished involves the host.
pub(in crate::state) fn is_needed(state: &State, host: &Host) -> bool {
    let is_lost = match host.state {
        HostState::Lost { .. } | HostState::Fencing { .. } => true,
        HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => false,
    };
    is_lost
        || awaited_inventories(state).any(|(dead, awaited)| *dead == host.id || *awaited == host.id)
        || evacuation::is_under_way(state, &host.id)
        || state.instances.values().any(|guest| may_move_to_or_from(guest, &host.id))
}

fn may_move_to_or_from(guest: &Instance, host: &HostId) -> bool {
    if let Some(assignment) = guest.assignment()
        && assignment.host == *host
    {
        return true;
    }
    guest.owner == *host && (guest.recovery.is_some() || guest.may_have_died.is_some())
}

/// Returns whether minimum-healthy counts the host against its segment because it is fenced or in maintenance.
fn counts_as_unhealthy(state: &State, host: &Host) -> bool {
    if host.maintenance.is_some() {
        // From cluster version 4 on, a host in maintenance is not counted at all.
        return !state.protects_hosts();
    }
    matches!(host.state, HostState::Fenced { .. })
}

fn lost_host_in_segment_of<'a>(state: &'a State, host: &Host) -> Option<&'a HostId> {
    let mut members = state.hosts.values().filter(|other| other.segment() == host.segment());
    let lost = members.find(|other| matches!(other.state, HostState::Lost { .. }))?;
    Some(&lost.id)
}
