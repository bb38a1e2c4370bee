//! Everything that a command has measured or merged.
//!
//! Not here: how it is shown (`table`, `plot`, `page`).

use super::{FinishedRun, SearchResult, SweepCase, group_by_key};
use crate::options::Target;

#[derive(Default)]
pub(crate) struct SweepResults {
    pub clusters: Vec<Cluster>,
    /// All runs, in the order in which they were measured.
    pub runs: Vec<FinishedRun>,
    /// The result of each search for the highest rate (`--max-p99`). If there are any, `runs` holds the runs that those
    /// searches made.
    pub search_results: Vec<SearchResult>,
    /// Why the sweep ended before all runs were made, if it did.
    pub early_end_reason: Option<String>,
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
        if self.search_results.is_empty() {
            return self.runs.iter().all(|run| run.figures.is_clean());
        }
        self.search_results.iter().all(|answer| answer.rate.is_some())
            && !self.runs.iter().any(FinishedRun::has_audit_faults)
    }

    pub(crate) fn title(&self) -> String {
        match (self.search_results.first(), &self.swept_flags()[..]) {
            (Some(answer), _) => format!("chronik-bench: highest rate with a p99 of at most {} ms", answer.max_p99_ms),
            (None, []) => "chronik-bench".to_owned(),
            (None, flags) => format!("chronik-bench: sweep of {}", flags.join(" and ")),
        }
    }

    /// Returns the names of the swept flags, in the order of [`SweepCase::swept`].
    pub(crate) fn swept_flags(&self) -> Vec<&str> {
        self.runs.iter().take(1).flat_map(|run| &run.case.swept).map(|setting| setting.flag.as_str()).collect()
    }

    /// Returns the index in [`Self::clusters`] of the cluster on which `case` was measured.
    pub(crate) fn cluster_index(&self, case: &SweepCase) -> usize {
        self.clusters.iter().position(|cluster| Some(&cluster.target.name) == case.target.as_ref()).unwrap_or(0)
    }

    /// Returns the runs grouped by their values of `--sweep`. Each group is sorted by target, and then by rate.
    pub(crate) fn runs_by_swept_values(&self) -> Vec<Vec<&FinishedRun>> {
        let point_of = |run: &&FinishedRun| match run.max_p99_ms {
            Some(_) => run.case.without_first_swept().swept,
            None => run.case.swept.clone(),
        };
        let mut points = group_by_key(&self.runs, point_of);
        for runs in &mut points {
            // Rates are sorted by their bits, because `f64` is not `Ord`. For positive numbers, the order is the same.
            runs.sort_by_key(|run| (self.cluster_index(&run.case), run.offered_per_s.map(f64::to_bits)));
        }
        points
    }

    /// Returns the runs grouped by target and swept values, in the order in which the tables list them.
    pub(crate) fn runs_by_case(&self) -> Vec<Vec<&FinishedRun>> {
        group_by_key(self.runs_by_swept_values().concat(), |run| &run.case)
    }

    /// Returns the names of the table columns that tell the runs apart: the swept flags, and `target` if there are
    /// several clusters.
    pub(crate) fn case_column_names(&self) -> Vec<String> {
        self.swept_flags().into_iter().chain((self.clusters.len() > 1).then_some("target")).map(str::to_owned).collect()
    }

    /// Returns the swept values and the target of `case`, as cells for the columns of [`Self::case_column_names`].
    pub(crate) fn case_cells(&self, case: &SweepCase) -> Vec<String> {
        let target = case.target.as_ref().filter(|_| self.clusters.len() > 1);
        case.swept.iter().map(|setting| &setting.value).chain(target).cloned().collect()
    }

    /// Returns the descriptions, such as `acks all`, of the settings that all runs share.
    pub(crate) fn common_settings(&self) -> Vec<String> {
        let first = self.runs.iter().take(1).flat_map(|run| &run.setting_labels);
        first.filter(|setting| self.runs.iter().all(|run| run.setting_labels.contains(setting))).cloned().collect()
    }

    pub(crate) fn rate_unit(&self) -> &'static str {
        let first = self.runs.first().map(FinishedRun::rate_unit);
        first.filter(|first| self.runs.iter().all(|run| run.rate_unit() == *first)).unwrap_or("msg/s")
    }
}

impl Cluster {
    pub(crate) fn describe_size(&self) -> String {
        self.brokers.map_or_else(|| "brokers".to_owned(), |brokers| units::count(brokers, "broker"))
    }
}
