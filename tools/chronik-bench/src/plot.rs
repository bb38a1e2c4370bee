//! Draws a sweep as an SVG file: throughput above latency, over the values of the swept flag.
//!
//! Map: `charts` and `time` choose what is shown, `axis` and `labels` where it lies, and `chart` draws it. `page` shows
//!   charts, too.
//! Invariants: pure; every string is escaped.
//! Why by hand: `plotters` draws no tooltips, lets the labels of near dots cover each other, and has fixed colours,
//!   which suit only a light or a dark page. With those added, it would replace little more than the grid.

mod axis;
mod chart;
mod charts;
mod labels;
mod time;

use std::fmt::Write as _;

pub(crate) use chart::Chart;
use chart::{LINE_HEIGHT, put_text, text_width};
pub(crate) use charts::Charts;
pub(crate) use time::timeline_charts;

use crate::sweep::SweepResults;

const WIDTH: f64 = 760.0;
const MARGIN: f64 = 20.0;

pub(crate) fn draw(results: &SweepResults) -> String {
    let mut body = String::new();
    let mut y = 30.0;
    put_text(&mut body, (MARGIN, y), r#"font-size="16" font-weight="bold""#, &results.title());
    let clusters =
        results.clusters.iter().map(|cluster| format!("{}: {}", cluster.target.name, cluster.describe_size()));
    for line in [wrapped(results.common_settings()), wrapped(clusters.collect())].concat() {
        y += LINE_HEIGHT;
        put_text(&mut body, (MARGIN, y), "", &line);
    }
    let charts = Charts::of(results);
    for chart in [charts.throughput()].into_iter().chain(charts.latency()) {
        let (elements, height) = chart.draw(WIDTH - 2.0 * MARGIN);
        let _ = writeln!(body, "<g transform=\"translate({MARGIN} {})\">\n{elements}</g>", y + MARGIN);
        y += MARGIN + height;
    }
    let height = y + MARGIN;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\" \
         font-family=\"sans-serif\" font-size=\"12\" color=\"#1c2128\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{body}</svg>\n"
    )
}

/// Joins the parts with commas, into lines that fit the picture.
fn wrapped(parts: Vec<String>) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for part in parts {
        match lines.last_mut() {
            Some(line) if text_width(line) + text_width(&part) < WIDTH - 2.0 * MARGIN => *line += &format!(", {part}"),
            _ => lines.push(part),
        }
    }
    lines
}

/// Makes text safe as the content of an element or a quoted attribute, in SVG and HTML.
pub(crate) fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    // XML has no way to write most control characters.
    text.replace(|character: char| character.is_control() && character != '\n', "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figures;
    use crate::sweep::tests::results;

    /// The points of the first line, which is the throughput's.
    fn first_line(sweep: &str) -> Vec<(f64, f64)> {
        let svg = draw(&results(&format!("--target a=x:1 --sweep {sweep}")));
        let points = svg.split("points=\"").nth(1).unwrap().split('"').next().unwrap().split(' ');
        points
            .map(|point| point.split_once(',').unwrap())
            .map(|(x, y)| (x.parse().unwrap(), y.parse().unwrap()))
            .collect()
    }

    #[test]
    fn a_kept_rate_is_a_straight_line_in_any_order_and_scale() {
        for (sweep, middle) in [("rate=50000,1000,5000", 4.0 / 49.0), ("rate=10,100,100000", 0.25)] {
            let [first, second, last] = first_line(sweep)[..] else { panic!("not three points") };
            assert!(((second.0 - first.0) / (last.0 - first.0) - middle).abs() < 0.001, "{sweep}");
            assert!(((second.1 - first.1) / (last.1 - first.1) - middle).abs() < 0.001, "{sweep}");
        }
    }

    #[test]
    fn values_with_units_lie_at_their_size() {
        assert_eq!(first_line("message-size=512,1KiB,4k"), first_line("message-size=512,1024,4096"));
        assert_eq!(first_line("duration=500ms,2s,1m"), first_line("duration=0.5,2,60"));
    }

    #[test]
    fn every_value_of_a_second_flag_has_a_line_even_beyond_the_colours() {
        let svg = draw(&results("--target a=x:1 --target b=y:1 --sweep rate=1,2 --sweep seed=1,2,3,4,5 --repeat 2"));
        assert_eq!(svg.matches("<polyline").count(), 3 * 10);
        assert!(svg.contains(">--seed=5 on b</text>") && svg.contains("median of 2 runs"));
    }

    #[test]
    fn a_stall_breaks_the_lines_of_latency_over_time() {
        let mut run = results("--target a=x:1").runs.remove(0);
        run.figures.timeline.intervals[2] = crate::figures::Interval { failed: 7, ..Default::default() };
        let charts = timeline_charts(&run);
        assert_eq!([charts[0].y_values()[2], charts[2].y_values()[2]], [0.0, 7.0]);
        assert_eq!(charts[1].draw(WIDTH).0.matches("<polyline").count(), 4);
    }

    #[test]
    fn names_are_not_connected_by_a_line() {
        let svg = draw(&results("--target a=x:1 --sweep compression=none,zstd"));
        assert!(svg.contains(">zstd</text>") && !svg.contains("<polyline"));
    }

    #[test]
    fn the_subtitle_names_loop_brokers_partitions_and_duration() {
        let svg = draw(&results("--target <a&b>=x:1 --sweep rate=1000,5000"));
        for part in ["open loop", "&lt;a&amp;b&gt;: 3 brokers", "4 partitions", "30 s a run"] {
            assert!(svg.contains(part), "{part}");
        }
        assert!(!svg.contains("outstanding") && !svg.contains("<a&"));
        assert_eq!(svg.matches("<g").count(), svg.matches("</g>").count());
    }

    #[test]
    fn a_run_without_figures_is_drawn_and_marked() {
        let mut results = results("--target a=x:1 --sweep rate=5");
        assert!(!draw(&results).contains("errors, or missed"));
        results.runs[0].figures = Figures::default();
        let svg = draw(&results);
        assert!(svg.contains("errors, or missed") && !svg.contains("NaN") && !svg.contains("inf"));
    }
}
