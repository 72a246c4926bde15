//! The scalar values of a site file, each with its parser and its schema.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use quorumfence_machine::{self as machine, HostId, ParseError, RecoveryMethod};
use quorumfence_node_client::{duration, from_text, schema};
use schemars::JsonSchema;
use serde::de::{self, Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};
use serde_saphyr::Spanned;

/// The name of a host, segment, location or target, in lower case, with the line on which it stands.
#[derive(Debug, Clone, Default)]
pub struct Name {
    text: String,
    pub(crate) line: u64,
}

schema!(Name, { "type": "string", "pattern": "^[A-Za-z0-9][A-Za-z0-9._-]*$" });

impl Name {
    /// Takes a name that the cluster has.
    pub(crate) fn of(id: &impl fmt::Display) -> Self {
        Self { text: id.to_string(), line: 0 }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn id<T: FromStr<Err = ParseError>>(&self) -> T {
        self.text.parse().expect("all kinds of names have the same rules, and this one was checked")
    }
}

impl FromStr for Name {
    type Err = ParseError;
    fn from_str(text: &str) -> Result<Self, ParseError> {
        text.trim().to_ascii_lowercase().parse::<HostId>().map(|id| Self::of(&id))
    }
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Spanned { value, referenced, .. } = Spanned::<String>::deserialize(deserializer)?;
        Ok(Self { line: referenced.line(), ..value.parse().map_err(de::Error::custom)? })
    }
}

/// A value that is taken as text, even if it looks like a number.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Scalar(pub String);

schema!(Scalar, { "type": ["string", "number", "boolean"] });

/// Converts between a type of this file and the value in it, as the table of segment options needs.
macro_rules! wraps {
    ($name:ident($inner:ty)) => {
        impl From<$inner> for $name {
            fn from(inner: $inner) -> Self {
                Self(inner)
            }
        }

        impl From<$name> for $inner {
            fn from(outer: $name) -> Self {
                outer.0
            }
        }
    };
}

/// Declares a setting that is `off` or a text which the machine parses.
macro_rules! text_or_off {
    ($(#[$doc:meta])* $name:ident($inner:ty), $pattern:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name(pub $inner);

        schema!($name, { "type": "string", "pattern": $pattern });
        from_text!($name);
        wraps!($name($inner));

        impl FromStr for $name {
            type Err = String;
            fn from_str(text: &str) -> Result<Self, String> {
                let text = if is_off(text) { "off" } else { text };
                text.parse().map(Self)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(&self.0)
            }
        }
    };
}

text_or_off! {
    /// Where storage heartbeats go.
    HeartbeatPlace(machine::HeartbeatSetting), "^(off$|rados:.|/.)"
}

text_or_off! {
    /// The Ceph cluster in which hosts are blocklisted.
    CephCluster(machine::CephFencing), "^(off|(.+@)?[0-9a-fA-F-]{36})$"
}

text_or_off! {
    /// The directory of watchdogs' mailboxes.
    MailboxDirectory(machine::WatchdogFencing), "^(off$|/.)"
}

/// Partial failures: `off`, a list, or a text with commas between them.
#[derive(Debug, Clone, PartialEq)]
pub struct FailureNames(pub machine::PartialFailures);

schema!(FailureNames, {
    "type": ["array", "string"],
    "items": { "enum": ["uplink", "storage", "frozen"] },
    "pattern": "^(off|(uplink|storage|frozen)(, ?(uplink|storage|frozen))*)$"
});
wraps!(FailureNames(machine::PartialFailures));

impl Serialize for FailureNames {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for FailureNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Names;
        impl<'de> Visitor<'de> for Names {
            type Value = FailureNames;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("'off', or a list of uplink, storage and frozen")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<FailureNames, E> {
                let text = if is_off(text) { "off" } else { text };
                text.parse().map(FailureNames).map_err(E::custom)
            }
            // YAML takes a plain `off` for false.
            fn visit_bool<E: de::Error>(self, is_on: bool) -> Result<FailureNames, E> {
                self.visit_str(if is_on { "on" } else { "off" })
            }
            fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<FailureNames, A::Error> {
                let names = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(items))?;
                self.visit_str(&if names.is_empty() { "off".into() } else { names.join(",") })
            }
        }
        deserializer.deserialize_any(Names)
    }
}

/// A list of texts. A single one needs no brackets.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(transparent)]
pub struct List(pub Vec<String>);

schema!(List, { "type": ["array", "string"], "items": { "type": "string" } });
wraps!(List(Vec<String>));

impl From<BTreeSet<String>> for List {
    fn from(items: BTreeSet<String>) -> Self {
        Self(Vec::from_iter(items))
    }
}

impl<'de> Deserialize<'de> for List {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Items;
        impl<'de> Visitor<'de> for Items {
            type Value = List;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a text or a list of them")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<List, E> {
                // The flags split at commas, so people write that here too. It would pass for a single path.
                let is_path = |part: &str| part.trim_start().starts_with('/');
                if text.contains(',') && text.split(',').all(is_path) {
                    return Err(E::custom(format!("several paths need a list; write [{text}]")));
                }
                Ok(List(vec![text.into()]))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<List, A::Error> {
                Vec::deserialize(de::value::SeqAccessDeserializer::new(items)).map(List)
            }
        }
        deserializer.deserialize_any(Items)
    }
}

