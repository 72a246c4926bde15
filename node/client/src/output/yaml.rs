//! YAML output: the JSON document in block style, with the same values for YAML 1.1 and 1.2 parsers.

use std::fmt::Write;

use serde::Serialize;
use yaml_rust2::{Yaml, YamlEmitter, YamlLoader};

/// Returns `value` as one YAML document, without a `---` marker.
pub fn to_string(value: &impl Serialize) -> String {
    // JSON is valid YAML. Loading its text keeps the order of keys, which `serde_json::Value` would sort.
    let json = to_json(value);
    let Some(document) = YamlLoader::load_from_str(&json).ok().and_then(|mut documents| documents.pop()) else {
        // The loader rejects duplicate keys, which `#[serde(flatten)]` can produce.
        return json + "\n";
    };
    let mut text = String::new();
    YamlEmitter::new(&mut text).dump(&portable(document)).expect("writing to a string cannot fail");
    format!("{}\n", text.strip_prefix("---\n").unwrap_or(&text))
}

/// Fixes the spelling of scalars on which parsers disagree. The emitter writes a [`Yaml::Real`] verbatim.
fn portable(node: Yaml) -> Yaml {
    match node {
        Yaml::Array(items) => Yaml::Array(items.into_iter().map(portable).collect()),
        Yaml::Hash(map) => Yaml::Hash(map.into_iter().map(|(key, value)| (portable(key), portable(value))).collect()),
        // The emitter quotes keywords such as `off`, but not `0o7`, `1_000`, dates or some control characters.
        Yaml::String(text) if !is_identifier(&text) => Yaml::Real(to_json(&text)),
        Yaml::Real(number) => Yaml::Real(portable_number(&number)),
        Yaml::Null => Yaml::Real("null".into()),
        Yaml::String(_) | Yaml::Integer(_) | Yaml::Boolean(_) | Yaml::Alias(_) | Yaml::BadValue => node,
    }
}

fn is_identifier(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte))
}

/// YAML 1.1 reads scientific notation as a number only with a decimal point and a signed exponent.
fn portable_number(number: &str) -> String {
    let Some((mantissa, exponent)) = number.split_once('e') else { return number.into() };
    let point = if mantissa.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with(['+', '-']) { "" } else { "+" };
    format!("{mantissa}{point}e{sign}{exponent}")
}

/// Returns JSON that also escapes the characters which YAML forbids, or which YAML 1.1 reads as line breaks.
fn to_json(value: &impl Serialize) -> String {
    let json = serde_json::to_string_pretty(value).expect("documents have text keys");
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match u32::from(character) {
            code @ (0x7f..=0x9f | 0x2028 | 0x2029 | 0xfeff | 0xfffe | 0xffff) => {
                write!(escaped, "\\u{code:04x}").expect("writing to a string cannot fail");
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Serialize;

    use super::to_string;

    #[derive(Serialize)]
    struct Sample {
        name: &'static str,
        words: Vec<&'static str>,
        none: Option<u8>,
        nested: Vec<Vec<Inner>>,
        empty: Vec<u8>,
        counts: BTreeMap<u8, Inner>,
    }

    #[derive(Serialize)]
    struct Inner {
        is_up: bool,
        rows: BTreeMap<&'static str, i64>,
    }

    #[test]
    fn fields_stand_in_blocks_and_words_that_mislead_in_quotes() {
        let inner = |rows: &[(&'static str, i64)]| Inner { is_up: true, rows: rows.iter().copied().collect() };
        let sample = Sample {
            name: "host-1",
            words: vec!["off", "a b", "say \"x\"\n", "", "2026-01-02", "quorumfence.dev/v1"],
            none: None,
            nested: vec![vec![inner(&[("a", -1), ("b", 2)]), inner(&[])], vec![]],
            empty: vec![],
            counts: BTreeMap::from([(7, inner(&[("c", 3)]))]),
        };
        let expected = r#"name: host-1
words:
  - "off"
  - "a b"
  - "say \"x\"\n"
  - ""
  - "2026-01-02"
  - quorumfence.dev/v1
none: null
nested:
  - - is_up: true
      rows:
        a: -1
        b: 2
    - is_up: true
      rows: {}
  - []
empty: []
counts:
  "7":
    is_up: true
    rows:
      c: 3
"#;
        assert_eq!(to_string(&sample), expected);
    }

    #[test]
    fn strings_that_resemble_other_types_are_quoted() {
        for text in "on Off y no null ~ 1e3 0o7 0b1 1_000 12:30 2026-01-02T03:04:05Z .inf << =".split(' ') {
            assert_eq!(to_string(&BTreeMap::from([(text, text)])), format!("\"{text}\": \"{text}\"\n"));
        }
    }

    #[test]
    fn control_characters_and_line_separators_are_escaped() {
        let text = "a\0\u{1b}\u{7f}\u{85}\u{2028}\u{ffff}";
        assert_eq!(to_string(&[text]), "- \"a\\u0000\\u001b\\u007f\\u0085\\u2028\\uffff\"\n");
    }

    #[test]
    fn numbers_keep_their_values() {
        let expected = "- 18446744073709551615\n- -9223372036854775808\n- 2.0\n- 1.0e+30\n- 1.5e-30\n";
        assert_eq!(to_string(&(u64::MAX, i64::MIN, 2.0, 1e30, 1.5e-30)), expected);
    }
}
