//! Fencing devices as the command line shows them.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Cluster, Device, Enrolment, Host, HostId, Level, Outcome, Power, Refusal, SystemUuid, Trust, WallMillis, Wiring,
};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::{age, dash, instant, required_field};
use crate::Failure;
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// Longer values, such as certificates, are not shown in a table.
const VALUE_CHARS_MAX: usize = 64;

/// One fencing device, without its secrets.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeviceView {
    #[schema(value_type = String)]
    pub host: HostId,
    pub level: usize,
    /// `LEVEL.NUMBER`, by which commands name it.
    pub device: String,
    pub driver: String,
    pub address: String,
    pub target: String,
    pub user: String,
    pub options: BTreeMap<String, String>,
    /// The names of its secret options.
    pub secrets: Vec<String>,
    #[schema(value_type = Option<String>)]
    pub identity: Option<SystemUuid>,
    #[schema(value_type = Option<String>)]
    pub bound_uuid: Option<SystemUuid>,
    pub trust: String,
    /// What shows that its level stops this host: identified, drilled, vouched, or nothing. Then it is unconfirmed and
    /// not used, or assumed if an earlier release stored it.
    pub wiring: &'static str,
    pub login_timeout_ms: u64,
    pub answer_timeout_ms: u64,
    pub off_timeout_ms: u64,
    /// What it answered at the leader's last check.
    pub last_check: Option<String>,
    pub restore_policy: Option<String>,
    pub drill: Option<DrillView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DrillView {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    pub off_took_ms: u64,
    pub boot_took_ms: u64,
}

impl Printed for DeviceView {
    const KIND: &'static str = "Device";
}

impl Listed for DeviceView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("HOST", |device| device.host.to_string()),
        Column::new("DEVICE", |device| device.device.clone()),
        Column::new("DRIVER", |device| device.options.get("agent").unwrap_or(&device.driver).clone()),
        Column::new("ADDRESS", |device| name(&device.address, &device.target)),
        Column::new("TRUST", |device| device.trust.clone()),
        Column::new("WIRING", |device| device.wiring.into()),
        Column::new("DRILLED", |device| {
            device.drill.as_ref().map_or_else(|| "never".into(), |drill| instant(WallMillis(drill.at_ms)))
        }),
        Column::wide("OFF TOOK", |device| age(device.drill.as_ref().map(|drill| drill.off_took_ms))),
        Column::wide("BOOT TOOK", |device| age(device.drill.as_ref().map(|drill| drill.boot_took_ms))),
        Column::wide("USER", |device| dash(Some(&device.user).filter(|user| !user.is_empty()))),
        Column::wide("OPTIONS", DeviceView::options),
        Column::wide("TIMEOUTS", |device| {
            let [login, answer, off] =
                [device.login_timeout_ms, device.answer_timeout_ms, device.off_timeout_ms].map(Some).map(age);
            format!("login {login}, answer {answer}, off {off}")
        }),
        Column::wide("RESTORE POLICY", |device| dash(device.restore_policy.as_ref())),
        Column::new("LAST CHECK", |device| dash(device.last_check.as_ref())),
    ];
    const NONE: &'static str = "No fencing device is enrolled; 'quorumfence host device add' adds one.";
}

impl DeviceView {
    /// Returns a host's devices, level by level.
    pub fn all(host: &Host, readiness: Option<&pb::Readiness>, cluster: &Cluster) -> Result<Vec<Self>, Failure> {
        let mut views = Vec::new();
        for (level, row) in (1..).zip(host.enrolment.iter().flat_map(|enrolment| &enrolment.levels)) {
            for (number, device) in (1_usize..).zip(&row.devices) {
                let (details, timeouts) = (&device.details, device.timeouts(&cluster.settings, cluster.version));
                let mut checks = readiness.iter().flat_map(|readiness| &readiness.devices);
                let check = checks.find(|check| check.address == device.address && check.target == details.target);
                let power = check.map(|check| from_proto(required_field(check.power)?)).transpose()?;
                let suite = device.suite.map(|suite| ("cipher_suite".into(), suite.to_string()));
                views.push(Self {
                    host: host.id.clone(),
                    level,
                    device: format!("{level}.{number}"),
                    driver: device.driver_name().into(),
                    address: device.address.clone(),
                    target: details.target.clone(),
                    user: device.user.clone(),
                    options: details.options.clone().into_iter().chain(suite).collect(),
                    secrets: details.sealed_secrets.keys().cloned().collect(),
                    identity: device.identity,
                    bound_uuid: details.bound,
                    trust: device.trust().to_string(),
                    wiring: wiring(row),
                    login_timeout_ms: timeouts.login.0,
                    answer_timeout_ms: timeouts.answer.0,
                    off_timeout_ms: timeouts.off.0,
                    last_check: power.map(|power| answer(&power, check.and_then(|check| check.error.as_deref()))),
                    restore_policy: check.and_then(|check| check.restore_policy.clone()),
                    drill: details.status.drill.map(|drill| DrillView {
                        at_ms: drill.at.0,
                        off_took_ms: drill.off_took.0,
                        boot_took_ms: drill.boot_took.0,
                    }),
                });
            }
        }
        Ok(views)
    }