/// A ratio such as `1.5`, in percent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ratio(pub u32);

schema!(Ratio, { "type": "number", "minimum": 0.1, "maximum": 10 });
from_text!(Ratio);
wraps!(Ratio(u32));

impl FromStr for Ratio {
    type Err = &'static str;
    fn from_str(ratio: &str) -> Result<Self, &'static str> {
        let (whole, fraction) = ratio.split_once('.').unwrap_or((ratio, ""));
        let percent = format!("{whole}{fraction:0<2}").parse().ok().filter(|_| fraction.len() <= 2);
        percent.map(Self).ok_or("give a ratio with at most two decimals, such as 1.5")
    }
}

impl Serialize for Ratio {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(f64::from(self.0) / 100.0)
    }
}

/// A vCPU ratio in percent, or 0 for `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VcpuRatio(pub u32);

schema!(VcpuRatio, { "anyOf": [{ "type": "number", "minimum": 0.1, "maximum": 64 }, { "enum": ["off", false] }] });
from_text!(VcpuRatio);
wraps!(VcpuRatio(u32));

/// Tools that read YAML 1.1, such as Ansible, turn a bare `off` into `false`.
fn is_off(text: &str) -> bool {
    text.eq_ignore_ascii_case("off") || text.eq_ignore_ascii_case("false")
}

impl FromStr for VcpuRatio {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, &'static str> {
        if is_off(text) { Ok(Self(0)) } else { text.parse().map(|Ratio(percent)| Self(percent)) }
    }
}

impl Serialize for VcpuRatio {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 == 0 { serializer.serialize_str("off") } else { Ratio(self.0).serialize(serializer) }
    }
}

/// A time, or zero for `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeOrOff(pub machine::Millis);

schema!(TimeOrOff, { "anyOf": [{ "type": "string" }, { "const": false }] });
from_text!(TimeOrOff);
wraps!(TimeOrOff(machine::Millis));

impl FromStr for TimeOrOff {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if is_off(text) { Ok(Self(machine::Millis::ZERO)) } else { duration::millis_or_zero(text).map(Self) }
    }
}

impl Serialize for TimeOrOff {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.0 == 0 {
            serializer.serialize_str("off")
        } else {
            serializer.serialize_str(&duration::written(self.0.0))
        }
    }
}

/// Where a secret is. A site file never holds one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SecretRef {
    /// In a file of its own, relative to the site file.
    File(PathBuf),
    /// In an environment variable.
    Env(String),
    /// Under this name in the secrets file.
    Secret(String),
    /// The cluster has it already.
    Stored(bool),
}

impl<'de> Deserialize<'de> for SecretRef {
    /// The parser's message would quote a password that stands in place of the reference.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = std::collections::BTreeMap::<String, String>::deserialize(deserializer).unwrap_or_default();
        match Vec::from_iter(entries.iter().map(|(key, value)| (key.as_str(), value.as_str())))[..] {
            [("file", path)] => Ok(Self::File(path.into())),
            [("env", name)] => Ok(Self::Env(name.into())),
            [("secret", name)] => Ok(Self::Secret(name.into())),
            [("stored", "true")] => Ok(Self::Stored(true)),
            _ => Err(de::Error::custom(
                "a secret is given by reference: {file: PATH}, {env: VARIABLE}, {secret: NAME} or {stored: true}",
            )),
        }
    }
}

/// Defines an enum of words, in any letter case, optionally with its counterpart in the state machine.
macro_rules! words {
    ($(#[$meta:meta])* $type:ident { $($variant:ident = $word:literal),* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
        pub enum $type { $(#[serde(rename = $word)] $variant),* }

        from_text!($type);

        impl $type {
            /// Returns its word.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $word),* }
            }
        }

        impl FromStr for $type {
            type Err = String;
            fn from_str(text: &str) -> Result<Self, String> {
                let found = [$(Self::$variant),*].into_iter().find(|one| one.name().eq_ignore_ascii_case(text));
                found.ok_or_else(|| format!("{text:?} is not one of {}", [$($word),*].join(", ")))
            }
        }
    };
    ($(#[$meta:meta])* $type:ident is $other:ty { $($variant:ident = $word:literal),* }) => {
        words! { $(#[$meta])* $type { $($variant = $word),* } }

        impl From<$type> for $other {
            fn from(word: $type) -> Self {
                match word { $($type::$variant => Self::$variant),* }
            }
        }

        impl From<$other> for $type {
            fn from(other: $other) -> Self {
                type Other = $other;
                match other { $(Other::$variant => Self::$variant),* }
            }
        }
    };
}

words! {
    /// A fencing driver.
    Driver { Ipmi = "ipmi", Redfish = "redfish", Agent = "agent" }
}

words! {
    /// The platform that manages instances.
    Platform is machine::Platform { Libvirt = "libvirt", Nova = "nova", NovaSharedDisks = "nova-shared-disks" }
}

words! {
    /// A recovery method.
    Method is RecoveryMethod { Auto = "auto", ReservedHost = "reserved_host", AutoPriority = "auto_priority", RhPriority = "rh_priority" }
}

words! {
    /// How notifications are sent.
    Protocol { Webhook = "webhook", Slack = "slack", Mail = "mail", Heartbeat = "heartbeat", Teams = "teams", GoogleChat = "google-chat" }
}
