//! Everything that a command has measured or merged.
//!
//! Not here: how it is shown (`table`, `plot`, `page`).

use super::{FinishedRun, SearchResult, SweepCase, grouped};
use crate::options::Target;

#[derive(Default)]
pub(crate) struct SweepResults {
    pub clusters: Vec<Cluster>,
    /// All runs, in the order in which they were measured.
    pub runs: Vec<FinishedRun>,
    /// The result of each search. If there are any, `runs` are the steps of those searches.
    pub answers: Vec<SearchResult>,
    /// Why the sweep ended before all runs were made, if it did.
    pub early_end: Option<String>,
}

pub(crate) struct Cluster {
    pub target: Target,
    /// The number of the cluster's brokers. `None` with `--merge`, which contacts no broker.
    pub brokers: Option<usize>,
}

impl SweepResults {
    /// Whether the command exits with success: every run was free of failures and audit faults, or every search has
    /// found a rate. A search overloads the brokers on purpose, so records may fail in it, but an audit must find no
    /// fault.
    pub(crate) fn is_success(&self) -> bool {
        if self.answers.is_empty() {
            return self.runs.iter().all(|run| run.figures.is_clean());
        }
        self.answers.iter().all(|answer| answer.rate.is_some()) && !self.runs.iter().any(FinishedRun::has_audit_faults)
    }

    pub(crate) fn title(&self) -> String {
        match (self.answers.first(), &self.flags()[..]) {
            (Some(answer), _) => format!("chronik-bench: highest rate with a p99 of at most {} ms", answer.max_p99_ms),
            (None, []) => "chronik-bench".to_owned(),
            (None, flags) => format!("chronik-bench: sweep of {}", flags.join(" and ")),
        }
    }

    /// Returns the names of the swept flags, in the order of [`SweepCase::swept`].
    pub(crate) fn flags(&self) -> Vec<&str> {
        self.runs.iter().take(1).flat_map(|run| &run.case.swept).map(|setting| setting.flag.as_str()).collect()
    }

    /// Returns the index in [`Self::clusters`] of the cluster on which `case` was measured.
    pub(crate) fn cluster_of(&self, case: &SweepCase) -> usize {
        self.clusters.iter().position(|cluster| Some(&cluster.target.name) == case.target.as_ref()).unwrap_or(0)
    }

    /// Returns the runs grouped by their values of `--sweep`. Each group is sorted by target, and then by rate.
    pub(crate) fn points(&self) -> Vec<Vec<&FinishedRun>> {
        let point_of = |run: &&FinishedRun| match run.max_p99_ms {
            Some(_) => run.case.series().swept,
            None => run.case.swept.clone(),
        };
        let mut points = grouped(&self.runs, point_of);
        for runs in &mut points {
            // Rates are sorted by their bits, because `f64` is not `Ord`. For positive numbers, the order is the same.
            runs.sort_by_key(|run| (self.cluster_of(&run.case), run.offered_per_s.map(f64::to_bits)));
        }
        points
    }

    /// Returns the runs grouped by target and swept values, in the order in which the tables list them.
    pub(crate) fn cases(&self) -> Vec<Vec<&FinishedRun>> {
        grouped(self.points().concat(), |run| &run.case)
    }

    /// The names of the leading columns of a table, which say what case a row is about.
    pub(crate) fn key_names(&self) -> Vec<String> {
        self.flags().into_iter().chain((self.clusters.len() > 1).then_some("target")).map(str::to_owned).collect()
    }

    /// Returns the cells of `case` for the columns of [`Self::key_names`].
    pub(crate) fn keys(&self, case: &SweepCase) -> Vec<String> {
        let target = case.target.as_ref().filter(|_| self.clusters.len() > 1);
        case.swept.iter().map(|setting| &setting.value).chain(target).cloned().collect()
    }

    /// The settings that all runs share.
    pub(crate) fn setup(&self) -> Vec<String> {
        let first = self.runs.iter().take(1).flat_map(|run| &run.setup);
        first.filter(|setting| self.runs.iter().all(|run| run.setup.contains(setting))).cloned().collect()
    }

    pub(crate) fn unit(&self) -> &'static str {
        let first = self.runs.first().map(FinishedRun::unit);
        first.filter(|first| self.runs.iter().all(|run| run.unit() == *first)).unwrap_or("msg/s")
    }
}

impl Cluster {
    pub(crate) fn size(&self) -> String {
        self.brokers.map_or_else(|| "brokers".to_owned(), |brokers| units::count(brokers, "broker"))
    }
}
