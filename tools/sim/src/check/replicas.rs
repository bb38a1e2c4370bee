//! Every acknowledged or consumed record is always on at least `min.insync.replicas` disks, and on the disk of every
//! in-sync replica. At the end of a run, all replicas are equal, byte for byte.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::one_value::shown;
use crate::replicas::ReplicaLog;

/// Checks that every acknowledged or consumed record is in at least `copies_min` of the logs.
pub(crate) fn check_copies(
    partition: i32,
    told: &BTreeMap<i64, Vec<u8>>,
    logs: &[ReplicaLog],
    copies_min: usize,
) -> Result<()> {
    for (offset, value) in told {
        let copies = logs.iter().filter(|log| log.values.get(offset) == Some(value)).count();
        ensure!(
            copies >= copies_min,
            "partition {partition} offset {offset}: clients were told of {}, {copies} disks hold it: {:?}",
            shown(value),
            logs.iter().map(|log| log.values.get(offset).map(|value| shown(value))).collect::<Vec<_>>()
        );
    }
    Ok(())
}

/// Checks that every acknowledged or consumed record is in the log of this in-sync replica, which may become the
/// leader.
pub(crate) fn check_in_sync(partition: i32, told: &BTreeMap<i64, Vec<u8>>, name: &str, log: &ReplicaLog) -> Result<()> {
    let lacking = told.iter().find(|(offset, value)| log.values.get(offset) != Some(value));
    ensure!(
        lacking.is_none(),
        "partition {partition}: {name} is in sync, and lacks what clients were told of: {:?}",
        lacking.map(|(offset, value)| (offset, shown(value)))
    );
    Ok(())
}

/// Checks that all replicas are equal, except for batches below `deleted_end`, which some replicas may have removed
/// already.
pub(crate) fn check_equal(partition: i32, deleted_end: i64, logs: &[ReplicaLog]) -> Result<()> {
    let ends: Vec<i64> = logs.iter().map(|log| log.values.last_key_value().map_or(0, |(last, _)| last + 1)).collect();
    let kept: Vec<&[u8]> = logs.iter().map(|log| log.bytes_after(deleted_end)).collect();
    let shortest = kept.iter().map(|bytes| bytes.len()).min().unwrap_or(0);
    ensure!(
        kept.iter().all(|bytes| bytes[..shortest] == kept[0][..shortest]),
        "partition {partition}: the replicas differ; they end at {ends:?}"
    );
    ensure!(
        kept.iter().all(|bytes| bytes.len() == shortest),
        "partition {partition}: the replicas end at {ends:?}, though nothing breaks any more"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(values: &[&str]) -> ReplicaLog {
        let numbered = (0..).zip(values.iter().map(|value| value.as_bytes().to_vec()));
        ReplicaLog { bytes: values.concat().into_bytes(), values: numbered.collect() }
    }

    #[test]
    fn records_that_clients_were_told_of_must_be_on_enough_disks() {
        let told = log(&["a", "b"]).values;
        let logs = [log(&["a", "b", "c"]), log(&["a", "b"]), log(&["a", "x"])];
        assert!(check_copies(0, &told, &logs, 2).is_ok());
        assert!(check_copies(0, &told, &logs, 3).is_err());
    }

    #[test]
    fn in_sync_replicas_must_have_every_record_that_clients_were_told_of() {
        let told = log(&["a", "b"]).values;
        assert!(check_in_sync(0, &told, "one", &log(&["a", "b", "c"])).is_ok());
        let lacks = check_in_sync(0, &told, "one", &log(&["a"])).map_err(|error| error.to_string());
        assert!(lacks.is_err_and(|error| error.ends_with("Some((1, \"b\"))")));
    }

    #[test]
    fn different_or_lagging_replicas_are_detected() {
        let text = |logs: &[ReplicaLog]| check_equal(0, 0, logs).map_err(|error| error.to_string());
        assert!(text(&[log(&["a"]), log(&["a"])]).is_ok());
        assert!(text(&[log(&["a"]), log(&["b"])]).is_err_and(|error| error.contains("differ")));
        assert!(text(&[log(&["a"]), log(&["a", "b"])]).is_err_and(|error| error.contains("end at [1, 2]")));
    }
}
