//! Node configuration: paths and addresses. Policy is in the replicated settings instead.
//!
//! Unknown keys are errors, because a misspelt setting would otherwise be ignored silently. [`layers`] reads the files.

mod address;
mod agent;
mod console;
mod controller;
mod error;
pub mod layers;
mod masakari;
pub mod openstack;
pub mod reload;
pub(crate) mod sso;

use std::path::Path;

use serde::de::DeserializeOwned;

pub use self::address::{check_address, check_peer_address, family_mismatch, is_unspecified, usual_listen};
pub use self::agent::{Agent, BMC_ADDRESS_FILE, BOOT_ID_FILE};
pub use self::controller::{CERTIFICATE_LIFE_SECONDS_MIN, Controller, Profile};
pub use self::error::{Error, Location};
pub use self::openstack::OpenStack;
pub use self::sso::Sso;

/// Size limit of one configuration file.
pub const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The schema of a configuration file.
pub trait File: DeserializeOwned {
    /// Its keys.
    const KEYS: &'static [&'static str];
}

fn load<T: File>(path: &Path) -> Result<T, Error> {
    Ok(layers::read(path)?.0)
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use serde::Serialize;

    use super::*;

    fn refusal<T: File + fmt::Debug>(text: &str) -> String {
        layers::parse::<T>(&[("c.toml".into(), text.into())]).expect_err("it is refused").to_string()
    }

    fn keys_of<T: Serialize>(config: &T) -> Vec<String> {
        let text = toml::to_string(config).expect("it has texts and lists");
        text.parse::<toml::Table>().expect("it was just written").keys().cloned().collect()
    }

    fn sorted(keys: &[&str]) -> Vec<String> {
        let mut keys: Vec<String> = keys.iter().map(|key| (*key).to_string()).collect();
        keys.sort();
        keys
    }

    #[test]
    fn the_known_keys_are_those_that_are_written() {
        let metrics_listen = Some("m:1".into());
        let controller = Controller {
            metrics_listen: metrics_listen.clone(),
            otlp_endpoint: Some("http://c:1".into()),
            masakari_listen: Some("m:2".into()),
            masakari_tokens: Some("/t".into()),
            masakari_certificate: Some("/c".into()),
            masakari_key: Some("/k".into()),
            masakari_client_ca: Some("/a".into()),
            masakari_keystone: true,
            console_listen: Some("c:1".into()),
            console_certificate: Some("/c".into()),
            console_key: Some("/k".into()),
            console_url: Some("https://c".into()),
            console_proxies: vec!["192.0.2.1".into()],
            kdump_listen: Some("k:1".into()),
            certificate_life_seconds: Some(60),
            fence_agents: vec!["fence_dummy".into()],
            laboratory_socket: Some("/s".into()),
            openstack: Some(OpenStack { clouds: "/c".into(), cloud: "north".into(), shared_disks: true }),
            console_sso: Some(Sso::default()),
            ..Controller::new("/d".into(), "l:1".into(), "a:1".into())
        };
        assert_eq!(keys_of(&controller), sorted(Controller::KEYS));
        let agent = Agent {
            metrics_listen,
            memory_mib: Some(1024),
            reserved_memory_mib: Some(1),
            instance_check_interval: Some(1),
            instance_check_threshold: Some(1),
            check_all_instances: true,
            services: vec!["a".into()],
            process_list: Some("/p".into()),
            bmc_address_file: Some("/b".into()),
            storage_heartbeat_dirs: vec!["/s".into()],
            ..Agent::new("/d".into(), "h1".parse().expect("a name"))
        };
        assert_eq!(keys_of(&agent), sorted(Agent::KEYS));
    }

    #[test]
    fn a_misspelt_key_is_refused_with_its_line_and_the_key_that_was_meant() {
        assert_eq!(
            refusal::<Controller>("data_dir = \"/d\"\nlisen = \"127.0.0.1:1\"\n"),
            "c.toml:2: unknown key 'lisen' (did you mean 'listen'?); the known keys are data_dir, listen, advertise, \
             metrics_listen, otlp_endpoint, masakari_listen, masakari_tokens, masakari_certificate, masakari_key, \
             masakari_client_ca, masakari_keystone, console_listen, console_certificate, console_key, console_url, \
             console_proxies, kdump_listen, raft_profile, snapshot_after, log_kept, snapshots_kept, certificate_life_seconds, fence_agents, laboratory, laboratory_socket, openstack, console_sso"
        );
        assert_eq!(
            refusal::<Agent>("fence_timeout = 3\n"),
            "c.toml:1: unknown key 'fence_timeout'; the known keys are data_dir, host, hypervisor, laboratory, \
             boot_id_file, system_uuid_file, bmc_address_file, memory_mib, reserved_memory_mib, metrics_listen, instance_check_interval, \
             instance_check_threshold, check_all_instances, services, process_list, storage_heartbeat_dirs, controllers"
        );
    }

    #[test]
    fn a_value_of_the_wrong_kind_is_refused_with_its_line() {
        let text = "data_dir = \"/d\"\nlisten = \"l:1\"\nadvertise = \"a:1\"\nlaboratory = 3\n";
        assert_eq!(
            refusal::<Controller>(text),
            "c.toml:4: invalid type: integer `3`, expected a boolean; correct it and try again"
        );
        assert_eq!(
            refusal::<Agent>("data_dir = \"/d\"\nhost = \"Host 1\"\n"),
            "c.toml:2: 'Host 1' holds 'H'; a name has lower-case letters, digits, '-', '_' and '.', and starts with a \
             letter or digit; correct it and try again"
        );
    }
}