    fn options(&self) -> String {
        let plain = self.options.iter().map(|(name, value)| {
            if value.len() > VALUE_CHARS_MAX {
                format!("{name}=({} bytes)", value.len())
            } else {
                format!("{name}={value}")
            }
        });
        let all: Vec<String> = plain.chain(self.secrets.iter().map(|name| format!("{name}=(secret)"))).collect();
        dash((!all.is_empty()).then(|| all.join(" ")))
    }
}

/// Returns a device's name, as [`Device::name`] does.
pub fn name(address: &str, target: &str) -> String {
    format!("{address} {target}").trim().into()
}

/// Describes a device's answer, with its driver's words about a failure.
pub fn answer(power: &Outcome<Power>, error: Option<&str>) -> String {
    let words = match power {
        Outcome::Observed(power) => return format!("power is {power}"),
        Outcome::Refused(refusal) => format!("refused: {}", objection(*refusal)),
        Outcome::Unknown(doubt) => format!("unknown: {doubt}"),
    };
    error.map_or_else(|| words.clone(), |error| format!("{words} ({error})"))
}

/// Says why a check found a device unfit for a fence.
pub fn objection(refusal: Refusal) -> String {
    refusal.in_check()
}

/// Returns what an operator should know about a device that was just stored, as sentences without their full stops.
pub fn cautions(host: &HostId, device: &Device) -> Vec<String> {
    let name = device.name();
    let trust = match device.trust() {
        Trust::Trusted => None,
        Trust::Unverified => Some(format!("{name} is trusted once it reads on while {host} sends heartbeats")),
        Trust::Distrusted => {
            Some(format!("{name} is still distrusted; 'quorumfence host device set {host} DEVICE --trust' ends that"))
        }
    };
    trust.into_iter().collect()
}

/// Returns the two commands that make a level usable.
pub fn how_to_confirm(host: &HostId, level: usize) -> String {
    format!(
        "'quorumfence fence drill {host} --level {level}', or check the cables and run 'quorumfence fence vouch {host} \
         --level {level} --reason TEXT'"
    )
}

/// Returns a sentence for each level that lacks a drill or an operator's word.
pub fn unconfirmed_levels(host: &HostId, enrolment: &Enrolment) -> Vec<String> {
    let levels = (1..).zip(&enrolment.levels).filter(|(_, level)| level.needs_confirmation());
    let sentences = levels.map(|(number, level)| {
        let effect = if level.is_usable() { "it may be the wrong one" } else { "no fence uses it yet" };
        format!("Level {number} names no machine, so {effect}: run {}", how_to_confirm(host, number))
    });
    sentences.collect()
}

/// Returns the risk, if any, of moving a device to level `to`, or of removing it.
pub fn risk_of_leaving(host: &HostId, enrolment: &Enrolment, device: &Device, to: Option<u32>) -> Option<String> {
    let mut left =
        (1..).zip(&enrolment.levels).filter(|(number, level)| Some(*number) != to && level.devices.contains(device));
    if let Some((number, _)) = left.find(|(_, level)| level.devices.len() > 1) {
        let name = device.name();
        return Some(format!(
            "Level {number} will count as off without {name}, once it is drilled or vouched for again. If that still feeds {host}, its guests can run twice."
        ));
    }
    (to.is_none() && enrolment.devices().all(|other| other.is_same(device))).then(|| {
        format!("Without a fencing device host {host} cannot be fenced: when it dies, its instances wait for a person.")
    })
}

pub(super) fn wiring(level: &Level) -> &'static str {
    match level.wiring() {
        None => "identified",
        Some(Wiring::Assumed) => "assumed",
        Some(Wiring::Unconfirmed) => "unconfirmed",
        Some(Wiring::Vouched) => "vouched",
        Some(Wiring::Drilled) => "drilled",
    }
}
