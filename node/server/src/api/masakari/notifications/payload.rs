//! Payload validation for each notification type.

use std::collections::BTreeMap;

use quorumfence_machine::{InstanceId, NoticeKind};
use schemars::JsonSchema;
use serde::Deserialize;

use super::super::fault::Fault;

/// Bytes of a value.
const VALUE_BYTES_MAX: usize = 255;

/// What a monitor watches: Masakari's type of a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
pub(super) enum Subject {
    #[serde(rename = "COMPUTE_HOST")]
    Host,
    #[serde(rename = "PROCESS", alias = "COMPUTE_PROCESS")]
    Process,
    #[serde(rename = "VM", alias = "COMPUTE_INSTANCE")]
    Instance,
}

/// Returns Masakari's name of a type for the one that a vendor's distribution uses.
pub(super) fn usual_name(kind: &str) -> &str {
    match kind {
        "COMPUTE_INSTANCE" => "VM",
        "COMPUTE_PROCESS" => "PROCESS",
        other => other,
    }
}

/// The allowed values of a field.
enum Value {
    OneOf(&'static [&'static str]),
    Uuid,
    Anything,
}

/// A field's name, whether it is required, and its allowed values.
type Field = (&'static str, bool, Value);

const EVENTS: Value = Value::OneOf(&["STARTED", STOPPED]);
const STOPPED: &str = "STOPPED";

const OF_HOST: &[Field] = &[
    ("event", true, EVENTS),
    ("host_status", false, Value::OneOf(&["NORMAL", "UNKNOWN"])),
    ("cluster_status", false, Value::OneOf(&["ONLINE", "OFFLINE"])),
];
const OF_PROCESS: &[Field] = &[("event", true, EVENTS), ("process_name", true, Value::Anything)];
const OF_INSTANCE: &[Field] = &[
    ("event", true, Value::Anything),
    ("instance_uuid", true, Value::Uuid),
    ("vir_domain_event", true, Value::Anything),
];

impl Subject {
    /// Validates a payload and returns the kind of event that it reports.
    pub(super) fn notice(self, payload: &BTreeMap<String, String>) -> Result<NoticeKind, Fault> {
        let fields = match self {
            Self::Host => OF_HOST,
            Self::Process => OF_PROCESS,
            Self::Instance => OF_INSTANCE,
        };
        for (name, value) in payload {
            let Some((_, _, allowed)) = fields.iter().find(|(known, _, _)| known == name) else {
                let why = format!("Additional properties are not allowed ('{name}' was unexpected)");
                return Err(Fault::invalid("payload", why));
            };
            check(value, allowed).map_err(|why| Fault::invalid(name, why))?;
        }
        if let Some((name, _, _)) = fields.iter().find(|(name, must_be, _)| *must_be && !payload.contains_key(*name)) {
            return Err(Fault::invalid("payload", format!("'{name}' is a required property")));
        }
        let has_stopped = payload.get("event").is_some_and(|event| event == STOPPED);
        Ok(match self {
            Self::Host if has_stopped => NoticeKind::HostStopped,
            Self::Host => NoticeKind::HostStarted,
            Self::Process => NoticeKind::Process,
            Self::Instance => NoticeKind::Instance,
        })
    }
}

fn check(value: &str, allowed: &Value) -> Result<(), String> {
    let is_allowed = match allowed {
        Value::OneOf(values) => {
            return if values.contains(&value) {
                Ok(())
            } else {
                Err(format!("Value: {value}. '{value}' is not one of ['{}']", values.join("', '")))
            };
        }
        Value::Uuid => value.parse::<InstanceId>().is_ok(),
        Value::Anything => (1..=VALUE_BYTES_MAX).contains(&value.len()),
    };
    let why = match allowed {
        Value::Uuid => "is not a 'uuid'",
        Value::OneOf(_) | Value::Anything if value.is_empty() => "is too short",
        Value::OneOf(_) | Value::Anything => "is too long",
    };
    if is_allowed { Ok(()) } else { Err(format!("Value: {value}. '{value}' {why}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(subject: Subject, payload: &[(&str, &str)]) -> Result<NoticeKind, Fault> {
        let text = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        subject.notice(&payload.iter().map(text).collect())
    }

    #[test]
    fn what_masakaris_monitors_send_is_understood() {
        let host = |event| [("event", event), ("cluster_status", "OFFLINE"), ("host_status", "UNKNOWN")];
        let instance = [
            ("event", "LIFECYCLE"),
            ("instance_uuid", "11111111-1111-4111-8111-111111111111"),
            ("vir_domain_event", "STOPPED_FAILED"),
        ];
        assert_eq!(notice(Subject::Host, &host("STOPPED")), Ok(NoticeKind::HostStopped));
        assert_eq!(notice(Subject::Host, &host("STARTED")), Ok(NoticeKind::HostStarted));
        let process = [("event", "STOPPED"), ("process_name", "sshd")];
        assert_eq!(notice(Subject::Process, &process), Ok(NoticeKind::Process));
        assert_eq!(notice(Subject::Instance, &instance), Ok(NoticeKind::Instance));
    }

    #[test]
    fn what_does_not_fit_its_type_is_refused_by_its_field() {
        type Payload = &'static [(&'static str, &'static str)];
        let table: [(Subject, Payload, &str, &str); 6] = [
            (
                Subject::Host,
                &[("event", "stopped")],
                "event",
                "Value: stopped. 'stopped' is not one of ['STARTED', 'STOPPED']",
            ),
            (Subject::Host, &[], "payload", "'event' is a required property"),
            (
                Subject::Host,
                &[("event", "STOPPED"), ("colour", "red")],
                "payload",
                "Additional properties are not allowed ('colour' was unexpected)",
            ),
            (Subject::Process, &[("event", "STOPPED")], "payload", "'process_name' is a required property"),
            (
                Subject::Process,
                &[("event", "STOPPED"), ("process_name", "")],
                "process_name",
                "Value: . '' is too short",
            ),
            (Subject::Instance, &[("instance_uuid", "vm1")], "instance_uuid", "Value: vm1. 'vm1' is not a 'uuid'"),
        ];
        for (subject, payload, field, why) in table {
            assert_eq!(notice(subject, payload), Err(Fault::invalid(field, why)));
        }
    }
}
