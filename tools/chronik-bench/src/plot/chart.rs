//! Draws one chart as SVG elements: title, legend, axes and lines.
//!
//! Invariants: pure; every string is escaped. Text and grid take the colour of the surrounding text, and the lines'
//!   colours are legible on white and on black, so a chart needs no style sheet.

use std::fmt::Write as _;

use super::axis::Axis;
use super::escaped;
use super::labels::{Area, LabelPlacer};
use crate::options::TARGETS_MAX;
use crate::sweep::Spread;

const COLOURS: [&str; TARGETS_MAX] =
    ["#2f81dd", "#e07b00", "#1a9e77", "#cc5fa8", "#8d6fd1", "#d64545", "#a08a1e", "#8a8a8a"];
/// The dash patterns that tell lines apart when a chart has more lines than colours.
const DASH_PATTERNS: [&str; 4] = ["none", "7 5", "1 4", "7 4 1 4"];
const REFERENCE_LINE_STROKE: &str = r#"stroke="currentColor" stroke-dasharray="4 3" opacity="0.7""#;
/// The margin left of the chart's area, for the labels of the vertical axis.
const MARGIN_LEFT: f64 = 62.0;
/// The margin right of the chart's area, for the last label of the horizontal axis.
const MARGIN_RIGHT: f64 = 28.0;
/// The height of the area within the axes. A narrow chart gets less.
const PLOT_AREA_HEIGHT_MAX: f64 = 230.0;
/// The estimated width of a character. The real width depends on the reader's font.
const CHARACTER_WIDTH: f64 = 7.0;
pub(super) const LINE_HEIGHT: f64 = 18.0;

