//! Checks that a Redfish account may reset its System. Each answer is `None` where the service does not tell.

use std::time::Duration;

use serde_json::Value;

use super::client::links;
use super::{ROOT, Session};

/// BMCs have up to 16 accounts of their own.
const ACCOUNTS_MAX: usize = 32;

pub(super) const MAY_NOT_SWITCH: &str = "its account may read but not switch the power; give it the role Operator";

/// Judges the roles that a login returns.
pub(super) fn of_login(session: &Value) -> Option<bool> {
    let [role] = &session["Roles"].as_array()?[..] else { return None };
    of_role_name(role)
}

/// Looks the account up. It may read only its own entry, and one of a directory service has none.
pub(super) async fn look_up(session: &Session, user: &str, limit: Duration) -> Option<bool> {
    let root = session.get(ROOT, limit).await.ok()?;
    let service = session.follow(&root["AccountService"], limit).await?;
    let accounts = session.follow(&service["Accounts"], limit).await?;
    for path in links(&accounts["Members"]).into_iter().take(ACCOUNTS_MAX) {
        let account = session.get(&path, limit).await.unwrap_or_default();
        if account["UserName"] != user {
            continue;
        }
        // iLO grants single privileges, and only derives a role from them.
        let granted = ["Hpe", "Hp"]
            .iter()
            .find_map(|oem| account["Oem"][oem]["Privileges"]["VirtualPowerAndResetPriv"].as_bool());
        return match granted.or_else(|| of_role_name(&account["RoleId"])) {
            Some(known) => Some(known),
            None => of_role(&session.follow(&account["Links"]["Role"], limit).await?),
        };
    }
    None
}

fn of_role_name(name: &Value) -> Option<bool> {
    match name.as_str()? {
        "Administrator" | "Operator" => Some(true),
        "ReadOnly" | "ReadOnlyUser" | "NoAccess" => Some(false),
        _ => None,
    }
}

fn of_role(role: &Value) -> Option<bool> {
    if role["AssignedPrivileges"].as_array()?.contains(&"ConfigureComponents".into()) {
        return Some(true);
    }
    // One of the vendor's own privileges may allow it.
    role["OemPrivileges"].as_array().is_none_or(Vec::is_empty).then_some(false)
}
