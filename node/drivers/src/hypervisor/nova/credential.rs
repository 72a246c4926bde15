//! A credential for controllers, which Nova takes only on the paths that they call.

use serde::{Deserialize, Serialize};

use super::Nova;
use super::session::Error;
use crate::secret::Secret;

/// Everything that a controller asks of Nova, below its path in the catalog. A star is one part of a path.
const RULES: [(&str, &str); 11] = [
    ("GET", "/os-services"),
    ("PUT", "/os-services/*"),
    ("GET", "/servers/detail"),
    ("GET", "/servers/*"),
    ("GET", "/servers/*/os-instance-actions"),
    ("POST", "/servers/*/action"),
    ("GET", "/os-migrations"),
    ("GET", "/os-server-groups"),
    ("GET", "/os-aggregates"),
    ("POST", "/os-aggregates/*/action"),
    ("GET", "/images/*"),
];

/// Nova lets nobody else list the servers of all projects, or evacuate them.
const ROLE: &str = "admin";

/// An application credential of Keystone's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// Its id.
    pub id: String,
    /// Its secret, which Keystone tells once.
    pub secret: Secret,
}

/// Why there is none.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct NotMade(#[from] Error);

#[derive(Serialize)]
pub(super) struct Wanted<'a> {
    application_credential: Description<'a>,
}

#[derive(Serialize)]
struct Description<'a> {
    name: &'a str,
    description: &'static str,
    roles: [Role; 1],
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
pub(super) struct Made {
    application_credential: MadeCredential,
}

#[derive(Deserialize)]
struct MadeCredential {
    id: String,
    secret: String,
}

impl Nova {
    /// Has Keystone make a credential of that name for whoever logs in here.
    ///
    /// # Errors
    /// Keystone refuses: it has one of that name, or the login is itself a credential, which may not make others.
    pub async fn make_credential(&self, name: &str) -> Result<Credential, NotMade> {
        let root = self.session.path_of_nova().await?;
        let rule =
            |(method, path): (&'static str, &str)| Rule { service: "compute", method, path: format!("{root}{path}") };
        let wanted = Wanted {
            application_credential: Description {
                name,
                description: "Quorumfence controllers: recovery from dead hosts",
                roles: [Role { name: ROLE }],
                access_rules: RULES.map(rule).into(),
            },
        };
        let Made { application_credential: made } = self.session.make_credential(&wanted).await?;
        Ok(Credential { id: made.id, secret: Secret::new(made.secret) })
    }
}
