//! The checker `compaction-ends`: an idle replica of a compacted topic is soon compacted as far as its configs demand.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use metadata::image::Configs;

use crate::replicas::ReplicaLog;

/// Checks a log that has been idle for longer than `max.compaction.lag.ms`, if the topic has that config: then no key
/// may have two records. Otherwise the share of the sealed segments that is not compacted must be within
/// `min.cleanable.dirty.ratio`. Records below `deleted_end` do not count.
pub(crate) fn check(configs: &Configs, log: &ReplicaLog, deleted_end: i64) -> Result<()> {
    let number = |name: &str| configs.get(name).and_then(|value| value.parse::<f64>().ok());
    if !configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        return Ok(());
    }
    let mut seen = BTreeSet::new();
    // Compaction has not reached this record, or it would have removed the earlier one of the same key.
    let Some((dirty, record)) = log.records.range(deleted_end..).find(|(_, record)| !seen.insert(&record.key)) else {
        return Ok(());
    };
    if let Some(lag_ms) = number("max.compaction.lag.ms").filter(|lag_ms| *lag_ms < i64::MAX as f64) {
        bail!("{record} at offset {dirty} has not replaced the older one; max.compaction.lag.ms is {lag_ms}");
    }
    let sealed = || log.batches.iter().filter(|batch| batch.end_offset <= log.active_base_offset);
    let all_bytes: usize = sealed().map(|batch| batch.bytes.len()).sum();
    let dirty_bytes: usize = sealed().filter(|batch| batch.end_offset > *dirty).map(|batch| batch.bytes.len()).sum();
    let ratio = number("min.cleanable.dirty.ratio").unwrap_or(0.5);
    ensure!(
        dirty_bytes as f64 <= ratio * all_bytes as f64,
        "{dirty_bytes} of {all_bytes} sealed bytes, from offset {dirty} on, are not compacted; the ratio is {ratio}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_compacted_less_than_its_configs_demand_is_detected() {
        let log = ReplicaLog { active_base_offset: 4, ..ReplicaLog::of(&["a=1", "b=2", "c=3", "a=4", "b=5"]) };
        let passes = |name: &str, value: &str, deleted_end| {
            let configs = [("cleanup.policy", "compact"), (name, value)];
            check(&configs.map(|(name, value)| (name.into(), value.into())).into(), &log, deleted_end).is_ok()
        };
        assert!(passes("min.cleanable.dirty.ratio", "0.25", 0));
        assert!(!passes("min.cleanable.dirty.ratio", "0.2", 0));
        assert!(passes("min.cleanable.dirty.ratio", "0", 1), "the active segment may wait");
        assert!(!passes("max.compaction.lag.ms", "1000", 1), "but not for longer than this");
        assert!(passes("max.compaction.lag.ms", "1000", 2));
    }
}
