//! Renders metrics in Prometheus' text format (exposition format 0.0.4).
//!
//! *Which core*: the admin thread. *Invariants*: it only reads atomics; all lines of a family are together, after its
//! help text; series that clients can add (topics, partitions, groups) are left out once the page has its size.
//! *Why counters are summed over shards and gauges are not*: users want the rate of the whole broker, but the level of
//! each shard.

mod groups;
mod imports;
mod links;
mod partitions;
mod queues;
mod tiers;

use std::fmt::Write;
use std::sync::Arc;

use super::directory::DirectoryMetrics;
use super::instrument::{HistogramReading, Reading, Type};
use super::lists::Lists;
use super::process::State;
use super::security::{SecurityMetrics, StoreMetrics};
use super::table::{Metric, MetricSet};
use super::{
    Metrics, OF_PAGE, OF_PROCESS, metadata::MetadataMetrics, process::ProcessMetrics, shard::ShardMetrics, system,
};

/// Collects and renders the metrics. Keeps the lists of partitions between scrapes.
pub struct Renderer {
    metrics: Arc<Metrics>,
    with_partitions: bool,
    page_bytes_max: usize,
    /// Whether the last page left out series.
    was_full: bool,
    lists: Lists,
    /// Kind, severity and number. The caller finds them before each page.
    pub troubles: Vec<(&'static str, &'static str, usize)>,
    /// The caller sets them before each page.
    pub links: std::collections::BTreeMap<model::BrokerId, crate::LinkVerdict>,
    /// The caller sets them before each page, which uses them up.
    pub groups: Vec<crate::GroupFigures>,
}

impl Renderer {
    /// If `with_partitions` is set, per-partition metrics are rendered too.
    pub fn new(metrics: Arc<Metrics>, with_partitions: bool, page_bytes_max: usize) -> Renderer {
        let lists = Lists::new(metrics.shards.len());
        Renderer {
            metrics,
            with_partitions,
            page_bytes_max,
            was_full: false,
            lists,
            troubles: Vec::new(),
            links: Default::default(),
            groups: Vec::new(),
        }
    }

    /// The present partitions.
    pub fn lists(&mut self) -> &Lists {
        self.lists.refresh(&self.metrics);
        &self.lists
    }

    /// Renders the metrics whose labels name no topic or group.
    pub fn render_without_names(&self) -> String {
        self.page_of_broker().finish()
    }

    fn page_of_broker(&self) -> Page {
        let mut page = Page::default();
        let metrics = &self.metrics;
        render_set(&mut page, ProcessMetrics::TABLE, &[metrics.process.read()], false);
        render_set(&mut page, MetadataMetrics::TABLE, &[metrics.metadata.read()], false);
        let shards: Vec<Vec<Reading>> = metrics.shards.iter().map(|shard| shard.read()).collect();
        render_set(&mut page, ShardMetrics::TABLE, &shards, true);
        links::render(&mut page, metrics, &self.links);
        DirectoryMetrics::TABLE.iter().for_each(|metric| _ = page.family(metric));
        for directory in metrics.directories.get().into_iter().flatten() {
            let label = format!("dir=\"{}\"", partitions::escaped(&directory.path));
            let readings = DirectoryMetrics::TABLE.iter().zip(directory.read());
            readings.for_each(|(metric, reading)| page.reading(metric, &label, &reading));
        }
        render_set(&mut page, SecurityMetrics::TABLE, &[metrics.security.read()], false);
        StoreMetrics::TABLE.iter().for_each(|metric| _ = page.family(metric));
        for store in metrics.security.stores.get().into_iter().flatten() {
            // A file of users has no certificate.
            let readings = StoreMetrics::TABLE.iter().zip(store.read()).skip(usize::from(store.expires.get() == 0));
            readings.for_each(|(metric, reading)| page.reading(metric, &format!("store=\"{}\"", store.name), &reading));
        }
        for (metric, number) in system::TABLE.iter().zip(system::read()) {
            if let Some(number) = number {
                page.sample(metric, "", number);
            }
        }
        for (number, shard) in metrics.shards.iter().enumerate() {
            let label = format!("shard=\"{number}\"");
            let activity = shard.cpu.executor_activity();
            page.sample(&system::SHARD_CPU, &label, shard.cpu.read().as_secs_f64());
            page.sample(&system::SHARD_LONGEST_TURN, &label, activity.longest_loop_turn().as_secs_f64());
            page.sample(&system::SHARD_SLEEPS, &label, activity.sleep_count());
        }
        let is_ready = metrics.process.health.state() == State::Ready;
        let version = format!(
            "version=\"{}\",commit=\"{}\"",
            program::version::NUMBER,
            partitions::escaped(program::version::commit())
        );
        page.sample(&OF_PROCESS[0], "", u8::from(is_ready));
        page.sample(&OF_PROCESS[1], &version, 1);
        page.family(&OF_PROCESS[2]);
        for (kind, severity, number) in &self.troubles {
            page.sample(&OF_PROCESS[2], &format!("kind=\"{kind}\",severity=\"{severity}\""), number);
        }
        page
    }

