//! Counters, gauges and histograms that one core writes and the admin thread reads.
//!
//! *Which core*: each is written by one thread only; any thread may read it.
//! *Invariants*: a write is a plain load and store, not a locked instruction. That is why only one thread may write.
//! *Not here*: names and texts. *Why relaxed ordering*: a scrape may see one counter a moment older than another, and
//! no code depends on their order.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use model::Monotonic;

use super::names;

/// A metric's type, as in Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Counter,
    Gauge,
    Histogram,
}

/// The values that were read from an instrument.
#[derive(Clone, Debug, PartialEq)]
pub enum Reading {
    Number(i64),
    /// One number for each set of labels. Zeros may be left out.
    Labelled(Vec<(String, i64)>),
    Histogram(HistogramReading),
    /// One histogram for each set of labels. Empty ones are left out.
    Histograms(Vec<(String, HistogramReading)>),
}

/// A counter, gauge or histogram.
pub trait Instrument: Default {
    const TYPE: Type;
    /// Reads the present value.
    fn read(&self) -> Reading;
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `count`. Only the writing thread may call it.
    #[inline]
    pub fn add(&self, count: u64) {
        self.0.store(self.0.load(Relaxed).wrapping_add(count), Relaxed);
    }

    /// Adds `count` atomically, for a counter that several threads write. None of those threads may use
    /// [`Counter::add`].
    pub fn add_from_any_thread(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Instrument for Counter {
    const TYPE: Type = Type::Counter;
    fn read(&self) -> Reading {
        Reading::Number(signed(self.get()))
    }
}

/// A number that goes up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    #[inline]
    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    pub fn set_size(&self, size: usize) {
        self.set(i64::try_from(size).unwrap_or(i64::MAX));
    }

    /// Adds `change`, which may be negative. Only the writing thread may call it.
    pub fn add(&self, change: i64) {
        self.0.store(self.0.load(Relaxed).wrapping_add(change), Relaxed);
    }

    pub fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

impl Instrument for Gauge {
    const TYPE: Type = Type::Gauge;
    fn read(&self) -> Reading {
        Reading::Number(self.get())
    }
}

/// The total time covered by some time spans, in which overlaps count only once.
#[derive(Debug, Default)]
pub struct TimeSpanUnion {
    pub total_ns: Counter,
    last_span_end_ns: AtomicU64,
}

impl TimeSpanUnion {
    /// Adds a span that has just ended. Only the writing thread may call it.
    pub fn add(&self, begun: Monotonic, ended: Monotonic) {
        self.total_ns.add(ended.0.saturating_sub(begun.0.max(self.last_span_end_ns.load(Relaxed))));
        self.last_span_end_ns.store(ended.0, Relaxed);
    }
}

/// Number of buckets in a histogram. There are two per power of two, and the last bucket has no upper bound.
const BUCKETS: usize = 48;

/// Histogram buckets. The upper bound of the first bucket is 2 to the power of `FINEST`.
#[derive(Debug)]
struct Buckets<const FINEST: u32> {
    counts: [AtomicU64; BUCKETS],
    sum: AtomicU64,
}

impl<const FINEST: u32> Default for Buckets<FINEST> {
    fn default() -> Self {
        Buckets { counts: [const { AtomicU64::new(0) }; BUCKETS], sum: AtomicU64::new(0) }
    }
}

impl<const FINEST: u32> Buckets<FINEST> {
    /// Counts `value` in the first bucket whose upper bound is at least `value`. Adds `amount` to the sum.
    fn observe(&self, value: u64, amount: u64) {
        let count = &self.counts[Self::bucket(value)];
        count.store(count.load(Relaxed).wrapping_add(1), Relaxed);
        self.sum.store(self.sum.load(Relaxed).wrapping_add(amount), Relaxed);
    }

    fn bucket(value: u64) -> usize {
        if value <= 1 << FINEST {
            return 0;
        }
        let below = value - 1;
        let doublings = below.ilog2();
        // Between 1 and 2 there is no whole number, so the bucket with the bound 1.5 stays empty.
        let is_upper_half = doublings == 0 || below >> (doublings - 1) & 1 == 1;
        (2 * (doublings - FINEST) as usize + 1 + usize::from(is_upper_half)).min(BUCKETS - 1)
    }

    /// A bucket's inclusive upper bound.
    fn bound(bucket: usize) -> f64 {
        let doubled = (1_u64 << FINEST) << (bucket / 2);
        let factor = if bucket.is_multiple_of(2) { 1.0 } else { 1.5 };
        doubled as f64 * factor
    }

    /// Bounds are divided by `unit` and the sum by `sum_unit`, to convert them to the unit that is shown.
    fn read(&self, unit: f64, sum_unit: f64) -> HistogramReading {
        HistogramReading {
            bounds: (0..BUCKETS - 1).map(|bucket| Self::bound(bucket) / unit).collect(),
            counts: self.counts.iter().map(|count| count.load(Relaxed)).collect(),
            sum: self.sum.load(Relaxed) as f64 / sum_unit,
        }
    }
}

/// The values that were read from a histogram.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramReading {
    /// The buckets' inclusive upper bounds; the last bucket has none.
    pub bounds: Vec<f64>,
    /// Number of values in each bucket.
    pub counts: Vec<u64>,
    /// Sum of all values.
    pub sum: f64,
}

impl HistogramReading {
    pub(crate) fn add(&mut self, more: &HistogramReading) {
        self.counts.iter_mut().zip(&more.counts).for_each(|(sum, count)| *sum = sum.wrapping_add(*count));
        self.sum += more.sum;
    }

