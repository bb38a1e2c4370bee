//! Reads and writes durations, sizes, rates and amounts as people write them.
//!
//! *Invariants*: a doubtful unit is refused, because a misread retention deletes records. The value of a setting is
//! shown exactly, in a form that is read back as the same number. Only [`size`] and [`time`] round.

use std::ops::RangeInclusive;
use std::time::Duration;

/// A table of units: each one's factor and its spellings. Output uses the first spelling.
type Units = &'static [(u64, &'static [&'static str])];

const DAY_MS: u64 = 86_400_000;
const TIMES: Units = &[
    (DAY_MS, &["d", "day", "days"]),
    (3_600_000, &["h", "hr", "hrs", "hour", "hours"]),
    (60_000, &["min", "m", "mins", "minute", "minutes"]),
    (1000, &["s", "sec", "secs", "second", "seconds"]),
    (1, &["ms", "msec", "millis", "millisecond", "milliseconds"]),
    // Weeks and years are only parsed, never written: formatting takes the first unit in this table that divides the
    // number, and `ms` above divides every number.
    (7 * DAY_MS, &["w", "wk", "wks", "week", "weeks"]),
    (365 * DAY_MS, &["y", "year", "years"]),
];
const NS_PER_MS: u64 = 1_000_000;
/// The units that [`parse_age`] accepts besides [`TIMES`], in nanoseconds. Their spellings are case-sensitive. Months
/// and years have their average lengths.
const AGES: Units = &[
    (31_557_600_000 * NS_PER_MS, &["y", "yr", "yrs", "year", "years"]),
    (2_630_016_000 * NS_PER_MS, &["M", "month", "months"]),
    (1000, &["us", "µs", "usec"]),
    (1, &["ns", "nsec", "nanos"]),
];
const SIZES: Units = &[
    (1 << 40, &["TiB", "Ti", "T"]),
    (1_000_000_000_000, &["TB"]),
    (1 << 30, &["GiB", "Gi", "G"]),
    (1_000_000_000, &["GB"]),
    (1 << 20, &["MiB", "Mi", "M"]),
    (1_000_000, &["MB"]),
    (1 << 10, &["KiB", "Ki", "K"]),
    (1000, &["kB"]),
    (1, &["B", "byte", "bytes"]),
];

/// The unit of a setting whose value is given as a plain number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    /// A unit of time that has this many milliseconds.
    Time(u64),
    Bytes,
    BytesPerSecond,
}

impl Unit {
    /// Derives a setting's unit from the end of its name, such as `.ms` or `.bytes`. Kafka's names and ours follow this
    /// convention.
    fn of_setting(name: &str) -> Option<Unit> {
        match &Vec::from_iter(name.split(['.', '_', '-']))[..] {
            [.., "bytes", "per", "second"]
            | [.., "bytes", "per", "second", "max"]
            | [.., "byte" | "throttled", "rate"] => Some(Unit::BytesPerSecond),
            [.., "ms"] => Some(Unit::Time(1)),
            [.., "seconds"] => Some(Unit::Time(1000)),
            [.., "minutes"] => Some(Unit::Time(60_000)),
            [.., "hours"] => Some(Unit::Time(3_600_000)),
            [.., "bytes"] | [.., "buffer" | "receive", "size"] | [.., "bytes", "between", _] => Some(Unit::Bytes),
            _ => None,
        }
    }

    fn read(self, text: &str) -> Result<u64, String> {
        let text = text.trim();
        let (amount, forms) = match self {
            // Refuse `6M`, which could mean months as well as minutes.
            Unit::Time(_) if text.contains('M') => (None, "a duration in lower case, such as 15min or 180d"),
            Unit::Time(ms) => match parse_amount(text, TIMES) {
                Some(total) if total % ms != 0 => {
                    return Err(format!("give a multiple of {}", format_exactly(ms, TIMES)));
                }
                total => (total.map(|total| total / ms), "a duration such as 500ms, 30s, 15min, 12h or 7d"),
            },
            Unit::Bytes => (parse_amount(text, SIZES), "a size such as 512KiB, 100MB or 10GiB"),
            // Refuse `100Mb`, which could mean megabits as well as megabytes.
            Unit::BytesPerSecond if text.trim_end_matches("/s").ends_with('b') && text.contains(char::is_uppercase) => {
                (None, "a rate in bytes with a capital B, such as 10MB/s")
            }
            Unit::BytesPerSecond => {
                (parse_amount(text.trim_end_matches("/s"), SIZES), "a rate such as 10MB/s or 1GiB/s")
            }
        };
        let amount = text.parse().ok().or(amount).ok_or_else(|| format!("give {forms}"))?;
        if i64::try_from(amount).is_ok() { Ok(amount) } else { Err("that is too much".to_owned()) }
    }
}

