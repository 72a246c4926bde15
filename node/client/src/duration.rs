//! Duration parsing and formatting, such as `30s` or `5m`.

use std::str::FromStr;
use std::time::Duration;

use quorumfence_machine::Millis;
use serde::Serialize;

use crate::{from_text, schema};

/// Longest accepted duration.
const DAYS_MAX: u64 = 3650;

/// Units, shortest name last, so that "ms" is not read as minutes.
const UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// Returns the duration that a text such as `500ms`, `30s`, `5m`, `1h` or `2d` means.
pub fn parse(text: &str) -> Result<Duration, String> {
    let help =
        || format!("'{text}' is not a duration; write a whole number and a unit, such as 500ms, 30s, 5m, 1h or 2d");
    let digits = text.trim_end_matches(|character: char| character.is_ascii_lowercase());
    let unit = &text[digits.len()..];
    let millis_per_unit = UNITS.iter().find(|(name, _)| *name == unit).map(|(_, millis)| *millis).ok_or_else(help)?;
    let count: u64 = digits.parse().map_err(|_| help())?;
    let millis = count.checked_mul(millis_per_unit).ok_or_else(help)?;
    if millis == 0 || millis > DAYS_MAX * 86_400_000 {
        return Err(format!("'{text}' is out of range; a duration is from 1ms to {DAYS_MAX}d"));
    }
    Ok(Duration::from_millis(millis))
}

/// As [`parse`], in the state machine's unit.
pub fn millis(text: &str) -> Result<Millis, String> {
    parse(text).map(|time| Millis(u64::try_from(time.as_millis()).expect("durations are limited to ten years")))
}

/// As [`millis`], and also takes zero, with or without a unit.
pub fn millis_or_zero(text: &str) -> Result<Millis, String> {
    if text.trim().trim_end_matches(['m', 's', 'h', 'd']) == "0" { Ok(Millis::ZERO) } else { millis(text) }
}

/// Returns a number of milliseconds as [`parse`] takes it, in the largest unit that leaves nothing over.
pub fn written(millis: u64) -> String {
    if millis == 0 {
        return "0s".into();
    }
    let whole = UNITS.iter().rev().find(|(_, unit)| millis.is_multiple_of(*unit));
    let (name, unit) = whole.expect("every number is a number of milliseconds");
    format!("{}{name}", millis / unit)
}

/// A time such as `2500ms` or `10m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(into = "String")]
pub struct Time(pub Millis);

schema!(Time, { "type": "string", "pattern": "^[0-9]+(ms|s|m|h|d)$" });
from_text!(Time);

impl FromStr for Time {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        // Zero is a valid pause, although the parser for options such as --timeout refuses it.
        if matches!(text, "0ms" | "0s" | "0m" | "0h" | "0d") { Ok(Self(Millis::ZERO)) } else { millis(text).map(Self) }
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        written(time.0.0)
    }
}

impl From<Millis> for Time {
    fn from(millis: Millis) -> Self {
        Self(millis)
    }
}

impl From<Time> for Millis {
    fn from(time: Time) -> Self {
        time.0
    }
}

impl From<u64> for Time {
    fn from(millis: u64) -> Self {
        Self(Millis(millis))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_written_as_it_is_read() {
        for text in ["1ms", "2500ms", "1s", "90s", "10m", "36h", "2d"] {
            let parsed = parse(text).expect("a duration");
            assert_eq!(written(u64::try_from(parsed.as_millis()).expect("it is short")), text);
        }
    }

    #[test]
    fn a_number_with_a_unit_is_a_duration() {
        let check = |text: &str, millis: u64| assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        check("1ms", 1);
        check("30s", 30_000);
        check("5m", 300_000);
        check("1h", 3_600_000);
        check("2d", 172_800_000);
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["", "s", "30", "3 s", "-1s", "1.5s", "0s", "1w", "99999999999999999999s", "3651d", "+", "é"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
