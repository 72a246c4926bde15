//! The format of a site file. Doc comments on its fields become the descriptions of the JSON Schema.

mod segment;
mod values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumfence_machine::{self as machine};
pub use quorumfence_node_client::duration::Time;
pub use quorumfence_node_client::operation::settings::SettingsValues as Settings;
use quorumfence_node_client::{Failure, output};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::segment::Segment;
pub use self::values::{
    CephCluster, Driver, FailureNames, HeartbeatPlace, List, MailboxDirectory, Method, Name, Platform, Protocol, Ratio,
    Scalar, SecretRef, TimeOrOff, VcpuRatio,
};
use crate::{FILE_BYTES_MAX, refused, yaml};

/// Defines a mapping whose keys are all optional, apart from its name.
macro_rules! mapping {
    ($(#[$meta:meta])* $type:ident $(($name:ident))? { $($(#[$field_meta:meta])* $field:ident: $value:ty,)* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $type {
            $(pub $name: Name,)?
            $($(#[$field_meta])* #[serde(default, skip_serializing_if = "Option::is_none")] pub $field: Option<$value>,)*
        }
    };
}

use mapping;

/// Defines a mapping with the fields of one of the state machine's types. A field that is missing here does not compile.
macro_rules! overlay {
    ($(#[$meta:meta])* $type:ident { $($(#[$field_meta:meta])* $field:ident: $value:ty,)* }) => {
        mapping! { $(#[$meta])* $type { $($(#[$field_meta])* $field: $value,)* } }

        impl $type {
            pub(crate) fn of(machine::$type { $($field),* }: machine::$type) -> Self {
                Self { $($field: Some($field),)* }
            }
        }
    };
}

mapping! {
    /// A Quorumfence site. Whatever it leaves out stays as it is.
    Site {
        /// The cluster's name. The file is refused for any other cluster.
        cluster: String,
        /// A YAML file of names and secrets, for references of the form {secret: NAME}. Relative to this file.
        secrets_file: PathBuf,
        settings: Settings,
        locations: Vec<Location>,
        segments: Vec<Segment>,
        defaults: Defaults,
        hosts: Vec<Host>,
        rules: Vec<Rule>,
        notifications: Vec<Target>,
    }
}

mapping! {
    /// A group of segments that inherit its values.
    Location(name) {
        ha: bool,
        failure_threshold: u32,
        evacuation: bool,
    }
}

overlay! {
    /// The recovery rules of a Nova segment, as 'quorumfence segment recovery --help' describes them.
    Rules {
        evacuate_all_instances: bool,
        metadata_key: String,
        ask_images_and_aggregates: bool,
        ignore_instances_in_error_state: bool,
        add_reserved_host_to_aggregate: bool,
        return_hosts: bool,
        disable_stopped_compute: bool,
        restart_instances: bool,
        process_all_instances: bool,
        restart_metadata_key: String,
        max_restart_attempts: u32,
        restore_states: bool,
        rebuild_local_disks: bool,
    }
}

mapping! {
    /// What hosts share.
    Defaults {
        /// The segment of hosts that name none.
        segment: Name,
        /// Fills in what an IPMI or Redfish device leaves out. A host without 'fencing' gets one such device.
        bmc: Device,
    }
}

mapping! {
    /// A hypervisor, by the name under which its agent joins.
    Host(name) {
        segment: Name,
        /// Addresses to ping. While one answers, the host is not fenced automatically.
        ping: List,
        /// Health endpoints, http://host:port/path or tcp://host:port. They count like ping.
        health: List,
        /// Whether it is kept free for the instances of a host that dies.
        reserved: bool,
        /// The name of its compute service in Nova, if that is neither its own nor its own with a domain.
        compute_name: String,
        /// All its labels, such as {rack: a}. Rules refer to them.
        labels: BTreeMap<String, Scalar>,
        fencing: Vec<Device>,
        /// Your word for levels that name no machine, in place of a drill.
        vouch: Vec<Vouch>,
    }
}

mapping! {
    /// A placement rule or a start order. What it leaves out has the default.
    Rule(name) {
        /// apart, together, hosts or order.
        kind: String,
        /// Names or UUIDs.
        guests: List,
        /// Whether a guest stays down rather than break the rule.
        hard: bool,
        /// For apart: the key of the label in which their hosts must differ.
        domain: String,
        /// For hosts: the label that their hosts need, as key=value.
        label: String,
        /// For order: the guests that they wait for.
        after: List,
        /// For order: whether those must answer through their guest agents.
        wait_for_agent: bool,
        delay: Time,
        /// Default: 5m.
        wait_timeout: Time,
    }
}

/// Your word that a level cuts all of its host's power, and no other machine's.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Vouch {
    /// All devices of the level, named as by 'host device list': pdu-a plug=3, for example.
    pub devices: List,
    /// How you know. It goes into the audit trail.
    pub reason: String,
}

mapping! {
    /// A fencing device.
    Device {
        /// Levels are tried in order, and all devices of one must be off. Default: the one after the previous device's.
        /// An outlet joins the host's other outlets instead.
        level: u32,
        /// Default: agent if 'agent' is given, otherwise ipmi.
        driver: Driver,
        /// A ClusterLabs fence agent, such as fence_apc_snmp.
        agent: String,
        /// HOST or HOST:PORT. A BMC without one is at the address that the host's agent reports.
        address: String,
        /// The network in which a reported address must lie, such as 192.0.2.0/24.
        network: String,
        user: Scalar,
        password: SecretRef,
        options: BTreeMap<String, Scalar>,
        /// Options whose value is a file's content, such as ca.
        option_files: BTreeMap<String, PathBuf>,
        /// Secret options, such as kg or community.
        secrets: BTreeMap<String, SecretRef>,
        /// Accepts the device although its UUID differs from the host's, or is a placeholder.
        bind_identity: bool,
        login_timeout: Time,
        answer_timeout: Time,
        off_timeout: Time,
    }
}

mapping! {
    /// A notification target.
    Target(name) {
        protocol: Protocol,
        /// Where messages go, unless that is a secret.
        url: String,
        /// The URL by reference. With {stored: true}, only the topics are compared.
        secret_url: SecretRef,
        /// A webhook's signing key, or the SMTP password.
        secret: SecretRef,
        user: Scalar,
        from: String,
        to: List,
        /// CA certificates (PEM) to trust beside the system's.
        ca_file: PathBuf,
        /// Default: all.
        topics: List,
        /// For a heartbeat: the time between two calls. Default: 1m.
        every: Time,
        /// The time between reminders of an incident that waits for a person. Default: 1h.
        repeat: TimeOrOff,
    }
}

impl Site {
    /// Reads a file, or standard input for `-`.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        Self::parse(&crate::read(path, FILE_BYTES_MAX)?).map_err(|why| refused(path.display(), vec![why]))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let site = yaml::parse::<Option<Self>>(text)?.filter(|site| *site != Self::default());
        site.ok_or_else(|| "it is empty; start from 'quorumfence site export' or 'quorumfence site import'".into())
    }

    /// Returns the file's text.
    pub fn to_yaml(&self) -> String {
        output::yaml::to_string(self)
    }

    /// Returns the JSON Schema of the format.
    pub fn schema() -> String {
        serde_json::to_string_pretty(&schemars::schema_for!(Self)).expect("a schema has text keys") + "\n"
    }
}

impl Device {
    pub(crate) fn driver(&self) -> Driver {
        self.driver.unwrap_or(if self.agent.is_some() { Driver::Agent } else { Driver::Ipmi })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "hosts:\n  - name: host1\n    ping: [192.0.2.11]\n    reserved: true\n    fencing:\n      \
                         - {address: bmc1, user: '0815', options: {plug: '03', lanplus: 'true'}, password: {env: BMC}}\n";

    #[test]
    fn a_file_as_people_type_it_is_the_clean_one() {
        let typed = "---\n# rack 1\n\nhosts:\n- name: Host1\n  ping: 192.0.2.11\n  reserved: yes\n  health:\n  fencing:\n  \
                     - <<: &shared {user: 0815, password: {env: BMC}}\n    address: bmc1\n    options: {plug: 03, lanplus: true}\n";
        let site = Site::parse(CLEAN).unwrap();
        assert_eq!(Site::parse(typed).as_ref(), Ok(&site));
        assert_eq!(Site::parse(&site.to_yaml()), Ok(site));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, line, cause) in [
            ("hosts:\n  - name: a\n    Ping: [b]\n", 3, "unknown field `Ping`"),
            ("hosts:\n  - name: a b\n", 2, "a b"),
            ("hosts: []\nhosts: []\n", 2, "duplicate"),
            ("segments:\n  - {name: a, minimum_healthy: 0.5}\n", 2, "not a whole number"),
            ("settings:\n  suspect_after: 4\n", 2, "not a duration"),
            ("segments:\n  - name: a\n    overcommit: 1,5\n", 3, "ratio"),
            ("hosts:\n  - name: a\n    fencing: [{driver: ilo}]\n", 3, "ipmi, redfish, agent"),
        ] {
            let why = Site::parse(text).unwrap_err();
            assert!(why.contains(&format!("line {line}")) && why.contains(cause), "{text}: {why}");
        }
        assert!(Site::parse("# nothing\n").unwrap_err().starts_with("it is empty"));
    }

    #[test]
    fn a_password_in_the_file_is_refused_and_not_repeated() {
        for password in ["hunter2", "2718281", "2718281.5", "[hunter2]", "{hunter2: x}", "!hunter2", "*hunter2"] {
            let why = Site::parse(&format!("defaults:\n  bmc:\n    password: {password}\n")).unwrap_err();
            assert!(why.contains("line 3") && !why.contains("hunter2") && !why.contains("2718281"), "{why}");
        }
    }

    #[test]
    fn aliases_cannot_expand_without_bound() {
        let hosts = "  - {name: b, ping: *many}\n".repeat(2000);
        let text = format!("hosts:\n  - {{name: a, ping: &many [{}]}}\n{hosts}", "x,".repeat(2000));
        assert!(Site::parse(&text).is_err());
    }
}
