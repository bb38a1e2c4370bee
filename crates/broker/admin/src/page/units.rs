//! Formats numbers and their units for the status page.

/// `12,345`.
pub(crate) fn number(number: impl ToString) -> String {
    let text = number.to_string();
    let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
    digits.parse().map_or_else(|_| text.clone(), |amount| format!("{sign}{}", units::thousands(amount)))
}

/// `1 partition`, `2,000 partitions`.
pub(crate) fn count(amount: impl ToString, noun: &str) -> String {
    units::count(number(amount), noun)
}

/// At most three digits, and no zeros after the point.
pub(super) fn short(value: f64) -> String {
    let decimals = if value >= 100.0 {
        0
    } else if value >= 10.0 {
        1
    } else if value >= 0.1 {
        2
    } else {
        3
    };
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}

/// As the commands print sizes.
pub(crate) fn bytes(bytes: f64) -> String {
    units::size(bytes.round() as u64)
}

pub(super) fn rate(per_second: f64) -> String {
    bytes(per_second) + "/s"
}

pub(crate) fn millis(ms: f64) -> String {
    if ms >= 1000.0 { format!("{} s", short(ms / 1000.0)) } else { format!("{} ms", short(ms)) }
}

pub(crate) fn percent(share: f64) -> String {
    format!("{:.0} %", (share * 100.0).floor())
}

pub(crate) fn duration(seconds: u64) -> String {
    units::time(seconds.saturating_mul(1000))
}

/// A wall time in UTC, as the brokers' logs have it. Today's date is left out.
pub(super) fn moment(at_ms: i64, now_ms: i64) -> String {
    let [at, now] = [at_ms, now_ms].map(|ms| chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default());
    at.format(if at.date_naive() == now.date_naive() { "%T UTC" } else { "%F %T UTC" }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short_and_right() {
        assert_eq!([0, 999, 1000, -123_456, 1_234_567].map(number), ["0", "999", "1,000", "-123,456", "1,234,567"]);
        assert_eq!(
            [0.0, 999.0, 1500.0, 999_999.0, 20e6, 123.4e9].map(bytes),
            ["0 B", "999 B", "1.5 KiB", "976.6 KiB", "19.1 MiB", "114.9 GiB"]
        );
        assert_eq!([0.004, 0.25, 100.0, 2500.0].map(millis), ["0.004 ms", "0.25 ms", "100 ms", "2.5 s"]);
        assert_eq!([70_000, 90_000_000].map(|now| moment(61_000, now)), ["00:01:01 UTC", "1970-01-01 00:01:01 UTC"]);
        assert_eq!((percent(0.999), count(1, "log")), ("99 %".to_owned(), "1 log".to_owned()));
    }
}
