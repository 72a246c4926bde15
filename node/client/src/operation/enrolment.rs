//! Operations on a host's enrolment. A controller tries each new probe and device before anything is stored.

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_machine::{Device, Enrolment, HostId, Trust};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
pub use quorumfence_proto::pb::host_device_request::Change as DeviceEdit;

use super::{Context, Outcome, read};
use crate::client::Client;
use crate::view::device::{cautions, risk_of_leaving, unconfirmed_levels};
use crate::view::enrolment::{devices_named, differences};
use crate::{Exit, Failure, rpc};

/// Enrols a host, or changes its segment, its probes or its BMCs.
#[derive(Debug, Clone)]
pub struct Enrol(pub pb::HostEnrolRequest);

impl Enrol {
    pub async fn run(self, context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
        let mut request = pb::HostEnrolRequest { host: host.to_string(), ..self.0 };
        if context.only_previews(Wish::HostEnrol(request.clone())).await? {
            return context.done("");
        }
        request.mutation = Some(mutation_for(context, "enrol", !request.levels.is_empty()).await?);
        let before = current(&mut context.client, host).await?;
        let known_levels = before.as_ref().map_or(0, |before| before.levels.len());
        if request.clear_levels && request.levels.is_empty() && known_levels > 0 {
            let consequences =
                format!("Without a BMC host {host} cannot be fenced: when it dies, its instances wait for a person.");
            context.confirm(host, &consequences)?;
        }
        context.at = if needs_no_merge(&request, before.as_ref()) {
            rpc!(context.client.change, host_enrol, request.clone())?.at
        } else {
            rpc!(context.client.change, host_set, request.clone())?.at
        };
        // The change is made, so a failed read only shortens the message.
        let after = current(&mut context.client, host).await.ok().flatten();
        let message = after.map(|after| describe(host, &request, before.as_ref(), &after));
        context.done(message.unwrap_or_else(|| format!("host {host} enrolled")))
    }
}

fn describe(host: &HostId, request: &pb::HostEnrolRequest, before: Option<&Enrolment>, after: &Enrolment) -> String {
    let changed = before.map(|before| differences(before, after)).unwrap_or_default();
    let first = match after.levels.len() {
        _ if request.add_probes && changed.is_empty() => return format!("host {host} is set as asked"),
        _ if request.add_probes => return format!("host {host}: {}", changed.join("; ")),
        0 => format!("host {host} enrolled without a fencing level: only a new boot or a person can prove it dead"),
        count if request.levels.is_empty() => format!("host {host} enrolled; it keeps its {count} fencing level(s)"),
        count => format!("host {host} enrolled with {count} fencing level(s); its BMC answered"),
    };
    let distrusted = after.devices().filter(|device| device.trust() == Trust::Distrusted);
    [
        vec![first],
        changed,
        distrusted.flat_map(|device| cautions(host, device)).collect(),
        unconfirmed_levels(host, after),
    ]
    .concat()
    .join("; ")
}

/// Returns whether a controller of release 0.1.0, which replaces the whole enrolment, would come to the same result.
fn needs_no_merge(request: &pb::HostEnrolRequest, known: Option<&Enrolment>) -> bool {
    let replaces_all = |known: &Enrolment| {
        !request.add_probes
            && request.ping.iter().count() >= known.pings().count()
            && request.health.iter().count() >= known.health_checks().count()
            && request.levels.len() >= known.levels.len()
    };
    let is_plain = |device: &pb::ClearDevice| {
        device.options.is_empty() && device.secrets.is_empty() && device.budget.is_none() && !device.bind_identity
    };
    !request.segment.is_empty()
        && request.levels.iter().flat_map(|level| &level.devices).all(is_plain)
        && request.pings.is_none()
        && request.health_checks.is_none()
        && known.is_none_or(replaces_all)
}

/// Gives a host the whole enrolment that a site file declares.
#[derive(Debug, Clone)]
pub struct Declare(pub pb::HostApplyRequest);

impl Declare {
    /// It has no dry run, because a plan compares many hosts in one call.
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        assert!(!context.is_dry_run());
        let request = pb::HostApplyRequest { mutation: Some(context.mutation("declare").await?), ..self.0 };
        context.at = rpc!(context.client.change, host_apply, request)?.at;
        context.done("the host is enrolled as declared")
    }
}

/// Replaces the account of a BMC.
#[derive(Debug, Clone)]
pub struct SetCredentials(pub pb::HostCredentialsRequest);

impl SetCredentials {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let mut request = self.0;
        let host: Option<HostId> = request.host.parse().ok();
        let mut message =
            format!("the BMC of host {} accepted the new account, which replaces the old one", request.host);
        if !context.only_previews(Wish::HostCredentials(request.clone())).await? {
            request.mutation = Some(mutation_for(context, "credentials", true).await?);
            context.at = rpc!(context.client.change, host_credentials, request)?.at;
            if let Some(host) = host
                && let Ok(Some(after)) = current(&mut context.client, &host).await
            {
                message = [vec![message], unconfirmed_levels(&host, &after)].concat().join(". ");
            }
        }
        context.done(message)
    }
}

