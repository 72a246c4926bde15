//! A cloud's configuration, from OpenStack's `clouds.yaml` and its companions or from an openrc file.

mod entry;
mod openrc;

use std::io;

use self::entry::Entry;
use super::credential::Credential;
pub use super::tls::Tls;
use crate::secret::Secret;
use crate::yaml::Node;

/// How to reach one cloud.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cloud {
    /// Keystone's URL, with its version.
    pub auth_url: String,
    /// The Keystone credentials.
    pub login: Login,
    /// Which of the catalog's endpoints is Nova's.
    pub selector: Selector,
    /// Nova's URL, where it is not the catalog's.
    pub compute: Option<String>,
    /// Which servers are trusted, and the client certificate.
    pub tls: Tls,
}

/// Selects an endpoint in the catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selector {
    /// The region; `None` if there is only one.
    pub region: Option<String>,
    /// In order of preference; without any, internal before public.
    pub interfaces: Vec<String>,
    /// The service's type, if not `compute`.
    pub service_type: Option<String>,
    /// The service's name, if it matters.
    pub service_name: Option<String>,
}

/// The texts of the files that describe clouds. A missing one is empty.
#[derive(Clone, Copy, Default)]
#[expect(missing_debug_implementations, reason = "they hold passwords")]
pub struct Files<'a> {
    /// `clouds.yaml`, or an openrc file.
    pub clouds: &'a str,
    /// `secure.yaml`, whose values win.
    pub secure: &'a str,
    /// `clouds-public.yaml`, with the profiles.
    pub public: &'a str,
}

/// Keystone credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// An application credential. It has its project.
    Credential {
        /// Its id.
        id: String,
        /// Its secret.
        secret: Secret,
    },
    /// The same by its name.
    NamedCredential {
        /// Its name.
        name: String,
        /// Its owner.
        user: Named,
        /// Its secret.
        secret: Secret,
    },
    /// A user, for one project.
    Password {
        /// The user.
        user: Named,
        /// Its password.
        password: Secret,
        /// The project.
        project: Named,
    },
}

/// A user or a project: by its id, or by its name and its domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Named {
    /// By its id.
    Id(String),
    /// By its name.
    Name {
        /// The name.
        name: String,
        /// Its domain's id, if given.
        domain_id: Option<String>,
        /// Its domain's name.
        domain: String,
    },
}

/// Why a cloud cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not YAML.
    #[error("it is not YAML: {0}")]
    Yaml(String),
    /// No such cloud.
    #[error("it has no cloud '{cloud}'; available clouds: {}", if known.is_empty() { "none".into() } else { known.join(", ") })]
    Unknown {
        /// The name.
        cloud: String,
        /// The clouds in the file.
        known: Vec<String>,
    },
    /// A required key is missing.
    #[error("cloud '{cloud}' has no {key}")]
    Missing {
        /// The cloud.
        cloud: String,
        /// What is missing.
        key: &'static str,
    },
    /// The file is empty, or of another kind.
    #[error("it has neither the 'clouds:' of a clouds.yaml nor the OS_ variables of an openrc file")]
    NoCloud,
    /// The file has several clouds, and none is named.
    #[error("it has several clouds, so name one: {}", .0.join(", "))]
    Ambiguous(Vec<String>),
    /// The cloud takes its address from a profile that is not known.
    #[error(
        "cloud '{cloud}' uses profile '{profile}', which no clouds-public.yaml beside the file has; vendor profiles are not built in, so set auth.auth_url"
    )]
    Profile {
        /// The cloud.
        cloud: String,
        /// The profile.
        profile: String,
    },
    /// The login is of a kind that is not supported.
    #[error(
        "cloud '{cloud}' uses {what}, which is not supported; use a password with a project, or an application credential"
    )]
    Unsupported {
        /// The cloud.
        cloud: String,
        /// The key, with its value if that is the cause.
        what: String,
    },
    /// A line of an openrc file needs a shell.
    #[error("line {line} of this openrc file cannot be used: {why}; write plain values, in single quotes")]
    Openrc {
        /// Its number.
        line: usize,
        /// What is wrong.
        why: String,
    },
    /// A file beside `clouds.yaml` is at fault.
    #[error("{0} beside it cannot be used: {1}")]
    Beside(&'static str, Box<Error>),
}

