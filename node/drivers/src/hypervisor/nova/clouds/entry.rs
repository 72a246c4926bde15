//! One cloud's settings, combined from its files and interpreted as openstacksdk does.

use std::path::PathBuf;

use super::{Cloud, Error, Login, Named, Selector, Tls};
use crate::secret::Secret;
use crate::yaml::{Map, Node};

const PASSWORD_TYPES: [&str; 2] = ["password", "v3password"];
const CREDENTIAL_TYPE: &str = "v3applicationcredential";

/// Keys that scope a login to something other than a project. Nova's API needs a project.
const OTHER_SCOPES: [&str; 2] = ["system_scope", "trust_id"];

/// The keys of a cloud, with `_` for `-`.
#[derive(Default)]
pub(super) struct Entry {
    name: String,
    top: Map,
    auth: Map,
}

impl Entry {
    /// Combines a profile, the layers of the cloud's own files, and its first region's values. Later ones win.
    pub(super) fn combined(name: &str, layers: &[&Map], profiles: Option<&Node>) -> Result<Self, Error> {
        let of = |layers: &[&Map]| {
            let mut entry = Self { name: name.into(), ..Self::default() };
            layers.iter().for_each(|layer| entry.add(layer));
            entry
        };
        let mut entry = of(layers);
        if let Some(profile) = entry.top_text(&["profile", "cloud"]) {
            let Some(known) = profiles.and_then(|profiles| profiles.get(&profile)?.map()) else {
                // A vendor's profile is only a set of defaults.
                return if entry.auth_text(&["auth_url"]).is_some() {
                    Ok(entry.in_first_region())
                } else {
                    Err(Error::Profile { cloud: name.into(), profile })
                };
            };
            let has_region = entry.top.contains_key("region_name") && !entry.top.contains_key("regions");
            entry = of(&[&[known], layers].concat());
            if has_region {
                entry.top.remove("regions");
            }
        }
        Ok(entry.in_first_region())
    }

    fn add(&mut self, layer: &Map) {
        let normal = |(key, value): (&String, &Node)| (key.replace('-', "_"), value.clone());
        self.auth.extend(layer.get("auth").and_then(Node::map).into_iter().flatten().map(normal));
        self.top.extend(layer.iter().map(normal));
    }

    fn in_first_region(mut self) -> Self {
        let first = match self.top.get("regions").or_else(|| self.top.get("region_name")) {
            Some(Node::List(regions)) => regions.first().cloned(),
            Some(Node::Text(names)) => names.split(',').next().map(|name| Node::Text(name.into())),
            Some(Node::Null | Node::Map(_)) | None => None,
        };
        let Some(first) = first else { return self };
        first.get("values").and_then(Node::map).into_iter().for_each(|values| self.add(values));
        self.top.insert("region_name".into(), first.get("name").unwrap_or(&first).clone());
        self
    }

    pub(super) fn cloud(&self) -> Result<Cloud, Error> {
        let region = self.top_text(&["region_name"]);
        let in_region = |url: String| url.replace("{region_name}", region.as_deref().unwrap_or_default());
        let url = self.auth_text(&["auth_url"]).map(in_region).ok_or_else(|| self.missing("auth.auth_url"))?;
        let root = url.trim_end_matches('/').trim_end_matches("/v3").trim_end_matches("/v2.0");
        Ok(Cloud {
            auth_url: format!("{root}/v3"),
            login: self.login()?,
            compute: self.top_text(&["compute_endpoint_override", "compute_endpoint"]).map(in_region),
            selector: Selector {
                region: self.top_text(&["compute_region_name", "region_name"]),
                interfaces: self.interfaces(),
                service_type: self.top_text(&["compute_service_type"]),
                service_name: self.top_text(&["compute_service_name"]),
            },
            tls: self.tls(),
        })
    }

    fn interfaces(&self) -> Vec<String> {
        let keys = ["compute_endpoint_type", "compute_interface", "endpoint_type", "interface"];
        let names = |node: &Node| -> Vec<String> {
            let all = if let Node::List(all) = node { all.as_slice() } else { std::slice::from_ref(node) };
            all.iter().filter_map(Node::text).map(|name| name.trim_end_matches("URL").into()).collect()
        };
        keys.iter().filter_map(|key| self.top.get(*key)).map(names).find(|names| !names.is_empty()).unwrap_or_default()
    }

