//! A histogram of durations: 1 us to 1 h, three significant digits; longer ones count as 1 h.
//!
//! In JSON it is HdrHistogram's compressed V2 format in base64, with values in nanoseconds.
//! Why a histogram starts small and grows with its longest duration: a run may have thousands of histograms, and one
//!   for the whole range takes 190 KB.
//! Not here: which durations belong in it (`recorder`).

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{self, Serializer as _, V2DeflateSerializer};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

const LATENCY_NS_MIN: u64 = 1_000;
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
const CURVE_POINTS_PER_NINE: f64 = 20.0;

#[derive(Clone, Debug)]
pub(crate) struct Latency(Histogram<u64>);

impl Default for Latency {
    fn default() -> Self {
        Self::with_significant_digits(3)
    }
}

impl Serialize for Latency {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        V2DeflateSerializer::new().serialize(&self.0, &mut bytes).map_err(ser::Error::custom)?;
        serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
    }
}

impl<'de> Deserialize<'de> for Latency {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&String::deserialize(deserializer)?).ok_or_else(|| de::Error::custom("a histogram is damaged"))
    }
}

impl Latency {
    /// Creates a histogram with two significant digits, which takes an eighth of the memory.
    pub(crate) fn coarse() -> Self {
        Self::with_significant_digits(2)
    }

    fn with_significant_digits(digits: u8) -> Self {
        let mut histogram =
            Histogram::new_with_bounds(LATENCY_NS_MIN, 2 * LATENCY_NS_MIN, digits).expect("the bounds are valid");
        histogram.auto(true);
        Self(histogram)
    }

    fn decode(base64: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(base64).ok()?;
        let mut histogram: Histogram<u64> = serialization::Deserializer::new().deserialize(&mut &bytes[..]).ok()?;
        histogram.auto(true);
        (histogram.lowest_equivalent(histogram.max()) <= LATENCY_NS_MAX).then_some(Self(histogram))
    }

    pub(crate) fn record(&mut self, duration_ns: u64, records: u64) {
        self.0.record_n(duration_ns.min(LATENCY_NS_MAX), records).expect("the histogram grows");
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.add(&other.0).expect("the histogram grows");
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len()
    }

    /// A quantile of the durations (0.5 is the median); `None` if there are no durations.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.value_at_quantile(quantile) as f64 / 1e6)
    }

    /// Returns the percentile curve as (nines, milliseconds) pairs, where 2 nines are the p99 and 3 the p99.9. The
    /// curve ends where a single sample is left above the percentile.
    pub(crate) fn curve(&self) -> Vec<(f64, f64)> {
        let nines_max = (self.count() as f64).log10();
        let nines = (0..).map(|step| f64::from(step) / CURVE_POINTS_PER_NINE).take_while(|nines| *nines <= nines_max);
        nines.filter_map(|nines| Some((nines, self.quantile_ms(1.0 - 10_f64.powf(-nines))?))).collect()
    }

    /// Returns the largest duration such that it and all longer ones make up at least `share` of the sum of all durations.
    pub(crate) fn time_weighted_tail_ms(&self, share: f64) -> Option<f64> {
        let mut left_ns = (1.0 - share) * self.0.mean() * self.count() as f64;
        let reached = self.0.iter_recorded().find(|it| {
            left_ns -= it.value_iterated_to() as f64 * it.count_at_value() as f64;
            left_ns < 0.0
        });
        reached.map(|it| it.value_iterated_to() as f64 / 1e6)
    }

    pub(crate) fn max_ms(&self) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.max() as f64 / 1e6)
    }

    pub(crate) fn mean_ms(&self) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.mean() / 1e6)
    }

    pub(crate) fn clear(&mut self) {
        self.0.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_histograms_count_as_one() {
        let mut one = Latency::default();
        let mut other = Latency::default();
        let mut both = Latency::default();
        for n in 1..=1000_u64 {
            let half = if n % 2 == 0 { &mut one } else { &mut other };
            let ns = n * 10_000;
            half.record(ns, 1);
            both.record(ns, 1);
        }
        one.add(&other);
        for quantile in [0.5, 0.9, 0.99, 0.999, 1.0] {
            assert_eq!(one.quantile_ms(quantile), both.quantile_ms(quantile));
        }
        assert_eq!((one.count(), one.max_ms()), (1000, both.max_ms()));
        let p99 = one.quantile_ms(0.99).unwrap();
        assert!((p99 - 9.9).abs() < 0.02, "{p99}");
    }

    #[test]
    fn a_histogram_survives_json_in_the_compressed_format() {
        let mut latency = Latency::default();
        [0, 5_000, 7_000_000, u64::MAX].into_iter().for_each(|ns| latency.record(ns, 3));
        let json = serde_json::to_string(&latency).unwrap();
        assert!(json.starts_with("\"HISTF"), "{json}");
        assert_eq!(serde_json::from_str::<Latency>(&json).unwrap().0, latency.0);
        assert!(Latency::decode(&json[1..25]).is_none() && Latency::decode("?").is_none());
    }

    #[test]
    fn the_curve_passes_through_the_percentiles_and_ends_with_the_samples() {
        let mut latency = Latency::default();
        assert_eq!(latency.curve(), []);
        (1..=1234).for_each(|n| latency.record(n * 100_000, 1));
        let curve = latency.curve();
        assert!(curve.contains(&(2.0, latency.quantile_ms(0.99).unwrap())));
        assert!(curve.is_sorted_by_key(|(_, ms)| *ms));
        assert_eq!(curve.last().unwrap().0, 3.05);
    }

    #[test]
    fn an_empty_histogram_has_no_figures_and_too_long_latencies_are_capped() {
        let mut latency = Latency::default();
        assert_eq!((latency.quantile_ms(0.5), latency.max_ms(), latency.mean_ms()), (None, None, None));
        latency.record(u64::MAX, 1);
        assert!(latency.max_ms().unwrap() >= 3_599_999.0);
        latency.clear();
        assert_eq!(latency.count(), 0);
    }
}
