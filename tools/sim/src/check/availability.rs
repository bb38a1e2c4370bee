//! The checker `availability`: while only one fault is active, a partition continues to accept records.
//!
//! *Not here*: partitions that have not accepted a record yet. Their first record may take longer, because the topic is
//! created only when all its replicas are registered.

use anyhow::{Result, ensure};

/// The longest time that a partition may accept no records when the fault begins or ends. In that time, connections
/// must time out, the broker must be fenced, another one must become leader, and the clients must find it.
const PAUSE_MS_MAX: u64 = 8_000;

/// The end offset of a partition's acknowledged records, and the time at which it last changed.
#[derive(Default)]
pub(crate) struct Availability {
    acknowledged_end: i64,
    since_ms: u64,
}

impl Availability {
    pub(crate) fn check(&mut self, acknowledged_end: i64, now_ms: u64) -> Result<()> {
        if self.acknowledged_end != acknowledged_end || acknowledged_end == 0 {
            *self = Availability { acknowledged_end, since_ms: now_ms };
        }
        let pause_ms = now_ms - self.since_ms;
        ensure!(pause_ms <= PAUSE_MS_MAX, "no record was accepted for {pause_ms} ms");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_stops_taking_records_is_noticed() {
        let mut availability = Availability::default();
        let mut passes = |end, now_ms| availability.check(end, now_ms).is_ok();
        assert!(passes(0, 0) && passes(0, 90_000), "it has taken none yet");
        assert!(passes(1, 91_000) && passes(1, 99_000));
        assert!(!passes(1, 100_000));
        assert!(passes(2, 101_000));
    }
}
