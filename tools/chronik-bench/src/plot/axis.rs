//! An axis of a chart: where values lie on it, and which values are labelled.
//!
//! Invariants: `place` returns a number from 0 to 1 for every finite value. Numbers lie at their true positions.

/// If the largest value is more than this many times the smallest, a linear axis crowds the small ones.
const LINEAR_RATIO_MAX: f64 = 50.0;

#[derive(Clone)]
pub(super) struct Axis {
    /// The quantity and its unit.
    pub name: String,
    /// Value and label of each tick mark.
    pub ticks: Vec<(f64, String)>,
    pub is_logarithmic: bool,
    /// Whether there are values between the ticks, so that a line may connect two points.
    pub is_continuous: bool,
    low: f64,
    high: f64,
}

impl Axis {
    /// Creates a linear axis, or a logarithmic one if the values span a wide range.
    pub(super) fn fitting(name: &str, values: &[f64]) -> Self {
        let (smallest, largest) = range(values);
        if largest > smallest * LINEAR_RATIO_MAX { Self::logarithmic(name, values) } else { Self::linear(name, values) }
    }

    /// Creates an axis from zero to the largest value, rounded up to a whole tick step.
    pub(super) fn linear(name: &str, values: &[f64]) -> Self {
        let (_, largest) = range(values);
        let step = step(largest);
        let steps = (largest / step).ceil().max(1.0) as u32;
        Self::numeric(name.to_owned(), (0..=steps).map(|index| f64::from(index) * step).collect(), false)
    }

    /// Creates a logarithmic axis that covers all values. Falls back to a linear one if a value is zero.
    pub(super) fn logarithmic(name: &str, values: &[f64]) -> Self {
        let (smallest, largest) = range(values);
        if smallest <= 0.0 || values.is_empty() {
            return Self::linear(name, values);
        }
        let factors: &[f64] = if largest / smallest <= 500.0 { &[1.0, 2.0, 5.0] } else { &[1.0] };
        let decades = smallest.log10().floor() as i32 - 1..=largest.log10().ceil() as i32 + 1;
        let round: Vec<f64> =
            decades.flat_map(|decade| factors.iter().map(move |factor| factor * 10_f64.powi(decade))).collect();
        let first = round.partition_point(|tick| *tick <= smallest) - 1;
        let last = round.partition_point(|tick| *tick < largest).max(first + 1);
        Self::numeric(format!("{name} (log scale)"), round[first..=last].to_vec(), true)
    }

    /// Creates an axis for values that are no numbers. Each lies at its index.
    pub(super) fn categories(name: &str, labels: &[String]) -> Self {
        let ticks = labels.iter().enumerate().map(|(index, label)| (index as f64, label.clone())).collect();
        let (low, high) = (-0.5, labels.len() as f64 - 0.5);
        Self { name: name.to_owned(), ticks, is_logarithmic: false, is_continuous: false, low, high }
    }

    /// Creates an axis of percentiles, whose values are nines: 2 is p99, 3 is p99.9.
    pub(super) fn percentiles(nines: &[f64]) -> Self {
        let high = range(nines).1.ceil().max(2.0);
        let label = |nines: usize| format!("{:.*}", nines.saturating_sub(2), 100.0 - 100.0 / 10_f64.powi(nines as i32));
        let mut ticks: Vec<_> = (0..=high as usize).map(|nines| (nines as f64, label(nines))).collect();
        ticks.insert(1, (2_f64.log10(), "50".to_owned()));
        let name = "percentile, % (log-scaled tail)".to_owned();
        Self { name, ticks, is_logarithmic: false, is_continuous: true, low: 0.0, high }
    }

    fn numeric(name: String, ticks: Vec<f64>, is_logarithmic: bool) -> Self {
        let (low, high) = range(&ticks);
        let ticks = ticks.into_iter().map(|tick| (tick, label(tick))).collect();
        Self { name, ticks, is_logarithmic, is_continuous: true, low, high }
    }

    /// Position of a value on the axis, from 0 (`low`) to 1 (`high`).
    pub(super) fn place(&self, value: f64) -> f64 {
        let scaled = |value: f64| if self.is_logarithmic { value.log10() } else { value };
        (scaled(value.clamp(self.low, self.high)) - scaled(self.low)) / (scaled(self.high) - scaled(self.low))
    }
}

fn range(values: &[f64]) -> (f64, f64) {
    values.iter().fold((f64::INFINITY, 0.0), |(low, high), value| (value.min(low), value.max(high)))
}

/// Returns a tick step that divides `span` into about four to ten parts. The step is 1, 2 or 5 times a power of ten.
fn step(span: f64) -> f64 {
    if span <= 0.0 {
        return 1.0;
    }
    let magnitude = 10_f64.powf((span / 4.0).log10().floor());
    let factor = [5.0, 2.0].into_iter().find(|factor| span / (magnitude * factor) >= 4.0).unwrap_or(1.0);
    magnitude * factor
}

fn label(value: f64) -> String {
    let (unit, letter) = [(1e6, "M"), (1e3, "k")].into_iter().find(|(unit, _)| value >= *unit).unwrap_or((1.0, ""));
    let digits = format!("{:.6}", value / unit);
    format!("{}{letter}", digits.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(axis: &Axis) -> Vec<&str> {
        axis.ticks.iter().map(|(_, label)| label.as_str()).collect()
    }

    #[test]
    fn a_linear_axis_starts_at_zero_and_ends_above_the_largest() {
        for largest in [0.3, 7.0, 41_152.0, 1e6] {
            let axis = Axis::fitting("", &[largest, largest / 3.0]);
            assert_eq!(axis.place(0.0), 0.0);
            assert!(axis.place(largest) > 0.7 && axis.place(largest) <= 1.0, "{largest}");
            assert!((4..=12).contains(&axis.ticks.len()), "{largest}: {:?}", axis.ticks);
        }
    }

    #[test]
    fn a_wide_range_gets_a_logarithmic_axis_unless_it_has_zero() {
        let axis = Axis::fitting("ms", &[0.25, 4000.0]);
        assert_eq!(labels(&axis), ["0.1", "1", "10", "100", "1k", "10k"]);
        assert_eq!(axis.name, "ms (log scale)");
        assert!((axis.place(1.0) - 0.2).abs() < 1e-9);
        assert_eq!(labels(&Axis::logarithmic("", &[0.25, 4.0])), ["0.2", "0.5", "1", "2", "5"]);
        assert!(!Axis::fitting("", &[0.0, 4000.0]).is_logarithmic);
    }

    #[test]
    fn each_nine_of_a_percentile_has_the_same_width() {
        let axis = Axis::percentiles(&[3.2]);
        assert_eq!(labels(&axis), ["0", "50", "90", "99", "99.9", "99.99"]);
        assert_eq!([1.0, 2.0, 3.0].map(|nines| axis.place(nines)), [0.25, 0.5, 0.75]);
    }

    #[test]
    fn an_axis_with_no_or_one_value_is_valid() {
        for values in [&[][..], &[0.0], &[1.0], &[0.001], &[1000.0]] {
            for axis in [Axis::linear("", values), Axis::logarithmic("", values), Axis::percentiles(&[])] {
                assert!(axis.place(1.0).is_finite() && axis.ticks.len() >= 2);
            }
        }
    }
}