    /// Keeps only the bounds that are powers of two.
    fn coarser(self) -> HistogramReading {
        let (first, pairs) = self.counts.split_at(1);
        let counts = first.iter().copied().chain(pairs.chunks(2).map(|pair| pair.iter().sum())).collect();
        HistogramReading { bounds: self.bounds.into_iter().step_by(2).collect(), counts, sum: self.sum }
    }
}

/// A histogram of times, shown in ms: from 8 us to 67 s.
#[derive(Debug, Default)]
pub struct LatencyMs(Buckets<3>);

impl LatencyMs {
    /// Records a duration. Only the writing thread may call it.
    pub fn observe(&self, time: Duration) {
        let ns = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.0.observe(ns.div_ceil(1_000), ns);
    }

    /// The upper bound in microseconds and the count of each bucket that is not empty.
    pub fn counts_by_upper_bound_us(&self) -> impl Iterator<Item = (u64, u64)> {
        let counts = self.0.counts.iter().map(|count| count.load(Relaxed)).enumerate();
        counts.filter(|(_, count)| *count > 0).map(|(bucket, count)| (Buckets::<3>::bound(bucket) as u64, count))
    }

    /// The number of durations that were recorded, and their sum in ns.
    pub fn count_and_sum(&self) -> (u64, u64) {
        (self.0.counts.iter().map(|count| count.load(Relaxed)).sum(), self.0.sum.load(Relaxed))
    }
}

impl Instrument for LatencyMs {
    const TYPE: Type = Type::Histogram;
    fn read(&self) -> Reading {
        Reading::Histogram(self.0.read(1e3, 1e6))
    }
}

/// A histogram of sizes in bytes: from 512 B to 4 GiB.
#[derive(Debug, Default)]
pub struct SizeBytes(Buckets<9>);

impl SizeBytes {
    /// Records a size. Only the writing thread may call it.
    pub fn observe(&self, bytes: u64) {
        self.0.observe(bytes, bytes);
    }

