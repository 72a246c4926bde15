//! Operations on a host's power: fence, power-on, and an operator's word that it is off.

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU8;
use std::time::Duration;

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_machine::{Change, Fence, Host, HostId, HostState, HostStep, Millis, Rejected, Settings, Version};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;

use super::{Context, Outcome, canonical_text, read};
use crate::client::{Client, from_proto};
use crate::view::required_field;
use crate::{Exit, Failure, rpc};

/// What must be true of the host for its power to be cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub enum Guard {
    Silent,
    Empty,
    Forced,
}

/// Returns a host's record, unless it must be empty and may not be.
pub async fn checked_host(client: &mut Client, name: &HostId, guard: Guard) -> Result<Host, Failure> {
    let shown = read::host(client, name).await?;
    let host = read::host_record(&shown)?;
    if guard != Guard::Empty {
        return Ok(host);
    }
    let segments = read::segments(client, false).await?;
    let is_nova = segments.iter().any(|segment| host.segment() == Some(&segment.id) && segment.platform.is_nova());
    let settings = read::cluster(client).await?.settings;
    let fence = shown.fence.map(from_proto).transpose()?;
    let is_empty = require_empty(&host, fence.as_ref(), &required_field(shown.host)?, is_nova, &settings);
    is_empty.map(|()| host).map_err(|why| Failure::new(Exit::Held, why).at("force"))
}

/// Refuses a host on which guests may run. The leader decides by this; clients use it to refuse before they ask.
pub fn require_empty(
    host: &Host,
    fence: Option<&Fence>,
    report: &pb::HostReport,
    is_nova: bool,
    settings: &Settings,
) -> Result<(), String> {
    let is_proven_off = matches!(host.state, HostState::Fenced { .. })
        && fence.and_then(|fence| fence.boot) == host.agent.as_ref().map(|agent| agent.boot);
    match possible_guests(host, report, is_nova, settings.suspect_after).filter(|_| !is_proven_off) {
        Some(why) => Err(format!("host {} was not powered off: {why}. To cut the power anyway, add --force", host.id)),
        None => Ok(()),
    }
}

/// Returns why guests may be running on a host.
fn possible_guests(host: &Host, report: &pb::HostReport, is_nova: bool, suspect_after: Millis) -> Option<String> {
    let agent = host.agent.as_ref()?;
    // Nova may send a server to an empty host at any moment, unless a drain has disabled its service.
    let is_drained = host.service.servers.is_drained && host.service.errand.is_none();
    let servers = agent.details.as_ref().and_then(|details| details.servers.as_ref()).filter(|_| is_drained);
    let guests =
        agent.running.union(&agent.moving).count() + servers.map_or(0, |all| all.running.len() + all.moving.len());
    let is_heard = report.attending && report.heartbeat_age_ms.is_some_and(|age| age < suspect_after.0);
    if is_nova && servers.is_none() {
        Some("only Nova knows whether it runs instances".into())
    } else if !is_heard || report.hypervisor_down || !agent.is_current() {
        Some("it may run guests, and its agent cannot list them now".into())
    } else {
        (guests > 0).then(|| format!("it runs {guests} guest(s); move the protected ones with 'quorumfence host drain {}' and stop the others", host.id))
    }
}

/// Cuts a host's power.
#[derive(Debug, Clone)]
pub struct PowerOff {
    pub host: HostId,
    pub guard: Guard,
}

impl PowerOff {
    pub fn consequences(&self) -> String {
        format!("The power of host {} will be cut without a shutdown. Whatever runs there crashes.", self.host)
    }

    /// Also returns how long the order waits before it is carried out.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Millis), Failure> {
        let host = &self.host;
        let reason = context.reason.clone();
        // The boot is no part of the request id: a repeated command must not fence the boot that has come since.
        context.identity = Some(canonical_text("host fence", &(host, &reason, self.guard)).into());
        context.refuse_repetition().await?;
        let boot = checked_host(&mut context.client, host, self.guard).await?.agent.map(|agent| agent.boot);
        if context.asks() {
            context.confirm(host, &self.consequences())?;
            // A guest may have arrived meanwhile, which a leader of release 0.2.0 does not check.
            checked_host(&mut context.client, host, self.guard).await?;
        }
        let step = HostStep::Fence { reason, boot, force: self.guard != Guard::Silent };
        let delay = order(context, host, step, self.guard == Guard::Empty).await?;
        Ok((context.done(format!("fence of host {host} ordered"))?, delay))
    }
}

