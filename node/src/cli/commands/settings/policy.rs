//! Settings file: its format, its revision check, and committing a change.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use prost::Message;
use quorumfence_machine::{Change, ProofClass, Settings};
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::view::print_change;
use quorumfence_node_site::file::Time;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use toml::Table;

use super::super::super::Globals;
use crate::cli::dry_run::dry_run_report;

/// The key under which a file says from which settings it was exported.
const REVISION: &str = "revision";

/// The comment above each setting in an exported file.
const DESCRIPTIONS: [(&str, &str); 14] = [
    ("heartbeat_interval", "How often each agent sends a heartbeat to each controller."),
    ("suspect_after", "How long a host may be silent before its BMC is asked whether it is off."),
    ("permit_life", "How long a controller may spend on one fence attempt."),
    ("device_deadline", "How long to wait for each answer from a BMC."),
    ("attempts_per_level", "How many times a fencing level is tried before the next one."),
    ("retry_pause", "The pause before the second fence attempt. It doubles with each further one."),
    ("human_retry_pause", "The pause between further rounds, once every fencing level has failed."),
    ("late_delivery", "How long after its permit a power-off may still arrive. A host cannot rejoin sooner."),
    ("fences_in_flight_max", "How many hosts may be in the middle of a fence at once."),
    ("storm_fences_max", "How many fences are allowed within the storm window before the storm limit trips."),
    ("storm_window", "The period over which fences count towards the storm limit."),
    ("proofs", "What proves a host dead: its BMC reads off, it has booted again, or an operator confirms it."),
    ("starts_per_host_max", "How many recovered guests may be starting on one host at once."),
    ("max_restart_attempts", "How many starts of a guest may fail before its recovery is parked."),
];

/// All settings, with times as people write them.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SettingsToml {
    heartbeat_interval: Time,
    suspect_after: Time,
    permit_life: Time,
    device_deadline: Time,
    attempts_per_level: u32,
    retry_pause: Time,
    human_retry_pause: Time,
    late_delivery: Time,
    fences_in_flight_max: u32,
    storm_fences_max: u32,
    storm_window: Time,
    proofs: BTreeSet<ProofClass>,
    starts_per_host_max: u32,
    max_restart_attempts: u32,
}

impl From<&Settings> for SettingsToml {
    fn from(settings: &Settings) -> Self {
        Self {
            heartbeat_interval: Time(settings.heartbeat_interval),
            suspect_after: Time(settings.suspect_after),
            permit_life: Time(settings.permit_life),
            device_deadline: Time(settings.device_deadline),
            attempts_per_level: settings.attempts_per_level,
            retry_pause: Time(settings.retry_pause),
            human_retry_pause: Time(settings.human_retry_pause),
            late_delivery: Time(settings.late_delivery),
            fences_in_flight_max: settings.fences_in_flight_max,
            storm_fences_max: settings.storm_fences_max,
            storm_window: Time(settings.storm_window),
            proofs: settings.proofs.clone(),
            starts_per_host_max: settings.starts_per_host_max,
            max_restart_attempts: settings.max_restart_attempts,
        }
    }
}

impl From<SettingsToml> for Settings {
    fn from(policy: SettingsToml) -> Self {
        Self {
            heartbeat_interval: policy.heartbeat_interval.0,
            suspect_after: policy.suspect_after.0,
            permit_life: policy.permit_life.0,
            device_deadline: policy.device_deadline.0,
            attempts_per_level: policy.attempts_per_level,
            retry_pause: policy.retry_pause.0,
            human_retry_pause: policy.human_retry_pause.0,
            late_delivery: policy.late_delivery.0,
            fences_in_flight_max: policy.fences_in_flight_max,
            storm_fences_max: policy.storm_fences_max,
            storm_window: policy.storm_window.0,
            proofs: policy.proofs,
            starts_per_host_max: policy.starts_per_host_max,
            max_restart_attempts: policy.max_restart_attempts,
        }
    }
}

impl fmt::Display for SettingsToml {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in toml::to_string(self).expect("settings are a table of plain values").lines() {
            if let Some((_, description)) = DESCRIPTIONS.iter().find(|(key, _)| line.split(' ').next() == Some(key)) {
                writeln!(f, "# {description}")?;
            }
            writeln!(f, "{line}")?;
        }
        Ok(())
    }
}

/// Returns a short hash that identifies these settings.
pub(super) fn revision(settings: &Settings) -> String {
    let digest = Sha256::digest(pb::Settings::from(settings.clone()).encode_to_vec());
    hex::encode(&digest[..6])
}

/// A parsed file: some of the settings, and the revision that it was exported from.
#[derive(Debug)]
pub(super) struct SettingsFile {
    settings: Table,
    revision: Option<toml::Value>,
}

