//! Hosts of a site file: comparing them with the cluster's, and applying the difference.

mod levels;

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use quorumfence_machine::{Added, Change, Enrolment, Host, HostId, HostStep, Level, Rejected, SegmentId, Version};
use quorumfence_node_client::view::enrolment::{HEALTH, PING};
use quorumfence_node_core::environment::{self, Environment};
use quorumfence_proto::pb::site_host::Addresses;
use quorumfence_proto::pb::site_plan_reply::Difference;
use quorumfence_proto::{convert, pb};

use self::levels::Slot;
use super::edit::{Merge, named_probe};
use super::{current, enrol_change, first_reply, try_probes};
use crate::production::probes::Probe;
use crate::service::mutation::{propose, request_id};
use crate::service::{Caller, Error, Node, compute_names, notify_targets};

/// Hosts and targets in one comparison.
const PLAN_ITEMS_MAX: usize = 256;

/// What a host is to have, before any device was logged in to.
struct Wanted {
    host: HostId,
    known: Option<Host>,
    segment: SegmentId,
    pings: Vec<String>,
    health_checks: Vec<String>,
    new_probes: Vec<(String, Probe)>,
    levels: Vec<Vec<Slot>>,
    difference: Difference,
}

/// Compares declarations with what the cluster has. It shows whether a password is the stored one, so it is for operators.
pub async fn plan<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SitePlanRequest,
) -> Result<pb::SitePlanReply, Error> {
    caller.authorize_change()?;
    let names = request.hosts.iter().map(|host| (true, &host.host));
    let names = BTreeSet::from_iter(names.chain(request.targets.iter().map(|target| (false, &target.id))));
    if names.len() > PLAN_ITEMS_MAX || names.len() != request.hosts.len() + request.targets.len() {
        return Err(Error::InvalidArgument(format!("name at most {PLAN_ITEMS_MAX} hosts and targets, each once")));
    }
    node.leader_read_barrier(false).await?;
    require_version(node)?;
    let refused = |error: Error| Difference { refusal: Some(error.to_string()), ..Difference::default() };
    let hosts = request.hosts.into_iter().map(|host| Wanted::of(node, host, request.prune));
    let targets = request.targets.iter().map(|target| notify_targets::differences(node, target));
    Ok(pb::SitePlanReply {
        hosts: hosts.map(|wanted| wanted.map_or_else(refused, |wanted| wanted.difference)).collect(),
        targets: targets
            .map(|changes| changes.map_or_else(refused, |changes| Difference { changes, ..Difference::default() }))
            .collect(),
    })
}

/// Gives a host its declared enrolment in one entry, once its new probes and its changed devices have answered.
pub async fn apply<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostApplyRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let mutation = request.mutation.as_ref();
    if let Some(first) = first_reply(node, request_id(mutation)?).await? {
        return Ok(first);
    }
    // A follower would log in to every device before the leader does it again.
    node.leader_read_barrier(false).await?;
    require_version(node)?;
    let declared = request.host.ok_or_else(|| Error::missing_field("host"))?;
    let compute_name = declared.compute_name.clone();
    let mut devices = declared.fencing.iter().flat_map(|fencing| &fencing.levels).flat_map(|level| &level.devices);
    let binds_identity = devices.any(|device| device.bind_identity);
    let Wanted { host, known, segment, pings, health_checks, new_probes, levels, .. } =
        Wanted::of(node, declared, request.prune)?;
    let replica = node.controller.replica();
    if replica.read(|state| state.segment(&segment).is_none()) {
        return Err(Rejected::UnknownSegment(segment).into());
    }
    let label = compute_names::label_for(node, &host, &segment, compute_name.as_deref()).await?;
    // A host without an agent may not be installed yet. `doctor` reports a probe that never answers.
    if !request.skip_probe_check && known.as_ref().is_some_and(|known| known.agent_joined) {
        try_probes(node, new_probes).await?;
    }
    let levels = levels.into_iter().map(|slots| async {
        Ok::<_, Error>(Level { devices: try_join_all(slots.into_iter().map(|slot| slot.verify(node))).await? })
    });
    let levels = try_join_all(levels).await?;
    let mut enrolment =
        Enrolment { segment: segment.clone(), ping: None, health: None, levels, more_probes: Added::default() };
    enrolment.set_probes(pings, health_checks);

    let before = known.as_ref().and_then(|known| known.enrolment.clone());
    let _guard = node.settings_lock.lock().await;
    let change = enrol_change(node, host.clone(), enrolment, binds_identity)?;
    if current(node, &host).map(without_findings) != before.map(without_findings) {
        return Err(Error::Aborted(format!("host {host} was changed meanwhile; apply the file again")));
    }
    if known.is_none() {
        let declare = Change::Host { host: host.clone(), step: HostStep::Declare };
        replica.propose(by.clone(), Some(environment::request::<E>()), declare).await?;
    }
    let reply = propose(node, by.clone(), mutation, change).await?;
    if let Some(label) = label {
        compute_names::store(node, by, host, segment, label).await?;
    }
    Ok(reply)
}

