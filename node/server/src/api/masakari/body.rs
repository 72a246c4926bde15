//! JSON request and response bodies, and the value types of Masakari's schemas.

use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};

use super::fault::Fault;

/// Initial buffer size; most responses fit without reallocation.
const RESPONSE_CAPACITY: usize = 4096;

/// Masakari's limit on the characters in a name.
const NAME_LETTERS_MAX: usize = 255;

/// Answers with one value under its name, or with what serializes as an object by itself.
pub(super) struct Json<T>(pub(super) T);

impl<T: Serialize, const N: usize> IntoResponse for Json<[(&'static str, T); N]> {
    fn into_response(self) -> Response {
        let object = BTreeMap::from(self.0);
        let mut text = Vec::with_capacity(RESPONSE_CAPACITY);
        serde_json::to_writer(&mut text, &object).expect("its keys are words, and no value fails");
        ([(CONTENT_TYPE, "application/json")], text).into_response()
    }
}

/// Parses a request body. Unknown fields are refused, as in Masakari.
pub(super) fn read<T: DeserializeOwned>(body: Result<Bytes, BytesRejection>) -> Result<T, Fault> {
    let body = body.map_err(|error| {
        let status = error.status();
        let is_too_large = status == StatusCode::PAYLOAD_TOO_LARGE;
        let why = if is_too_large { "Request is too large.".into() } else { error.body_text() };
        Fault::new(status, why)
    })?;
    if body.is_empty() {
        return Err(Fault::bad("None is not of type 'object'"));
    }
    let mut text = serde_json::Deserializer::from_slice(&body);
    let read = serde_path_to_error::deserialize(&mut text).map_err(|error| {
        if !error.inner().is_data() {
            return Fault::bad("Malformed request body");
        }
        let path = error.path().to_string();
        // Line and column are of no use to a user who sees only fields.
        let why = error.inner().to_string();
        invalid(path.trim_matches('.'), why.rsplit_once(" at line ").map_or(&why, |(why, _)| why))
    })?;
    text.end().map_err(|_| Fault::bad("Malformed request body"))?;
    Ok(read)
}

/// Rewords serde's complaint about the field at `path` as Masakari's validator does, since scripts match on its phrases.
fn invalid(path: &str, why: &str) -> Fault {
    let mut fields = path.rsplit('.').filter(|field| !field.is_empty());
    let quoted: Vec<&str> = why.split('`').skip(1).step_by(2).collect();
    let why = match (why.split('`').next().unwrap_or_default(), quoted.as_slice()) {
        ("unknown field ", [name, ..]) => {
            fields.next();
            format!("Additional properties are not allowed ('{name}' was unexpected)")
        }
        ("missing field ", [name]) => format!("'{name}' is a required property"),
        ("unknown variant ", [name, known @ ..]) => {
            format!("Value: {name}. '{name}' is not one of ['{}']", known.join("', '"))
        }
        _ => match why.strip_prefix("invalid type: ").and_then(|rest| rest.rsplit_once(", expected ")) {
            Some((found, expected)) => {
                let found = if found == "null" { "None" } else { quoted.first().copied().unwrap_or(found) };
                format!(
                    "Value: {found}. {found} is not of type '{}'",
                    if expected == "a string" { "string" } else { "object" }
                )
            }
            None => why.into(),
        },
    };
    fields.next().map_or_else(|| Fault::bad(&why), |field| Fault::invalid(field, &why))
}

/// A boolean, which may be sent as a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Flag(pub(super) bool);

impl Flag {
    pub(super) const YES: [&str; 6] = ["true", "t", "1", "on", "yes", "y"];
    pub(super) const NO: [&str; 6] = ["false", "f", "0", "off", "no", "n"];

    pub(super) fn of(word: &str) -> Option<Self> {
        let is_among = |words: [&str; 6]| words.iter().any(|known| known.eq_ignore_ascii_case(word));
        (is_among(Self::YES) || is_among(Self::NO)).then(|| Self(is_among(Self::YES)))
    }
}

impl From<Flag> for bool {
    fn from(Flag(value): Flag) -> Self {
        value
    }
}

impl<'de> Deserialize<'de> for Flag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a boolean, or a word such as 'True' or 'no'")]
        enum RawFlag {
            Flag(bool),
            Word(String),
        }
        match RawFlag::deserialize(deserializer)? {
            RawFlag::Flag(flag) => Ok(Self(flag)),
            RawFlag::Word(word) => Self::of(&word).ok_or_else(|| {
                D::Error::custom(format!(
                    "Value: {word}. '{word}' is not one of [True, 'True', 'yes', False, 'False', 'no']"
                ))
            }),
        }
    }
}

/// Deserializes null as an empty string. With `default`, an absent field is `None`.
pub(super) fn nullable<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::<String>::deserialize(deserializer).map(|text| Some(text.unwrap_or_default()))
}

/// Refuses null. With `default`, an absent field is `None`.
pub(super) fn not_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    String::deserialize(deserializer).map(Some)
}

/// Refuses an update without fields.
pub(super) fn check_change<T: PartialEq + Default>(fields: &T) -> Result<(), Fault> {
    if *fields == T::default() { Err(Fault::bad("{} does not have enough properties")) } else { Ok(()) }
}

/// Returns a field that must be there.
pub(super) fn required<T>(value: Option<T>, field: &str) -> Result<T, Fault> {
    value.ok_or_else(|| Fault::bad(format!("'{field}' is a required property")))
}

/// Checks what Masakari calls a name: printable, and without spaces around it.
pub(super) fn check_name(text: &str, field: &str) -> Result<(), Fault> {
    let letters = text.chars().count();
    if (1..=NAME_LETTERS_MAX).contains(&letters) && !text.contains(char::is_control) && text.trim() == text {
        return Ok(());
    }
    Err(match letters {
        0 => Fault::invalid(field, "Value: . '' is too short"),
        1..=NAME_LETTERS_MAX => Fault::bad(format!(
            "An invalid '{field}' value was provided. The name must be: printable characters. Can not start or end with whitespace."
        )),
        _ => Fault::invalid(field, format!("Value: {text}. '{text}' is too long")),
    })
}

/// Checks a text of several lines.
pub(super) fn check_text(text: &str, field: &str) -> Result<(), Fault> {
    if text.contains(|letter: char| letter.is_control() && letter != '\n') {
        return Err(Fault::invalid(field, "It has printable characters and ends of lines only."));
    }
    Ok(())
}
