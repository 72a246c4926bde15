//! Tests whether the services on which an evacuation depends besides Nova accept the token.

use std::time::Duration;

use serde::de::IgnoredAny;
use tokio::time::timeout;

use super::Nova;
use super::diagnostics::{AccessCheck, NIL_UUID};
use super::tags::WITH_PROXIES;

/// The types under which catalogs list Cinder.
pub(super) const CINDER_TYPES: [&str; 2] = ["block-storage", "volumev3"];

/// A service to which Nova passes the token on.
struct Dependency {
    what: &'static str,
    name: &'static str,
    types: &'static [&'static str],
    /// The resource of Nova's that only asks this service.
    proxy: &'static str,
    needed_by: &'static str,
}

const DEPENDENCIES: [Dependency; 2] = [
    Dependency {
        what: "have Nova use its token at Cinder",
        name: "Cinder",
        types: &CINDER_TYPES,
        proxy: "/os-volumes",
        needed_by: "a server with a volume",
    },
    Dependency {
        what: "have Nova use its token at Neutron",
        name: "Neutron",
        types: &["network"],
        proxy: "/os-networks",
        needed_by: "a server",
    },
];

impl Nova {
    /// Tests that the services behind Nova answer, and accept the token. They refuse one with access rules if their
    /// `service_type` is not in the catalog, or if Nova sends no token of its own along.
    pub async fn check_dependencies(&self, deadline: Duration) -> Vec<AccessCheck> {
        let Ok(Ok(token)) = timeout(deadline, self.session.own()).await else { return Vec::new() };
        let rules = token.application_credential.and_then(|credential| credential.access_rules);
        let mut checks = Vec::new();
        for dependency in &DEPENDENCIES {
            if self.endpoint_among(dependency.types).await.is_none() {
                continue;
            }
            let path = format!("{}/*", dependency.proxy);
            let is_allowed = match &rules {
                Some(rules) => rules.iter().any(|rule| rule.path.ends_with(&path)),
                None => true,
            };
            checks.push(if is_allowed {
                self.check_dependency(dependency, deadline).await
            } else {
                let why = format!(
                    "the credential has no access rule for {path}; create a new one with 'quorumfence openstack \
                     bootstrap-credential'"
                );
                AccessCheck::untested(dependency.what, why)
            });
        }
        checks
    }

    async fn check_dependency(&self, dependency: &Dependency, deadline: Duration) -> AccessCheck {
        let Dependency { what, name, proxy, needed_by, .. } = *dependency;
        let path = format!("{proxy}/{NIL_UUID}");
        match timeout(deadline, self.session.get_in::<IgnoredAny>(Some(WITH_PROXIES), &path)).await {
            Ok(Ok(_)) => AccessCheck::passed(what),
            Ok(Err(error)) if error.is_not_found() => AccessCheck::passed(what),
            Ok(Err(error)) if error.is_server_error() || error.is_unauthorized() => {
                let why = format!(
                    "{name} is down or refuses this credential, so {needed_by} would end in ERROR; for access rules its \
                     [keystone_authtoken] needs a service_type that the catalog has, and Nova needs a [service_user] \
                     ({})",
                    error.with_causes().split_whitespace().collect::<Vec<_>>().join(" ")
                );
                AccessCheck::failed(what, why)
            }
            Ok(Err(error)) => AccessCheck::untested(what, error.with_causes()),
            Err(_) => AccessCheck::untested(what, format!("no answer within {} s", deadline.as_secs())),
        }
    }

    /// Returns the URL of the first of these services that the catalog has.
    pub(super) async fn endpoint_among(&self, types: &[&'static str]) -> Option<String> {
        for kind in types {
            if let Ok(url) = self.session.endpoint_of(kind).await {
                return Some(url.trim_end_matches('/').into());
            }
        }
        None
    }
}
