//! Draws one chart as SVG elements: title, legend, axes and lines.
//!
//! Invariants: pure; every string is escaped. Text and grid take the colour of the surrounding text, and the lines'
//!   colours are legible on white and on black, so a chart needs no style sheet.

use std::fmt::Write as _;

use super::axis::Axis;
use super::escaped;
use crate::options::TARGETS_MAX;

const COLOURS: [&str; TARGETS_MAX] =
    ["#2f81dd", "#e07b00", "#1a9e77", "#cc5fa8", "#8d6fd1", "#d64545", "#a08a1e", "#8a8a8a"];
/// Room for the labels of the vertical axis, and for the last label of the horizontal one.
const LEFT: f64 = 62.0;
const RIGHT: f64 = 28.0;
/// Height of the area within the axes.
const HEIGHT: f64 = 230.0;
/// Estimates of the size of text: the font is the reader's.
const CHARACTER_WIDTH: f64 = 7.0;
pub(super) const LINE_HEIGHT: f64 = 18.0;

pub(crate) struct Chart {
    pub(super) title: String,
    pub(super) x: Axis,
    pub(super) y: Axis,
    pub(super) lines: Vec<Line>,
}

pub(super) struct Line {
    pub name: String,
    pub points: Vec<Point>,
}

pub(super) struct Point {
    pub x: f64,
    pub y: f64,
    /// `None` for the points of a continuous curve.
    pub mark: Option<Mark>,
}

/// The dot for one run.
pub(super) struct Mark {
    /// Written beside the dot, if there is room.
    pub label: Option<String>,
    /// Shown while the pointer is over the dot.
    pub hint: String,
    pub is_troubled: bool,
}

/// The left, right, top and bottom edges of the area within the axes.
struct Frame(f64, f64, f64, f64);

impl Chart {
    /// Returns the chart's elements, which begin at (0, 0), and its height.
    pub(crate) fn draw(&self, width: f64) -> (String, f64) {
        let mut svg = String::new();
        put_text(&mut svg, (0.0, 16.0), r#"font-size="14" font-weight="bold""#, &self.title);
        let top = self.put_legend(&mut svg, width) + LINE_HEIGHT;
        let frame = Frame(LEFT, width - RIGHT, top, top + HEIGHT);
        self.put_axes(&mut svg, &frame);
        let mut labelled = Vec::new();
        for (line, colour) in self.lines.iter().zip(COLOURS) {
            self.put_line(&mut svg, &frame, line, colour, &mut labelled);
        }
        (svg, top + HEIGHT + 48.0)
    }

    fn place(&self, Frame(left, right, top, bottom): &Frame, x: f64, y: f64) -> (f64, f64) {
        (left + self.x.place(x) * (right - left), bottom - self.y.place(y) * (bottom - top))
    }

    /// Returns the baseline of the legend's last row.
    fn put_legend(&self, svg: &mut String, width: f64) -> f64 {
        let mut marks = self.lines.iter().flat_map(|line| &line.points).filter_map(|point| point.mark.as_ref());
        let troubled = marks.any(|mark| mark.is_troubled).then_some(("errors or missed rate", "currentColor", true));
        let names = self.lines.iter().zip(COLOURS).map(|(line, colour)| (line.name.as_str(), colour, false));
        let (mut x, mut y) = (0.0, 38.0);
        for (name, colour, is_troubled) in names.chain(troubled) {
            let needed = 16.0 + text_width(name);
            if x > 0.0 && x + needed > width {
                (x, y) = (0.0, y + LINE_HEIGHT);
            }
            let _ = writeln!(svg, "{}", dot((x + 6.0, y - 4.0), colour, is_troubled));
            put_text(svg, (x + 16.0, y), "", name);
            x += needed + 16.0;
        }
        y
    }

    fn put_axes(&self, svg: &mut String, frame: &Frame) {
        let &Frame(left, right, top, bottom) = frame;
        let mut grid = String::new();
        for (value, label) in &self.y.ticks {
            let (_, y) = self.place(frame, 0.0, *value);
            let _ = write!(grid, "M{left} {y:.1}H{right}");
            put_text(svg, (left - 8.0, y + 4.0), r#"text-anchor="end""#, label);
        }
        for (value, label) in &self.x.ticks {
            let (x, _) = self.place(frame, *value, 0.0);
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

    /// `labelled` has the places of the labels so far; a label that would overlap one of them is left out.
    fn put_line(&self, svg: &mut String, frame: &Frame, line: &Line, colour: &str, labelled: &mut Vec<(f64, f64)>) {
        let places: Vec<_> = line.points.iter().map(|point| self.place(frame, point.x, point.y)).collect();
        if self.x.is_continuous {
            let path = places.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect::<Vec<_>>().join(" ");
            let _ = writeln!(svg, r#"<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>"#);
        }
        for (point, (x, y)) in line.points.iter().zip(places) {
            let Some(Mark { label, hint, is_troubled }) = &point.mark else { continue };
            let _ = writeln!(svg, "<g><title>{}</title>{}</g>", escaped(hint), dot((x, y), colour, *is_troubled));
            let Some(label) = label else { continue };
            let is_apart = |other: &(f64, f64)| (x - other.0).abs() > text_width(label) || (y - other.1).abs() > 12.0;
            if labelled.iter().all(is_apart) {
                labelled.push((x, y));
                // Keeps clear of the labels of the vertical axis.
                let x = x.max(LEFT + text_width(label) / 2.0 + 2.0);
                put_text(svg, (x, y - 9.0), r#"text-anchor="middle" font-size="10" opacity="0.75""#, label);
            }
        }
    }
}

/// A filled circle, or a cross for a troubled run.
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