/// Returns whether a file may hold a password.
pub fn holds_secret(text: &str) -> bool {
    let has_one = |tree: Node| tree.has_any(&["password", "application_credential_secret", "token"]);
    openrc::is_openrc(text) || Node::parse(text).map_or(true, has_one)
}

impl Cloud {
    /// Reads one cloud of a single file.
    pub fn parse(text: &str, cloud: &str) -> Result<Self, Error> {
        Self::read(Files { clouds: text, ..Files::default() }, cloud)
    }

    /// Reads one cloud. The name may be empty where there is only one.
    pub fn read(files: Files<'_>, cloud: &str) -> Result<Self, Error> {
        let main = Node::parse(files.clouds).map_err(Error::Yaml);
        if openrc::is_openrc(files.clouds) && !main.as_ref().is_ok_and(|main| main.get("clouds").is_some()) {
            return Entry::combined("openrc", &[&openrc::parse(files.clouds)?], None)?.cloud();
        }
        let beside = |name, text| Node::parse(text).map_err(|error| Error::Beside(name, Box::new(Error::Yaml(error))));
        let (documents, public) =
            ([main?, beside("secure.yaml", files.secure)?], beside("clouds-public.yaml", files.public)?);
        let all: Vec<_> = documents.iter().filter_map(|document| document.get("clouds")?.map()).collect();
        let known =
            Vec::from_iter(std::collections::BTreeSet::from_iter(all.iter().flat_map(|clouds| clouds.keys().cloned())));
        let name = match (cloud, known.as_slice()) {
            ("", []) => return Err(Error::NoCloud),
            ("", [only]) => only,
            ("", [_, _, ..]) => return Err(Error::Ambiguous(known)),
            _ => cloud,
        };
        let layers: Vec<_> = all.iter().filter_map(|clouds| clouds.get(name)?.map()).collect();
        if layers.is_empty() {
            return Err(Error::Unknown { cloud: cloud.into(), known });
        }
        Entry::combined(name, &layers, public.get("public-clouds"))?.cloud()
    }

    /// Reads a cloud from keys and values that have the names of `clouds.yaml`.
    pub fn of_options(name: &str, options: impl IntoIterator<Item = (String, String)>) -> Result<Self, Error> {
        Entry::combined(name, &[&options.into_iter().map(|(key, value)| (key, Node::Text(value))).collect()], None)?
            .cloud()
    }

    /// Returns a `clouds.yaml` of this cloud alone, where a credential logs in. It holds the secret in the clear.
    pub fn described_with(&self, credential: &Credential, name: &str) -> String {
        // Every JSON string is also a YAML string.
        let text = |value: &str| serde_json::Value::from(value).to_string();
        let file = |path: &Option<std::path::PathBuf>| path.as_ref().map(|path| text(&path.to_string_lossy()));
        let secret = String::from_utf8_lossy(credential.secret.expose());
        let auth = [
            ("auth_url", self.auth_url.as_str()),
            ("application_credential_id", &credential.id),
            ("application_credential_secret", &secret),
        ];
        let Selector { region, interfaces, service_type, service_name } = &self.selector;
        let interface = match interfaces.as_slice() {
            [] => None,
            [one] => Some(text(one)),
            all => Some(serde_json::Value::from(all).to_string()),
        };
        let others = [
            ("region_name", region.as_deref().map(text)),
            ("interface", interface),
            ("compute_service_type", service_type.as_deref().map(text)),
            ("compute_service_name", service_name.as_deref().map(text)),
            ("compute_endpoint_override", self.compute.as_deref().map(text)),
            ("verify", self.tls.is_unverified.then(|| "false".into())),
            ("cacert", file(&self.tls.authorities)),
            ("cert", file(&self.tls.certificate)),
            ("key", file(&self.tls.key)),
        ];
        let auth = auth.map(|(key, value)| format!("      {key}: {}\n", text(value))).concat();
        let others = others.into_iter().filter_map(|(key, value)| Some(format!("    {key}: {}\n", value?)));
        let others: String = others.collect();
        format!("clouds:\n  {}:\n    auth_type: v3applicationcredential\n    auth:\n{auth}{others}", text(name))
    }

    /// Loads the CA file and the client certificate, as a login does.
    pub fn check_tls(&self) -> io::Result<()> {
        self.tls.client().map(drop)
    }
}

#[cfg(test)]
mod tests;