    pub fn sum(&self) -> u64 {
        self.0.sum.load(Relaxed)
    }
}

impl Instrument for SizeBytes {
    const TYPE: Type = Type::Histogram;
    fn read(&self) -> Reading {
        Reading::Histogram(self.0.read(1.0, 1.0))
    }
}

/// A histogram of quantities: from 1 to 8 million.
#[derive(Debug, Default)]
pub struct Amount(Buckets<0>);

impl Amount {
    /// Records a quantity. Only the writing thread may call it.
    pub fn observe(&self, amount: u64) {
        self.0.observe(amount, amount);
    }
}

impl Instrument for Amount {
    const TYPE: Type = Type::Histogram;
    fn read(&self) -> Reading {
        Reading::Histogram(self.0.read(1.0, 1.0))
    }
}

/// A counter for each of Kafka's APIs; label `api`.
#[derive(Debug)]
pub struct ByApi([Counter; names::APIS.len() + 1]);

impl Default for ByApi {
    fn default() -> ByApi {
        ByApi(std::array::from_fn(|_| Counter::default()))
    }
}

impl ByApi {
    /// Counts a request of an API. All keys that Kafka does not know share one counter. Only the writing thread may
    /// call it.
    pub fn add(&self, key: i16) {
        let unknown = names::APIS.len();
        self.0[usize::try_from(key).unwrap_or(unknown).min(unknown)].add(1);
    }
}

impl Instrument for ByApi {
    const TYPE: Type = Type::Counter;
    fn read(&self) -> Reading {
        let labels = names::APIS.iter().chain([&"unknown"]).map(|name| format!("api=\"{name}\""));
        Reading::Labelled(
            labels.zip(&self.0).map(|(label, counter)| (label, signed(counter.get()))).filter(used).collect(),
        )
    }
}

/// A histogram of times for each of Kafka's APIs, shown in seconds; label `api`.
#[derive(Debug)]
pub struct SecondsByApi(Box<[LatencyMs]>);

impl Default for SecondsByApi {
    fn default() -> SecondsByApi {
        SecondsByApi(names::APIS.iter().map(|_| LatencyMs::default()).collect())
    }
}

impl SecondsByApi {
    /// Records a duration. Only the writing thread may call it.
    pub fn observe(&self, key: i16, time: Duration) {
        self.0.get(key.cast_unsigned() as usize).inspect(|times| times.observe(time));
    }
}

impl Instrument for SecondsByApi {
    const TYPE: Type = Type::Histogram;

    fn read(&self) -> Reading {
        let used = names::APIS.iter().zip(&self.0).filter(|(_, times)| times.count_and_sum().0 > 0);
        let each = used.map(|(name, times)| (format!("api=\"{name}\""), times.0.read(1e6, 1e9).coarser()));
        Reading::Histograms(each.collect())
    }
}

/// A counter for each of Kafka's error codes; labels `code` and `error`.
#[derive(Debug)]
pub struct ByError([Counter; names::ERRORS.len() + 1]);

impl Default for ByError {
    fn default() -> ByError {
        ByError(std::array::from_fn(|_| Counter::default()))
    }
}

impl ByError {
    /// Counts an error code. 0 (no error) is ignored; codes that Kafka does not know count as -1. Only the writing
    /// thread may call it.
    pub fn add(&self, code: i16) {
        let place = usize::try_from(code).ok().filter(|code| *code < self.0.len()).unwrap_or(0);
        if code != 0 {
            self.0[place].add(1);
        }
    }
}

impl Instrument for ByError {
    const TYPE: Type = Type::Counter;
    fn read(&self) -> Reading {
        // Code 0 ("no error") is never counted, so index 0 is used for code -1.
        let labels = (0..self.0.len()).map(|place| match place {
            0 => "code=\"-1\",error=\"UNKNOWN_SERVER_ERROR\"".to_owned(),
            code => format!("code=\"{code}\",error=\"{}\"", names::ERRORS[code - 1]),
        });
        Reading::Labelled(
            labels.zip(&self.0).map(|(label, counter)| (label, signed(counter.get()))).filter(used).collect(),
        )
    }
}

fn used((_, count): &(String, i64)) -> bool {
    *count != 0
}

/// Maximum number of nodes in a [`ByNode`].
const NODES_MAX: usize = 64;

/// A gauge for each node of the cluster; label `node_id`. Nodes beyond 64 are not shown.
#[derive(Debug)]
pub struct ByNode([(AtomicI64, Gauge); NODES_MAX]);

impl Default for ByNode {
    fn default() -> ByNode {
        ByNode(std::array::from_fn(|_| (AtomicI64::new(NOBODY), Gauge::default())))
    }
}

const NOBODY: i64 = -1;

impl ByNode {
    /// Sets the values of the given nodes, and removes those of all others. Only the writing thread may call it.
    pub fn set(&self, values: impl IntoIterator<Item = (i32, i64)>) {
        let mut values = values.into_iter();
        for (node, gauge) in &self.0 {
            match values.next() {
                Some((node_id, value)) => {
                    gauge.set(value);
                    node.store(node_id.into(), Relaxed);
                }
                None => node.store(NOBODY, Relaxed),
            }
        }
    }

