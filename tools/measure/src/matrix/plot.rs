//! Draws the ratios of one size of cluster as SVG: a panel of rates, and one of p99 latencies.
//!
//! A mark is the median of the rounds, and its line their range. The axes are logarithmic, so that half and double lie
//! equally far from 1. The side of 1 on which Chronik loses is shaded.

use super::sides::Side;
use super::stored::{P99, Row, others};
use crate::statistics::Spread;

const LABELS_WIDTH: f64 = 130.0;
const PANEL_WIDTH: f64 = 360.0;
const GAP: f64 = 44.0;
const TOP: f64 = 76.0;
const ROW_HEIGHT: f64 = 34.0;
/// Vertical distance between the sides of a row.
const SIDE_HEIGHT: f64 = 7.0;
/// An axis ends at the first of these that covers its values.
const TICKS: [f64; 13] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1000.0];

struct Panel {
    title: &'static str,
    ratio: fn(&Row, Side) -> Option<Spread>,
    higher_is_better: bool,
}

const PANELS: [Panel; 2] = [
    Panel { title: "rate (higher is better)", ratio: |row, side| row.rate_ratio(side), higher_is_better: true },
    Panel {
        title: "p99 latency (lower is better)",
        // A cycle of the disk does not include the wait in a client's queue, so only fixed rates can be compared.
        ratio: |row, side| row.ratio(side, P99).filter(|_| side != Side::Limit || row.has_fixed_rate()),
        higher_is_better: false,
    },
];

pub(super) fn draw(title: &str, rows: &[Row]) -> String {
    let (width, height) = (LABELS_WIDTH + 2.0 * (PANEL_WIDTH + GAP), TOP + rows.len() as f64 * ROW_HEIGHT + 30.0);
    let size = format!(r#"width="{width}" height="{height}" viewBox="0 0 {width} {height}""#);
    let mut svg = vec![
        format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">"#),
        rectangle(0.0, 0.0, width, height, "white"),
        text(10.0, 24.0, "start", &format!("{title}: Chronik divided by")),
    ];
    for (index, (side, title)) in others(rows).into_iter().enumerate() {
        let x = 250.0 + 150.0 * index as f64;
        svg.extend([mark(x, 20.0, side, ""), text(x + 10.0, 24.0, "start", title)]);
    }
    svg.extend(
        rows.iter()
            .enumerate()
            .map(|(index, row)| text(LABELS_WIDTH - 10.0, middle(index) + 4.0, "end", row.shape.name)),
    );
    for (index, panel) in PANELS.iter().enumerate() {
        panel.draw(&mut svg, LABELS_WIDTH + index as f64 * (PANEL_WIDTH + GAP), rows);
    }
    svg.join("\n") + "\n</svg>\n"
}

impl Panel {
    fn draw(&self, svg: &mut Vec<String>, left: f64, rows: &[Row]) {
        let sides = others(rows);
        let all = || rows.iter().flat_map(|row| sides.iter().filter_map(|(side, _)| (self.ratio)(row, *side)));
        let (min, max) = all().fold((0.5_f64, 2.0_f64), |(min, max), ratio| (min.min(ratio.min), max.max(ratio.max)));
        let first = TICKS.iter().rposition(|tick| *tick <= min).unwrap_or(0);
        let last = TICKS.iter().position(|tick| *tick >= max).unwrap_or(TICKS.len() - 1);
        let (low, high) = (TICKS[first], TICKS[last]);
        let x = |ratio: f64| left + PANEL_WIDTH * (ratio.clamp(low, high) / low).ln() / (high / low).ln();
        let bottom = TOP + rows.len() as f64 * ROW_HEIGHT;

        let (from, to) = if self.higher_is_better { (low, 1.0) } else { (1.0, high) };
        svg.push(rectangle(x(from), TOP, x(to) - x(from), bottom - TOP, "#fbeeee"));
        svg.push(text(left + PANEL_WIDTH / 2.0, TOP - 12.0, "middle", self.title));
        for &tick in &TICKS[first..=last] {
            svg.push(line((x(tick), TOP), (x(tick), bottom), if tick == 1.0 { "#333333" } else { "#dddddd" }));
            svg.push(text(x(tick), bottom + 18.0, "middle", &tick.to_string()));
        }
        for (index, row) in rows.iter().enumerate() {
            let below = middle(index) + ROW_HEIGHT / 2.0;
            svg.push(line((left, below), (left + PANEL_WIDTH, below), "#dddddd"));
            for (place, (side, _)) in sides.iter().enumerate() {
                let Some(ratio) = (self.ratio)(row, *side) else { continue };
                let y = middle(index) + (place as f64 - (sides.len() - 1) as f64 / 2.0) * SIDE_HEIGHT;
                svg.push(line((x(ratio.min), y), (x(ratio.max), y), colour(*side)));
                svg.push(mark(x(ratio.median), y, *side, &format!("<title>{:.2}</title>", ratio.median)));
            }
        }
    }
}

fn middle(row: usize) -> f64 {
    TOP + (row as f64 + 0.5) * ROW_HEIGHT
}

/// From Okabe and Ito's palette, which colour-blind readers can tell apart.
fn colour(side: Side) -> &'static str {
    match side {
        Side::Kafka => "#0072b2",
        Side::KafkaFlush => "#e69f00",
        Side::Limit | Side::Floor => "#555555",
        Side::Chronik | Side::Baseline => "#009e73",
    }
}

fn mark(x: f64, y: f64, side: Side, inner: &str) -> String {
    format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{}">{inner}</circle>"#, colour(side))
}

fn line((x1, y1): (f64, f64), (x2, y2): (f64, f64), colour: &str) -> String {
    format!(r#"<line x1="{x1:.1}" y1="{y1:.1}" x2="{x2:.1}" y2="{y2:.1}" stroke="{colour}"/>"#)
}

fn rectangle(x: f64, y: f64, width: f64, height: f64, colour: &str) -> String {
    format!(r#"<rect x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}" fill="{colour}"/>"#)
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#)
}
