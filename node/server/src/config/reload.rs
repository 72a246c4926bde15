//! Configuration reload: which keys take effect without a restart.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Agent, Controller, masakari};

/// A configuration of which some keys can change while its node runs.
pub(crate) trait Reload: Serialize + Sized {
    /// Returns this one with those keys as `read` has them, or why they do not fit the keys that stay.
    fn reloaded(&self, read: &Self) -> Result<Self, String>;
}

impl Reload for Controller {
    fn reloaded(&self, read: &Self) -> Result<Self, String> {
        let next = Self {
            metrics_listen: read.metrics_listen.clone(),
            otlp_endpoint: read.otlp_endpoint.clone(),
            masakari_listen: read.masakari_listen.clone(),
            masakari_tokens: read.masakari_tokens.clone(),
            masakari_certificate: read.masakari_certificate.clone(),
            masakari_key: read.masakari_key.clone(),
            masakari_client_ca: read.masakari_client_ca.clone(),
            masakari_keystone: read.masakari_keystone,
            console_listen: read.console_listen.clone(),
            console_certificate: read.console_certificate.clone(),
            console_key: read.console_key.clone(),
            console_url: read.console_url.clone(),
            console_proxies: read.console_proxies.clone(),
            console_sso: read.console_sso.clone(),
            ..self.clone()
        };
        // Keystone may be the only authentication: no cloud would admit anyone, and a stale one the wrong admins.
        if next.masakari_keystone && !self.masakari_keystone && next.openstack != read.openstack {
            let why = "masakari_keystone needs the changed [openstack] table, which cannot be reloaded; restart this controller";
            return Err(why.into());
        }
        masakari::check(&next)?;
        Ok(next)
    }
}

impl Reload for Agent {
    /// `controllers` matters only at startup: a running agent follows the replicated membership.
    fn reloaded(&self, read: &Self) -> Result<Self, String> {
        Ok(Self { metrics_listen: read.metrics_listen.clone(), ..self.clone() })
    }
}

/// Returns the keys in which two configurations differ.
pub fn differences<T: Serialize>(both: [&T; 2]) -> BTreeSet<String> {
    let [one, other] =
        both.map(|config| toml::Table::try_from(config).expect("configurations have texts, numbers and lists"));
    one.keys().chain(other.keys()).filter(|key| one.get(*key) != other.get(*key)).cloned().collect()
}
