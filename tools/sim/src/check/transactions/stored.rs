//! The checkers that examine the transactions in a replica's log by a plain scan, without the broker's indexes.
//!
//! `committed-view`: the marker that follows a batch tells the same outcome as every other witness.
//! `transactions-end`: in an idle replica, a marker follows every batch of a transaction.

use anyhow::{Result, bail};
use model::transaction::Outcome;
use records::batch::BatchHeader;

use super::filter::outcome_of;
use super::{BatchId, Ledger};
use crate::check::history::Topic;
use crate::check::{Breach, Checker};
use crate::record::Record;

/// The batches of a log that belong to transactions, each with the outcome and offset of its marker.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scan(Vec<(BatchHeader, Option<(Outcome, i64)>)>);

impl Scan {
    /// Takes the log's next batch.
    pub(crate) fn add(&mut self, header: &BatchHeader, records: &[(i64, Record)]) {
        if let Some(outcome) = outcome_of(header, records) {
            let own = self.0.iter_mut().rev().filter(|(batch, _)| batch.producer_id == header.producer_id);
            own.take_while(|(_, end)| end.is_none()).for_each(|(_, end)| *end = Some((outcome, header.base_offset)));
        } else if header.is_transactional() && !header.is_control() {
            self.0.push((*header, None));
        }
    }

    pub(crate) fn is_aborted(&self, offset: i64) -> bool {
        let batch = self.0.get(self.0.partition_point(|(batch, _)| batch.end_offset() <= offset));
        matches!(batch, Some((batch, Some((Outcome::Abort, _)))) if batch.base_offset <= offset)
    }

    /// Checks a replica that may lead. Above the high watermark it may lack a marker and have a later one.
    pub(crate) fn check_outcomes(&self, topic: &Topic, partition: i32, replica: &str) -> Result<(), Breach> {
        let ledger: &mut Ledger = &mut topic.ledger.borrow_mut();
        let high_watermark = ledger.high_watermarks.get(&partition).copied().unwrap_or(0);
        for (header, end) in self.0.iter().filter(|(header, _)| header.record_count > 0) {
            let Some((outcome, marker)) = end.filter(|(_, marker)| *marker < high_watermark) else { continue };
            let number = ledger.on_placed(topic, BatchId::of(partition, header), header.base_offset)?;
            let witness = format_args!("offset {} of {replica}, with the marker at {marker}", header.base_offset);
            ledger.on_outcome(topic, number, outcome, witness).map_err(|breach| match breach.checker {
                Checker::AbortedReads | Checker::WholeTransactions => Checker::CommittedView.breach(breach.what),
                _ => breach,
            })?;
        }
        Ok(())
    }

    /// Batches below `deleted_end` do not count.
    pub(crate) fn check_ended(&self, deleted_end: i64) -> Result<()> {
        let open = self.0.iter().find(|(header, end)| end.is_none() && header.end_offset() > deleted_end);
        let Some((BatchHeader { base_offset, producer_id, producer_epoch, .. }, _)) = open else { return Ok(()) };
        bail!("no marker follows offset {base_offset}, of producer {} in epoch {producer_epoch}", producer_id.0)
    }
}