    /// Renders the present values of all metrics.
    pub fn render(&mut self) -> String {
        let mut page = self.page_of_broker();
        self.lists.refresh(&self.metrics);
        // Partitions leave a quarter of the page to the groups.
        page.bytes_max = Some(self.page_bytes_max / 4 * 3);
        imports::render(&mut page, &self.lists);
        tiers::render(&mut page, &self.lists);
        partitions::render(&mut page, self.lists.partitions(), self.with_partitions);
        // Half of what is left stays for the lags.
        page.bytes_max = Some(page.bytes.midpoint(self.page_bytes_max));
        queues::render(&mut page, &self.lists);
        page.bytes_max = Some(self.page_bytes_max);
        groups::render(&mut page, std::mem::take(&mut self.groups), self.with_partitions);
        page.bytes_max = None;
        for (metric, value) in OF_PAGE.iter().zip([page.bytes, self.page_bytes_max, page.omitted]) {
            page.sample(metric, "", value);
        }
        if !std::mem::replace(&mut self.was_full, page.omitted > 0) && self.was_full {
            tracing::warn!(
                "/metrics leaves out {} series, because its memory budget is {} bytes. Use --no-partition-metrics, or \
                 give the broker more memory.",
                page.omitted,
                self.page_bytes_max
            );
        }
        page.finish()
    }
}

/// Renders one table. `writers` holds one list of readings for each thread that writes these metrics. With `by_shard`,
/// each writer's gauges are shown separately, labelled with its shard number.
fn render_set(page: &mut Page, table: &[Metric], writers: &[Vec<Reading>], by_shard: bool) {
    for (row, metric) in table.iter().enumerate() {
        let readings = writers.iter().map(|readings| &readings[row]);
        if by_shard && metric.kind == Type::Gauge {
            for (shard, reading) in readings.enumerate() {
                page.reading(metric, &format!("shard=\"{shard}\""), reading);
            }
        } else if let Some(sum) = readings.cloned().reduce(add) {
            page.reading(metric, "", &sum);
        }
    }
}

/// Adds two readings of the same instrument.
fn add(mut one: Reading, other: Reading) -> Reading {
    match (&mut one, other) {
        (Reading::Number(sum), Reading::Number(more)) => *sum = sum.wrapping_add(more),
        (Reading::Labelled(sums), Reading::Labelled(more)) => {
            for (labels, value) in more {
                match sums.iter_mut().find(|(known, _)| *known == labels) {
                    Some((_, sum)) => *sum = sum.wrapping_add(value),
                    None => sums.push((labels, value)),
                }
            }
        }
        (Reading::Histogram(sum), Reading::Histogram(more)) => sum.add(&more),
        (Reading::Histograms(sums), Reading::Histograms(more)) => {
            for (labels, histogram) in more {
                match sums.iter_mut().find(|(known, _)| *known == labels) {
                    Some((_, sum)) => sum.add(&histogram),
                    None => sums.push((labels, histogram)),
                }
            }
        }
        (one, other) => unreachable!("one row, two kinds: {one:?}, {other:?}"),
    }
    one
}

