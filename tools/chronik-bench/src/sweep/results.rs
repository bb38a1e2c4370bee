//! Everything that a command has measured or merged.
//!
//! Not here: how it is shown (`table`, `plot`, `page`).

use super::{Answer, Case, Run, grouped};
use crate::options::Target;

#[derive(Default)]
pub(crate) struct Results {
    pub clusters: Vec<Cluster>,
    /// In the order of measuring.
    pub runs: Vec<Run>,
    /// One for each search; the runs are then their steps.
    pub answers: Vec<Answer>,
    /// Why runs are missing.
    pub early_end: Option<String>,
}

pub(crate) struct Cluster {
    pub target: Target,
    /// Unknown in a merge, which contacts no broker.
    pub brokers: Option<usize>,
}

impl Results {
    /// Whether every run was clean, or every search has found a rate. A search overloads the brokers on purpose, so
    /// records may fail in it, but acknowledged ones must not be lost.
    pub(crate) fn is_success(&self) -> bool {
        if self.answers.is_empty() {
            return self.runs.iter().all(|run| run.figures.is_clean());
        }
        self.answers.iter().all(|answer| answer.rate.is_some()) && !self.runs.iter().any(Run::has_audit_faults)
    }

    pub(crate) fn title(&self) -> String {
        match (self.answers.first(), &self.flags()[..]) {
            (Some(answer), _) => format!("chronik-bench: highest rate with a p99 of at most {} ms", answer.max_p99_ms),
            (None, []) => "chronik-bench".to_owned(),
            (None, flags) => format!("chronik-bench: sweep of {}", flags.join(" and ")),
        }
    }

    /// The flags of [`Case::swept`].
    pub(crate) fn flags(&self) -> Vec<&str> {
        self.runs.iter().take(1).flat_map(|run| &run.case.swept).map(|setting| setting.flag.as_str()).collect()
    }

    /// The index into [`Self::clusters`].
    pub(crate) fn cluster_of(&self, case: &Case) -> usize {
        self.clusters.iter().position(|cluster| Some(&cluster.target.name) == case.target.as_ref()).unwrap_or(0)
    }

    /// The runs at each point of `--sweep`, by target, and then by rate.
    pub(crate) fn points(&self) -> Vec<Vec<&Run>> {
        let point_of = |run: &&Run| match run.max_p99_ms {
            Some(_) => run.case.series().swept,
            None => run.case.swept.clone(),
        };
        let mut points = grouped(&self.runs, point_of);
        for runs in &mut points {
            // The bits of positive numbers have the numbers' order.
            runs.sort_by_key(|run| (self.cluster_of(&run.case), run.offered_per_s.map(f64::to_bits)));
        }
        points
    }

    /// The runs of each case, in the order of the tables.
    pub(crate) fn cases(&self) -> Vec<Vec<&Run>> {
        grouped(self.points().concat(), |run| &run.case)
    }

    /// The names of the leading columns of a table, which say what case a row is about.
    pub(crate) fn key_names(&self) -> Vec<String> {
        self.flags().into_iter().chain((self.clusters.len() > 1).then_some("target")).map(str::to_owned).collect()
    }

    /// The cells of those columns.
    pub(crate) fn keys(&self, case: &Case) -> Vec<String> {
        let target = case.target.as_ref().filter(|_| self.clusters.len() > 1);
        case.swept.iter().map(|setting| &setting.value).chain(target).cloned().collect()
    }

    /// The settings that all runs share.
    pub(crate) fn setup(&self) -> Vec<String> {
        let first = self.runs.iter().take(1).flat_map(|run| &run.setup);
        first.filter(|setting| self.runs.iter().all(|run| run.setup.contains(setting))).cloned().collect()
    }

    pub(crate) fn unit(&self) -> &'static str {
        let first = self.runs.first().map(Run::unit);
        first.filter(|first| self.runs.iter().all(|run| run.unit() == *first)).unwrap_or("msg/s")
    }
}

impl Cluster {
    pub(crate) fn size(&self) -> String {
        self.brokers.map_or_else(|| "brokers".to_owned(), |brokers| units::count(brokers, "broker"))
    }
}
