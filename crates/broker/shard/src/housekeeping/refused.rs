//! Logs how many records were refused because of their timestamps: to the users of the producer, they look like lost
//! records.
//!
//! *Invariants*: one line for each topic, at most every ten minutes, covering all records refused since the previous
//! line.
//! *Not here*: the check (`api::records::produce`).

use std::sync::Arc;

use records::batch::BatchHeader;

use super::Housekeeping;
use super::notices::Sum;

impl Housekeeping {
    /// A producer's batch for `topic` was refused.
    pub fn on_timestamps_refused(&self, topic: &Arc<str>, batch: &[u8]) {
        let records = BatchHeader::parse(batch).map_or(0, |header| u64::try_from(header.record_count).unwrap_or(0));
        self.timestamps_refused.borrow_mut().count(topic.clone(), Sum { records, bytes: batch.len() as u64 });
    }

    /// Logs the lines that are due.
    pub(super) fn log_refused(&self) {
        for (topic, Sum { records, bytes }) in self.timestamps_refused.borrow_mut().take_due(self.cx.rt.now()) {
            tracing::warn!(
                "refused {records} records ({bytes} bytes) for topic {topic}: their timestamps are outside what \
                 message.timestamp.before.max.ms and message.timestamp.after.max.ms allow"
            );
        }
    }
}
