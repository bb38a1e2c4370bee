//! The median, the spread around it, percentiles, and the mean of ratios with its error.

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Spread {
    /// `None` if there are no values.
    pub(crate) fn of(values: Vec<f64>) -> Option<Self> {
        let (min, max) = (values.iter().copied().reduce(f64::min)?, values.iter().copied().reduce(f64::max)?);
        Some(Self { median: median(values)?, min, max })
    }
}

/// A geometric mean and its standard error. Unlike the arithmetic mean, it favours neither side of a ratio.
pub(crate) struct Estimate {
    pub mean: f64,
    /// Not a number with fewer than two ratios.
    pub error: f64,
}

impl Estimate {
    pub(crate) fn of_ratios(ratios: impl IntoIterator<Item = f64>) -> Self {
        let logs = Vec::from_iter(ratios.into_iter().map(f64::ln));
        let count = logs.len() as f64;
        let middle = logs.iter().sum::<f64>() / count;
        let variance = logs.iter().map(|log| (log - middle).powi(2)).sum::<f64>() / (count - 1.0);
        Self { mean: middle.exp(), error: middle.exp() * (variance / count).sqrt() }
    }
}

/// The middle value, or the mean of the two middle ones; `None` if there are no values.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len() % 2 == 1 { upper } else { f64::midpoint(values[middle - 1], upper) })
}

/// The smallest value that `percent` of the values do not exceed; `None` if there are no values.
pub(crate) fn percentile(mut values: Vec<f64>, percent: usize) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get((values.len() * percent).div_ceil(100).checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opposite_ratios_cancel_and_leave_an_error() {
        let Estimate { mean, error } = Estimate::of_ratios([2.0, 0.5]);
        assert_eq!(format!("{mean:.3} {error:.3}"), "1.000 0.693");
        assert_eq!(Estimate::of_ratios([0.8, 0.8]).error, 0.0);
    }

    #[test]
    fn the_median_of_an_even_count_lies_in_the_middle() {
        assert_eq!(median(vec![4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(vec![3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![]), None);
    }
}