impl FromStr for SettingsFile {
    type Err = toml::de::Error;
    fn from_str(text: &str) -> Result<Self, toml::de::Error> {
        let mut settings: Table = toml::from_str(text)?;
        let revision = settings.remove(REVISION);
        Ok(Self { settings, revision })
    }
}

impl SettingsFile {
    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_empty()
    }

    /// Returns whether the file was exported from these settings, or does not say from which.
    pub(super) fn is_from(&self, settings: &Settings) -> bool {
        self.revision.as_ref().is_none_or(|from| from.as_str() == Some(revision(settings).as_str()))
    }

    /// Returns the settings with what the file says put in their place.
    pub(super) fn applied_to(&self, settings: &Settings) -> Result<Settings, toml::de::Error> {
        let mut table = table(settings);
        table.extend(self.settings.clone());
        let policy: SettingsToml = table.try_into()?;
        Ok(policy.into())
    }
}

fn table(settings: &Settings) -> Table {
    Table::try_from(SettingsToml::from(settings)).expect("settings are a table of plain values")
}

/// Commits the new settings, unless the current ones differ from `from` by then.
pub(super) async fn commit_settings(
    client: &mut Client,
    globals: &Globals,
    mutation: pb::Mutation,
    from: Settings,
    to: Settings,
) -> Result<(), Failure> {
    let changed = differences(&from, &to);
    let message = if changed.is_empty() {
        "the settings already have these values".into()
    } else {
        format!("settings changed: {}", changed.join(", "))
    };
    let request =
        pb::SettingsSetRequest { mutation: Some(mutation), settings: Some(to.into()), from: Some(from.into()) };
    let reply = client.change(request, |mut client, request| async move { client.settings_set(request).await }).await?;
    print_change(globals.output, reply.at, message)
}

/// Shows what replacing the settings in force would do.
pub(super) async fn print_settings_dry_run(
    client: &mut Client,
    globals: &Globals,
    from: Settings,
    to: Settings,
) -> Result<(), Failure> {
    let events = differences(&from, &to);
    let report = dry_run_report(client, Wish::Change(Change::SettingsSet { settings: to }.into())).await?;
    DryRunReport { events, ..report }.print(globals.output)
}

/// Returns which settings change, one a line.
fn differences(from: &Settings, to: &Settings) -> Vec<String> {
    let word = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
    let to = table(to);
    let rows = table(from).into_iter().map(|(setting, from)| (from, to[&setting].clone(), setting));
    let changed = rows.filter(|(from, to, _)| from != to);
    changed.map(|(from, to, setting)| format!("{setting} from {} to {}", word(&from), word(&to))).collect()
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Millis;

    use super::*;

    fn wanted(text: &str) -> Result<Settings, String> {
        let wanted: SettingsFile = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
        wanted.applied_to(&Settings::default()).map_err(|error| error.to_string())
    }

    #[test]
    fn what_was_exported_says_the_same_when_it_is_applied() {
        let odd = Settings { retry_pause: Millis(0), storm_window: Millis(61_001), ..Settings::fast() };
        for settings in [Settings::default(), Settings::fast(), odd] {
            assert_eq!(wanted(&SettingsToml::from(&settings).to_string()), Ok(settings));
        }
    }

    #[test]
    fn every_exported_setting_is_described() {
        let text = SettingsToml::from(&Settings::default()).to_string();
        assert_eq!(text.lines().filter(|line| line.starts_with('#')).count(), table(&Settings::default()).len());
    }

    #[test]
    fn what_a_file_leaves_out_stays_as_it_is() {
        let settings = Settings { suspect_after: Millis(4000), ..Settings::default() };
        assert_eq!(wanted("suspect_after = \"4s\"").as_ref(), Ok(&settings));
        assert_eq!(differences(&Settings::default(), &settings), ["suspect_after from 2500ms to 4s"]);
    }

    #[test]
    fn what_no_setting_is_called_is_refused_with_what_they_are_called() {
        let refused = wanted("suspect_atfer = \"4s\"").expect_err("it is a typing error");
        assert!(refused.contains("unknown field `suspect_atfer`, expected one of `heartbeat_interval`"), "{refused}");
        let refused = wanted("suspect_after = 4").expect_err("it has no unit");
        assert!(refused.contains("suspect_after"), "{refused}");
    }

    #[test]
    fn a_file_of_other_settings_is_told_from_one_of_these() {
        let from = |text: &str| text.parse::<SettingsFile>().expect("it is TOML").is_from(&Settings::default());
        assert!(from(""));
        assert!(from(&format!("revision = \"{}\"", revision(&Settings::default()))));
        assert!(!from(&format!("revision = \"{}\"", revision(&Settings::fast()))));
        assert!(!from("revision = 7"));
    }
}