pub(crate) struct Chart {
    pub(super) title: String,
    pub(super) x: Axis,
    pub(super) y: Axis,
    pub(super) lines: Vec<Line>,
    /// The name and the y value of a horizontal reference line, such as the offered rate or the limit of the p99.
    pub(super) reference_line: Option<(&'static str, f64)>,
}

pub(super) struct Line {
    pub name: String,
    /// The points of the line. `None` is a gap in the line.
    pub points: Vec<Option<Point>>,
}

pub(super) struct Point {
    pub x: f64,
    pub y: f64,
    /// The dot at this point. `None` for the points of a continuous curve.
    pub mark: Option<Mark>,
}

/// The dot for one run, or for its repeats.
pub(super) struct Mark {
    /// The text beside the dot. It is left out if there is no room.
    pub label: Option<String>,
    /// The tooltip of the dot.
    pub tooltip: String,
    /// Whether the run had errors, or missed its rate or its p99. The dot is then drawn as a cross.
    pub is_troubled: bool,
    /// The range of the y values of the repeated runs, which is drawn as a bar.
    pub y_spread: Option<Spread>,
}

impl Chart {
    /// Returns the chart's elements, which begin at (0, 0), and its height.
    pub(crate) fn draw(&self, width: f64) -> (String, f64) {
        let mut svg = String::new();
        put_text(&mut svg, (0.0, 16.0), r#"font-size="14" font-weight="bold""#, &self.title);
        let top = self.put_legend(&mut svg, width) + LINE_HEIGHT;
        let plot_area = Area {
            left: MARGIN_LEFT,
            right: width - MARGIN_RIGHT,
            top,
            bottom: top + PLOT_AREA_HEIGHT_MAX.min((width * 0.43).round()),
        };
        self.put_axes(&mut svg, &plot_area);
        if let Some((_, value)) = self.reference_line {
            let (_, y) = self.to_pixels(&plot_area, 0.0, value);
            let _ = writeln!(svg, r#"<path d="M{MARGIN_LEFT} {y:.1}H{}" {REFERENCE_LINE_STROKE}/>"#, plot_area.right);
        }
        for (index, line) in self.lines.iter().enumerate() {
            self.put_line(&mut svg, &plot_area, line, index);
        }
        self.put_labels(&mut svg, &plot_area);
        (svg, plot_area.bottom + 48.0)
    }

    /// Returns the y values of all points and of the reference line.
    pub(super) fn y_values(&self) -> Vec<f64> {
        self.points().map(|point| point.y).chain(self.reference_line.map(|(_, value)| value)).collect()
    }

    fn points(&self) -> impl Iterator<Item = &Point> {
        self.lines.iter().flat_map(|line| &line.points).flatten()
    }

    fn to_pixels(&self, Area { left, right, top, bottom }: &Area, x: f64, y: f64) -> (f64, f64) {
        (left + self.x.place(x) * (right - left), bottom - self.y.place(y) * (bottom - top))
    }

    /// Writes the legend, and returns the y coordinate of the baseline of its last row.
    fn put_legend(&self, svg: &mut String, width: f64) -> f64 {
        let sample = |stroke: &str| format!(r#"<path d="M1 0h19" {stroke}/>"#);
        let lines = self.lines.iter().enumerate();
        let mut entries =
            Vec::from_iter(lines.map(|(index, line)| (line.name.as_str(), sample(&stroke_attributes(index)))));
        entries.extend(self.reference_line.map(|(name, _)| (name, sample(REFERENCE_LINE_STROKE))));
        if self.points().flat_map(|point| &point.mark).any(|mark| mark.is_troubled) {
            entries.push(("errors, or missed rate or limit", dot((14.0, 0.0), "currentColor", true)));
        }
        let mut x = 0.0;
        let mut y = 38.0;
        for (name, symbol) in entries {
            let needed = 26.0 + text_width(name);
            if x > 0.0 && x + needed > width {
                x = 0.0;
                y += LINE_HEIGHT;
            }
            let _ = writeln!(svg, r#"<g transform="translate({x} {})">{symbol}</g>"#, y - 4.0);
            put_text(svg, (x + 26.0, y), "", name);
            x += needed + 12.0;
        }
        y
    }

    fn put_axes(&self, svg: &mut String, plot_area: &Area) {
        let &Area { left, right, top, bottom } = plot_area;
        let mut grid = String::new();
        for (value, label) in &self.y.ticks {
            let (_, y) = self.to_pixels(plot_area, 0.0, *value);
            let _ = write!(grid, "M{left} {y:.1}H{right}");
            put_text(svg, (left - 8.0, y + 4.0), r#"text-anchor="end""#, label);
        }
        for (value, label) in &self.x.ticks {
            let (x, _) = self.to_pixels(plot_area, *value, 0.0);
            let _ = write!(grid, "M{x:.1} {top}V{bottom}");
            put_text(svg, (x, bottom + 18.0), r#"text-anchor="middle""#, label);
        }
        for (path, opacity) in [(grid, 0.12), (format!("M{left} {top}V{bottom}H{right}"), 0.6)] {
            let _ = writeln!(svg, r#"<path d="{path}" fill="none" stroke="currentColor" opacity="{opacity}"/>"#);
        }
        put_text(svg, (f64::midpoint(left, right), bottom + 38.0), r#"text-anchor="middle""#, &self.x.name);
        let turned = r#"text-anchor="middle" transform="rotate(-90)""#;
        put_text(svg, (-f64::midpoint(top, bottom), 12.0), turned, &self.y.name);
    }

    fn put_line(&self, svg: &mut String, plot_area: &Area, line: &Line, index: usize) {
        for stretch in line.points.split(Option::is_none).filter(|stretch| self.x.is_continuous && !stretch.is_empty())
        {
            // A single point is listed twice, because SVG draws no polyline that has only one point.
            let points = stretch.iter().flatten().cycle().take(stretch.len().max(2));
            let places = points.map(|point| self.to_pixels(plot_area, point.x, point.y));
            let path = Vec::from_iter(places.map(|(x, y)| format!("{x:.1},{y:.1}"))).join(" ");
            let _ = writeln!(svg, r#"<polyline points="{path}" fill="none" {}/>"#, stroke_attributes(index));
        }
        let colour = line_colour(index);
        for point in line.points.iter().flatten() {
            let Some(Mark { tooltip, is_troubled, y_spread, .. }) = &point.mark else { continue };
            let (x, y) = self.to_pixels(plot_area, point.x, point.y);
            if let Some(spread) = y_spread.filter(|spread| spread.min < spread.max) {
                let [low, high] = [spread.min, spread.max].map(|height| self.to_pixels(plot_area, point.x, height).1);
                let _ = writeln!(svg, r#"<path d="M{x:.1} {low:.1}m-3 0h6m-3 0V{high:.1}m-3 0h6" stroke="{colour}"/>"#);
            }
            let _ = writeln!(svg, "<g><title>{}</title>{}</g>", escaped(tooltip), dot((x, y), colour, *is_troubled));
        }
    }

    fn put_labels(&self, svg: &mut String, plot_area: &Area) {
        let dots = || {
            self.points().filter_map(|point| Some((self.to_pixels(plot_area, point.x, point.y), point.mark.as_ref()?)))
        };
        let mut labels = LabelPlacer::new(*plot_area, dots().map(|(place, _)| place));
        for pair in self.lines.iter().flat_map(|line| line.points.windows(2)) {
            if let [Some(from), Some(to)] = pair {
                labels.avoid_line(self.to_pixels(plot_area, from.x, from.y), self.to_pixels(plot_area, to.x, to.y));
            }
        }
        for (x, spread) in self.points().filter_map(|point| Some((point.x, point.mark.as_ref()?.y_spread?))) {
            labels.avoid_line(self.to_pixels(plot_area, x, spread.min), self.to_pixels(plot_area, x, spread.max));
        }
        for (place, mark) in dots() {
            let Some(label) = &mark.label else { continue };
            if let Some((x, y)) = labels.place(place, label) {
                put_text(svg, (x, y + 3.5), r#"text-anchor="middle" font-size="10" opacity="0.75""#, label);
            }
        }
    }
}

fn line_colour(line_index: usize) -> &'static str {
    COLOURS[line_index % COLOURS.len()]
}

fn stroke_attributes(line_index: usize) -> String {
    let dashes = DASH_PATTERNS[line_index / COLOURS.len() % DASH_PATTERNS.len()];
    format!(
        r#"stroke="{}" stroke-width="2" stroke-linecap="round" stroke-dasharray="{dashes}""#,
        line_colour(line_index)
    )
}

/// Returns the SVG of a filled circle, or of a cross for a run that had errors or missed its rate or its p99.
fn dot((x, y): (f64, f64), colour: &str, is_troubled: bool) -> String {
    if is_troubled {
        format!(r#"<path d="M{x:.1} {y:.1}m-5 -5l10 10m0 -10l-10 10" stroke="{colour}" stroke-width="2.5"/>"#)
    } else {
        format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{colour}"/>"#)
    }
}

pub(super) fn text_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHARACTER_WIDTH
}

pub(super) fn put_text(svg: &mut String, (x, y): (f64, f64), attributes: &str, text: &str) {
    let _ = writeln!(svg, r#"<text x="{x:.1}" y="{y:.1}" fill="currentColor" {attributes}>{}</text>"#, escaped(text));
}
