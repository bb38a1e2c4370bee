//! Parses and formats the values of command-line flags.
//!
//! Invariants: a printed value can be parsed again.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use serde::{Serialize, Serializer};

pub(crate) const MESSAGE_BYTES_MAX: u64 = 32 << 20;
const DURATION_MAX: Duration = Duration::from_secs(30 * 86_400);

/// Parses `30s`, `500ms`, `2m` or `1h`; a number without a unit is seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let time = units::parse_precise_duration(text)?;
    if time <= DURATION_MAX { Ok(time) } else { Err("more than 30 days".to_owned()) }
}

/// Parses a duration like [`duration`] and returns it in milliseconds. A number without a unit is milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<f64, String> {
    text.parse().or_else(|_| duration(text).map(|time| time.as_nanos() as f64 / 1e6))
}

pub(crate) fn number_within(range: RangeInclusive<f64>) -> impl Fn(&str) -> Result<f64, String> + Clone {
    move |text| {
        let number = text.trim().parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| format!("give a number from {} to {}", range.start(), range.end()))
    }
}

/// Parses a `--topic-config` value, and converts its unit to the plain number that brokers take: `retention.ms=1h`
/// becomes `retention.ms=3600000`.
pub(crate) fn topic_config(text: &str) -> Result<Pair, String> {
    let Pair { name, value } = text.parse()?;
    Ok(Pair { value: units::plain_value(&name, &value)?, name })
}

pub(crate) fn seconds<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.as_secs_f64())
}

pub(crate) fn optional_seconds<S: Serializer>(time: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(|time| time.as_secs_f64()).serialize(serializer)
}

/// The rate of an open loop (`--rate`), in records or bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum Rate {
    Records(f64),
    /// Bytes of record values per second, before compression.
    Bytes(u64),
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().trim_end_matches("/s").parse() {
            Ok(records) => Ok(Self::Records(records)),
            // A rate in bytes must contain a `B`, because `10k` could mean records or bytes.
            Err(_) if text.contains(['B', 'b']) => units::parse_rate(text).map(Self::Bytes),
            Err(_) => Err("give records per second, such as 20000, or bytes, such as 10MB/s".to_owned()),
        }
    }
}

/// The range of record value sizes. Each size is drawn uniformly from `min..=max` bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SizeRange {
    pub min: u32,
    pub max: u32,
    /// Whether only the maximum had a unit, although the range would also be valid with that unit for both.
    pub is_ambiguous: bool,
}

impl FromStr for SizeRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (min, max) = text.split_once('-').unwrap_or((text, text));
        let unit = max.trim_start_matches(|it: char| !it.is_alphabetic());
        let min_with_unit = units::parse_size(&format!("{min}{unit}")).ok();
        let min = units::parse_size(min)?;
        let max = units::parse_size(max)?;
        let is_ambiguous = min_with_unit.is_some_and(|other| min < other && other <= max);
        if min > max || max > MESSAGE_BYTES_MAX {
            return Err(format!("expected SIZE or MIN-MAX, at most {MESSAGE_BYTES_MAX} bytes"));
        }
        Ok(Self { min: min as u32, max: max as u32, is_ambiguous })
    }
}

impl fmt::Display for SizeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max { write!(f, "{}", self.min) } else { write!(f, "{}-{}", self.min, self.max) }
    }
}

impl Serialize for SizeRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acks {
    None,
    Leader,
    /// The acknowledgement of all in-sync replicas.
    All,
}

impl Acks {
    /// The value of the `acks` field in the Kafka protocol.
    pub(crate) fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

impl FromStr for Acks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "0" => Ok(Self::None),
            "1" => Ok(Self::Leader),
            "all" | "-1" => Ok(Self::All),
            _ => Err("expected all, -1, 1 or 0".to_owned()),
        }
    }
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "0",
            Self::Leader => "1",
            Self::All => "all",
        })
    }
}

