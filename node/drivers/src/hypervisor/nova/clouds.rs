//! Parser for OpenStack's `clouds.yaml`.

use std::io;
use std::path::PathBuf;

use yaml_rust2::{Yaml, YamlLoader};

use super::credential::Credential;
use crate::http::HttpClient;
use crate::secret::Secret;

/// How to reach one cloud.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cloud {
    /// Keystone's URL, with its version.
    pub auth_url: String,
    /// The Keystone credentials.
    pub login: Login,
    /// The region; `None` if there is only one.
    pub region: Option<String>,
    /// Which of Nova's endpoints is used; `None` prefers the internal one.
    pub interface: Option<String>,
    /// Nova's URL, where it is not the catalog's.
    pub compute: Option<String>,
    /// The CA file for OpenStack's endpoints; `None` for the system's bundle.
    pub authorities: Option<PathBuf>,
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
    /// Certificate verification is off, so the endpoints could be impersonated.
    #[error(
        "cloud '{cloud}' says 'verify: false', which exposes the password; remove it and set cacert to the CA file"
    )]
    NotVerified {
        /// The cloud.
        cloud: String,
    },
}

impl Cloud {
    /// Reads one cloud of a `clouds.yaml`.
    pub fn parse(text: &str, cloud: &str) -> Result<Self, Error> {
        // What the parser quotes may be a password.
        let documents = YamlLoader::load_from_str(text).map_err(|error| {
            let at = error.marker();
            Error::Yaml(format!("line {}, column {}", at.line(), at.col() + 1))
        })?;
        let clouds = documents.first().map_or(&Yaml::BadValue, |document| &document["clouds"]);
        let entry = &clouds[cloud];
        if entry.as_hash().is_none() {
            let names = clouds.as_hash().into_iter().flat_map(|clouds| clouds.keys());
            let known = names.filter_map(Yaml::as_str).map(Into::into).collect();
            return Err(Error::Unknown { cloud: cloud.into(), known });
        }
        if entry["verify"].as_bool() == Some(false) {
            return Err(Error::NotVerified { cloud: cloud.into() });
        }
        let missing = |key| Error::Missing { cloud: cloud.into(), key };
        let auth = &entry["auth"];
        let url = text_of(&auth["auth_url"]).ok_or_else(|| missing("auth.auth_url"))?;
        let url = url.trim_end_matches('/');
        Ok(Self {
            auth_url: if url.ends_with("/v3") { url.into() } else { format!("{url}/v3") },
            login: login(auth).map_err(missing)?,
            region: text_of(&entry["region_name"]),
            interface: text_of(&entry["interface"]),
            compute: text_of(&entry["compute_endpoint_override"]),
            authorities: text_of(&entry["cacert"]).map(Into::into),
        })
    }

    /// Returns a `clouds.yaml` of this cloud alone, where a credential logs in. It holds the secret in the clear.
    pub fn described_with(&self, credential: &Credential, name: &str) -> String {
        // Every JSON string is also a YAML string.
        let text = |value: &str| serde_json::Value::from(value).to_string();
        let authorities = self.authorities.as_ref().map(|path| path.to_string_lossy());
        let secret = String::from_utf8_lossy(credential.secret.expose());
        let auth = [
            ("auth_url", self.auth_url.as_str()),
            ("application_credential_id", &credential.id),
            ("application_credential_secret", &secret),
        ];
        let others = [
            ("region_name", self.region.as_deref()),
            ("interface", self.interface.as_deref()),
            ("compute_endpoint_override", self.compute.as_deref()),
            ("cacert", authorities.as_deref()),
        ];
        let auth = auth.map(|(key, value)| format!("      {key}: {}\n", text(value))).concat();
        let others = others.into_iter().filter_map(|(key, value)| Some(format!("    {key}: {}\n", text(value?))));
        let others: String = others.collect();
        format!("clouds:\n  {}:\n    auth_type: v3applicationcredential\n    auth:\n{auth}{others}", text(name))
    }

    /// Loads the CA file, as a login does.
    pub fn check_authorities(&self) -> io::Result<()> {
        HttpClient::new(self.authorities.as_deref()).map(drop)
    }
}

