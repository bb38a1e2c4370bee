//! Reads back all records that a run has written, for the audit.
//!
//! Invariants: each partition is read over the range of offsets that was appended during the run. The reader gives up
//!   if no record arrives within a timeout.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;

use super::{Audit, Auditor, Ledger, Observed};
use crate::client::Plan;
use crate::client::consumer::{self, BROKER_SILENCE_MAX, Consumer, ReceivedRecord};
use crate::client::librdkafka::LibrdkafkaConsumer;
use crate::interrupt;
use crate::payload::Identity;
use crate::topic::{self, OffsetKind};

/// Reads the records back and compares them with the acknowledgements in `ledger`.
pub(crate) fn audit(plan: &Arc<Plan>, ledger: Ledger, start_offsets: &[i64]) -> Result<Audit> {
    let end_offsets = topic::offsets(&plan.options, &plan.topics, OffsetKind::End)?;
    let mut auditor = Auditor::new(ledger, start_offsets);
    // The audit always reads with librdkafka, whatever `--client` is, because librdkafka shares no code with Chronik.
    let mut reader =
        LibrdkafkaConsumer::connect(plan, consumer::assign_round_robin(start_offsets, &end_offsets, 1).remove(0))?;
    let mut last_record_at = Instant::now();
    while reader.unfinished_partition_count() > 0 && last_record_at.elapsed() < BROKER_SILENCE_MAX {
        interrupt::check()?;
        let polled = reader.poll(&mut |record| {
            last_record_at = Instant::now();
            auditor.observe(&observation_of(plan, &record));
        });
        if let Err(error) = polled {
            eprintln!("chronik-bench: audit: {error}");
        }
    }
    (0..reader.unfinished_partition_count()).for_each(|_| auditor.on_unread());
    Ok(auditor.finish(&end_offsets))
}

fn observation_of(plan: &Plan, record: &ReceivedRecord<'_>) -> Observed {
    let identity = Identity::read(record.value).filter(|identity| identity.run == plan.run);
    Observed {
        partition: record.partition,
        offset: record.offset,
        identity,
        intact: identity.is_some_and(|identity| plan.payloads.is_intact(&identity, record.value)),
    }
}
