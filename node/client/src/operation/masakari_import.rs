//! Import from Masakari: the changes that make the cluster's segments and hosts match Masakari's.

use std::collections::BTreeSet;

use quorumfence_drivers::calendar::parse_time;
use quorumfence_drivers::hypervisor::nova::masakari::{self, Row};
use quorumfence_drivers::hypervisor::nova::names::counterpart;
use quorumfence_machine::{
    Added, Alias, Change, Host, Label, Platform, PolicyChange, RecoveryMethod, Reserve, Rules, Segment, SegmentId,
    SegmentPatch, SegmentPolicy, ServiceStep,
};
use quorumfence_proto::pb;

use super::{commit, read};
use crate::client::{Client, mutation};
use crate::{Failure, rpc};

/// Marks the maintenance that an import began, which is the only kind that an import ends.
const MAINTENANCE_REASON: &str = "on_maintenance was set in Masakari";

/// What exists before the import.
#[derive(Debug)]
pub struct Known {
    pub segments: Vec<Segment>,
    pub hosts: Vec<Host>,
    /// The hosts of Nova's compute services.
    pub services: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Plan {
    /// Each with its description.
    pub steps: Vec<(String, Change)>,
    pub left_out: Vec<String>,
    /// Differences that an import does not resolve, with the command that does.
    pub notes: Vec<String>,
}

impl Plan {
    /// Commits one step after another.
    pub async fn run(self, client: &mut Client) -> Result<(), Failure> {
        let hosts = read::hosts(client).await?;
        for (text, change) in self.steps {
            take_step(client, change, &hosts).await.map_err(|failure| Failure {
                message: format!("cannot {text}: {}. Earlier steps stay; run this again to go on", failure.message),
                ..failure
            })?;
        }
        Ok(())
    }

    pub fn of(source: &[Row<masakari::Segment>], known: &Known, rules: &Rules, platform: Platform) -> Self {
        let mut plan = Self::default();
        for row in source {
            let new = Segment { rules: rules.clone(), platform, ..Segment::default() };
            match plan.segment(row, known, new) {
                Ok(segment) => {
                    for host in &row.fields.hosts {
                        let why = plan.host(host, &segment, known).err();
                        plan.left_out.extend(why.map(|why| format!("host {:?}: {why}", host.name)));
                    }
                }
                Err(why) => plan.left_out.push(format!("segment {:?} and its hosts: {why}", row.name)),
            }
        }
        let hosts = source.iter().flat_map(|row| &row.fields.hosts).map(|row| &row.uuid);
        let uuids: BTreeSet<&String> = source.iter().map(|row| &row.uuid).chain(hosts).collect();
        let is_gone =
            |label: &Label| label.alias.imported.is_some_and(|(uuid, _)| !uuids.contains(&String::from(uuid)));
        for Host { id, .. } in known.hosts.iter().filter(|host| is_gone(&host.label)) {
            plan.notes
                .push(format!("host {id} is no longer in Masakari; 'quorumfence host release {id}' takes it out here"));
        }
        for Segment { id, .. } in known.segments.iter().filter(|segment| is_gone(&segment.label)) {
            plan.notes.push(format!(
                "segment {id} is no longer in Masakari; 'quorumfence segment delete {id}' deletes it here"
            ));
        }
        plan
    }

    /// A segment that was imported before keeps its rules, which operators may have changed since.
    fn segment(&mut self, row: &Row<masakari::Segment>, known: &Known, new: Segment) -> Result<SegmentId, String> {
        let (fields, enabled) = (&row.fields, row.fields.enabled.unwrap_or(true));
        let method = RecoveryMethod::named(&fields.recovery_method).ok_or("its recovery method is unknown")?;
        let mut label = label(row, &fields.service_type, fields.description.as_deref().unwrap_or_default())?;
        let state = if enabled { "enabled" } else { "disabled" };
        if let Some(same) = known.segments.iter().find(|segment| segment.label.alias.imported == label.alias.imported) {
            let id = same.id.clone();
            if same.api_name() != row.name {
                self.notes.push(format!(
                    "segment {id} is {:?} here and {:?} in Masakari; rename it through the API",
                    same.api_name(),
                    row.name
                ));
            }
            if new.platform == Platform::NovaSharedDisks && same.platform != new.platform {
                let patch = SegmentPatch { platform: Some(new.platform), ..SegmentPatch::default() };
                let change = Change::Policy(PolicyChange::Segment { segment: id.clone(), patch });
                self.steps.push((format!("declare the disks of segment {id} as shared"), change));
            }
            if same.method != method {
                let change = Change::SegmentRecovery { segment: id.clone(), method: Some(method), rules: None };
                self.steps.push((format!("set the method of segment {id} to {method}"), change));
            }
            if same.is_enabled() != enabled {
                self.steps.push((format!("mark segment {id} as {state}"), Change::enable_segment(id.clone(), enabled)));
            }
            return Ok(id);
        }
        if let Some(other) = known.segments.iter().find(|segment| segment.api_name() == row.name) {
            return Err(format!("segment {} has that name and another UUID; delete it first", other.id));
        }
        let is_planned = |id: &SegmentId| {
            self.steps.iter().any(|(_, step)| matches!(step, Change::SegmentCreate { segment } if segment.id == *id))
        };
        let id = SegmentId::for_api_name(&row.name, |id| {
            is_planned(id) || known.segments.iter().any(|segment| segment.id == *id)
        });
        label.alias.name = (id.as_str() != row.name).then(|| row.name.clone());
        let policy = Added(SegmentPolicy { enabled, ..SegmentPolicy::default() });
        let segment = Segment { id: id.clone(), evacuation_enabled: enabled, method, label, policy, ..new };
        let text = format!("create segment {id} for {:?} ({}, {method}, {state})", row.name, row.uuid);
        self.steps.push((text, Change::SegmentCreate { segment }));
        Ok(id)
    }