fn login(auth: &Yaml) -> Result<Login, &'static str> {
    let required = |key: &'static str, name: &'static str| text_of(&auth[key]).ok_or(name);
    if let Some(id) = text_of(&auth["application_credential_id"]) {
        let secret = required("application_credential_secret", "auth.application_credential_secret")?;
        return Ok(Login::Credential { id, secret: Secret::new(secret) });
    }
    let user = named(auth, "user_id", "username", "user_domain");
    let project = named(auth, "project_id", "project_name", "project_domain");
    Ok(Login::Password {
        user: user.ok_or("auth.application_credential_id, and no auth.username either")?,
        password: Secret::new(required("password", "auth.password")?),
        project: project.ok_or("auth.project_name")?,
    })
}

fn named(auth: &Yaml, id: &str, name: &str, domain: &str) -> Option<Named> {
    if let Some(id) = text_of(&auth[id]) {
        return Some(Named::Id(id));
    }
    let domain_id = text_of(&auth[format!("{domain}_id").as_str()]);
    let domain = text_of(&auth[format!("{domain}_name").as_str()]).unwrap_or_else(|| "Default".into());
    text_of(&auth[name]).map(|name| Named::Name { name, domain_id, domain })
}

/// Names and passwords of digits are numbers to YAML.
fn text_of(value: &Yaml) -> Option<String> {
    value.as_str().map(Into::into).or_else(|| value.as_i64().map(|number| number.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOUDS: &str = "clouds:\n  north:\n    auth:\n      auth_url: https://keystone.example:5000/\n      username: \
                          fencer\n      password: 12345\n      project_name: service\n      user_domain_id: default\n    \
                          region_name: one\n    cacert: /etc/ca.pem\n  south:\n    auth_type: v3applicationcredential\n    \
                          auth:\n      auth_url: http://keystone.example/identity/v3\n      application_credential_id: \
                          ac1\n      application_credential_secret: s3cret\n";

    #[test]
    fn a_password_and_an_application_credential_are_read() {
        let named = |name: &str, domain_id: Option<&str>| Named::Name {
            name: name.into(),
            domain_id: domain_id.map(Into::into),
            domain: "Default".into(),
        };
        let north = Cloud {
            auth_url: "https://keystone.example:5000/v3".into(),
            login: Login::Password {
                user: named("fencer", Some("default")),
                password: Secret::new("12345"),
                project: named("service", None),
            },
            region: Some("one".into()),
            interface: None,
            compute: None,
            authorities: Some("/etc/ca.pem".into()),
        };
        assert_eq!(Cloud::parse(CLOUDS, "north"), Ok(north.clone()));
        let login = Login::Credential { id: "ac1".into(), secret: Secret::new("s3cret") };
        let auth_url = "http://keystone.example/identity/v3".into();
        let south = Cloud { auth_url, login, region: None, authorities: None, ..north };
        assert_eq!(Cloud::parse(CLOUDS, "south"), Ok(south.clone()));
        assert!(!format!("{south:?}").contains("s3cret"));
    }

    #[test]
    fn a_cloud_with_another_login_is_written_as_it_is_read() {
        let north = Cloud::parse(CLOUDS, "north").expect("it is there");
        let credential = Credential { id: "ac1".into(), secret: Secret::new("a \"quote\": {and} more") };
        let login = Login::Credential { id: credential.id.clone(), secret: credential.secret.clone() };
        let written = north.described_with(&credential, "no");
        assert_eq!(Cloud::parse(&written, "no"), Ok(Cloud { login, ..north }), "{written}");
    }

    #[test]
    fn a_mistake_is_named_and_no_secret_is() {
        let refusal = |text: &str, cloud: &str| Cloud::parse(text, cloud).expect_err("it is refused").to_string();
        assert_eq!(refusal(CLOUDS, "nroth"), "it has no cloud 'nroth'; available clouds: north, south");
        assert_eq!(refusal("", "north"), "it has no cloud 'north'; available clouds: none");
        assert_eq!(refusal(&CLOUDS.replace("password: 12345", ""), "north"), "cloud 'north' has no auth.password");
        assert!(refusal(&CLOUDS.replace("cacert: /etc/ca.pem", "verify: false"), "north").contains("verify: false"));
        let broken = refusal("clouds:\n  north:\n   password: s3cret\n  \t- x: [s3cret", "north");
        assert!(broken.starts_with("it is not YAML: line") && !broken.contains("s3cret"), "{broken}");
    }
}
