//! The record of a finished run, which is also its line of JSON.
//!
//! Invariants: tables, charts and the page use nothing else of a run, so `--merge` can show runs from files. Scripts
//!   read the figures at the top level, and the settings in `config`.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use units::thousands;

use super::{SweepCase, format_figure};
use crate::figures::Figures;
use crate::options::Options;
use crate::page;
use crate::report::settings;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FinishedRun {
    #[serde(flatten)]
    pub case: SweepCase,
    pub client: Value,
    pub mode: Value,
    /// The fixed rate (`--rate`) in records per second, summed over all load generators. `None` if the run had no fixed
    /// rate.
    pub offered_per_s: Option<f64>,
    /// The p99 limit (`--max-p99`), if this run is a step of a search.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_p99_ms: Option<f64>,
    #[serde(flatten)]
    pub figures: Figures,
    /// The run's options as JSON, with the defaults filled in. A merged run has the options of its first load
    /// generator.
    pub config: Value,
    /// Descriptions of the run's main settings, such as `acks all`, for the subtitles of plot and page.
    #[serde(rename = "setup")]
    pub setting_labels: Vec<String>,
    /// The processes that generated the load: one, or several after `--merge`.
    pub generators: Vec<LoadGenerator>,
    /// Warnings about a merged run, such as differing settings or a partial overlap in time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merge_warnings: Vec<String>,
}

/// A process that has generated load.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LoadGenerator {
    /// A random id, by which `--merge` recognises a run that it has already counted.
    pub run_id: String,
    pub machine: String,
    pub records_in_transit: u64,
}

impl FinishedRun {
    pub(crate) fn new(case: SweepCase, options: &Options, figures: Figures) -> Result<Self> {
        let generator = LoadGenerator {
            run_id: format!("{:016x}", rand::random::<u64>()),
            machine: page::describe_this_machine(),
            records_in_transit: options.records_in_transit(),
        };
        Ok(Self {
            case,
            client: serde_json::to_value(options.client)?,
            mode: serde_json::to_value(options.mode)?,
            offered_per_s: options.rate(),
            max_p99_ms: None,
            figures,
            config: serde_json::to_value(options)?,
            setting_labels: settings::describe_by_subject(options)
                .into_iter()
                .flat_map(|(_, settings)| settings)
                .collect(),
            generators: vec![generator],
            merge_warnings: Vec::new(),
        })
    }

    pub(crate) fn rate_unit(&self) -> &'static str {
        match self.mode.as_str() {
            Some("commit") => "commits/s",
            Some("rebalance") => "rebalances/s",
            _ => "records/s",
        }
    }

    pub(crate) fn has_audit_faults(&self) -> bool {
        self.figures.audit.as_ref().is_some_and(|audit| !audit.is_clean())
    }

    /// Returns what went wrong in the run, such as failed records, a missed rate or a p99 above the limit. A step of a
    /// search passes if the list is empty.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let Figures { messages, msgs_per_s, p99_ms, unsent, errors, audit, .. } = &self.figures;
        let mut troubles = Vec::new();
        if *messages == 0 {
            troubles.push("nothing was measured".to_owned());
        } else if let Some(rate) = self.offered_per_s {
            let records_in_transit: u64 = self.generators.iter().map(|generator| generator.records_in_transit).sum();
            if self.figures.missed_rate(rate, records_in_transit) {
                troubles.push(format!("missed the rate: reached {:.0} %", (msgs_per_s / rate * 100.0).floor()));
            }
        }
        match (self.max_p99_ms, *p99_ms) {
            (Some(limit), Some(p99)) if p99 > limit => {
                troubles.push(format!("p99 of {} ms is above {limit} ms", format_figure(p99)));
            }
            (Some(_), None) => troubles.push("no p99".to_owned()),
            _ => {}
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