fn parse_amount(text: &str, units: Units) -> Option<u64> {
    parse_amount_with(text, |name| unit_factor(name, units))
}

fn unit_factor(name: &str, units: Units) -> Option<u64> {
    units.iter().find(|(_, names)| names.iter().any(|it| it.eq_ignore_ascii_case(name))).map(|(unit, _)| *unit)
}

/// Adds up terms such as `1h 30min` or `1.5GiB`.
fn parse_amount_with(mut text: &str, factor_of: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let mut total = None;
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(char::is_alphabetic)?);
        let (name, rest) = rest.split_at(rest.find(|it: char| !it.is_alphabetic()).unwrap_or(rest.len()));
        let unit = factor_of(name)?;
        let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), ""));
        let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
        let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        let term = u64::try_from((u128::from(digits) * u128::from(unit)).div_ceil(scale)).unwrap_or(u64::MAX);
        total = Some(term.saturating_add(total.unwrap_or(0)));
        text = rest;
    }
    total
}

fn format_exactly(amount: u64, units: Units) -> String {
    let (unit, names) = units.iter().find(|(unit, _)| amount.is_multiple_of(*unit)).expect("1 is a unit");
    format!("{} {}", amount / unit, names[0])
}

/// Parses a duration on the command line, such as `15min`. A plain number counts seconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let unit = if text.trim().parse::<f64>().is_ok() { "s" } else { "" };
    Unit::Time(1).read(&format!("{text}{unit}")).map(Duration::from_millis)
}

/// As [`parse_duration`], for latencies: it also reads `500us`, and does not round to milliseconds.
pub fn parse_precise_duration(text: &str) -> Result<Duration, String> {
    let unit = if text.trim().parse::<f64>().is_ok() { "s" } else { "" };
    let unit_ns = |name: &str| match name {
        "us" | "µs" => Some(1000),
        _ => unit_factor(name, TIMES).map(|ms| ms * NS_PER_MS),
    };
    match parse_amount_with(&format!("{}{unit}", text.trim()), unit_ns) {
        Some(ns) if !text.contains('M') => Ok(Duration::from_nanos(ns)),
        _ => parse_duration(text),
    }
}

/// Parses an age such as `1h 30m`. `M` means months and `m` minutes. The two are easy to confuse, so the caller should
/// show the user the resulting time.
pub fn parse_age(text: &str) -> Option<Duration> {
    let unit_ns = |name: &str| match AGES.iter().find(|(_, names)| names.contains(&name)) {
        Some((ns, _)) => Some(*ns),
        None => unit_factor(name, TIMES).map(|ms| ms * NS_PER_MS),
    };
    // Refuse `+5m`, which could mean a time in the future.
    parse_amount_with(&text.replace(char::is_whitespace, ""), unit_ns)
        .filter(|_| !text.contains('+'))
        .map(Duration::from_nanos)
}

/// Parses a duration, or `unlimited`, which gives `Duration::MAX`.
pub fn parse_time_limit(text: &str) -> Result<Duration, String> {
    if text.trim() == UNLIMITED { Ok(Duration::MAX) } else { parse_duration(text) }
}

/// Returns a parser for a command-line duration that must lie within `seconds`.
pub fn duration_within(seconds: RangeInclusive<u64>) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| match parse_duration(text)? {
        duration if seconds.contains(&duration.as_secs()) => Ok(duration),
        _ => Err(format!("give {} to {}", time(seconds.start() * 1000), time(seconds.end() * 1000))),
    }
}

pub fn parse_size(text: &str) -> Result<u64, String> {
    Unit::Bytes.read(text)
}

/// Parses a rate such as `10MB/s` into bytes per second. The `/s` may be left out.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    Unit::BytesPerSecond.read(text)
}

/// Converts the value of the setting, config or quota `name` from a form such as `7d` into the plain number that
/// Kafka's APIs take. Other values are returned unchanged.
pub fn plain_value(name: &str, value: &str) -> Result<String, String> {
    match Unit::of_setting(name) {
        Some(_) if value.trim() == UNLIMITED && name.contains("retention") && !name.contains("delete") => {
            Ok("-1".to_owned())
        }
        Some(_) if value.trim() == UNLIMITED => Ok(i64::MAX.to_string()),
        Some(unit) if !value.is_empty() && value.trim().parse::<f64>().is_err() => {
            unit.read(value).map(|amount| amount.to_string())
        }
        _ => Ok(value.to_owned()),
    }
}

