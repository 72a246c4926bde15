//! The documents of scripts as YAML: the same fields in the same order, in blocks.

use std::io::{self, Write};

use serde_json::ser::{CharEscape, CompactFormatter, Formatter};

/// Words that YAML's readers take for something else than a text.
const NO_TEXTS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "null", "y", "n"];

/// Writes what is serialized as JSON in YAML's blocks. Lines may end in a space.
#[derive(Debug, Default)]
pub(super) struct Yaml {
    depth: usize,
    /// Whether the innermost list or object has anything in it.
    is_filled: bool,
    /// Whether the line has only a dash yet: the first key of an object follows on the same one.
    after_dash: bool,
    /// Whether a text is under way, which is in `text` as far as it came.
    in_text: bool,
    text: Vec<u8>,
    has_escapes: bool,
}

impl Yaml {
    fn line<W: ?Sized + Write>(&self, writer: &mut W) -> io::Result<()> {
        write!(writer, "\n{:width$}", "", width = 2 * self.depth.saturating_sub(1))
    }

    fn begin(&mut self) {
        self.depth += 1;
        self.is_filled = false;
    }

    fn end<W: ?Sized + Write>(&mut self, writer: &mut W, empty: &str) -> io::Result<()> {
        self.depth -= 1;
        if self.is_filled { Ok(()) } else { writer.write_all(empty.as_bytes()) }
    }

    fn filled(&mut self) {
        (self.is_filled, self.after_dash) = (true, false);
    }

    /// A number may be a key too, and a key is a text.
    fn number<W: ?Sized + Write>(&mut self, writer: &mut W, value: impl ToString) -> io::Result<()> {
        let value = value.to_string();
        if self.in_text { self.text.write_all(value.as_bytes()) } else { writer.write_all(value.as_bytes()) }
    }
}

macro_rules! numbers {
    ($($method:ident($type:ty)),+) => {
        $(fn $method<W: ?Sized + Write>(&mut self, writer: &mut W, value: $type) -> io::Result<()> {
            self.number(writer, value)
        })+
    };
}

impl Formatter for Yaml {
    numbers!(write_i8(i8), write_i16(i16), write_i32(i32), write_i64(i64), write_i128(i128));
    numbers!(write_u8(u8), write_u16(u16), write_u32(u32), write_u64(u64), write_u128(u128));

    fn begin_string<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.text.clear();
        (self.in_text, self.has_escapes) = (true, false);
        Ok(())
    }

    fn write_string_fragment<W: ?Sized + Write>(&mut self, _: &mut W, fragment: &str) -> io::Result<()> {
        self.text.write_all(fragment.as_bytes())
    }

    fn write_char_escape<W: ?Sized + Write>(&mut self, _: &mut W, escape: CharEscape) -> io::Result<()> {
        self.has_escapes = true;
        CompactFormatter.write_char_escape(&mut self.text, escape)
    }

    fn end_string<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.in_text = false;
        let quote: &[u8] = if !self.has_escapes && is_plain(&self.text) { b"" } else { b"\"" };
        [quote, &self.text, quote].into_iter().try_for_each(|part| writer.write_all(part))
    }

    fn begin_array<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.begin();
        Ok(())
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, writer: &mut W, _: bool) -> io::Result<()> {
        self.line(writer)?;
        self.after_dash = true;
        writer.write_all(b"- ")
    }

    fn end_array_value<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.filled();
        Ok(())
    }

    fn end_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.end(writer, "[]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.begin();
        Ok(())
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, writer: &mut W, _: bool) -> io::Result<()> {
        if std::mem::take(&mut self.after_dash) { Ok(()) } else { self.line(writer) }
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        writer.write_all(b": ")
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.filled();
        Ok(())
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.end(writer, "{}")
    }
}

/// Returns whether every reader takes these letters for a text.
fn is_plain(text: &[u8]) -> bool {
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-./".contains(byte);
    let is_other = NO_TEXTS.iter().any(|word| word.as_bytes().eq_ignore_ascii_case(text));
    text.first().is_some_and(u8::is_ascii_alphabetic) && text.iter().all(is_letter) && !is_other
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Serialize;

    use crate::output::yaml;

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
  -
    - is_up: true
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
        assert_eq!(yaml(&sample), expected);
    }
}