fn require_version<E: Environment>(node: &Node<E>) -> Result<(), Error> {
    let is_new_enough = node.controller.replica().version() >= Version::GENERAL_DEVICES;
    if is_new_enough { Ok(()) } else { Err(Rejected::NeedsVersion(Version::GENERAL_DEVICES).into()) }
}

/// The cluster's findings about a device are no edit, and the log keeps the newer ones.
fn without_findings(mut enrolment: Enrolment) -> Enrolment {
    for device in enrolment.levels.iter_mut().flat_map(|level| &mut level.devices) {
        device.details.status = Default::default();
    }
    enrolment
}

impl Wanted {
    fn of<E: Environment>(node: &Node<E>, declared: pb::SiteHost, prune: bool) -> Result<Self, Error> {
        let host: HostId = convert::name(declared.host, "host")?;
        let known = node.controller.replica().read(|state| state.host(&host).cloned());
        let before = known.as_ref().and_then(|known| known.enrolment.clone());
        let segment = match &before {
            Some(before) if declared.segment.is_empty() => before.segment.clone(),
            None if declared.segment.is_empty() => {
                return Err(Error::InvalidArgument("it is not enrolled yet, so it needs a segment".into()));
            }
            Some(_) | None => convert::name(declared.segment, "segment")?,
        };
        let mut difference = Difference::default();
        if before.as_ref().is_none_or(|before| before.segment != segment) {
            difference.changes.push(format!("joins segment {segment}"));
        }
        let alias = known.as_ref().and_then(|known| known.label.alias.name.as_deref()).unwrap_or(host.as_str());
        let renamed = declared.compute_name.filter(|name| !name.eq_ignore_ascii_case(alias));
        difference.changes.extend(renamed.map(|name| format!("is compute service {name}")));
        let mut probes = Probes { prune: prune || declared.whole_probes, difference: &mut difference, new: Vec::new() };
        let pings = probes.merge(PING, before.iter().flat_map(Enrolment::pings), declared.pings)?;
        let known_checks = before.iter().flat_map(Enrolment::health_checks);
        let health_checks = probes.merge(HEALTH, known_checks, declared.health_checks)?;
        let new_probes = probes.new;
        let stored = before.map(|before| before.levels).unwrap_or_default();
        let levels = match declared.fencing {
            Some(fencing) => {
                levels::merge(node, &host, &stored, fencing.levels, prune || declared.whole_fencing, &mut difference)?
            }
            None => stored.into_iter().map(|level| level.devices.into_iter().map(Slot::same).collect()).collect(),
        };
        Ok(Self { host, known, segment, pings, health_checks, new_probes, levels, difference })
    }
}

struct Probes<'a> {
    prune: bool,
    difference: &'a mut Difference,
    new: Vec<(String, Probe)>,
}

impl Probes<'_> {
    /// Returns the addresses of one kind that the host is to have. Their order means nothing.
    fn merge<'a>(
        &mut self,
        kind: &str,
        known: impl Iterator<Item = &'a String>,
        declared: Option<Addresses>,
    ) -> Result<Vec<String>, Error> {
        let known: Vec<String> = known.cloned().collect();
        let Some(Addresses { addresses }) = declared else { return Ok(known) };
        let merge = if self.prune { Merge::Replace } else { Merge::Add };
        let all = merge.apply(kind, known.clone(), &addresses)?;
        for extra in known.iter().filter(|address| !addresses.contains(address)) {
            if self.prune {
                self.difference.changes.push(format!("{kind} {extra} is removed"));
            } else {
                self.difference.kept.push(format!("{kind} {extra}"));
            }
        }
        for address in all.iter().filter(|address| !known.contains(address)) {
            self.new.push(named_probe(kind, address)?);
            self.difference.changes.push(format!("{kind} {address} is added"));
        }
        Ok(all)
    }
}
