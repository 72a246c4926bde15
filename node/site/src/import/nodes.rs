//! Reader of a list of bare-metal nodes in JSON or YAML, as Ironic, Bifrost and TripleO have them.

use serde_json::Value;

use crate::yaml;

/// Parts of the keys whose values must keep their spelling.
const TEXT_KEYS: [&str; 5] = ["passw", "user", "name", "_key", "system_id"];

/// Reads a document. YAML may also begin with a bracket, but then JSON's message is the likelier help.
pub(super) fn document(text: &str) -> Result<Value, String> {
    if text.trim_start().starts_with(['{', '[']) {
        return serde_json::from_str(text).map_err(|error| format!("it is not valid JSON: {error}"));
    }
    let document: Value = yaml::parse_secret(text, "JSON or YAML")?;
    match unquoted_key(&document) {
        None if document.is_null() => Err("it is empty".into()),
        Some(key) => Err(format!("a value of {key} reads as a number or as true or false; put quotes around it")),
        None => Ok(document),
    }
}

/// Returns a key whose value has lost its spelling: YAML reads the password `0815` as a number.
fn unquoted_key(value: &Value) -> Option<&str> {
    match value {
        Value::Array(items) => items.iter().find_map(unquoted_key),
        Value::Object(entries) => entries.iter().find_map(|(key, value)| {
            let is_lost = (value.is_number() || value.is_boolean()) && TEXT_KEYS.iter().any(|part| key.contains(part));
            if is_lost { Some(key.as_str()) } else { unquoted_key(value) }
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

/// Returns the records of a list, of its key `nodes`, or the single one that it is.
pub(super) fn records(mut document: Value) -> Vec<Value> {
    let nodes = document.get_mut("nodes").map(Value::take).unwrap_or(document);
    if let Value::Array(nodes) = nodes { nodes } else { vec![nodes] }
}
