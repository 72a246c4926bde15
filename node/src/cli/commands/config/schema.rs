//! `quorumfence config schema`
//!
//! No top-level key is required, because a file may be a drop-in. `config validate` checks rules that span keys.

use std::collections::BTreeMap;

use quorumfence_node_client::{Failure, output};
use quorumfence_node_server::config::{Agent, CERTIFICATE_LIFE_SECONDS_MIN, Controller, File, Sso};
use quorumfence_raft::SNAPSHOTS_KEPT_MIN;
use serde::Serialize;

/// Arguments of `config schema`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The kind of node.
    #[arg(value_enum)]
    node: Node,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Node {
    Controller,
    Agent,
}

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "camelCase")]
enum Schema {
    String,
    #[serde(rename = "string")]
    Word {
        r#enum: &'static [&'static str],
    },
    Boolean,
    Integer {
        minimum: u64,
    },
    Array {
        items: Box<Schema>,
    },
    Object {
        additional_properties: bool,
        properties: BTreeMap<&'static str, Schema>,
    },
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let keys = match args.node {
        Node::Controller => Controller::KEYS,
        Node::Agent => Agent::KEYS,
    };
    output::write(&(serde_json::to_string_pretty(&table(keys)).expect("its keys are texts") + "\n"))
}

fn table(keys: &[&'static str]) -> Schema {
    Schema::Object { additional_properties: false, properties: keys.iter().map(|key| (*key, value(key))).collect() }
}

fn value(key: &str) -> Schema {
    match key {
        "laboratory" | "masakari_keystone" | "shared_disks" | "check_all_instances" => Schema::Boolean,
        "log_kept" | "id" | "memory_mib" | "reserved_memory_mib" => Schema::Integer { minimum: 0 },
        "snapshot_after" | "instance_check_interval" | "instance_check_threshold" => Schema::Integer { minimum: 1 },
        "snapshots_kept" => Schema::Integer { minimum: SNAPSHOTS_KEPT_MIN as u64 },
        "certificate_life_seconds" => Schema::Integer { minimum: CERTIFICATE_LIFE_SECONDS_MIN },
        "raft_profile" => Schema::Word { r#enum: &["default", "fast"] },
        "openstack" => table(&["clouds", "cloud", "shared_disks"]),
        "console_sso" => table(Sso::KEYS),
        "controllers" => Schema::Array { items: Box::new(table(&["id", "address"])) },
        "fence_agents"
        | "services"
        | "storage_heartbeat_dirs"
        | "console_proxies"
        | "operator_groups"
        | "reader_groups"
        | "scopes" => Schema::Array { items: Box::new(Schema::String) },
        _ => Schema::String,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn sample(schema: &Schema) -> Value {
        match schema {
            Schema::String => json!("text"),
            Schema::Word { r#enum } => json!(r#enum.last()),
            Schema::Boolean => json!(true),
            Schema::Integer { minimum } => json!(minimum),
            Schema::Array { items } => json!([sample(items)]),
            Schema::Object { properties, .. } => properties.iter().map(|(key, value)| (*key, sample(value))).collect(),
        }
    }

    fn check<T: File + Serialize>() {
        let sample = sample(&table(T::KEYS));
        let read: T = serde_json::from_value(sample.clone()).expect("each key has the type that is read");
        assert_eq!(json!(read), sample);
    }

    #[test]
    fn the_schema_has_every_key_that_is_read_with_its_type() {
        check::<Controller>();
        check::<Agent>();
    }
}
