//! Finds the settings in which runs differ, and the other warnings that come before all figures.
//!
//! Why the settings are compared as JSON: a new flag is then compared without any change here.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{SweepResults, group_by_key};

/// Describes each setting that the named configs do not share, such as `replication factor: 3 (a), 1 (b)`.
pub(crate) fn describe_differences(configs: &[(&str, Value)], ignored_keys: &[&str]) -> Vec<String> {
    let objects = configs.iter().filter_map(|(_, config)| config.as_object());
    let mut keys: BTreeSet<&str> = objects.flat_map(|object| object.keys().map(String::as_str)).collect();
    // The topics' names are not compared if all are temporary, because each then has a random name.
    if configs.iter().all(|(_, config)| config["temporary_topic"] == true) {
        keys.remove("topic");
    }
    let differs = |key: &&str| configs.iter().any(|(_, config)| config[key] != configs[0].1[key]);
    let described = |key: &str| {
        let values = configs.iter().map(|(name, config)| format!("{} ({name})", format_value(&config[key])));
        format!("{}: {}", key.replace('_', " "), Vec::from_iter(values).join(", "))
    };
    keys.into_iter().filter(|key| !ignored_keys.contains(key)).filter(differs).map(described).collect()
}

fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::Array(values) if values.is_empty() => "none".to_owned(),
        Value::Array(values) => Vec::from_iter(values.iter().map(format_value)).join(" "),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

impl SweepResults {
    /// Returns the warnings that a reader needs before comparing figures: an early end, audit faults, and settings in
    /// which the targets or the merged runs differ.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings =
            Vec::from_iter(self.early_end_reason.iter().map(|cause| format!("The sweep ended early: {cause}")));
        if self.runs.iter().any(|run| run.has_audit_faults()) {
            warnings.push("An audit has found faults.".to_owned());
        }
        for point in self.runs_by_swept_values() {
            let mut configs = Vec::new();
            for runs in group_by_key(point, |run| &run.case.target) {
                let cluster = &self.clusters[self.cluster_index(&runs[0].case)];
                let mut config = runs[0].config.as_object().cloned().unwrap_or_default();
                config.insert("brokers".to_owned(), cluster.brokers.into());
                configs.push((cluster.target.name.as_str(), config.into()));
            }
            // The rate is not compared, because each target's search chooses its own rates.
            let found = describe_differences(&configs, &["bootstrap_servers", "rate"]);
            warnings.extend(found.iter().map(|difference| format!("The targets differ in {difference}.")));
        }
        warnings.extend(self.runs.iter().flat_map(|run| run.merge_warnings.clone()));
        let mut seen = BTreeSet::new();
        warnings.retain(|warning| seen.insert(warning.clone()));
        warnings
    }
}
