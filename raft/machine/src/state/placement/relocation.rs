//! Drains and restores in the log: their beginning, each migration, and their end.

use crate::policy::{copied_files, drainable, restorable};
use crate::state::host::set_maintenance;
use crate::state::instance::Group;
use crate::state::{Host, Instance, State, guest};
use crate::{
    ClusterTime, Event, GuestAction, HostEvent, HostId, InstanceId, InstanceState, LiveOptions, LogIndex, Millis,
    MoveState, Rejected, RelocatedGuest, Relocation, RelocationEnd, RelocationKind, RelocationStep,
};

/// A target's check takes a second or two, and a report of a migration's end as long.
const REPORT_WAIT: Millis = Millis(120_000);

impl Host {
    /// Returns its drain or restore, while that has not ended.
    pub fn open_relocation(&self) -> Option<&Relocation> {
        self.life.relocation.as_deref().filter(|relocation| relocation.end.is_none())
    }
}

impl State {
    /// Returns the guests that a drain or a recovery has taken from their homes, by id.
    pub fn instances_away(&self) -> impl Iterator<Item = &Instance> {
        self.instances.group(&Group::Away).filter(|row| row.tracking.home.as_ref() != Some(&row.owner))
    }

    /// Returns how far a requested migration is at this time.
    pub(crate) fn move_state(&self, guest: &RelocatedGuest, clock: ClusterTime) -> MoveState {
        let Some(row) = self.instance(&guest.instance) else { return MoveState::Failed("it was forgotten".into()) };
        if row.owner != guest.from && row.recovery.is_none() {
            return MoveState::Moved;
        }
        let late = match row.migration() {
            Some(open) if !open.target_ready && clock.since(open.requested_at) > REPORT_WAIT => &guest.to,
            None if row.state != InstanceState::Migrated && row.tracking.failure.is_empty() => {
                let id = row.id;
                return MoveState::Failed(format!(
                    "the request was withdrawn; see 'quorumfence explain instance {id}'"
                ));
            }
            None if row.state != InstanceState::Migrated => return MoveState::Failed(row.tracking.failure.clone()),
            Some(_) | None if clock.since(guest.deadline) <= REPORT_WAIT => return MoveState::UnderWay,
            Some(_) => &guest.from,
            None => &guest.to,
        };
        MoveState::Failed(format!("{late} has not reported on it; check the agent and libvirt there"))
    }

    /// Returns whether a host runs no protected guest, and none is on its way there.
    fn is_drained(&self, name: &HostId) -> bool {
        let mut own = self.instances_of(name).filter(|row| row.recovery.is_none() && !row.tracking.undefined);
        !own.any(|row| row.ha_enabled && row.state == InstanceState::Running) && self.bound_for(name).next().is_none()
    }

    /// Returns the guests that a recovery is starting on a host, or a migration is bringing there.
    pub(crate) fn bound_for<'a>(&'a self, name: &'a HostId) -> impl Iterator<Item = &'a Instance> {
        let starting = self.instances_in_recovery().filter(|row| row.assignment().is_some_and(|to| to.host == *name));
        starting.chain(self.instances_arriving_at(name))
    }

    /// Returns the guests whose migration to a host is open and has not run out of time.
    pub(crate) fn instances_arriving_at<'a>(&'a self, name: &HostId) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.instances_migrating_to(name).filter(|row| self.unexpired_migration(row).is_some())
    }
}

pub(super) fn begin(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    kind: &RelocationKind,
    options: &LiveOptions,
) -> Result<Vec<Event>, Rejected> {
    if let Some((_, why)) = options.invalid_value() {
        return Err(Rejected::Invalid(why));
    }
    let segment = if kind.is_drain() { drainable(state, name)? } else { restorable(state, name)? };
    let is_automatic = *kind == RelocationKind::AutomaticRestore;
    let wait = if is_automatic { segment.policy.planning.restore_after } else { Millis::ZERO };
    let not_before = state.clock().after(wait);
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let boot = host.up_boot().ok_or_else(|| Rejected::WrongBoot(name.clone()))?;
    let mut next = Relocation {
        kind: kind.clone(),
        options: options.clone(),
        began: at,
        boot,
        not_before,
        guests: Vec::new(),
        is_cancelled: false,
        end: None,
    };
    let mut events = Vec::new();
    match host.open_relocation() {
        Some(open) if is_automatic || (open.kind.is_drain() && !kind.is_drain()) => {
            let noun = open.kind.noun();
            return Err(Rejected::Conflict(format!(
                "the {noun} of {name} is under way; wait for its end, or run 'quorumfence host {noun} {name} --cancel'"
            )));
        }
        // A repeated command goes on with the migration that is under way, and tries the failed ones again.
        Some(open) if open.kind.is_drain() == kind.is_drain() => next.guests.extend(open.under_way().cloned()),
        Some(_) => {
            events.push(host.event(HostEvent::RelocationEnded { is_drain: false, end: RelocationEnd::Cancelled }))
        }
        None => {}
    }
    *host.life.relocation = Some(Box::new(next));
    events.push(host.event(HostEvent::RelocationBegan(kind.clone())));
    Ok(events)
}

