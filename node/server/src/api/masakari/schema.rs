//! OpenAPI schemas of the value types that several resources share.

use std::borrow::Cow;
use std::collections::BTreeSet;

use quorumfence_machine::{NAME_BYTES_MAX, RecoveryMethod};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::body::Flag;

macro_rules! kinds {
    ($($kind:ident = $schema:tt,)+) => {$(
        pub(super) enum $kind {}

        impl JsonSchema for $kind {
            fn schema_name() -> Cow<'static, str> {
                stringify!($kind).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    )+};
}

kinds! {
    Uuid = { "type": "string", "format": "uuid" },
    Moment = {
        "description": "In UTC, which is not written.",
        "type": "string",
        "pattern": r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}$",
    },
    Name = {
        "type": "string",
        "maxLength": NAME_BYTES_MAX,
        "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]*$",
        "examples": ["compute01"],
    },
    SegmentName = {
        "description": "Printable, without a space at either end.",
        "type": "string",
        "minLength": 1,
        "maxLength": 255,
        "pattern": r"^[^\s\x00-\x1f\x7f-\x9f]([^\x00-\x1f\x7f-\x9f]*[^\s\x00-\x1f\x7f-\x9f])?$",
        "examples": ["Rack 7"],
    },
    GivenMoment = {
        "description": "Without an offset it is in UTC.",
        "type": "string",
        "anyOf": [{ "format": "date-time" }, { "pattern": r"^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?$" }],
    },
    Text = { "type": "string", "pattern": r"^[^\x00-\x09\x0b-\x1f\x7f-\x9f]*$" },
    Method = { "enum": RecoveryMethod::ALL.map(RecoveryMethod::name) },
}

impl JsonSchema for Flag {
    fn schema_name() -> Cow<'static, str> {
        "Flag".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "Words are taken as Masakari takes them.",
            "anyOf": [{ "type": "boolean" }, { "enum": flag_spellings() }],
        })
    }
}

/// Returns the spellings of true and false that clients send.
pub(super) fn flag_spellings() -> BTreeSet<String> {
    let spellings = |word: &str| [word.into(), word.to_uppercase(), word[..1].to_uppercase() + &word[1..]];
    Flag::YES.into_iter().chain(Flag::NO).flat_map(spellings).collect()
}