/// A page of metrics. Metric families appear in the order in which they were first added.
#[derive(Default)]
struct Page {
    families: Vec<(&'static str, String)>,
    /// Size of all samples.
    bytes: usize,
    /// Samples are left out once `bytes` has reached this.
    bytes_max: Option<usize>,
    omitted: usize,
}

impl Page {
    fn family(&mut self, metric: &Metric) -> &mut String {
        let family = metric.family();
        // Lines of a family usually follow each other, so the search starts at the end.
        if let Some(place) = self.families.iter().rposition(|(name, _)| *name == family) {
            return &mut self.families[place].1;
        }
        let kind = match metric.kind {
            Type::Counter => "counter",
            Type::Gauge => "gauge",
            Type::Histogram => "histogram",
        };
        let help = metric.help.trim();
        self.families.push((family, format!("# HELP {family} {help}\n# TYPE {family} {kind}\n")));
        &mut self.families.last_mut().expect("just pushed").1
    }

    fn reading(&mut self, metric: &Metric, labels: &str, reading: &Reading) {
        match reading {
            Reading::Number(number) => self.sample(metric, labels, number),
            Reading::Labelled(values) => {
                // Creates the family, so that its help text is there even if nothing was counted yet.
                self.family(metric);
                for (more, value) in values {
                    self.sample(metric, &joined(&[labels, more]), value);
                }
            }
            Reading::Histogram(histogram) => self.histogram(metric, labels, histogram),
            Reading::Histograms(histograms) => {
                self.family(metric);
                for (more, histogram) in histograms {
                    self.histogram(metric, &joined(&[labels, more]), histogram);
                }
            }
        }
    }

    fn sample(&mut self, metric: &Metric, labels: &str, value: impl std::fmt::Display) {
        if self.bytes_max.is_some_and(|bytes_max| self.bytes >= bytes_max) {
            self.omitted += 1;
            return;
        }
        let series = series(metric.family(), &[metric.labels(), labels]);
        self.add(metric, format_args!("{series} {value}"));
    }

    fn add(&mut self, metric: &Metric, line: std::fmt::Arguments<'_>) {
        let text = self.family(metric);
        let before = text.len();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{line}");
        self.bytes += text.len() - before;
    }

    fn histogram(&mut self, metric: &Metric, labels: &str, histogram: &HistogramReading) {
        let family = metric.family();
        let labels = joined(&[metric.labels(), labels]);
        let bounds = histogram.bounds.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut count = 0_u64;
        for (bound, in_bucket) in bounds.zip(&histogram.counts) {
            count = count.wrapping_add(*in_bucket);
            let series = series(&format!("{family}_bucket"), &[&labels, &format!("le=\"{bound}\"")]);
            self.add(metric, format_args!("{series} {count}"));
        }
        self.add(metric, format_args!("{} {}", series(&format!("{family}_sum"), &[&labels]), histogram.sum));
        self.add(metric, format_args!("{} {count}", series(&format!("{family}_count"), &[&labels])));
    }

    fn finish(self) -> String {
        let mut page = String::with_capacity(self.families.iter().map(|(_, text)| text.len()).sum());
        page.extend(self.families.into_iter().map(|(_, text)| text));
        page
    }
}

fn series(name: &str, labels: &[&str]) -> String {
    let labels = joined(labels);
    if labels.is_empty() { name.into() } else { format!("{name}{{{labels}}}") }
}

fn joined(labels: &[&str]) -> String {
    let some: Vec<&str> = labels.iter().copied().filter(|labels| !labels.is_empty()).collect();
    some.join(",")
}

#[cfg(test)]
mod tests;
