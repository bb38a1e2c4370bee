//! What a sweep has measured, and what went wrong in each run.
//!
//! Not here: how it is shown (`table`, `plot`, `page`).

use crate::figures::Figures;
use crate::options::{Mode, Options, Target};
use crate::report::thousands;

/// An open loop has missed its rate below this share of it. The answers at the edges of the window vary that much.
const RATE_SHARE_MIN: f64 = 0.98;

pub(crate) struct Results {
    /// The swept flag, without dashes.
    pub flag: Option<String>,
    /// The flag's value at each step, as typed; a single empty one without a flag.
    pub values: Vec<String>,
    pub clusters: Vec<Cluster>,
    /// By step, then by cluster. Runs are missing if the sweep has ended early.
    pub runs: Vec<Run>,
}

/// A target that has answered.
pub(crate) struct Cluster {
    pub target: Target,
    pub brokers: usize,
}

pub(crate) struct Run {
    /// Index into [`Results::values`].
    pub step: usize,
    /// Index into [`Results::clusters`].
    pub cluster: usize,
    /// With the defaults that the run used.
    pub options: Options,
    pub figures: Figures,
}

impl Results {
    pub(crate) fn title(&self) -> String {
        self.flag.as_ref().map_or_else(|| "chronik-bench".to_owned(), |flag| format!("chronik-bench: sweep of {flag}"))
    }

    /// The swept flag with its value at a step, as on a command line.
    pub(crate) fn setting(&self, step: usize) -> Option<String> {
        self.flag.as_ref().map(|flag| format!("--{flag}={}", self.values[step]))
    }

    pub(crate) fn name_of(&self, step: usize, cluster: usize) -> String {
        let name = &self.clusters[cluster].target.name;
        self.setting(step).map_or_else(|| name.clone(), |setting| format!("{setting} on {name}"))
    }

    pub(crate) fn unit(&self) -> &'static str {
        let unit = |run: &Run| match run.options.mode {
            Mode::Produce | Mode::Consume | Mode::EndToEnd => "records/s",
            Mode::Commit => "commits/s",
            Mode::Rebalance => "rebalances/s",
        };
        let first = self.runs.first().map(unit);
        first.filter(|first| self.runs.iter().all(|run| unit(run) == *first)).unwrap_or("msg/s")
    }
}

impl Cluster {
    pub(crate) fn size(&self) -> String {
        super::setup::count(self.brokers as u64, "broker")
    }
}

impl Run {
    /// The reasons not to take the run's figures at face value.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let Figures { messages, msgs_per_s, elapsed_s, unsent, errors, audit, .. } = &self.figures;
        let mut troubles = Vec::new();
        if *messages == 0 {
            troubles.push("nothing was measured".to_owned());
        } else if let Some(rate) = self.options.rate {
            // At a low rate, a single request beyond the window's end is a large share.
            let answered = messages + self.options.records_per_request();
            if (answered as f64) < rate * elapsed_s * RATE_SHARE_MIN {
                troubles.push(format!("missed the rate: reached {:.0} %", (msgs_per_s / rate * 100.0).floor()));
            }
        }
        if *unsent > 0 {
            troubles.push(format!("{} never sent", thousands(*unsent)));
        }
        troubles.extend(errors.iter().map(|(code, count)| format!("{} failed with {code}", thousands(*count))));
        if let Some(audit) = audit {
            let faults = audit.faults().into_iter();
            troubles.extend(faults.map(|(fault, count)| format!("audit: {} {fault}", thousands(count))));
        }
        troubles
    }
}
