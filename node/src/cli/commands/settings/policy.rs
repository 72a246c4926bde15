//! Settings file: its format and its revision check.

use std::str::FromStr;

use prost::Message;
use quorumfence_machine::Settings;
use quorumfence_node_client::operation::settings::{SETTINGS, SettingsValues};
use quorumfence_proto::pb;
use sha2::{Digest, Sha256};
use toml::Table;

/// The key under which a file says from which settings it was exported.
const REVISION: &str = "revision";

/// Returns all settings as TOML, each below its description.
pub(super) fn exported(settings: &Settings) -> String {
    let text = toml::to_string(&SettingsValues::of(settings.clone())).expect("settings are a table of plain values");
    SETTINGS.iter().zip(text.lines()).map(|(setting, line)| format!("# {}\n{line}\n", setting.help)).collect()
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

    pub(super) fn values(&self) -> Result<SettingsValues, toml::de::Error> {
        self.settings.clone().try_into()
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Millis;
    use quorumfence_node_client::operation::settings::differences;

    use super::*;

    fn wanted(text: &str) -> Result<Settings, String> {
        let wanted: SettingsFile = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
        wanted.values().map(|values| values.over(Settings::default())).map_err(|error| error.to_string())
    }

    #[test]
    fn what_was_exported_says_the_same_when_it_is_applied() {
        let odd = Settings { retry_pause: Millis(0), storm_window: Millis(61_001), ..Settings::fast() };
        for settings in [Settings::default(), Settings::fast(), odd] {
            assert_eq!(wanted(&exported(&settings)), Ok(settings));
        }
    }

    #[test]
    fn every_exported_setting_is_described() {
        let text = exported(&Settings::default());
        assert_eq!(
            text.lines().filter(|line| line.starts_with('#')).count(),
            Table::try_from(Settings::default()).unwrap().len()
        );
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