    fn host(&mut self, row: &Row<masakari::Host>, segment: &SegmentId, known: &Known) -> Result<(), String> {
        let host = agent_of(&row.name, known)?;
        let other_segment = host.segment().filter(|other| *other != segment);
        let (id, fields) = (&host.id, &row.fields);
        // Before it is placed, so that it is never watched by mistake.
        let is_ours = |reason: &str| reason == MAINTENANCE_REASON;
        if host
            .maintenance
            .as_ref()
            .map_or(fields.on_maintenance, |known| !fields.on_maintenance && is_ours(&known.reason))
        {
            let reason = fields.on_maintenance.then(|| MAINTENANCE_REASON.into());
            let verb = if fields.on_maintenance { "begin" } else { "end" };
            self.steps.push((
                format!("{verb} the maintenance of host {id}"),
                Change::HostMaintenance { host: id.clone(), reason },
            ));
        }
        let mut label = label(row, &fields.kind, &fields.control_attributes)?;
        label.alias.name = (id.as_str() != row.name).then(|| row.name.clone());
        if other_segment.is_some() || host.label != (Label { changed: host.label.changed, ..label.clone() }) {
            let from =
                other_segment.map_or_else(String::new, |other| format!(", from segment {other} with its devices"));
            let text = format!(
                "put host {id} into segment {segment} as compute service {} ({}){from}",
                row.name.escape_debug(),
                row.uuid
            );
            self.steps
                .push((text, Change::HostPlace { host: id.clone(), segment: segment.clone(), label, is_there: false }));
        }
        if fields.reserved != (host.service.reserve == Reserve::Reserved) {
            let (verb, step) = if fields.reserved {
                ("reserve", ServiceStep::Reserve)
            } else {
                ("stop reserving", ServiceStep::Unreserve)
            };
            self.steps.push((format!("{verb} host {id}"), Change::HostService { host: id.clone(), step }));
        }
        Ok(())
    }
}

/// Commits one step. `hosts` are as they were before the import.
async fn take_step(client: &mut Client, change: Change, hosts: &[Host]) -> Result<(), Failure> {
    if let Change::HostPlace { host, segment, .. } = &change
        && hosts.iter().any(|known| known.id == *host && known.segment().is_some_and(|other| other != segment))
    {
        // As 'host set --segment' does, which keeps the host's probes and devices.
        let request = pb::HostEnrolRequest {
            host: host.to_string(),
            segment: segment.to_string(),
            add_probes: true,
            mutation: Some(mutation("")),
            ..pb::HostEnrolRequest::default()
        };
        rpc!(client.change, host_set, request)?;
    }
    // A controller of release 0.2.0 needs a reason to end maintenance, too.
    let reason = if let Change::HostMaintenance { .. } = change { MAINTENANCE_REASON } else { "" };
    commit::change(client, change, mutation(reason)).await.map(drop)
}

fn agent_of<'a>(name: &str, known: &'a Known) -> Result<&'a Host, &'static str> {
    let services = Vec::from_iter(known.services.iter().map(String::as_str));
    services
        .iter()
        .find(|service| service.eq_ignore_ascii_case(name))
        .ok_or("Nova has no compute service of that name")?;
    let agents = Vec::from_iter(known.hosts.iter().map(|host| host.id.as_str()));
    let named = known.hosts.iter().find(|host| host.compute_name().eq_ignore_ascii_case(name));
    let matched = || {
        let agent = counterpart(name, &services, &agents)?;
        known.hosts.iter().find(|host| host.id.as_str() == agent && host.label.alias.name.is_none())
    };
    named.or_else(matched).ok_or("no agent matches this name; join one under it, and run this again")
}

fn label<T>(row: &Row<T>, kind: &str, text: &str) -> Result<Label, String> {
    let time = |text: &Option<String>| text.as_deref().and_then(parse_time);
    let uuid = row.uuid.parse().map_err(|_| format!("{:?} is no UUID", row.uuid))?;
    let alias = Added(Alias { name: None, imported: Some((uuid, row.id)) });
    Ok(Label {
        kind: kind.into(),
        text: text.into(),
        made: time(&row.created_at).unwrap_or_default(),
        changed: time(&row.updated_at),
        alias,
    })
}