/// Adds, changes or removes one fencing device.
#[derive(Debug, Clone)]
pub struct EditDevice(pub DeviceEdit);

impl EditDevice {
    /// Returns how it weakens the host's fencing. The controller reports a device that does not exist.
    pub async fn consequences(&self, client: &mut Client, host: &HostId) -> Result<Option<String>, Failure> {
        let (wanted, level) = match &self.0 {
            DeviceEdit::Remove(device) => (device, None),
            DeviceEdit::Set(set) if set.level.is_some() => (&set.device, set.level),
            DeviceEdit::Set(_) | DeviceEdit::Add(_) => return Ok(None),
        };
        let Some(enrolment) = current(client, host).await? else { return Ok(None) };
        let [device] = devices_named(&enrolment, wanted)[..] else { return Ok(None) };
        Ok(risk_of_leaving(host, &enrolment, device, level))
    }

    pub async fn run(self, context: &mut Context, host: &HostId) -> Result<Outcome, Failure> {
        if let Some(consequences) = self.consequences(&mut context.client, host).await? {
            context.confirm(host, &consequences)?;
        }
        let adds_without_level = matches!(&self.0, DeviceEdit::Add(add) if add.level.is_none());
        let mut request = pb::HostDeviceRequest { mutation: None, host: host.to_string(), change: Some(self.0) };
        if context.only_previews(Wish::HostDevice(request.clone())).await? {
            return context.done("");
        }
        request.mutation = Some(mutation_for(context, "device", true).await?);
        let before = current(&mut context.client, host).await?;
        context.at = rpc!(context.client.change, host_device, request)?.at;
        // The change is made, so a failed read only shortens the message.
        let after = current(&mut context.client, host).await.ok().flatten();
        let message = before.zip(after).map(|(before, after)| {
            let choice = if adds_without_level { level_chosen_for_outlet(&before, &after) } else { None };
            summary(host, &before, &after, choice)
        });
        context.done(message.unwrap_or_else(|| format!("the devices of host {host} are changed")))
    }
}

/// A request id does not cover passwords, so the refusal of a repeated request says so.
async fn mutation_for(context: &mut Context, step: &str, has_password: bool) -> Result<pb::Mutation, Failure> {
    context.mutation(step).await.map_err(|mut failure| {
        if has_password && failure.exit == Exit::Conflict {
            failure.message.push_str(". Passwords are not compared: if this one is new, the cluster does not have it");
        }
        failure
    })
}

async fn current(client: &mut Client, host: &HostId) -> Result<Option<Enrolment>, Failure> {
    Ok(read::host_record(&read::host(client, host).await?)?.enrolment)
}

/// Says into which level the controller has put a new outlet.
fn level_chosen_for_outlet(before: &Enrolment, after: &Enrolment) -> Option<String> {
    let is_new_outlet =
        |device: &Device| is_outlet(&device.details.options) && !before.devices().any(|old| old.is_same(device));
    let index = after.levels.iter().position(|level| level.devices.iter().any(is_new_outlet))?;
    let number = index + 1;
    if after.levels[index].devices.len() == 1 {
        return Some(format!("No level was given, so the outlet begins level {number}"));
    }
    Some(format!("No level was given, so the outlet joins the others in level {number}, which must all be off"))
}

/// Lists the levels as they are now, and what an operator should know about the device that was logged in to.
fn summary(host: &HostId, before: &Enrolment, after: &Enrolment, chosen_level: Option<String>) -> String {
    let levels = (1..).zip(&after.levels).map(|(number, level): (u32, _)| format!("level {number} is {level}"));
    let levels = Vec::from_iter(levels).join("; ");
    let mut sentences =
        vec![format!("host {host}: {}", if levels.is_empty() { "no fencing device is left" } else { &levels })];
    sentences.extend(chosen_level);
    for device in
        after.devices().filter(|device| before.devices().all(|old| old.sealed_password != device.sealed_password))
    {
        let pinned = device.details.options.get("fingerprint");
        let is_new = |pin: &&String| before.devices().all(|old| old.details.options.get("fingerprint") != Some(pin));
        sentences.extend(pinned.filter(is_new).map(|pin| format!("The certificate with SHA-256 {pin} is pinned")));
        let was = before.devices().find(|old| old.is_same(device));
        if was.is_some_and(|was| was.trust() == Trust::Distrusted) && device.trust() == Trust::Trusted {
            sentences.push(format!("{} is trusted again", device.name()));
        }
        let alone = after.levels.iter().position(|level| level.devices == std::slice::from_ref(device));
        if let Some(index) = alone.filter(|_| is_outlet(&device.details.options)) {
            let level = index + 1;
            sentences.push(format!(
                "Level {level} counts as off when this one outlet is; if {host} has another power feed, add it with --level {level}"
            ));
        }
        sentences.extend(cautions(host, device));
    }
    sentences.extend(unconfirmed_levels(host, after));
    sentences.join(". ")
}
