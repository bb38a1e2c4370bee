//! A histogram in Prometheus' text format.

/// For each bucket: its inclusive upper bound, and the number of values up to that bound.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Histogram(Vec<(f64, f64)>);

impl Histogram {
    /// Parses the buckets of a metric without labels; `None` if there are none.
    pub(crate) fn parse(page: &str, family: &str) -> Option<Histogram> {
        let bucket = |line: &str| {
            let (bound, count) = line.strip_prefix(family)?.strip_prefix("_bucket{le=\"")?.split_once("\"} ")?;
            let bound = if bound == "+Inf" { f64::INFINITY } else { bound.parse().ok()? };
            Some((bound, count.parse().ok()?))
        };
        let buckets: Vec<_> = page.lines().filter_map(bucket).collect();
        (!buckets.is_empty()).then_some(Histogram(buckets))
    }

    /// Adds the counts of `other`. Both must have the same buckets, or this histogram must be empty.
    pub(crate) fn add(&mut self, other: &Histogram) {
        self.0.resize(other.0.len(), (0.0, 0.0));
        for ((bound, count), (other_bound, more)) in self.0.iter_mut().zip(&other.0) {
            (*bound, *count) = (*other_bound, *count + more);
        }
    }

    /// The values that were added since `earlier`.
    pub(crate) fn since(&self, earlier: &Histogram) -> Histogram {
        Histogram(self.0.iter().zip(&earlier.0).map(|((bound, now), (_, then))| (*bound, now - then)).collect())
    }

    pub(crate) fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// Upper bound of the bucket that holds this quantile; `None` if the histogram is empty.
    pub(crate) fn quantile(&self, quantile: f64) -> Option<f64> {
        let rank = self.count() * quantile;
        self.0.iter().find(|(_, count)| *count > 0.0 && *count >= rank).map(|(bound, _)| *bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_the_bound_of_its_bucket() {
        let page = "# TYPE a histogram\na_bucket{le=\"1\"} 5\na_bucket{le=\"1.5\"} 99\na_bucket{le=\"+Inf\"} 100\na_sum 7\nb 1\n";
        let histogram = Histogram::parse(page, "a").expect("buckets");
        assert_eq!(
            (histogram.count(), histogram.quantile(0.5), histogram.quantile(0.99)),
            (100.0, Some(1.5), Some(1.5))
        );
        assert_eq!(histogram.quantile(1.0), Some(f64::INFINITY));
        let mut two = Histogram::default();
        two.add(&histogram);
        two.add(&histogram);
        assert_eq!(two.count(), 200.0);
        assert_eq!(two.since(&histogram), histogram);
        assert_eq!(histogram.since(&histogram).quantile(0.5), None);
        assert_eq!(Histogram::parse(page, "b"), None);
    }
}
