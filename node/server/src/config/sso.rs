//! The `[console_sso]` table: single sign-on by OpenID Connect.

use quorumfence_machine::address::without_brackets;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The provider of single sign-on, and who gets which role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sso {
    /// The provider's issuer URL, exactly as its discovery document has it.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// File with the client secret. A public client has none.
    #[serde(default)]
    pub client_secret_file: Option<PathBuf>,
    /// CA certificates (PEM) to trust beside the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// Members of these groups are operators.
    #[serde(default)]
    pub operator_groups: Vec<String>,
    /// Members of these groups may read.
    #[serde(default)]
    pub reader_groups: Vec<String>,
    /// The claim that lists a person's groups; `groups` by default. Dots lead into nested objects.
    #[serde(default)]
    pub groups_claim: Option<String>,
    /// The scopes to ask for beside `openid`. By default those of `profile`, `email` and `groups` that the provider has.
    #[serde(default)]
    pub scopes: Option<Vec<String>>,
}

impl Sso {
    /// The keys of the table.
    pub const KEYS: &'static [&'static str] = &[
        "issuer",
        "client_id",
        "client_secret_file",
        "ca_file",
        "operator_groups",
        "reader_groups",
        "groups_claim",
        "scopes",
    ];

    /// Checks the table and the files that it names. The provider is not called.
    pub fn check_files(&self) -> Result<(), String> {
        crate::api::web::sso::Provider::open(self).map(drop)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if !reqwest::Url::parse(&self.issuer).is_ok_and(|url| is_protected(&url)) {
            return Err(
                "console_sso.issuer must be an https:// URL, such as https://sso.example.org/realms/ops; plain \
                        HTTP needs a loopback address such as 127.0.0.1"
                    .into(),
            );
        }
        if let Some((issuer, _)) = self.issuer.split_once("/.well-known/") {
            return Err(format!("console_sso.issuer is the URL of a document of the provider; write {issuer}"));
        }
        let mut names = self.operator_groups.iter().chain(&self.reader_groups).chain(&self.groups_claim);
        if names.any(|name| name.trim().is_empty()) {
            return Err("console_sso has an empty group or an empty groups_claim; fill it in, or take it out".into());
        }
        if self.client_id.is_empty() {
            return Err(
                "console_sso.client_id is empty; write the id under which the provider knows the console".into()
            );
        }
        if self.operator_groups.is_empty() && self.reader_groups.is_empty() {
            return Err(
                "console_sso names no group, so nobody could log in; add operator_groups or reader_groups".into()
            );
        }
        Ok(())
    }
}

/// Returns whether nobody on the network can read or change what goes to a URL.
pub(crate) fn is_protected(url: &reqwest::Url) -> bool {
    let address = url.host_str().and_then(|host| without_brackets(host).parse::<IpAddr>().ok());
    url.scheme() == "https" || (url.scheme() == "http" && address.is_some_and(|address| address.is_loopback()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_provider_needs_https_and_a_group() {
        let table = |issuer: &str| Sso {
            issuer: issuer.into(),
            client_id: "c".into(),
            reader_groups: vec!["g".into()],
            ..Sso::default()
        };
        let issuers =
            ["https://sso.example/a", "http://127.0.0.1:9", "http://[::1]", "http://sso.example", "sso.example"];
        assert_eq!(issuers.map(|issuer| table(issuer).check().is_ok()), [true, true, true, false, false]);
        let nobody = Sso { reader_groups: Vec::new(), ..table(issuers[0]) };
        assert!(nobody.check().is_err_and(|why| why.contains("nobody could log in")));
    }

    #[test]
    fn what_an_unfilled_template_or_a_pasted_link_leaves_is_refused() {
        let good = Sso {
            issuer: "https://sso.example/a".into(),
            client_id: "c".into(),
            reader_groups: vec!["g".into()],
            ..Sso::default()
        };
        let pasted = Sso { issuer: "https://sso.example/a/.well-known/openid-configuration".into(), ..good.clone() };
        assert!(pasted.check().is_err_and(|why| why.ends_with("write https://sso.example/a")));
        assert!(Sso { operator_groups: vec![String::new()], ..good.clone() }.check().is_err());
        assert!(Sso { groups_claim: Some(String::new()), ..good.clone() }.check().is_err());
        let secret = tempfile::NamedTempFile::new().expect("a file");
        let no_secret = Sso { client_secret_file: Some(secret.path().into()), ..good };
        assert!(no_secret.check_files().is_err_and(|why| why.contains("is empty")));
    }
}