impl Serialize for Acks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Whether the setting of librdkafka with this name holds a secret.
pub(crate) fn is_secret(name: &str) -> bool {
    ["password", "passphrase", "secret", "key.pem", "keystore.key", "jaas", "oauthbearer.config"]
        .iter()
        .any(|part| name.contains(part))
}

/// A name and a value, written as `name=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub name: String,
    pub value: String,
}

impl FromStr for Pair {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
        // A value that looks like a secret is refused unless its name is one that reports hide, such as
        // `sasl.password`. Under any other name, librdkafka's errors and the reports would print the secret.
        if !is_secret(name) && auth::misplaced::has_secret(value) {
            return Err(auth::misplaced::REMEDY.to_owned());
        }
        Ok(Self { name: name.to_owned(), value: value.to_owned() })
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, if is_secret(&self.name) { "HIDDEN" } else { &self.value })
    }
}

impl Serialize for Pair {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A flag, and the values that a sweep gives it one after another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sweep {
    /// The flag, without dashes.
    pub flag: String,
    /// Its values, as typed.
    pub values: Vec<String>,
}

impl FromStr for Sweep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (flag, values) = text.split_once('=').ok_or("expected FLAG=VALUE,VALUE,..")?;
        let flag = flag.trim_start_matches("--").to_owned();
        let values: Vec<String> = values.split(',').map(|value| value.trim().to_owned()).collect();
        if flag.is_empty() || values.iter().any(String::is_empty) {
            return Err("expected FLAG=VALUE,VALUE,..".to_owned());
        }
        if ["bootstrap-server", "bootstrap-servers", "target"].contains(&flag.as_str()) {
            return Err("to compare brokers, give --target NAME=HOST:PORT for each".to_owned());
        }
        if ["sweep", "svg", "html", "broker-hardware", "json", "quiet"].contains(&flag.as_str()) {
            return Err(format!("--{flag} is not a setting of the load"));
        }
        Ok(Self { flag, values })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_units_and_default_to_seconds() {
        assert_eq!(duration("30s"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("1.5"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(["500us", "0.5ms"].map(duration), [500, 500].map(|us| Ok(Duration::from_micros(us))));
        assert_eq!(duration("1d"), Ok(Duration::from_secs(86_400)));
        assert_eq!(["5", "0.5", "1s"].map(milliseconds), [Ok(5.0), Ok(0.5), Ok(1000.0)]);
        for wrong in ["", "s", "-1s", "1 fortnight", "1.2.3s", "1000000h"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn sizes_are_one_number_or_a_range() {
        assert_eq!("256".parse(), Ok(SizeRange { min: 256, max: 256, is_ambiguous: false }));
        assert_eq!("100-1KiB".parse(), Ok(SizeRange { min: 100, max: 1024, is_ambiguous: false }));
        assert_eq!(SizeRange { min: 100, max: 1000, is_ambiguous: false }.to_string(), "100-1000");
        for wrong in ["", "9-3", "-5", "1GiB", "99999999999999999999", "20000000000GiB"] {
            assert!(wrong.parse::<SizeRange>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn reports_hide_secret_properties() {
        let shown = |text: &str| serde_json::to_value(text.parse::<Pair>().unwrap()).unwrap();
        assert_eq!([shown("sasl.password=a"), shown("acks=1")], ["sasl.password=HIDDEN", "acks=1"]);
        assert!("ssl.key.location=-----BEGIN PRIVATE KEY-----".parse::<Pair>().is_err());
    }

    #[test]
    fn a_sweep_is_one_flag_and_its_values() {
        let sweep: Sweep = "--concurrency=1, 8".parse().unwrap();
        assert_eq!((sweep.flag.as_str(), sweep.values), ("concurrency", vec!["1".to_owned(), "8".to_owned()]));
        for wrong in ["concurrency", "=1", "a=1,,2", "json=a,b", "html=a,b", "target=a=b:1"] {
            assert!(wrong.parse::<Sweep>().is_err(), "{wrong}");
        }
    }
}
