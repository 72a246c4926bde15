//! ISO 8601 timestamps: formatting and parsing.

use quorumfence_machine::WallMillis;

/// Formats a wall-clock time as ISO 8601 in UTC.
pub fn instant(wall: WallMillis) -> String {
    let (seconds, millis) = (wall.0 / 1000, wall.0 % 1000);
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    // Days to a date: Howard Hinnant's civil_from_days, with the year beginning in March.
    let shifted = days + 719_468;
    let (era, day_of_era) = (shifted / 146_097, shifted % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    let (hour, minute) = (second / 3600, second / 60 % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{:02}.{millis:03}Z", second % 60)
}

/// Parses an ISO 8601 timestamp, with a space or a 'T' in the middle. Without an offset it is in UTC.
///
/// Returns `None` for invalid text and for times before 1970.
pub fn moment(text: &str) -> Option<WallMillis> {
    let (date, time) = text.split_once(['T', ' '])?;
    let (time, offset) = match time.find(['Z', '+', '-']) {
        Some(at) => (&time[..at], minutes_east(&time[at..])?),
        None => (time, 0),
    };
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
    let [hour, minute, second] = numbers(time, ':', [2, 2, 2])?;
    let is_a_date = (1..=12).contains(&month) && (1..=days_of(year, month)).contains(&day);
    if !is_a_date || hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let is_a_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let millis: i64 = format!("{fraction:0<3}").get(..3).filter(|_| is_a_fraction)?.parse().ok()?;
    // A date to days: Howard Hinnant's days_from_civil.
    let (year, month_from_march) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * month_from_march + 2) / 5 + day - 1;
    let days = era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468;
    let seconds = days * 86_400 + hour * 3600 + (minute - offset) * 60 + second;
    u64::try_from(seconds * 1000 + millis).ok().map(WallMillis)
}

fn days_of(year: i64, month: i64) -> i64 {
    let is_leap_year = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        2 if is_leap_year => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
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

fn numbers(text: &str, between: char, digits: [usize; 3]) -> Option<[i64; 3]> {
    let parts: Vec<&str> = text.split(between).collect();
    let parts: [&str; 3] = parts.try_into().ok()?;
    let is_one =
        |(part, digits): (&&str, usize)| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_digit());
    if !parts.iter().zip(digits).all(is_one) {
        return None;
    }
    let [first, second, third] = parts.map(|part| part.parse().ok());
    Some([first?, second?, third?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_written_in_utc_and_reads_back() {
        let check = |millis: u64, text: &str| {
            assert_eq!(instant(WallMillis(millis)), text);
            assert_eq!(moment(text), Some(WallMillis(millis)), "{text}");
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
            assert_eq!(moment(text), Some(WallMillis(1_763_703_001_234)), "{text}");
        }
        assert_eq!(moment("2025-11-21T05:30:01"), Some(WallMillis(1_763_703_001_000)));
        assert_eq!(moment("2025-11-21T05:30:01.5"), Some(WallMillis(1_763_703_001_500)));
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
            "1969-12-31T23:59:59",
        ];
        for text in texts {
            assert_eq!(moment(text), None, "{text}");
        }
    }
}