const UNLIMITED: &str = "unlimited";

/// Formats the plain value of the setting, config or quota `name` with a unit, such as `7 d`, without rounding.
pub fn shown_value(name: &str, value: &str) -> String {
    let shown = Unit::of_setting(name).and_then(|unit| match (unit, value.trim_end_matches(".0").parse::<u64>()) {
        _ if plain_value(name, UNLIMITED).is_ok_and(|it| it == value) => Some(UNLIMITED.to_owned()),
        (_, Ok(0) | Err(_)) => None,
        (Unit::Time(ms), Ok(amount)) => Some(format_exactly(amount.checked_mul(ms)?, TIMES)),
        (Unit::Bytes, Ok(amount)) => Some(format_exactly(amount, SIZES)),
        (Unit::BytesPerSecond, Ok(amount)) => Some(format_exactly(amount, SIZES) + "/s"),
    });
    shown.unwrap_or_else(|| value.to_owned())
}

pub fn size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match units.into_iter().find(|(_, shift)| bytes >> shift > 0) {
        Some((unit, shift)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

pub fn time(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats 1234567 as 1,234,567.
pub fn thousands(number: u64) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", thousands(number / 1000), number % 1000),
    }
}

/// An amount with its noun: `1 broker`, `3 brokers`, `2 batches`.
pub fn count(amount: impl ToString, noun: &str) -> String {
    match amount.to_string() {
        one if one == "1" => format!("1 {noun}"),
        several if noun.ends_with("tch") => format!("{several} {noun}es"),
        several => format!("{several} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_write_them() {
        for (name, written, plain) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", " 1 week ", "604800000"),
            ("retention.ms", "1h 30m", "5400000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "unlimited", "-1"),
            ("log.retention.hours", "2d", "48"),
            ("retention.bytes", "1.5GiB", "1610612736"),
            ("retention.bytes", "10\u{a0}gb", "10000000000"),
            ("producer_byte_rate", "10MB/s", "10000000"),
            ("cleanup.policy", "7d", "7d"),
        ] {
            assert_eq!(plain_value(name, written).as_deref(), Ok(plain), "{name}={written}");
        }
        assert_eq!(["90", "1.5min"].map(parse_duration), [90, 90].map(|it| Ok(Duration::from_secs(it))));
    }

    #[test]
    fn an_age_keeps_its_released_spellings() {
        for (text, ms) in [
            ("1h 30m", 5_400_000),
            ("1.5 days", 129_600_000),
            ("1wk", 604_800_000),
            ("1M1m", 2_630_076_000),
            ("1y", 31_557_600_000),
            ("1msec 1 000us 1000000ns", 3),
        ] {
            assert_eq!(parse_age(text), Some(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(["", "5", "m", "+5m", "5 moons"].map(parse_age), [None; 5]);
    }

    #[test]
    fn amounts_are_written_for_people() {
        assert_eq!([0, 999, 1000, 1_034_067].map(thousands), ["0", "999", "1,000", "1,034,067"]);
        assert_eq!([count(1, "batch"), count(2, "batch"), count(0, "epoch")], ["1 batch", "2 batches", "0 epochs"]);
    }

    #[test]
    fn a_doubtful_value_is_refused() {
        for written in ["6M", "1month", "1,5h", "1h30", "-1d", "d", "1GiB", "1 000s", "9999999999y"] {
            assert!(plain_value("retention.ms", written).is_err(), "{written}");
        }
        assert_eq!(plain_value("log.retention.hours", "90min"), Err("give a multiple of 1 h".to_owned()));
        assert_eq!(["100Mb", "1Gb/s", "100mb"].map(|it| parse_rate(it).is_ok()), [false, false, true]);
        assert!(parse_rate("100Mbit/s").is_err() && parse_size("7d").is_err() && parse_duration("").is_err());
    }

    #[test]
    fn a_shown_value_is_read_back_as_the_same_number() {
        for name in ["retention.ms", "flush.ms", "log.roll.hours", "segment.bytes", "consumer_byte_rate"] {
            for value in [-2, -1, 0, 1, 90_000, 1_048_588, 604_800_000, 1 << 30, i64::MAX].map(|it| it.to_string()) {
                assert_eq!(plain_value(name, &shown_value(name, &value)), Ok(value), "{name}");
            }
        }
        assert_eq!(shown_value("retention.ms", "604800000"), "7 d");
        assert_eq!(shown_value("flush.ms", "9223372036854775807"), "unlimited");
    }
}
