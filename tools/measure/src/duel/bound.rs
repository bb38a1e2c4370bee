//! A limit that a figure of the duel must keep, such as `bulk:cpu<=0.8`.
//!
//! Invariants: the mean is judged, without allowance for its error. A figure that is not a number misses every bound.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use anyhow::{Context, Result, bail};

use super::table::{CPU, LEADER_CPU, P50, P99, RATE, SLEEPS, Table, WRITTEN};

#[derive(Clone)]
pub(super) struct Bound {
    text: String,
    load: Option<String>,
    figure: &'static str,
    allowed: RangeInclusive<f64>,
}

impl Bound {
    pub(super) fn applies_to(&self, load: &str) -> bool {
        self.load.as_ref().is_none_or(|own| own == load)
    }

    /// Returns an error message if this bound applies to `load`, and the load's figure in `table` is outside it.
    pub(super) fn miss(&self, load: &str, table: &Table) -> Option<String> {
        let line = table.line(self.figure);
        let value = line.map_or(f64::NAN, |line| if self.figure == WRITTEN { line.new } else { line.ratio.mean });
        (self.applies_to(load) && !self.allowed.contains(&value))
            .then(|| format!("{load} misses {self} with {value:.3}"))
    }
}

impl FromStr for Bound {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (load, rule) = text.split_once(':').map_or((None, text), |(load, rule)| (Some(load.to_owned()), rule));
        let (name, limit) = rule.split_once("<=").or(rule.split_once(">=")).context("a bound needs <= or >=")?;
        let allowed = if rule.contains("<=") { 0.0..=limit.parse()? } else { limit.parse()?..=f64::MAX };
        let figure = match name {
            "cpu" => CPU,
            "leader-cpu" => LEADER_CPU,
            "rate" => RATE,
            "sleeps" => SLEEPS,
            "p50" => P50,
            "p99" => P99,
            "written" => WRITTEN,
            _ => bail!("the figures are cpu, leader-cpu, rate, sleeps, p50, p99 and written"),
        };
        Ok(Self { text: text.to_owned(), load, figure, allowed })
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::duel::table::Outcome;

    #[test]
    fn a_gain_and_a_loss_cancel_in_the_mean() {
        let load = |new| Table::of(&[[1.0, new].map(|cpu_s_per_gb| Outcome { cpu_s_per_gb, ..Outcome::default() })]);
        let miss = "mean:cpu<=0.9".parse::<Bound>().unwrap().miss("mean", &Table::mean(&[load(0.5), load(2.0)]));
        assert_eq!(miss.unwrap(), "mean misses mean:cpu<=0.9 with 1.000");
    }

    #[test]
    fn a_bound_judges_its_own_figure_and_load() {
        let table = Table::of(&[[4.0, 3.0].map(|it| Outcome { cpu_s_per_gb: it, written: it, ..Outcome::default() })]);
        let holds = |text: &str| text.parse::<Bound>().ok().map(|bound| bound.miss("bulk", &table).is_none());
        assert_eq!(["cpu<=0.8", "cpu>=0.7", "wide:cpu<=0.1", "written<=3"].map(holds), [Some(true); 4]);
        assert_eq!(["bulk:cpu<=0.7", "cpu>=0.8", "written<=2", "rate>=0"].map(holds), [Some(false); 4]);
        assert_eq!(["cpu", "cpu<1", "cpu<=", "speed>=1"].map(holds), [None; 4]);
    }
}
