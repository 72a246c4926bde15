//! Creates a Keystone application credential that is restricted to the paths that controllers call.

use hyper::Uri;
use serde::{Deserialize, Serialize};

use super::Nova;
use super::catalog::SERVICE_TYPE;
use super::dependencies::CINDER_TYPES;
use super::questions::{NEUTRON, PLACEMENT};
use super::session::{Error, SERVICE_ROLE};
use crate::secret::Secret;

#[doc(hidden)]
pub use self::CredentialError as NotMade;

/// Every request that a controller sends to Nova, relative to its catalog URL. `*` matches one path segment.
const RULES: [(&str, &str); 16] = [
    ("GET", "/os-services"),
    ("PUT", "/os-services/*"),
    ("GET", "/servers/detail"),
    ("GET", "/servers/*"),
    ("GET", "/servers/*/os-instance-actions"),
    ("GET", "/servers/*/os-instance-actions/*"),
    ("GET", "/servers/*/os-volume_attachments"),
    ("POST", "/servers/*/action"),
    ("GET", "/os-migrations"),
    ("GET", "/os-server-groups"),
    ("GET", "/os-aggregates"),
    ("GET", "/os-hypervisors/detail"),
    ("POST", "/os-aggregates/*/action"),
    ("GET", "/images/*"),
    ("GET", "/os-volumes/*"),
    ("GET", "/os-networks/*"),
];

/// The requests to Neutron, below its version.
const NEUTRON_RULES: [(&str, &str); 4] =
    [("GET", "agents"), ("GET", "ports"), ("GET", "ports/*/bindings"), ("DELETE", "ports/*/bindings/*")];

/// Only this role may list and evacuate the servers of all projects.
const ROLE: &str = "admin";

/// An application credential of Keystone's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// Its id.
    pub id: String,
    /// Its secret, which Keystone returns only once.
    pub secret: Secret,
}

/// Why the credential could not be created.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct CredentialError(#[from] Error);

#[derive(Serialize)]
pub(super) struct CredentialRequest<'a> {
    application_credential: Description<'a>,
}

#[derive(Serialize)]
struct Description<'a> {
    name: &'a str,
    description: &'static str,
    roles: Vec<Role>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    access_rules: Vec<Rule>,
}

#[derive(Serialize)]
struct Role {
    name: &'static str,
}

#[derive(Serialize)]
struct Rule {
    service: &'static str,
    method: &'static str,
    path: String,
}

#[derive(Deserialize)]
pub(super) struct CredentialResponse {
    application_credential: CreatedCredential,
}

#[derive(Deserialize)]
struct CreatedCredential {
    id: String,
    secret: String,
}

impl Nova {
    /// Creates an application credential of that name for the logged-in user.
    ///
    /// # Errors
    /// Keystone refuses: it has one of that name, or the login is itself a credential, which may not make others.
    pub async fn make_credential(&self, name: &str) -> Result<Credential, CredentialError> {
        let root = self.session.path_of_nova().await?;
        let rule =
            |(method, path): (&'static str, &str)| Rule { service: "compute", method, path: format!("{root}{path}") };
        let mut access_rules = Vec::from(RULES.map(rule));
        if let Some(cinder) = self.endpoint_among(&CINDER_TYPES).await.and_then(|url| url.parse::<Uri>().ok()) {
            // Cinder looks for a rule under the type that its own configuration names.
            for (method, resource) in [("GET", "volumes"), ("DELETE", "attachments")] {
                let path = format!("{}/{resource}/*", cinder.path().trim_end_matches('/'));
                access_rules.extend(CINDER_TYPES.map(|service| Rule { service, method, path: path.clone() }));
            }
        }
        if let Some(placement) = self.endpoint_among(&[PLACEMENT]).await.and_then(|url| url.parse::<Uri>().ok()) {
            for resource in ["allocation_candidates", "resource_providers"] {
                let path = format!("{}/{resource}", placement.path().trim_end_matches('/'));
                access_rules.push(Rule { service: PLACEMENT, method: "GET", path });
            }
        }
        if let Some(neutron) = self.neutron_url("").await.ok().and_then(|url| url.parse::<Uri>().ok()) {
            for (method, resource) in NEUTRON_RULES {
                access_rules.push(Rule { service: NEUTRON, method, path: format!("{}{resource}", neutron.path()) });
            }
        }
        if let Some(masakari) = self.endpoint_among(&[SERVICE_TYPE]).await.and_then(|url| url.parse::<Uri>().ok()) {
            let base =
                masakari.path().split_once("/v1").map_or(masakari.path(), |(base, _)| base).trim_end_matches('/');
            for resource in ["segments", "segments/*/hosts"] {
                access_rules.push(Rule { service: SERVICE_TYPE, method: "GET", path: format!("{base}/v1/{resource}") });
            }
        }
        self.make_credential_with(name, access_rules).await
    }

    /// Like [`Self::make_credential`], for a cloud whose services refuse access rules. It may do all that its roles allow.
    ///
    /// # Errors
    /// As for [`Self::make_credential`].
    pub async fn make_credential_without_rules(&self, name: &str) -> Result<Credential, CredentialError> {
        self.make_credential_with(name, Vec::new()).await
    }

    async fn make_credential_with(&self, name: &str, access_rules: Vec<Rule>) -> Result<Credential, CredentialError> {
        let mut roles = vec![Role { name: ROLE }];
        if self.session.has_service_role().await? {
            roles.push(Role { name: SERVICE_ROLE });
        }
        let wanted = CredentialRequest {
            application_credential: Description {
                name,
                description: "Quorumfence controllers: recovery from dead hosts",
                roles,
                access_rules,
            },
        };
        let CredentialResponse { application_credential: made } = self.session.make_credential(&wanted).await?;
        Ok(Credential { id: made.id, secret: Secret::new(made.secret) })
    }
}
