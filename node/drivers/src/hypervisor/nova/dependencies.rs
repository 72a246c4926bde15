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
            let Some(kind) = self.type_among(dependency.types).await else { continue };
            let path = format!("{}/*", dependency.proxy);
            let is_allowed = match &rules {
                Some(rules) => rules.iter().any(|rule| rule.path.ends_with(&path)),
                None => true,
            };
            checks.push(if is_allowed {
                self.check_dependency(dependency, rules.as_ref().map(|_| kind), deadline).await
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

    /// `ruled_as` is the service's type in the catalog, if the credential has access rules.
    async fn check_dependency(
        &self,
        dependency: &Dependency,
        ruled_as: Option<&str>,
        deadline: Duration,
    ) -> AccessCheck {
        let Dependency { what, name, proxy, needed_by, .. } = *dependency;
        let path = format!("{proxy}/{NIL_UUID}");
        match timeout(deadline, self.session.get_in::<IgnoredAny>(Some(WITH_PROXIES), &path)).await {
            Ok(Ok(_)) => AccessCheck::passed(what),
            Ok(Err(error)) if error.is_not_found() => AccessCheck::passed(what),
            Ok(Err(error)) if error.is_server_error() || error.is_unauthorized() => {
                let remedy = ruled_as.map_or_else(String::new, |kind| {
                    format!(
                        "; for access rules {name} needs 'service_type = {kind}' in its [keystone_authtoken], and Nova \
                         needs a [service_user]. Or make a credential that may do all that an administrator may, with \
                         'quorumfence openstack bootstrap-credential --without-access-rules' or Ansible's \
                         'quorumfence_openstack_access_rules: false'"
                    )
                });
                let why = format!(
                    "{name} is down or refuses this credential, so {needed_by} would end in ERROR{remedy} ({})",
                    error.with_causes().split_whitespace().collect::<Vec<_>>().join(" ")
                );
                AccessCheck::failed(what, why)
            }
            Ok(Err(error)) => AccessCheck::untested(what, error.with_causes()),
            Err(_) => AccessCheck::untested(what, format!("no answer within {} s", deadline.as_secs())),
        }
    }

    /// Returns the first of these types that the catalog has.
    async fn type_among(&self, types: &[&'static str]) -> Option<&'static str> {
        for kind in types {
            if self.session.endpoint_of(kind).await.is_ok() {
                return Some(kind);
            }
        }
        None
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
