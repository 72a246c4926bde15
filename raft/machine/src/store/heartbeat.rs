//! The segment's setting for storage heartbeats, and the place that it leads to.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{CephPool, Store};

/// The setting is limited to this length, because every host repeats it in its reports.
const SETTING_BYTES_MAX: usize = 1024;

/// Where the hosts of a segment write storage heartbeats, as an operator gave it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HeartbeatSetting {
    /// Nowhere.
    #[default]
    Off,
    /// In a directory that they share.
    Directory(String),
    /// In a Ceph pool. Without a user they log in as the guests of that pool do.
    Rados { user: Option<String>, pool: String },
}

/// Where an agent writes storage heartbeats.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum HeartbeatStore {
    /// One file for each host.
    Directory(String),
    /// One object for each host.
    Rados(CephPool),
    /// The setting leads nowhere, for this reason.
    Unusable(String),
}

impl HeartbeatSetting {
    /// Returns where heartbeats go in a segment whose guests use these stores.
    pub(crate) fn resolve(&self, stores: &BTreeSet<Store>) -> Option<HeartbeatStore> {
        match self {
            Self::Off => None,
            Self::Directory(path) => Some(HeartbeatStore::Directory(path.clone())),
            Self::Rados { user, pool } => match ceph_login(user.as_deref(), pool, stores) {
                Some(login) => Some(HeartbeatStore::Rados(login)),
                None => Some(HeartbeatStore::Unusable(format!(
                    "storage heartbeats are set to {self}, and no protected guest has a disk in that pool; correct the \
                     pool, or name a Ceph user as in rados:USER@{pool}"
                ))),
            },
        }
    }
}

/// Returns the way to log in to a pool: as a guest does, or else as the named user with Ceph's defaults.
fn ceph_login(user: Option<&str>, pool: &str, stores: &BTreeSet<Store>) -> Option<CephPool> {
    for store in stores {
        let Store::Ceph(ceph) = store else { continue };
        if ceph.pool == pool && user.is_none_or(|user| user == ceph.user) {
            return Some(ceph.clone());
        }
    }
    let user = user?;
    // Ceph's manual gives libvirt's secret this name.
    let secret = format!("client.{user} secret");
    Some(CephPool { pool: pool.into(), user: user.into(), secret, ..CephPool::default() })
}

impl FromStr for HeartbeatSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.len() > SETTING_BYTES_MAX || text.contains(char::is_control) {
            return Err(format!("a place for storage heartbeats is one line of at most {SETTING_BYTES_MAX} bytes"));
        }
        if text.eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        if let Some(setting) = parse_rados(text).or_else(|| parse_directory(text)) {
            return Ok(setting);
        }
        Err(format!(
            "'{text}' is no place for storage heartbeats; give off, rados:POOL, rados:USER@POOL or the absolute path of a directory"
        ))
    }
}

/// Parses `rados:POOL` or `rados:USER@POOL`.
fn parse_rados(text: &str) -> Option<HeartbeatSetting> {
    let place = text.strip_prefix("rados:")?;
    let (user, pool) = match place.split_once('@') {
        Some((user, pool)) => (Some(user.trim().trim_start_matches("client.").trim()), pool.trim()),
        None => (None, place.trim()),
    };
    if pool.is_empty() || user == Some("") {
        return None;
    }
    Some(HeartbeatSetting::Rados { user: user.map(String::from), pool: pool.into() })
}

/// Parses and normalises an absolute path. The root and paths with `..` are refused.
fn parse_directory(text: &str) -> Option<HeartbeatSetting> {
    let parts: Vec<&str> = text.split('/').filter(|part| !["", "."].contains(part)).collect();
    if !text.starts_with('/') || parts.is_empty() || parts.contains(&"..") {
        return None;
    }
    Some(HeartbeatSetting::Directory(format!("/{}", parts.join("/"))))
}

impl fmt::Display for HeartbeatSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Directory(path) => f.write_str(path),
            Self::Rados { user: None, pool } => write!(f, "rados:{pool}"),
            Self::Rados { user: Some(user), pool } => write!(f, "rados:{user}@{pool}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_read_as_people_type_it() {
        for (typed, stored) in [
            ("OFF", "off"),
            (" /srv//beats/ ", "/srv/beats"),
            ("rados: vms", "rados:vms"),
            ("rados:client.nova@vms", "rados:nova@vms"),
        ] {
            assert_eq!(typed.parse::<HeartbeatSetting>().unwrap().to_string(), stored);
        }
        for wrong in ["", "on", "vms", "/", "/a/../b", "rados:", "rados:@vms", "rados:a@", "/a\nb", &"/a".repeat(600)] {
            assert!(wrong.parse::<HeartbeatSetting>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_pool_is_reached_as_its_guests_reach_it_or_as_the_named_user() {
        let guests = CephPool { pool: "vms".into(), user: "libvirt".into(), secret: "a".into(), ..CephPool::default() };
        let nova = CephPool { user: "nova".into(), secret: "client.nova secret".into(), ..guests.clone() };
        let stores = [Store::Ceph(guests.clone())].into();
        let resolve = |text: &str| text.parse::<HeartbeatSetting>().unwrap().resolve(&stores);
        assert_eq!(resolve("rados:vms"), Some(HeartbeatStore::Rados(guests)));
        assert_eq!(resolve("rados:nova@vms"), Some(HeartbeatStore::Rados(nova)));
        assert!(matches!(resolve("rados:vm"), Some(HeartbeatStore::Unusable(_))));
    }
}
