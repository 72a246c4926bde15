//! The name and the role that a provider's verified claims give a person.

use std::collections::BTreeSet;

use quorumfence_node_client::operation::access::SSO_PREFIX;
use quorumfence_node_pki::identity::Peer;
use serde_json::Value;

use crate::config::Sso;
use crate::service::logins::Grant;

/// The name goes into each log entry of its user.
const NAME_BYTES_MAX: usize = 255;

/// A person who has a role.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Person {
    pub(crate) peer: Peer,
    /// The provider's own id, which outlasts a change of the name.
    pub(crate) subject: String,
    /// What gives the role.
    pub(crate) grant: Grant,
}

const OPERATOR: &str = "operator";
const READER: &str = "reader";

fn grant(config: &Sso, role: &str, group: &str) -> Grant {
    Grant::of(&[&config.issuer, role, group])
}

/// Returns a grant for each group that has a role.
pub(crate) fn grants(config: &Sso) -> BTreeSet<Grant> {
    let operators = config.operator_groups.iter().map(|group| grant(config, OPERATOR, group));
    operators.chain(config.reader_groups.iter().map(|group| grant(config, READER, group))).collect()
}

fn groups_claim(config: &Sso) -> &str {
    config.groups_claim.as_deref().unwrap_or("groups")
}

/// A claim's own name may have dots, as one that is a URL does.
fn groups<'a>(claims: &'a Value, config: &Sso) -> Option<Vec<&'a str>> {
    let name = groups_claim(config);
    let claim = claims.get(name).or_else(|| name.split('.').try_fold(claims, |object, key| object.get(key)))?;
    // Zitadel sends roles as the keys of an object.
    if let Some(roles) = claim.as_object() {
        let held = roles.iter().filter(|(_, value)| !matches!(value, Value::Null | Value::Bool(false)));
        return Some(held.map(|(role, _)| role.as_str()).collect());
    }
    let items = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    Some(items.iter().filter_map(Value::as_str).collect())
}

fn readable_name(claims: &Value) -> Option<&str> {
    // Anybody can claim an address that the provider has not verified.
    let email = claims["email"].as_str().filter(|_| claims["email_verified"] != false);
    claims["preferred_username"].as_str().filter(|name| !name.is_empty()).or(email)
}

/// Returns whether the claims have all that is needed.
pub(super) fn is_complete(claims: &Value, config: &Sso) -> bool {
    groups(claims, config).is_some() && readable_name(claims).is_some()
}

impl Person {
    pub(super) fn of(claims: &Value, config: &Sso) -> Result<Self, String> {
        let subject = claims["sub"].as_str().unwrap_or_default();
        let name = readable_name(claims).unwrap_or(subject);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(format!(
                "the provider's name for you is empty, has a control character, or has over {NAME_BYTES_MAX} bytes"
            ));
        }
        let Some(groups) = groups(claims, config) else {
            if claims["_claim_names"].get(groups_claim(config)).is_some() || claims["hasgroups"] == true {
                return Err(format!(
                    "the provider withheld the groups of {name} because they are too many; have it send only those of this application, or use its roles"
                ));
            }
            return Err(format!(
                "the provider sent no claim '{}' for {name}, so no role applies",
                groups_claim(config)
            ));
        };
        let is_member = |group: &&String| groups.contains(&group.as_str());
        let (peer, grant) = if let Some(group) = config.operator_groups.iter().find(is_member) {
            (Peer::Operator(format!("{SSO_PREFIX}{name}")), grant(config, OPERATOR, group))
        } else if let Some(group) = config.reader_groups.iter().find(is_member) {
            (Peer::Reader(format!("{SSO_PREFIX}{name}")), grant(config, READER, group))
        } else {
            tracing::warn!(
                name,
                ?groups,
                "none of the groups that the provider sent is in operator_groups or reader_groups"
            );
            return Err(format!("{name} is in no group that has a role here"));
        };
        Ok(Self { peer, subject: subject.into(), grant })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_give_the_highest_role_and_nothing_else_gives_any() {
        let config = Sso { operator_groups: vec!["ops".into()], reader_groups: vec!["all".into()], ..Sso::default() };
        for (claim, claims, member) in [
            (
                None,
                json!({"sub": "1", "preferred_username": "ada", "groups": ["all", "ops"]}),
                Some("sso:ada.operator"),
            ),
            (None, json!({"sub": "1", "email": "a@b.example", "groups": "all"}), Some("sso:a@b.example.reader")),
            (
                None,
                json!({"sub": "1", "email": "a@b", "email_verified": false, "groups": ["all"]}),
                Some("sso:1.reader"),
            ),
            (Some("realm.roles"), json!({"sub": "1", "realm": {"roles": ["ops"]}}), Some("sso:1.operator")),
            (Some("https://a.example/g"), json!({"sub": "1", "https://a.example/g": ["ops"]}), Some("sso:1.operator")),
            (None, json!({"sub": "1", "groups": ["OPS", "ops2"]}), None),
            (None, json!({"sub": "ops", "roles": ["ops"]}), None),
            (None, json!({"sub": "1", "preferred_username": "a\nb", "groups": ["ops"]}), None),
        ] {
            let config = Sso { groups_claim: claim.map(String::from), ..config.clone() };
            let found = Person::of(&claims, &config).ok().map(|person| person.peer.to_string());
            assert_eq!(found.as_deref(), member, "{claims}");
        }
    }

    #[test]
    fn a_persons_grant_goes_with_the_role_of_their_group_and_with_the_provider() {
        let config = Sso { operator_groups: vec!["ops".into()], reader_groups: vec!["all".into()], ..Sso::default() };
        let person = Person::of(&json!({"sub": "1", "groups": ["all", "ops"]}), &config).unwrap();
        let changed = [
            Sso { reader_groups: Vec::new(), ..config.clone() },
            Sso { operator_groups: Vec::new(), reader_groups: vec!["all".into(), "ops".into()], ..config.clone() },
            Sso { issuer: "https://other.example".into(), ..config.clone() },
        ];
        assert_eq!(changed.map(|config| grants(&config).contains(&person.grant)), [true, false, false]);
    }
}
