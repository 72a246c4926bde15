//! ISO 8601 timestamps: formatting and parsing.

use std::time::Duration;

use quorumfence_machine::WallMillis;
use time::macros::format_description;
use time::{Date, OffsetDateTime, Time};

#[doc(hidden)]
pub use self::parse_time as moment;

/// The Gregorian calendar repeats after 400 years, which have 146,097 days.
const CYCLE_YEARS: u64 = 400;
const CYCLE_MILLIS: u64 = 146_097 * 86_400_000;

/// Formats a wall-clock time as ISO 8601 in UTC.
pub fn instant(wall: WallMillis) -> String {
    // `time` ends at the year 9999, but a peer's clock may hold any value.
    let at = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(wall.0 % CYCLE_MILLIS);
    let year = u64::from(at.year().unsigned_abs()) + wall.0 / CYCLE_MILLIS * CYCLE_YEARS;
    let (hour, minute, second, millis) = at.to_hms_milli();
    format!("{year:04}-{:02}-{:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z", u8::from(at.month()), at.day())
}

/// Returns the month of a time in UTC, such as 2027-01, and when the next one begins.
pub fn month(wall: WallMillis) -> (String, WallMillis) {
    const DAY_MILLIS: u64 = 86_400_000;
    let at = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(wall.0 % CYCLE_MILLIS);
    let days_left = u64::from(at.month().length(at.year()) - at.day()) + 1;
    let mut name = instant(wall);
    name.truncate(name.rfind('-').unwrap_or_default());
    (name, WallMillis((wall.0 - wall.0 % DAY_MILLIS).saturating_add(days_left * DAY_MILLIS)))
}

/// Parses an ISO 8601 timestamp, with a space or a 'T' in the middle. Without an offset it is in UTC.
///
/// Returns `None` for invalid text and for times before 1970.
pub fn parse_time(text: &str) -> Option<WallMillis> {
    let (date, time) = text.split_once(['T', ' '])?;
    let (time, offset) = match time.find(['Z', '+', '-']) {
        Some(at) => (&time[..at], minutes_east(&time[at..])?),
        None => (time, 0),
    };
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    if date.starts_with(['+', '-']) {
        return None;
    }
    let date = Date::parse(date, format_description!("[year]-[month]-[day]")).ok()?;
    let time = Time::parse(time, format_description!("[hour]:[minute]:[second]")).ok()?;
    let is_a_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let millis: i64 = format!("{fraction:0<3}").get(..3).filter(|_| is_a_fraction)?.parse().ok()?;
    let seconds = date.with_time(time).assume_utc().unix_timestamp() - offset * 60;
    u64::try_from(seconds * 1000 + millis).ok().map(WallMillis)
}

/// Returns how far east of Greenwich `Z`, `+01:00`, `-0530` or `+01` is, in minutes.
fn minutes_east(offset: &str) -> Option<i64> {
    if offset == "Z" {
        return Some(0);
    }
    let (sign, digits) = offset.split_at(1);
    let digits = digits.replace(':', "");
    let is_one = matches!(digits.len(), 2 | 4) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: i64 = format!("{digits:0<4}").parse().ok().filter(|_| is_one)?;
    let minutes = number / 100 * 60 + number % 100;
    Some(if sign == "-" { -minutes } else { minutes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_written_in_utc_and_reads_back() {
        let check = |millis: u64, text: &str| {
            assert_eq!(instant(WallMillis(millis)), text);
            assert_eq!(parse_time(text), Some(WallMillis(millis)), "{text}");
        };
        check(0, "1970-01-01T00:00:00.000Z");
        check(951_782_399_999, "2000-02-28T23:59:59.999Z");
        check(951_782_400_000, "2000-02-29T00:00:00.000Z");
        check(1_763_703_001_234, "2025-11-21T05:30:01.234Z");
        check(4_102_444_800_000, "2100-01-01T00:00:00.000Z");
    }

    #[test]
    fn a_moment_may_have_an_offset_and_any_fraction_or_none() {
        let texts = [
            "2025-11-21T05:30:01.234567",
            "2025-11-21 05:30:01.2345Z",
            "2025-11-21T06:30:01.234+01:00",
            "2025-11-21T06:30:01.234+01",
            "2025-11-21T00:00:01.234-0530",
        ];
        for text in texts {
            assert_eq!(parse_time(text), Some(WallMillis(1_763_703_001_234)), "{text}");
        }
        assert_eq!(parse_time("2025-11-21T05:30:01"), Some(WallMillis(1_763_703_001_000)));
        assert_eq!(parse_time("2025-11-21T05:30:01.5"), Some(WallMillis(1_763_703_001_500)));
    }

    #[test]
    fn years_after_9999_are_formatted() {
        assert_eq!(instant(WallMillis(253_402_300_800_000)), "10000-01-01T00:00:00.000Z");
        assert_eq!(instant(WallMillis(u64::MAX)), "584556019-04-03T14:25:51.615Z");
    }

    #[test]
    fn what_is_no_moment_is_none() {
        let texts = [
            "",
            "yesterday",
            "2025-11-21",
            "2025-11-21T05:30",
            "2025-13-21T05:30:01",
            "2025-02-29T05:30:01",
            "2025-11-31T05:30:01",
            "2025-11-00T05:30:01",
            "2025-11-21T24:30:01",
            "2025-11-21T05:60:01",
            "2025-11-21T05:30:60",
            "2025-11-21T05:30:01.",
            "2025-11-21T05:30:01.-5",
            "2025-11-21T05:30:01+1",
            "2025-11-21T05:30:01+x1",
            "+025-11-21T05:30:01",
            "+2025-11-21T05:30:01",
            "1969-12-31T23:59:59",
        ];
        for text in texts {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
