//! Keeps a partition of `__consumer_offsets` short: copies the records that its groups still need to the log's end,
//! then deletes everything before the copies.
//!
//! *Invariants*: a record is appended again in its current state, so an older state never follows a newer one. Old
//! records are deleted only after all live records have been appended again and replicated. A rewrite that ends early
//! only leaves duplicates in the log.
//! *Why* not compaction: a coordinator knows what is current without reading the log.

use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use groups::Record;

use super::Coordinator;
use crate::message::DeleteRecordsPart;
use crate::shard::Shard;

/// Number of bytes to append at a time: well below `max.message.bytes`. The records of one group stay together.
const BATCH_BYTES: usize = 128 << 10;
/// The log may grow to this many times the size of its live records.
const GROWTH_MAX: u64 = 4;
/// How long to wait until the other replicas have deleted the records, too. Slower ones delete them later.
const DELETE_WAIT: Duration = Duration::from_secs(10);

impl Coordinator {
    /// The log has grown by `bytes`. It is rewritten once it is larger than a segment and much larger than its live
    /// records.
    pub(super) fn on_log_grown(self: &Rc<Self>, shard: &Rc<Shard>, bytes: u64) {
        self.log_bytes.set(self.log_bytes.get() + bytes);
        let segment_bytes = shard.config.broker.offsets_topic_segment_bytes.unsigned_abs().into();
        let is_due = self.log_bytes.get() > (self.needed_bytes.get() * GROWTH_MAX).max(segment_bytes);
        if is_due && !self.is_rewriting.replace(true) {
            let (coordinator, rewriting) = (self.clone(), shard.clone());
            shard.rt.spawn(async move {
                let name = rewriting.state.borrow().name_of(coordinator.partition);
                match coordinator.rewrite(&rewriting).await {
                    Ok(bytes) => tracing::info!("{name}: rewritten, {bytes} bytes are still needed"),
                    // The next record starts another attempt.
                    Err(reason) => tracing::info!("{name}: not rewritten yet: {reason}"),
                }
                coordinator.is_rewriting.set(false);
            });
        }
    }

    async fn rewrite(self: &Rc<Self>, shard: &Rc<Shard>) -> Result<u64, String> {
        let begin = shard.state.borrow().log_end_in(self.partition, self.leader_epoch).ok_or("it is led elsewhere")?;
        let (mut last, mut needed_bytes) = (None, 0);
        while let Some((group_id, records, bytes)) = self.records_after(last.as_deref()) {
            let appended = shard.append_records(self.partition, self.leader_epoch, &records);
            let (_, replicated) = appended.map_err(|error| error.to_string())?;
            let outcomes = replicated.await.map_err(|error| error.to_string())?;
            outcomes.into_iter().try_for_each(|outcome| outcome.map(drop)).map_err(|error| error.to_string())?;
            needed_bytes += bytes;
            last = Some(group_id);
        }
        let below = DeleteRecordsPart { partition: self.partition, before_offset: Some(begin) };
        for outcome in shard.delete_records(vec![below], DELETE_WAIT).await {
            outcome.map_err(|error| error.to_string())?;
        }
        self.needed_bytes.set(needed_bytes);
        self.log_bytes.set(needed_bytes);
        Ok(needed_bytes)
    }

    /// Collects about one batch of records from the groups after `group_id`. Returns the id of the last group included,
    /// the records and their size, or `None` if no groups are left.
    fn records_after(&self, group_id: Option<&str>) -> Option<(String, Vec<Record>, u64)> {
        let groups = &self.state.borrow().groups;
        let (mut last, mut records, mut bytes) = (None, Vec::new(), 0);
        let taken = groups.records_after(group_id).try_for_each(|(group_id, record)| {
            if bytes >= BATCH_BYTES && last != Some(group_id) {
                return ControlFlow::Break(());
            }
            last = Some(group_id);
            bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
            records.push(record);
            ControlFlow::Continue(())
        });
        let (ControlFlow::Continue(()) | ControlFlow::Break(())) = taken;
        Some((last?.to_owned(), records, bytes as u64))
    }
}