    pub fn get(&self, node_id: i32) -> Option<i64> {
        self.0.iter().find(|(node, _)| node.load(Relaxed) == i64::from(node_id)).map(|(_, gauge)| gauge.get())
    }
}

impl Instrument for ByNode {
    const TYPE: Type = Type::Gauge;
    fn read(&self) -> Reading {
        let nodes = self.0.iter().map(|(node, gauge)| (node.load(Relaxed), gauge.get()));
        let present = nodes.filter(|(node, _)| *node != NOBODY);
        Reading::Labelled(present.map(|(node, value)| (format!("node_id=\"{node}\""), value)).collect())
    }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simple, slow implementation, for comparison.
    fn first_that_holds<const FINEST: u32>(value: u64) -> usize {
        (0..BUCKETS - 1).find(|bucket| value as f64 <= Buckets::<FINEST>::bound(*bucket)).unwrap_or(BUCKETS - 1)
    }

    #[test]
    fn a_value_goes_to_the_first_bucket_that_holds_it() {
        let edges = (0..63).flat_map(|doublings| {
            let edge = 1_u64 << doublings;
            [edge - 1, edge, edge + 1, edge + edge / 2 - 1, edge + edge / 2, edge + edge / 2 + 1]
        });
        for value in (0..5_000).chain(edges) {
            assert_eq!(Buckets::<0>::bucket(value), first_that_holds::<0>(value), "{value}");
            assert_eq!(Buckets::<3>::bucket(value), first_that_holds::<3>(value), "{value}");
            assert_eq!(Buckets::<9>::bucket(value), first_that_holds::<9>(value), "{value}");
        }
        assert_eq!(Buckets::<3>::bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn times_are_shown_in_ms() {
        let latency = LatencyMs::default();
        latency.observe(Duration::from_micros(8));
        latency.observe(Duration::from_millis(1));
        latency.observe(Duration::from_secs(100));
        let Reading::Histogram(read) = latency.read() else { panic!("a histogram") };
        assert_eq!((read.bounds[0], read.counts[0]), (0.008, 1));
        assert_eq!(read.counts[BUCKETS - 1], 1);
        let place = read.bounds.iter().position(|bound| *bound >= 1.0).expect("bounds go up to a minute");
        assert_eq!(read.counts[place], 1);
        assert!((read.sum - 100_001.008).abs() < 1e-9);
    }

    #[test]
    fn errors_are_counted_by_code_and_successes_are_not() {
        let errors = ByError::default();
        for code in [0, 3, 3, -1, 999, i16::MIN] {
            errors.add(code);
        }
        let unknown = ("code=\"-1\",error=\"UNKNOWN_SERVER_ERROR\"".to_owned(), 3);
        let topic = ("code=\"3\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"".to_owned(), 2);
        assert_eq!(errors.read(), Reading::Labelled(vec![unknown, topic]));
    }

    #[test]
    fn requests_are_counted_by_api() {
        let requests = ByApi::default();
        for key in [0, 18, 18, 1000, -1] {
            requests.add(key);
        }
        let counts = [("Produce", 1), ("ApiVersions", 2), ("unknown", 2)];
        let labelled = counts.map(|(api, count)| (format!("api=\"{api}\""), count));
        assert_eq!(requests.read(), Reading::Labelled(labelled.into()));
    }

    #[test]
    fn nodes_that_left_are_not_shown() {
        let nodes = ByNode::default();
        nodes.set([(1, 5), (7, 0)]);
        let shown = |nodes: &ByNode| match nodes.read() {
            Reading::Labelled(values) => values,
            other => panic!("{other:?}"),
        };
        assert_eq!(shown(&nodes), [("node_id=\"1\"".to_owned(), 5), ("node_id=\"7\"".to_owned(), 0)]);
        nodes.set([(7, 3)]);
        assert_eq!(shown(&nodes), [("node_id=\"7\"".to_owned(), 3)]);
        nodes.set((0..100).map(|node| (node, 1)));
        assert_eq!(shown(&nodes).len(), NODES_MAX);
    }
}
