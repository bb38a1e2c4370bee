//! Draws values over time as SVG. Pure.
//!
//! *Why* positions are percentages: the plot then stretches to any width, while its labels keep their size.

use std::time::Duration;

use maud::{Html, Output, ToHtml, html};

use super::units;

/// The time axis grows by this many points at a time. It has as many columns that show their values under the pointer.
const COLUMNS: usize = 30;

/// How values are shown, and how the top of their axis is rounded.
#[derive(Clone, Copy)]
pub(super) struct Scale(fn(f64) -> String, fn(f64) -> f64);

pub(super) const BYTES_PER_SECOND: Scale = Scale(units::rate, round_up_bytes);
pub(super) const MILLISECONDS: Scale = Scale(units::millis, round_up);
pub(super) const SECONDS: Scale = Scale(|value| units::duration(value as u64), round_up_seconds);
pub(super) const COUNT: Scale = Scale(|value| units::number(value.round()), |value| round_up(value.max(4.0)));

impl Default for Scale {
    fn default() -> Scale {
        COUNT
    }
}

pub(super) struct Series {
    pub(super) name: &'static str,
    /// The newest first. All series of a chart have the same length.
    pub(super) values: Vec<f64>,
}

#[derive(Default)]
pub(super) struct Chart {
    pub(super) title: &'static str,
    pub(super) note: Html,
    /// The time between two values.
    pub(super) step: Duration,
    pub(super) scale: Scale,
    pub(super) series: Vec<Series>,
    pub(super) is_stacked: bool,
    /// The ages of the values that are incomplete, in order.
    pub(super) shaded: Vec<usize>,
    pub(super) shade_name: Option<String>,
}

impl Chart {
    fn height(&self, index: usize, age: usize) -> f64 {
        self.series[if self.is_stacked { 0 } else { index }..=index].iter().map(|it| it.values[age]).sum()
    }

    fn ago(&self, age: usize) -> String {
        match self.step.as_secs() * age as u64 {
            0 => "now".to_owned(),
            seconds @ ..120 => format!("{seconds} s ago"),
            seconds => format!("{} min ago", (seconds as f64 / 6.0).round() / 10.0),
        }
    }

    /// The values at the highest point of some ages, because a reader points at peaks.
    fn tooltip(&self, ages: impl Iterator<Item = usize>) -> String {
        let sum = |age: &usize| self.series.iter().map(|it| it.values[*age]).sum::<f64>();
        let age = ages.max_by(|one, other| sum(one).total_cmp(&sum(other))).unwrap_or(0);
        let lines = self.series.iter().map(|it| format!("{} {}", it.name, self.scale.0(it.values[age])));
        format!("{}\n{}", self.ago(age), Vec::from_iter(lines).join("\n"))
    }

    fn figure(&self) -> Html {
        let (Scale(show, round), count) = (self.scale, self.series.len());
        let length = self.series.first().map_or(0, |it| it.values.len());
        let highest =
            (0..count).flat_map(|index| (0..length).map(move |age| self.height(index, age))).fold(0.0, f64::max);
        let (top, span) = (round(highest), length.next_multiple_of(COLUMNS).max(COLUMNS));
        let point = |index, age| format!("{},{:.1} ", span - age, 100.0 - 100.0 * self.height(index, age) / top);
        let line = |index| (0..length).map(|age| point(index, age)).collect::<String>();
        let width = span / COLUMNS;
        html! { figure .card {
            h2 { (self.title) small { (self.note) } }
            svg role="img" aria-label="Chart; its latest values follow" {
                @for (value, y) in [(0.0, "100%"), (top / 2.0, "50%"), (top, "0")] {
                    line x2="100%" y1=(y) y2=(y) {}
                    text x="-6" y=(y) dy="4" text-anchor="end" { @if highest > 0.0 || value == 0.0 { (show(value).replace(".0 ", " ")) } }
                }
                @for (age, x, anchor) in [(span, "0", "start"), (span / 2, "50%", "middle"), (0, "100%", "end")] {
                    text x=(x) y="100%" dy="16" text-anchor=(anchor) { (self.ago(age)) }
                }
                svg viewBox={ "0 0 " (span) " 100" } preserveAspectRatio="none" {
                    g .shade { @for run in self.shaded.chunk_by(|age, next| age + 1 == *next) {
                        rect x=(span.saturating_sub(run[0] + run.len())) width=(run.len()) height="100" {}
                    } }
                    // Each area reaches down to the axis, so the highest is drawn first.
                    @for index in (0..count).rev() {
                        @if self.is_stacked {
                            polygon .{ "series" (index) } points={ (line(index)) (span + 1 - length.max(1)) ",100 " (span) ",100" } {}
                        } @else {
                            polyline .{ "series" (index) } points=(line(index)) {}
                        }
                    }
                    g .tooltips { @for age in (0..length).step_by(width) {
                        rect x=(span - age - width) width=(width) height="100" { title { (self.tooltip((age..length).take(width))) } }
                    } }
                }
            }
            figcaption {
                @for (index, Series { name, values }) in self.series.iter().enumerate() {
                    span { i .{ "series" (index) } {} (name) " " b { (show(values.first().copied().unwrap_or(0.0))) } }
                }
                @if let Some(name) = &self.shade_name { span { i .shade {} (name) } }
            }
        } }
    }
}

impl ToHtml for Chart {
    fn append_html_to(&self, output: &mut Output) {
        output.push(self.figure());
    }
}

/// As [`round_up`], in the binary unit in which the value is shown.
fn round_up_bytes(value: f64) -> f64 {
    let unit = 1024_f64.powf(value.max(1.0).log(1024.0).floor());
    round_up(value / unit).min(1024.0) * unit
}

/// As [`round_up`], to an even number of the unit in which the time is shown.
fn round_up_seconds(value: f64) -> f64 {
    let unit = [86_400.0, 3600.0, 60.0].into_iter().find(|unit| value > *unit).unwrap_or(1.0);
    2.0 * unit * round_up((value / unit / 2.0).max(1.0))
}

/// The next round number whose half is round, too.
fn round_up(value: f64) -> f64 {
    if value <= 0.0 {
        return 1.0;
    }
    let unit = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|step| step * unit).find(|top| *top >= value).unwrap_or(10.0 * unit)
}
