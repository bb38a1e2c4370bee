//! Reads a point in time as people write it.
//!
//! *Why* a time without a zone is UTC: the commands print UTC, and a script means the same on every machine.

use chrono::{DateTime, NaiveDateTime};

const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time {
    pub ms: i64,
    /// The user may have meant another zone or unit, and is told how it was read.
    pub is_ambiguous: bool,
}

impl Time {
    pub(super) fn parse(text: &str, now_ms: i64) -> Option<Time> {
        let midnight = now_ms - now_ms % DAY_MS;
        let (ms, is_ambiguous) = match (text, text.strip_prefix('@')) {
            ("now", _) => (now_ms, false),
            ("today", _) => (midnight, true),
            ("yesterday", _) => (midnight - DAY_MS, true),
            (_, Some(number)) => {
                let number = number.parse().ok().filter(|number| *number >= 0)?;
                (timestamp_ms(number), timestamp_ms(number) != number)
            }
            // `15M` counts months.
            _ => date(text).or_else(|| Some((now_ms - age_ms(text)?, text.contains('M'))))?,
        };
        // Negative timestamps have meanings of their own.
        Some(Time { ms: ms.max(0), is_ambiguous })
    }
}

/// Whether the number counts the seconds or milliseconds up to a day between 2001 and next year.
pub(super) fn looks_like_timestamp(number: i64, now_ms: i64) -> bool {
    (1_000_000_000_001..now_ms + 365 * DAY_MS).contains(&timestamp_ms(number))
}

/// A number of ten digits counts seconds.
fn timestamp_ms(number: i64) -> i64 {
    if number.checked_ilog10() == Some(9) { number * 1000 } else { number }
}

/// With whether it lacks a zone.
fn date(text: &str) -> Option<(i64, bool)> {
    // Otherwise `31-12-26` would be a day of the year 31.
    text.find('-').filter(|digits| *digits == 4)?;
    let text = text.to_uppercase().replace("UTC", "Z").replace('T', " ");
    let text = if text.contains(' ') { text } else { text + " 00:00" };
    ["%F %T%.f", "%F %R"].into_iter().find_map(|form| {
        let zoned = DateTime::parse_from_str(&text, &format!("{form} %#z")).map(|it| (it.timestamp_millis(), false));
        zoned
            .or_else(|_| NaiveDateTime::parse_from_str(&text, form).map(|it| (it.and_utc().timestamp_millis(), true)))
            .ok()
    })
}

fn age_ms(text: &str) -> Option<i64> {
    let age = text.strip_prefix('-').or(text.strip_suffix("ago")).unwrap_or(text);
    units::parse_age(age)?.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_write_them() {
        let now_ms = 2 * DAY_MS + 900_000;
        for (text, ms, is_ambiguous) in [
            ("1970-01-02", DAY_MS, true),
            ("1970-01-01 00:01", 60_000, true),
            ("1970-01-01T00:00:01.5", 1500, true),
            ("1970-01-01 00:01 UTC", 60_000, false),
            ("1970-01-01T01:00:02+01:00", 2000, false),
            ("1970-01-01 00:00:00 -0100", 3_600_000, false),
            ("1969-12-31T23:59:59.999Z", 0, false),
            ("yesterday", DAY_MS, true),
            ("@1798761600123", 1_798_761_600_123, false),
            ("@1798761600", 1_798_761_600_000, true),
            ("15m", 2 * DAY_MS, false),
            ("-15min", 2 * DAY_MS, false),
            ("2 days ago", 900_000, false),
            ("15M", 0, true),
        ] {
            assert_eq!(Time::parse(text, now_ms), Some(Time { ms, is_ambiguous }), "{text}");
        }
    }
}
