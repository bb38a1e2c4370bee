//! Places the labels of a chart's dots.
//!
//! Invariants: a label stays within the axes, and covers no dot, line or other label. A label without room is left
//!   out, as happens at saturation, where many runs reach the same rate. Its dot still has a tooltip.

use super::chart::text_width;

/// Half the height of a dot or a label.
const HALF_HEIGHT: f64 = 6.0;

#[derive(Clone, Copy)]
pub(super) struct Area {
    pub left: f64,
    pub right: f64,
    pub top: f64,
    pub bottom: f64,
}

impl Area {
    fn around((x, y): (f64, f64), half_width: f64) -> Self {
        Self { left: x - half_width, right: x + half_width, top: y - HALF_HEIGHT, bottom: y + HALF_HEIGHT }
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.left < other.right && other.left < self.right && self.top < other.bottom && other.top < self.bottom
    }

    fn contains(&self, other: &Self) -> bool {
        self.left <= other.left && other.right <= self.right && self.top <= other.top && other.bottom <= self.bottom
    }
}

pub(super) struct LabelPlacer {
    plot_area: Area,
    occupied_areas: Vec<Area>,
}

impl LabelPlacer {
    pub(super) fn new(plot_area: Area, dots: impl Iterator<Item = (f64, f64)>) -> Self {
        Self { plot_area, occupied_areas: dots.map(|dot| Area::around(dot, HALF_HEIGHT)).collect() }
    }

    /// Marks the straight line between `from` and `to` as taken, so that no label covers it.
    pub(super) fn avoid_line(&mut self, from: (f64, f64), to: (f64, f64)) {
        // `f64::hypot` is avoided, because it would make the released binaries need glibc 2.35, which RHEL 9 lacks.
        let length = ((to.0 - from.0).powi(2) + (to.1 - from.1).powi(2)).sqrt();
        let pieces = (2.0 * length / HALF_HEIGHT).ceil();
        for share in (0..pieces as u32).map(|piece| f64::from(piece) / pieces) {
            let x = from.0 + (to.0 - from.0) * share;
            let y = from.1 + (to.1 - from.1) * share;
            self.occupied_areas.push(Area { left: x, right: x, top: y, bottom: y });
        }
    }

    /// Reserves a free place for `label` beside the dot, and returns the centre of that place. Returns `None` if there
    /// is no room.
    pub(super) fn place(&mut self, (x, y): (f64, f64), label: &str) -> Option<(f64, f64)> {
        let half_width = text_width(label) / 2.0;
        let across = half_width + HALF_HEIGHT + 1.0;
        let up = 2.0 * HALF_HEIGHT + 1.0;
        let beside = |y: f64| [(x - across, y), (x + across, y)];
        let places =
            [[(x, y - up), (x, y + up)], beside(y), beside(y - HALF_HEIGHT - 1.0), beside(y + HALF_HEIGHT + 1.0)]
                .concat();
        let is_free = |area: Area| {
            self.plot_area.contains(&area) && !self.occupied_areas.iter().any(|taken| taken.overlaps(&area))
        };
        let centre = places.into_iter().find(|centre| is_free(Area::around(*centre, half_width)))?;
        self.occupied_areas.push(Area::around(centre, half_width));
        Some(centre)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_steps_aside_for_a_line() {
        let mut labels = LabelPlacer::new(Area { left: 0.0, right: 99.0, top: 0.0, bottom: 99.0 }, [].into_iter());
        labels.avoid_line((50.0, 50.0), (50.0, 0.0));
        assert!(labels.place((50.0, 50.0), "1").unwrap().1 > 50.0);
    }

    #[test]
    fn labels_of_crowded_dots_cover_nothing() {
        let plot_area = Area { left: 0.0, right: 200.0, top: 0.0, bottom: 200.0 };
        let dots = Vec::from_iter((0..10).map(|n| (190.0, 50.0 + 4.0 * f64::from(n))));
        let mut labels = LabelPlacer::new(plot_area, dots.iter().copied());
        let placed = dots.iter().filter_map(|dot| labels.place(*dot, "100000")).count();
        assert!((3..10).contains(&placed), "{placed}");
        for (index, label) in labels.occupied_areas.iter().enumerate().skip(dots.len()) {
            assert!(
                plot_area.contains(label) && !labels.occupied_areas[..index].iter().any(|other| other.overlaps(label))
            );
        }
    }
}
