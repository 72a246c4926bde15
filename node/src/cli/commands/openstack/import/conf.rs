//! Parser for `masakari.conf`: the recovery rules, the login, and the options that have no counterpart.

use std::collections::BTreeMap;

use configparser::ini::Ini;
use quorumfence_drivers::hypervisor::nova::clouds::{self, Cloud};
use quorumfence_machine::{Rules, Version};
use serde::Serialize;

/// The options of the login to Nova, with their names in `clouds.yaml`.
const LOGIN: [(&str, &str); 9] = [
    ("os_privileged_user_auth_url", "auth_url"),
    ("os_privileged_user_name", "username"),
    ("os_privileged_user_password", "password"),
    ("os_privileged_user_tenant", "project_name"),
    ("os_user_domain_name", "user_domain_name"),
    ("os_project_domain_name", "project_domain_name"),
    ("os_region_name", "region_name"),
    ("nova_ca_certificates_file", "cacert"),
    ("nova_api_insecure", "insecure"),
];

const AUTH_SECTION: &str = "keystone_authtoken";

pub(super) struct Conf {
    pub(super) rules: Rules,
    pub(super) login: Result<Cloud, clouds::Error>,
    pub(super) unmapped: Vec<Unmapped>,
}

/// An option that is not carried over. Its value is left out, since it may be a secret.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Unmapped {
    pub(super) option: String,
    pub(super) why: &'static str,
}

/// The options that have not been used yet, by section and name.
struct Options(BTreeMap<(String, String), String>);

impl Conf {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut ini = Ini::new();
        // A password may hold '#' or ';'.
        ini.set_inline_comment_symbols(Some(&[]));
        ini.set_multiline(true);
        let sections = ini
            .read(text.replace("\r\n", "\n").replace('\r', "\n"))
            .map_err(|error| format!("it is no INI file ({error})"))?;
        let all = sections.into_iter().flat_map(|(section, options)| {
            options.into_iter().filter_map(move |(name, value)| Some(((section.clone(), name), unquoted(&value?))))
        });
        let mut options = Options(all.collect());
        if options.0.is_empty() {
            return Err("it sets no option".into());
        }
        let (rules, login) = (options.rules()?, options.login());
        let unmapped = options.0.into_keys().map(|(section, name)| {
            let why = why_unmapped(&section, &name);
            let section = if section == "default" { "DEFAULT" } else { &section };
            Unmapped { option: format!("[{}] {}", section.escape_debug(), name.escape_debug()), why }
        });
        Ok(Self { rules, login, unmapped: unmapped.collect() })
    }
}

impl Options {
    fn take(&mut self, section: &str, name: &str) -> Option<String> {
        self.0.remove(&(section.into(), name.into())).filter(|value| !value.is_empty())
    }

    fn flag(&mut self, section: &str, name: &str) -> Result<Option<bool>, String> {
        let read = |value: String| match value.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            _ => Err(format!("{name} is {value:?}, and must be true or false")),
        };
        self.take(section, name).map(read).transpose()
    }

    fn rules(&mut self) -> Result<Rules, String> {
        let (usual, key) = (Rules::of_masakari(Version::NEWEST), "ha_enabled_instance_metadata_key");
        let mut ignores_errors = self.flag("host_failure", "ignore_instances_in_error_state")?;
        for section in ["default", "instance_failure", "host_failure"] {
            ignores_errors =
                self.flag(section, "recover_ignoring_error_instances")?.map(|recovers| !recovers).or(ignores_errors);
        }
        Ok(Rules {
            evacuate_all_instances: self.flag("host_failure", "evacuate_all_instances")?.unwrap_or(true),
            metadata_key: self.take("host_failure", key).unwrap_or_else(|| usual.metadata_key.clone()),
            ignore_instances_in_error_state: ignores_errors.unwrap_or(false),
            add_reserved_host_to_aggregate: self
                .flag("host_failure", "add_reserved_host_to_aggregate")?
                .unwrap_or(false),
            process_all_instances: self.flag("instance_failure", "process_all_instances")?.unwrap_or(false),
            restart_metadata_key: self
                .take("instance_failure", key)
                .unwrap_or_else(|| usual.restart_metadata_key.clone()),
            ..usual
        })
    }

    /// Prefers the engine's login to Nova, since that is an administrator's.
    fn login(&mut self) -> Result<Cloud, clouds::Error> {
        let mut given: Vec<(String, String)> =
            LOGIN.iter().filter_map(|(name, key)| Some(((*key).into(), self.take("default", name)?))).collect();
        let interface = self.take("default", "nova_catalog_admin_info");
        given.extend(interface.and_then(|info| Some(("interface".into(), info.rsplit(':').next()?.into()))));
        Cloud::of_options("masakari.conf", given).or_else(|_| {
            let of_section = self.0.iter().filter(|((section, _), _)| section == AUTH_SECTION);
            Cloud::of_options(
                "masakari.conf",
                of_section.map(|((_, name), value)| (name.replace("cafile", "cacert"), value.clone())),
            )
        })
    }
}