    fn tls(&self) -> Tls {
        let flag = |key| match self.top_text(&[key])?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        };
        // `verify` may also name the CA file.
        let authorities =
            self.top_text(&["cacert"]).or_else(|| self.top_text(&["verify"]).filter(|_| flag("verify").is_none()));
        Tls {
            is_unverified: flag("insecure") == Some(true) || flag("verify") == Some(false),
            authorities: authorities.map(path),
            certificate: self.top_text(&["cert"]).map(path),
            key: self.top_text(&["key"]).map(path),
        }
    }

    fn login(&self) -> Result<Login, Error> {
        let unsupported = |what| Error::Unsupported { cloud: self.name.clone(), what };
        let kind = self.top_text(&["auth_plugin", "auth_type"]);
        if let Some(kind) = kind.as_deref().filter(|kind| *kind != CREDENTIAL_TYPE && !PASSWORD_TYPES.contains(kind)) {
            return Err(unsupported(format!("auth_type {kind}")));
        }
        let password = self.auth_text(&["password"]).map(Secret::new);
        let names_credential = self.auth_text(&["application_credential_id", "application_credential_name"]).is_some();
        if kind.as_deref() == Some(CREDENTIAL_TYPE) || (names_credential && (kind.is_none() || password.is_none())) {
            return self.credential();
        }
        let project = self.named(
            "project",
            self.scope_text(&["project_id", "tenant_id"]),
            self.scope_text(&["project_name", "tenant_name"]),
        );
        if let Some(key) = OTHER_SCOPES.into_iter().find(|key| self.auth_text(&[key]).is_some()) {
            return Err(unsupported(key.into()));
        }
        Ok(Login::Password {
            user: self
                .user()
                .ok_or_else(|| self.missing("auth.application_credential_id, and no auth.username either"))?,
            password: password.ok_or_else(|| self.missing("auth.password"))?,
            project: project.ok_or_else(|| self.missing("auth.project_name"))?,
        })
    }

    fn credential(&self) -> Result<Login, Error> {
        let secret = self.auth_text(&["application_credential_secret"]).map(Secret::new);
        let secret = secret.ok_or_else(|| self.missing("auth.application_credential_secret"))?;
        if let Some(id) = self.auth_text(&["application_credential_id"]) {
            return Ok(Login::Credential { id, secret });
        }
        let name = self.auth_text(&["application_credential_name"]);
        let name = name.ok_or_else(|| self.missing("auth.application_credential_id"))?;
        Ok(Login::NamedCredential { name, user: self.user().ok_or_else(|| self.missing("auth.username"))?, secret })
    }

    fn user(&self) -> Option<Named> {
        self.named("user", self.auth_text(&["user_id"]), self.auth_text(&["username", "user_name"]))
    }

    fn named(&self, kind: &str, id: Option<String>, name: Option<String>) -> Option<Named> {
        if let Some(id) = id {
            return Some(Named::Id(id));
        }
        let own = |part| {
            self.scope_text(&[&format!("{kind}_domain_{part}")])
                .or_else(|| self.scope_text(&[&format!("domain_{part}")]))
        };
        let (domain_id, domain) = match (own("id"), own("name")) {
            (None, None) => {
                (self.auth_text(&["default_domain_id", "default_domain"]), self.auth_text(&["default_domain_name"]))
            }
            given => given,
        };
        Some(Named::Name { name: name?, domain_id, domain: domain.unwrap_or_else(|| "Default".into()) })
    }

    fn top_text(&self, keys: &[&str]) -> Option<String> {
        keys.iter().find_map(|key| self.top.get(*key)?.text()).map(Into::into)
    }

    /// Login keys may also stand outside `auth`, where they rank lower.
    fn auth_text(&self, keys: &[&str]) -> Option<String> {
        keys.iter().find_map(|key| self.auth.get(*key)?.text()).map(Into::into).or_else(|| self.top_text(keys))
    }

    /// For projects and domains they rank higher.
    fn scope_text(&self, keys: &[&str]) -> Option<String> {
        keys.iter().find_map(|key| self.top_text(&[key]).or_else(|| self.auth_text(&[key])))
    }

    fn missing(&self, key: &'static str) -> Error {
        Error::Missing { cloud: self.name.clone(), key }
    }
}

fn path(text: String) -> PathBuf {
    match (text.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => text.into(),
    }
}