/// Powers a host on, once no power-off can still arrive.
#[derive(Debug, Clone)]
pub struct PowerOn(pub HostId);

impl PowerOn {
    /// Also returns how long the order waits before it is carried out.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Millis), Failure> {
        let delay = order(context, &self.0, HostStep::PowerOn, false).await?;
        Ok((context.done(format!("power-on of host {} ordered", self.0))?, delay))
    }
}

async fn order(context: &mut Context, host: &HostId, step: HostStep, only_if_empty: bool) -> Result<Millis, Failure> {
    let change = Change::Host { host: host.clone(), step: step.clone() };
    if context.only_previews(Wish::Change(change.clone().into())).await? {
        return Ok(Millis::ZERO);
    }
    context.identify(&change);
    let mutation = Some(context.mutation(&change.to_string()).await?);
    let request = pb::HostActRequest { mutation, host: host.to_string(), step: Some(step.into()), only_if_empty };
    let reply = rpc!(context.client.change, host_act, request)?;
    context.at = reply.at;
    Ok(Millis(reply.delay_ms))
}

/// Replaces the proof that a host is off with an operator's word.
#[derive(Debug, Clone)]
pub struct ConfirmDead(pub HostId);

impl ConfirmDead {
    /// A confirmation is about the host's current boot, so reading that boot must not take long.
    const READ_TIMEOUT: Duration = Duration::from_secs(5);

    pub fn consequences(&self) -> String {
        format!(
            "Its guests will start wherever a host can take them. If host {} still runs, they run twice and their disks are destroyed.",
            self.0
        )
    }

    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let host = &self.0;
        let mut reader = context.client.clone();
        reader.set_limit(reader.limit().min(Self::READ_TIMEOUT));
        let boot = read::host_record(&read::host(&mut reader, host).await?)?.agent.map(|agent| agent.boot);
        context.confirm(host, &self.consequences())?;
        let reason = context.reason.clone();
        // The request id omits the boot, so that a repeated command cannot confirm a later boot.
        context.identify(&Change::HostConfirmDead { host: host.clone(), reason: reason.clone(), boot: None });
        context.commit(Change::HostConfirmDead { host: host.clone(), reason, boot }).await?;
        context.done(format!("host {host} is confirmed dead; its instances are recovered"))
    }
}

/// Puts an operator's word in the place of a level's drill.
#[derive(Debug, Clone)]
pub enum Vouch {
    /// The level's number, from 1.
    Level(NonZeroU8),
    /// The names of all its devices.
    Devices(BTreeSet<String>),
}

impl Vouch {
    pub fn consequences(host: &HostId, devices: impl fmt::Display) -> String {
        format!(
            "Host {host} will count as off once {devices} read off. If it has another power feed, or one of them belongs to \
             another machine, its guests can run twice and their disks be destroyed."
        )
    }

    pub async fn run(self, context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
        let version = read::cluster(&mut context.client).await?.version;
        if version < Version::CONFIRMS_LEVELS {
            return Err(Rejected::NeedsVersion(Version::CONFIRMS_LEVELS).into());
        }
        // A repeated request must not vouch for the devices that have come since.
        context.identity = Some(format!("fence vouch {host} {self:?}").into());
        let record = read::host_record(&read::host(&mut context.client, host).await?)?;
        let devices = match self {
            Self::Devices(devices) => devices,
            Self::Level(number) => {
                let missing = format!("host {host} has no level {number}; see 'quorumfence host device list {host}'");
                let level = record.levels().get(usize::from(number.get()) - 1);
                level.ok_or_else(|| Failure::new(Exit::NotFound, missing).at("level"))?.names()
            }
        };
        let names = Vec::from_iter(devices.clone()).join(" and ");
        let other =
            record.devices().find(|device| is_outlet(&device.details.options) && !devices.contains(&device.name()));
        let caution = other
            .map(|other| format!(" Note that its outlet {} is in another level.", other.name()))
            .unwrap_or_default();
        context.confirm(host, &(Self::consequences(host, &names) + &caution))?;
        let step = HostStep::Vouch { devices, reason: context.reason.clone() };
        context.commit_as("vouch", Change::Host { host: host.clone(), step }).await?;
        context.done(
            format!("fences of host {host} may use {names}, until that level is changed.{caution}")
                .trim_end_matches('.'),
        )
    }
}
