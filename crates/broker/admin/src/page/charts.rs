//! The charts of the last five minutes, over all brokers: throughput, and where a produce's time goes.

use maud::{Markup, html};

use super::units;
use crate::history::{INTERVAL, Sample};

/// The plot's place in the picture.
const LEFT: f64 = 80.0;
const RIGHT: f64 = 592.0;
const TOP: f64 = 8.0;
const BOTTOM: f64 = 128.0;
/// The time axis is shorter while a broker has just started, but has at least this many samples.
const SAMPLES_MIN: usize = 30;

struct Series {
    name: &'static str,
    /// The newest first.
    values: Vec<f64>,
}

/// `samples` has the newest first.
pub(super) fn section(samples: &[Sample]) -> Markup {
    let series = |name, value: &dyn Fn(&Sample) -> f64| Series { name, values: samples.iter().map(value).collect() };
    let throughput = [series("produced", &|it| it.produced), series("consumed", &|it| it.consumed)];
    let names = ["queue", "append", "disk", "followers and waiting"];
    let stages = [0, 1, 2, 3].map(|stage| series(names[stage], &|it| stages_ms(it)[stage]));
    let now = samples.first().copied().unwrap_or_default();
    html! {
        section #charts {
            figure {
                h2 { "Throughput" small { (units::count(now.records.round() as u64, "record")) " a second" } }
                (chart(&throughput, false, units::rate, round_up_bytes))
            }
            figure {
                h2 { "Where a produce's time goes" small { (units::millis(stages_ms(&now).iter().sum())) " on average" } }
                (chart(&stages, true, units::millis, round_up))
            }
        }
    }
}

fn stages_ms(sample: &Sample) -> [f64; 4] {
    let [queue, append, acks, flush] =
        [sample.queue, sample.append, sample.acks, sample.flush].map(|times| times.mean_ms().unwrap_or(0.0));
    // Requests with acks=1 do not wait for a flush.
    let disk = flush.min(acks);
    [queue, append, disk, acks - disk]
}

fn chart(series: &[Series], is_stacked: bool, show: fn(f64) -> String, round: fn(f64) -> f64) -> Markup {
    let length = series[0].values.len();
    let height = |index: usize, age: usize| -> f64 {
        series[if is_stacked { 0 } else { index }..=index].iter().map(|it| it.values[age]).sum()
    };
    let highest =
        (0..series.len()).flat_map(|index| (0..length).map(move |age| height(index, age))).fold(0.0, f64::max);
    let (top, span) = (round(highest), length.next_multiple_of(SAMPLES_MIN).max(SAMPLES_MIN));
    let x = |age: usize| RIGHT - (RIGHT - LEFT) * age as f64 / span as f64;
    let y = |value: f64| BOTTOM - (BOTTOM - TOP) * value / top;
    let line =
        |index| (0..length).map(|age| format!("{:.1},{:.1} ", x(age), y(height(index, age)))).collect::<String>();
    let ago =
        |age: usize| if age == 0 { "now".to_owned() } else { format!("−{} s", INTERVAL.as_secs() * age as u64) };
    html! {
        svg viewBox="0 0 600 148" role="img" aria-label="Chart; its latest values follow" {
            @for value in [0.0, top / 2.0, top] {
                line x1=(LEFT) x2=(RIGHT) y1=(y(value)) y2=(y(value)) {}
                @if highest > 0.0 || value == 0.0 { text x=(LEFT - 6.0) y=(y(value) + 4.0) text-anchor="end" { (show(value)) } }
            }
            @for (age, anchor) in [(span, "start"), (span / 2, "middle"), (0, "end")] {
                text x=(x(age)) y=(BOTTOM + 16.0) text-anchor=(anchor) { (ago(age)) }
            }
            // Each area reaches down to the axis, so the highest is drawn first.
            @for index in (0..series.len()).rev() {
                @if is_stacked {
                    polygon .{ "series" (index) } points={ (line(index)) (x(length.saturating_sub(1))) "," (BOTTOM) " " (RIGHT) "," (BOTTOM) } {}
                } @else {
                    polyline .{ "series" (index) } points=(line(index)) {}
                }
            }
        }
        figcaption {
            @for (index, Series { name, values }) in series.iter().enumerate() {
                span { i .{ "series" (index) } {} (name) " " b { (show(values.first().copied().unwrap_or(0.0))) } }
            }
        }
    }
}

/// As [`round_up`], in the binary unit in which the value is shown.
fn round_up_bytes(value: f64) -> f64 {
    let unit = 1024_f64.powf(value.max(1.0).log(1024.0).floor());
    round_up(value / unit).min(1024.0) * unit
}

/// The next round number whose half is round, too.
fn round_up(value: f64) -> f64 {
    if value <= 0.0 {
        return 1.0;
    }
    let unit = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|step| step * unit).find(|top| *top >= value).unwrap_or(10.0 * unit)
}
