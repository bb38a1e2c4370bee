//! While only one fault is active, all partitions continue to accept records.
//!
//! *Not here*: partitions that have not accepted a record yet. Their first record may take longer, because the topic is
//! created only when all its replicas are registered.

use anyhow::{Result, ensure};

use super::History;

/// For each partition, the end offset of its acknowledged records and the time (ns) at which it last changed.
#[derive(Default)]
pub(crate) struct Ends(Vec<(i64, u64)>);

impl Ends {
    /// Fails if a partition has accepted no records for longer than `pause_ns_max`.
    pub(crate) fn check(&mut self, history: &History, partitions: i32, now_ns: u64, pause_ns_max: u64) -> Result<()> {
        for partition in 0..partitions {
            let end = history.acknowledged_end(partition);
            let index = partition.unsigned_abs() as usize;
            if index == self.0.len() {
                self.0.push((end, now_ns));
            }
            let (known_end, since_ns) = &mut self.0[index];
            if *known_end != end || end == 0 {
                (*known_end, *since_ns) = (end, now_ns);
            }
            let pause_ms = (now_ns - *since_ns) / 1_000_000;
            ensure!(
                pause_ms * 1_000_000 <= pause_ns_max,
                "partition {partition} has taken no records for {pause_ms} ms"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_stops_taking_records_is_noticed() {
        let (history, mut ends) = (History::default(), Ends::default());
        let mut check = |now_ns| ends.check(&history, 1, now_ns, 8_000_000);
        assert!(check(0).is_ok() && check(90_000_000).is_ok(), "it has taken none yet");
        history.on_acknowledged(0, 0, &[b"p0-0 0".to_vec()]);
        assert!(check(91_000_000).is_ok() && check(99_000_000).is_ok());
        assert!(check(100_000_000).is_err());
        history.on_acknowledged(0, 1, &[b"p0-1 0".to_vec()]);
        assert!(check(101_000_000).is_ok());
    }
}