pub(super) fn cancel(state: &mut State, name: &HostId) -> Result<Vec<Event>, Rejected> {
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let Some(mut open) = host.open_relocation().cloned() else {
        return Err(Rejected::Conflict(format!("no drain or restore of {name} is under way")));
    };
    open.is_cancelled = true;
    store(state, name, open);
    Ok(Vec::new())
}

pub(super) fn step(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    began: LogIndex,
    step: &RelocationStep,
) -> Result<Vec<Event>, Rejected> {
    let open = state.host(name).and_then(Host::open_relocation).filter(|open| open.began == began);
    let mut open = open.cloned().ok_or(Rejected::NoParent(began))?;
    let is_idle = open.under_way().is_none();
    let events = match step {
        RelocationStep::Settle => {
            settle(state, &mut open);
            Vec::new()
        }
        RelocationStep::Migrate { instance, to } if is_idle && !open.is_cancelled && !open.has_tried(*instance) => {
            migrate(state, at, &mut open, *instance, to)?
        }
        RelocationStep::End(end) if is_idle => finish(state, at, name, &mut open, end)?,
        RelocationStep::Migrate { .. } | RelocationStep::End(_) => return Err(Rejected::NoParent(began)),
    };
    store(state, name, open);
    Ok(events)
}

fn store(state: &mut State, name: &HostId, relocation: Relocation) {
    if let Some(host) = state.hosts.get_mut(name) {
        *host.life.relocation = Some(Box::new(relocation));
    }
}

/// Requests a migration. One that the log refuses counts as tried, so that the relocation goes on with the next.
fn migrate(
    state: &mut State,
    at: LogIndex,
    open: &mut Relocation,
    id: InstanceId,
    to: &HostId,
) -> Result<Vec<Event>, Rejected> {
    let row = state.instance(&id).ok_or(Rejected::NoAssignment(id))?;
    let segment = state.segment_of(&row.owner).ok_or(Rejected::NoAssignment(id))?;
    let mut guest = RelocatedGuest {
        instance: id,
        name: row.name.clone(),
        from: row.owner.clone(),
        to: to.clone(),
        copy_files: copied_files(state, segment, row).unwrap_or_default(),
        deadline: state.clock().after(open.options.timeout),
        state: MoveState::UnderWay,
    };
    let action = GuestAction::Migrate(Box::new(open.options.migration(to, &guest.copy_files)));
    let events = match guest::request(state, at, id, &action) {
        Ok((_, events)) => events,
        Err(why) => {
            guest.state = MoveState::Failed(why.to_string());
            Vec::new()
        }
    };
    // A guest that is here only for its home's outage keeps that home.
    if let Some(row) = state.instances.get_mut(&id).filter(|_| open.kind.is_drain() && !events.is_empty()) {
        row.tracking.home.get_or_insert_with(|| guest.from.clone());
    }
    open.guests.push(guest);
    Ok(events)
}

fn settle(state: &mut State, open: &mut Relocation) {
    let Some(guest) = open.guests.last_mut().filter(|guest| guest.state == MoveState::UnderWay) else { return };
    guest.state = state.move_state(guest, state.clock());
    let Some(row) = state.instances.get_mut(&guest.instance) else { return };
    match guest.state {
        MoveState::UnderWay => {}
        MoveState::Moved => guest.to = row.owner.clone(),
        MoveState::Failed(_) => {
            row.tracking.home.take_if(|home| *home == row.owner);
            // A target that answers late must not set the migration off.
            row.tracking.requests.retain(|open| open.action.migration().is_none_or(|open| open.target_ready));
        }
    }
}

fn finish(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    open: &mut Relocation,
    end: &RelocationEnd,
) -> Result<Vec<Event>, Rejected> {
    let what = HostEvent::RelocationEnded { is_drain: open.kind.is_drain(), end: end.clone() };
    let mut events = vec![Event::HostChanged { host: name.clone(), what }];
    if let (RelocationKind::Drain { reason, .. }, RelocationEnd::Done) = (&open.kind, end) {
        if open.is_cancelled || !state.is_drained(name) {
            return Err(Rejected::NoParent(open.began));
        }
        events.extend(set_maintenance(state, at, name, Some(reason))?.1);
    }
    open.end = Some(end.clone());
    Ok(events)
}
