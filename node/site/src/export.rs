//! Reads a cluster, and describes it as a site file.

use std::collections::BTreeMap;

use quorumfence_drivers::fencing::agent::AGENT_OPTION;
use quorumfence_machine::{self as machine, Cluster, LocationPolicy, NotifyTarget, PolicyField, Reserve};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::rule::RuleView;
use quorumfence_node_client::view::{self, required_field};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;

use crate::file::{
    Device, Driver, Host, List, Location, Name, Rule, Scalar, SecretRef, Segment, Settings, Site, Target, Time,
};

/// What the cluster has of the things that a site file describes.
#[derive(Debug)]
pub(crate) struct Current {
    pub(crate) cluster: Cluster,
    pub(crate) never_armed: bool,
    pub(crate) locations: Vec<LocationPolicy>,
    pub(crate) segments: Vec<machine::Segment>,
    pub(crate) hosts: BTreeMap<String, machine::Host>,
    pub(crate) targets: Vec<NotifyTarget>,
    pub(crate) rules: Vec<RuleView>,
}

impl Current {
    pub(crate) async fn read(client: &mut Client) -> Result<Self, Failure> {
        let request = pb::ReadRequest { local: false };
        let status = read::status_with_members(client, false).await?;
        let hosts = rpc!(client.read, host_list, request)?.hosts.into_iter().map(|report| {
            let host: machine::Host = from_proto(required_field(report.host)?)?;
            Ok((host.id.to_string(), host))
        });
        let locations = rpc!(client.read, location_list, request)?.locations.into_iter().map(from_proto);
        let targets = rpc!(client.read, notify_list, request)?.targets.into_iter();
        Ok(Self {
            never_armed: status.never_armed,
            cluster: view::status::record(status.cluster)?,
            locations: locations.collect::<Result<_, _>>()?,
            segments: read::segments(client, false).await?,
            rules: read::rules(client, false).await?,
            hosts: hosts.collect::<Result<_, Failure>>()?,
            targets: targets.map(|row| from_proto(required_field(row.target)?)).collect::<Result<_, _>>()?,
        })
    }
}

/// Returns the site file that matches the cluster. Its secrets are references to the stored ones.
pub async fn site(client: &mut Client) -> Result<Site, Failure> {
    let current = Current::read(client).await?;
    Ok(Site {
        cluster: Some(current.cluster.name),
        settings: Some(Settings::of(current.cluster.settings)),
        locations: Some(current.locations.iter().map(location).collect()),
        segments: Some(current.segments.iter().map(segment).map(without_unused).collect()),
        hosts: Some(current.hosts.values().filter_map(host).collect()),
        rules: Some(Vec::from_iter(current.rules.iter().map(rule))).filter(|rules| !rules.is_empty()),
        notifications: Some(current.targets.iter().map(target).collect()),
        ..Site::default()
    })
}

pub(crate) fn location(location: &LocationPolicy) -> Location {
    Location {
        name: Name::of(&location.id),
        ha: Some(location.enabled),
        failure_threshold: Some(location.failure_threshold),
        evacuation: Some(location.evacuation_enabled),
    }
}

/// Leaves out the values that the segment inherits.
pub(crate) fn segment(segment: &machine::Segment) -> Segment {
    let mut exported = Segment::of(segment);
    if segment.policy.location.is_none() {
        return exported;
    }
    let own = &segment.policy.own;
    if !own.contains(&PolicyField::Enabled) {
        exported.ha = None;
    }
    if !own.contains(&PolicyField::FailureThreshold) {
        exported.failure_threshold = None;
    }
    if !own.contains(&PolicyField::Evacuation) {
        exported.evacuation = None;
    }
    exported
}

/// Placement is for libvirt, and the rules are for Nova. How restores migrate is left out while they are off.
fn without_unused(mut segment: Segment) -> Segment {
    if segment.restore_after.as_ref().is_some_and(|time| time.0.0 == 0) {
        segment.restore_uri.take_if(|uri| uri == machine::DEFAULT_URI);
        segment.restore_tls.take_if(|is_on| !*is_on);
    }
    if segment.instances.is_some_and(|platform| machine::Platform::from(platform).is_nova()) {
        Segment {
            overcommit: None,
            shared_storage: None,
            vcpu_ratio: None,
            tolerate: None,
            restore_after: None,
            ..segment
        }
    } else {
        Segment { rules: None, ..segment }
    }
}

fn host(host: &machine::Host) -> Option<Host> {
    let enrolment = host.enrolment.as_ref()?;
    let levels = (1..).zip(&enrolment.levels);
    Some(Host {
        name: Name::of(&host.id),
        segment: Some(Name::of(&enrolment.segment)),
        ping: Some(List(enrolment.pings().cloned().collect())),
        health: Some(List(enrolment.health_checks().cloned().collect())).filter(|list| !list.0.is_empty()),
        reserved: (host.service.reserve != Reserve::No).then_some(true),
        // A word is given by a person, and the cluster keeps those that it has.
        vouch: None,
        labels: Some(BTreeMap::from_iter(
            host.life.labels.iter().map(|(key, value)| (key.to_string(), Scalar(value.to_string()))),
        ))
        .filter(|labels| !labels.is_empty()),
        compute_name: host.label.alias.name.clone(),
        fencing: Some(levels.flat_map(|(level, row)| row.devices.iter().map(move |one| device(level, one))).collect()),
    })
}

fn rule(view: &RuleView) -> Rule {
    let time = |millis: Option<u64>| millis.filter(|millis| *millis > 0).map(|millis| Time(machine::Millis(millis)));
    Rule {
        name: Name::of(&view.name),
        kind: Some(view.kind.into()),
        guests: Some(List(view.guests.clone())),
        hard: view.hard.then_some(true),
        domain: view.domain.clone(),
        label: view.label.clone(),
        after: Some(List(view.after.clone())).filter(|list| !list.0.is_empty()),
        wait_for_agent: view.wait_for_agent.then_some(true),
        delay: time(view.delay_ms),
        wait_timeout: time(view.timeout_ms),
    }
}

fn device(level: u32, device: &machine::Device) -> Device {
    let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let (details, stored) = (&device.details, SecretRef::Stored(true));
    let mut options: BTreeMap<_, _> =
        details.options.iter().map(|(name, value)| (name.clone(), Scalar(value.clone()))).collect();
    let secrets: BTreeMap<_, _> = details.sealed_secrets.keys().map(|name| (name.clone(), stored.clone())).collect();
    Device {
        level: Some(level),
        driver: device.driver_name().parse::<Driver>().ok(),
        agent: options.remove(AGENT_OPTION).map(|agent| agent.0),
        address: text(&device.address),
        user: text(&device.user).map(Scalar),
        password: (!device.user.is_empty()).then_some(stored),
        options: Some(options).filter(|options| !options.is_empty()),
        secrets: Some(secrets).filter(|secrets| !secrets.is_empty()),
        // It is not passed on: the file would then accept a replaced board unchecked.
        bind_identity: None,
        login_timeout: details.budget.login.map(Time),
        answer_timeout: details.budget.answer.map(Time),
        off_timeout: details.budget.off.map(Time),
        ..Device::default()
    }
}

fn target(target: &NotifyTarget) -> Target {
    Target {
        name: Name::of(&target.id),
        protocol: target.protocol().parse().ok(),
        secret_url: Some(SecretRef::Stored(true)),
        topics: Some(List(Vec::from_iter(target.topics.clone()))).filter(|list| !list.0.is_empty()),
        ..Target::default()
    }
}
