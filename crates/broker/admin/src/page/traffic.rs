//! The charts of throughput and produce latency, of the cluster or of one broker.

use std::collections::BTreeSet;

use extensions::load::Times;
use maud::{Html, html};

use super::cells::ids;
use super::charts::{self, Chart, Series};
use super::query::PageQuery;
use super::{View, brokers, units};
use crate::history::{INTERVAL, Sample};
use crate::load::window::p99_ms;
use crate::timeline::{LENGTH, Timeline};

const POINTS: usize = 150;
/// The stages of `chronik_produce_stage_ms`. The last two add up to its stage `acks`.
const STAGES: [&str; 4] = ["queue", "append", "acks: flush", "acks: waiting"];

pub(super) fn section(view: &View<'_>, timeline: &Timeline) -> Html {
    let query = view.query;
    let joined = if query.shows_hour { LENGTH / POINTS } else { 1 };
    let mut past = timeline.past(query.broker, POINTS * joined);
    past.gaps.retain(|(broker, _)| view.image.brokers().contains_key(broker));
    let missing = Vec::from_iter(BTreeSet::from_iter(past.gaps.iter().map(|(broker, _)| *broker)));
    let shaded = BTreeSet::from_iter(past.gaps.into_iter().flat_map(|(_, ages)| ages).map(|age| age / joined));
    let samples = Vec::from_iter(past.samples.chunks(joined).map(Sample::mean));
    let series = |name, value: &dyn Fn(&Sample) -> f64| Series { name, values: samples.iter().map(value).collect() };
    let now = samples.first().copied().unwrap_or_default();
    let throughput = Chart {
        title: "Throughput",
        note: html! {
            (units::count(now.records.round() as u64, "record")) " a second"
            @if let Some(factor) = Sample::write_amplification(&samples) {
                span title="Bytes that the drives have written for a byte that a replica has stored" {
                    ", write amplification " (format!("{factor:.1}"))
                }
            }
            span .choice { @for (shows_hour, text) in [(false, "5 min"), (true, "1 h")] {
                @let link = PageQuery { shows_hour, ..query.clone() }.link(query.page);
                a href=(link) aria-current=[(shows_hour == query.shows_hour).then_some("true")] { (text) }
            } }
        },
        step: INTERVAL * joined as u32,
        scale: charts::BYTES_PER_SECOND,
        series: vec![series("produced", &|it| it.produced), series("consumed", &|it| it.consumed)],
        shaded: Vec::from_iter(shaded),
        shade_name: (!missing.is_empty()).then(|| format!("broker {} missing", ids(&missing))),
        ..Chart::default()
    };
    let latency = Chart {
        title: "Produce latency",
        note: html! {
            (units::millis(stages_ms(&now).iter().sum())) " on average"
            @if let Some(ms) = combined_produce_p99_ms(view) { ", recent p99 ≤ " (units::millis(ms)) }
        },
        step: throughput.step,
        scale: charts::MILLISECONDS,
        series: STAGES.into_iter().enumerate().map(|(stage, name)| series(name, &|it| stages_ms(it)[stage])).collect(),
        is_stacked: true,
        shaded: throughput.shaded.clone(),
        shade_name: None,
    };
    html! { section #charts .columns { (throughput) (latency) } }
}

/// The 99th percentile of the produce latency over all brokers in the chart. `None` if one of them does not report its
/// latencies.
fn combined_produce_p99_ms(view: &View<'_>) -> Option<f64> {
    let mut sum = Times::default();
    for (_, report) in view.answers().filter(|(broker, _)| brokers::is_shown(view, *broker)) {
        sum.add(report.produce_times.as_ref()?);
    }
    p99_ms(&sum)
}

fn stages_ms(sample: &Sample) -> [f64; 4] {
    let [queue, append, acks, flush] =
        [sample.queue, sample.append, sample.acks, sample.flush].map(|times| times.mean_ms().unwrap_or(0.0));
    // Requests with acks=1 do not wait for a flush.
    let flush = flush.min(acks);
    [queue, append, flush, acks - flush]
}
