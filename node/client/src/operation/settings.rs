//! The table of cluster settings, and the operation that changes them.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorumfence_machine::{Change, ProofClass, Rejected, Settings};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use toml::Table;
use utoipa::ToSchema;

use super::{Context, Outcome};
use crate::duration::Time;
use crate::{Failure, rpc};

/// One setting, for the front ends that list them all.
#[derive(Debug)]
pub struct Setting {
    /// Its key in files.
    pub key: &'static str,
    pub help: &'static str,
    /// Its label in the console and its key in JSON, if the web can change it.
    pub web: Option<(&'static str, String)>,
}

/// Takes a row for each setting: its help, its key and type in files, and for the web its label, key and type.
/// A setting that is missing does not compile.
macro_rules! settings {
    ($(#[doc = $help:literal] $(#[$meta:meta])* $key:ident: $type:ty $(, $label:literal, $json:ident: $number:ty)?;)*) => {
        /// Cluster-wide timings and limits, as 'quorumfence settings export' describes them.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, rename = "Settings")]
        pub struct SettingsValues {
            $($(#[$meta])* #[serde(default, skip_serializing_if = "Option::is_none")] pub $key: Option<$type>,)*
        }

        /// What is left out stays as it is.
        #[derive(Debug, Deserialize, ToSchema)]
        #[serde(rename_all = "camelCase", deny_unknown_fields)]
        pub struct SettingsPatch {
            $($($json: Option<$number>,)?)*
        }

        impl From<SettingsPatch> for SettingsValues {
            fn from(patch: SettingsPatch) -> Self {
                Self { $($($key: patch.$json.map(Into::into),)?)* ..Self::default() }
            }
        }

        impl SettingsValues {
            pub fn of(whole: Settings) -> Self {
                Self { $($key: Some(whole.$key.into()),)* }
            }

            /// Returns `whole` with the given values in place.
            pub fn over(&self, whole: Settings) -> Settings {
                Settings { $($key: self.$key.clone().map_or(whole.$key, Into::into),)* }
            }
        }

        /// All settings.
        pub static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
            vec![$(Setting {
                key: stringify!($key),
                help: $help.trim(),
                web: [$(($label, camel_case(stringify!($json))))?].into_iter().next(),
            }),*]
        });
    };
}

settings! {
    /// How often each agent sends a heartbeat to each controller.
    heartbeat_interval: Time, "Heartbeat interval", heartbeat_interval_ms: u64;
    /// How long a host may be silent before its BMC is asked whether it is off.
    suspect_after: Time, "Suspect after", suspect_after_ms: u64;
    /// How long a controller may spend on one fence attempt.
    permit_life: Time, "Permit life", permit_life_ms: u64;
    /// How long to wait for each answer from a BMC.
    device_deadline: Time, "Device deadline", device_deadline_ms: u64;
    /// How many times a fencing level is tried before the next one.
    attempts_per_level: u32, "Attempts per level", attempts_per_level: u32;
    /// The pause before the second fence attempt. It doubles with each further one.
    retry_pause: Time, "Retry pause", retry_pause_ms: u64;
    /// The pause between further rounds, once every fencing level has failed.
    human_retry_pause: Time, "Human retry pause", human_retry_pause_ms: u64;
    /// How long after its permit a power-off may still arrive. A host cannot rejoin sooner.
    late_delivery: Time, "Late delivery", late_delivery_ms: u64;
    /// How many hosts may be in the middle of a fence at once.
    fences_in_flight_max: u32, "Fences in flight", fences_in_flight_max: u32;
    /// How many fences are allowed within the storm window before the storm limit trips.
    storm_fences_max: u32, "Storm fences", storm_fences_max: u32;
    /// The period over which fences count towards the storm limit.
    storm_window: Time, "Storm window", storm_window_ms: u64;
    /// What proves a host dead: its BMC reads off, it has booted again, or an operator confirms it.
    #[schemars(with = "Option<BTreeSet<String>>")]
    proofs: BTreeSet<ProofClass>;
    /// How many recovered guests may be starting on one host at once.
    starts_per_host_max: u32, "Starts per host", starts_per_host_max: u32;
    /// How many starts of a guest may fail before its recovery is parked.
    max_restart_attempts: u32, "Restart attempts", max_restart_attempts: u32;
}

fn camel_case(key: &str) -> String {
    let mut words = key.split('_');
    let first = words.next().unwrap_or_default().to_string();
    words.fold(first, |all, word| all + &word[..1].to_uppercase() + &word[1..])
}

/// Changes settings, unless those in force differ from `from` by then.
#[derive(Debug, Clone)]
pub struct SetSettings {
    pub from: Settings,
    pub values: SettingsValues,
}

impl SetSettings {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let settings = self.values.over(self.from.clone());
        if let Some((key, why)) = settings.invalid_value() {
            let web = SETTINGS.iter().find(|setting| setting.key == key).and_then(|setting| setting.web.as_ref());
            return Err(Failure::from(Rejected::Invalid(why)).at(web.map_or(key, |(_, json)| json)));
        }
        let changed = differences(&self.from, &settings);
        context.only_previews(Wish::Change(Change::SettingsSet { settings: settings.clone() }.into())).await?;
        if let Some(report) = &mut context.dry_run {
            report.events.clone_from(&changed);
        } else {
            let mutation = Some(context.mutation("settings").await?);
            let request =
                pb::SettingsSetRequest { mutation, settings: Some(settings.into()), from: Some(self.from.into()) };
            context.at = rpc!(context.client.change, settings_set, request)?.at;
        }
        if changed.is_empty() {
            return context.done("the settings already have these values");
        }
        context.done(format!("settings changed: {}", changed.join(", ")))
    }
}

/// Returns which settings change, one a line.
pub fn differences(from: &Settings, to: &Settings) -> Vec<String> {
    let word = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
    let to = table(to);
    let rows = table(from).into_iter().map(|(setting, from)| (from, to[&setting].clone(), setting));
    let changed = rows.filter(|(from, to, _)| from != to);
    changed.map(|(from, to, setting)| format!("{setting} from {} to {}", word(&from), word(&to))).collect()
}

fn table(settings: &Settings) -> Table {
    Table::try_from(SettingsValues::of(settings.clone())).expect("settings are a table of plain values")
}
