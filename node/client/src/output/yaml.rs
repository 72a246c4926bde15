//! YAML output: the JSON document in block style, with the same values for YAML 1.1 and 1.2 parsers.

use std::fmt::Write;

use serde::Serialize;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};

/// Words that some parsers read as something else than text, in lower case.
const KEYWORDS: [&str; 12] = ["true", "false", "null", "y", "n", "yes", "no", "on", "off", "nan", "inf", "infinity"];

/// A value as it is written.
enum Block {
    /// It follows its key on the same line.
    Inline(String),
    Lines(String),
}

/// Returns `value` as one YAML document, without a `---` marker.
pub fn to_string(value: &impl Serialize) -> String {
    // JSON is valid YAML. Parsing its text keeps the order of keys, which `serde_json::Value` would sort.
    let json = to_json(value);
    let events: Result<Vec<_>, _> = Parser::new_from_str(&json).map(|parsed| parsed.map(|(event, _)| event)).collect();
    match events.ok().and_then(|events| block(&mut events.iter().skip_while(|event| !event.is_node()))) {
        Some(Block::Inline(text) | Block::Lines(text)) => text + "\n",
        None => json + "\n",
    }
}

/// Writes the next value; `None` at the end of a list or a mapping.
fn block<'a>(events: &mut impl Iterator<Item = &'a Event<'a>>) -> Option<Block> {
    let first = events.next().filter(|event| event.is_node())?;
    if let Some((text, style)) = first.scalar() {
        return Some(Block::Inline(if matches!(style, ScalarStyle::Plain { .. }) {
            portable_number(text)
        } else {
            portable_text(text)
        }));
    }
    let is_list = matches!(first, Event::SequenceStart { .. });
    let mut entries = Vec::new();
    while let Some(Block::Inline(item) | Block::Lines(item)) = block(events) {
        let entry = match if is_list { None } else { block(events) } {
            None => format!("- {item}"),
            Some(Block::Inline(value)) => format!("{item}: {value}"),
            Some(Block::Lines(value)) => format!("{item}:\n{value}"),
        };
        entries.push(entry.replace('\n', "\n  "));
    }
    let empty = if is_list { "[]" } else { "{}" };
    Some(if entries.is_empty() { Block::Inline(empty.into()) } else { Block::Lines(entries.join("\n")) })
}

/// Quotes all text on which parsers might disagree.
fn portable_text(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte))
        && !KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain { text.into() } else { to_json(&text) }
}

/// YAML 1.1 reads scientific notation as a number only with a decimal point and a signed exponent.
fn portable_number(number: &str) -> String {
    let Some((mantissa, exponent)) = number.split_once('e').filter(|_| number.parse::<f64>().is_ok()) else {
        return number.into();
    };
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