/// Removes the quotes and the escaping of `$` that oslo.config allows.
fn unquoted(value: &str) -> String {
    let inner = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    inner.unwrap_or(value).replace("$$", "$")
}

fn why_unmapped(section: &str, name: &str) -> &'static str {
    match (section, name) {
        (_, "instance_check_interval") => {
            "set the segment's --guest-check-interval, and check_all_instances in each agent's configuration"
        }
        (_, "service_disable_reason") => "the reason in Nova names the fence instead",
        (_, "host_failure_recovery_threads") => "the number of concurrent evacuations is fixed",
        (_, name) if name.starts_with("wait_period_") => "recovery waits for proof, and not for a time",
        (_, name) if name.starts_with("masakari_api_listen") => "set masakari_listen in controller.toml",
        (AUTH_SECTION, _) | (_, "auth_strategy") => "set masakari_keystone and [openstack] in controller.toml",
        ("taskflow_driver_recovery_flows", _) => "custom recovery tasks are not run",
        ("database" | "taskflow" | "coordination" | "oslo_messaging_rabbit", _) | (_, "transport_url") => {
            "not needed, since there is no database and no message bus"
        }
        _ => "there is no counterpart",
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::hypervisor::nova::clouds::Login;

    use super::*;

    const CONF: &str = "[DEFAULT]\n# a comment\nos_privileged_user_auth_url = http://keystone:5000/v3\nos_privileged_user_name = nova\n\
                        os_privileged_user_password = \"a#b;$$c\"\nos_privileged_user_tenant = service\ninstance_check_interval = 30\n\
                        [database]\nconnection = mysql://u:secret@db/masakari\n[host_failure]\nevacuate_all_instances = False\n\
                        ha_enabled_instance_metadata_key = Keep\nignore_instances_in_error_state = true\n";

    #[test]
    fn rules_and_login_are_read_and_every_other_option_is_listed() {
        for text in [CONF.into(), CONF.replace('\n', "\r\n"), CONF.replace('\n', "\r")] {
            let conf = Conf::parse(&text).unwrap();
            let usual = Rules::of_masakari(Version::NEWEST);
            assert_eq!(
                conf.rules,
                Rules {
                    evacuate_all_instances: false,
                    metadata_key: "Keep".into(),
                    ignore_instances_in_error_state: true,
                    ..usual
                }
            );
            let Login::Password { password, .. } = conf.login.unwrap().login else { panic!("no password") };
            assert_eq!(password.expose(), b"a#b;$c");
            let listed = Vec::from_iter(conf.unmapped.iter().map(|row| row.option.as_str()));
            assert_eq!(listed, ["[database] connection", "[DEFAULT] instance_check_interval"]);
        }
    }

    #[test]
    fn a_vendors_option_recovers_servers_in_error() {
        let conf = Conf::parse(&format!("{CONF}recover_ignoring_error_instances = true\n")).unwrap();
        assert!(!conf.rules.ignore_instances_in_error_state);
    }

    #[test]
    fn a_mistake_is_named() {
        let refusal = |text: &str| Conf::parse(text).err().unwrap();
        assert_eq!(
            refusal(&CONF.replace("False", "flase")),
            "evacuate_all_instances is \"flase\", and must be true or false"
        );
        assert_eq!(refusal(""), "it sets no option");
    }
}
