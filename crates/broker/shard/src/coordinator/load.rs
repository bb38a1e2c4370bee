//! Loads a coordinator: reads the records of its partition, from the log's start to its end.
//!
//! *Invariants*: requests wait, or are refused, until all records are loaded, so nothing is appended to the partition meanwhile.
//! The high watermark is known before the first request is served. Any records that were not written by a coordinator
//! are skipped: in earlier releases, `__consumer_offsets` could be an ordinary topic.
//! *Why* a failed load begins again at the log's start: compaction may meanwhile remove the tombstone of a record that
//! the failed attempt has applied.
//!
//! After a second of waiting, clients get COORDINATOR_LOAD_IN_PROGRESS. A failed load is tried again at least every
//! 30 seconds. A new coordinator whose log ends with an unreplicated commit serves no group until enough replicas are
//! in sync.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use records::Records;
use records::batch::{batches, read_marker};

use super::machine::{Event, Machine};
use super::{Coordinator, Coordinators};

/// Number of bytes to read at a time; a batch may be larger.
const READ_BYTES: usize = 1 << 20;
/// The limit for one decompressed batch. Coordinators write their batches uncompressed.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// Interval for polling whether the high watermark is known: a new leader knows it once its followers have answered.
const HIGH_WATERMARK_POLL: Duration = Duration::from_millis(5);
const BACKOFF: runtime::Backoff = runtime::Backoff::from_millis(100, 30_000);
/// How long requests wait for a load. Most loads are shorter, and some clients retry a commit only twice.
const REQUESTS_WAIT: Duration = Duration::from_secs(1);
/// A load that takes this much longer is logged.
const SLOW_LOAD: Duration = Duration::from_secs(10);

/// Loads the machine, and then serves the requests that have waited for that.
pub(super) async fn run<M: Machine>(coordinators: Rc<Coordinators<M>>, coordinator: Rc<Coordinator<M>>) {
    let if_slow = async {
        coordinators.cx.rt.sleep(REQUESTS_WAIT).await;
        coordinator.refuse_early(M::LOADING);
        coordinators.cx.rt.sleep(SLOW_LOAD).await;
        let what = M::NAME;
        let name = coordinators.cx.name_of(coordinator.partition);
        tracing::warn!(
            "the {what} of {name} are still loading, and are unavailable: the log is large or cannot be read, or \
             fewer than min.insync.replicas replicas are in sync"
        );
        pending().await
    };
    or(load_with_retries(&coordinators, &coordinator), if_slow).await;
    for (ask, caller) in coordinator.take_early() {
        coordinator.ask(&coordinators, ask, caller);
    }
    coordinator.watch(&coordinators).await;
}

/// Tries to load the machine until that succeeds or the leadership ends.
async fn load_with_retries<M: Machine>(coordinators: &Rc<Coordinators<M>>, coordinator: &Rc<Coordinator<M>>) {
    let begun = coordinators.cx.rt.now();
    let what = M::NAME;
    let name = coordinators.cx.name_of(coordinator.partition);
    let mut backoff = BACKOFF;
    let Replayed { records, foreign } = loop {
        match coordinator.load(coordinators).await {
            Ok(Some(replayed)) => break replayed,
            // Another broker leads the partition by now.
            Ok(None) => return,
            Err(reason) => tracing::error!(
                "cannot load the {what} of {name}, which are unavailable; the next attempt is in {:?}: {reason}",
                backoff.after(0)
            ),
        }
        coordinator.state.borrow_mut().machine = M::create(&coordinators.cx, coordinator.leader_epoch);
        coordinators.cx.rt.sleep(backoff.pause()).await;
    };
    let took_ms = coordinators.cx.rt.now().since(begun).as_millis();
    if backoff != BACKOFF {
        tracing::info!("the {what} of {name} are available again after {took_ms} ms");
    }
    tracing::debug!("the {what} of {name} are loaded: {records} records in {took_ms} ms");
    if foreign > 0 {
        tracing::warn!("{name}: skipped {foreign} records that no coordinator of {what} wrote");
    }
}

/// Counts of the records that were loaded.
#[derive(Default)]
struct Replayed {
    records: u64,
    /// Number of records that were not written by a coordinator.
    foreign: u64,
}

impl<M: Machine> Coordinator<M> {
    /// Reads and applies all records of the partition. Returns `None` if the leadership ends first.
    async fn load(self: &Rc<Self>, coordinators: &Rc<Coordinators<M>>) -> Result<Option<Replayed>, String> {
        let mut offset = 0;
        let mut replayed = Replayed::default();
        loop {
            let Some(log_end) = self.of_leader(coordinators, |leader| leader.offsets().log_end().0) else {
                return Ok(None);
            };
            let planned = coordinators.replicas.plan_uncommitted_read(self.partition, offset..log_end, READ_BYTES);
            let Some((start_offset, planned)) = planned.map_err(|error| error.to_string())? else { break };
            offset = start_offset;
            let read = planned.execute().await.map_err(|error| {
                coordinators.replicas.on_read_failed(self.partition, &error);
                error.to_string()
            })?;
            if read.next_offset <= offset {
                return Err(format!("the log has no batch at offset {offset}"));
            }
            self.replay(offset, &read.records.joined(), &mut replayed)?;
            offset = read.next_offset;
            coordinators.cx.rt.yield_now().await;
        }
        loop {
            match coordinators.replicas.leader_in_epoch(self.partition, self.leader_epoch) {
                None => return Ok(None),
                Some(leader) if leader.has_committed_earlier_epochs() => break,
                Some(_) => {}
            }
            coordinators.cx.rt.sleep(HIGH_WATERMARK_POLL).await;
        }
        self.is_loaded.set(true);
        self.tell(coordinators, Event::Loaded);
        Ok(Some(replayed))
    }

    fn replay(&self, from_offset: i64, bytes: &[u8], replayed: &mut Replayed) -> Result<(), String> {
        let machine = &mut self.state.borrow_mut().machine;
        for batch in batches(bytes) {
            let (header, batch) = batch.map_err(|error| error.to_string())?;
            if header.is_control() {
                read_marker(batch).iter().for_each(|marker| machine.apply_marker(header.base_offset, marker));
                continue;
            }
            let transaction = header.is_transactional().then_some(header.producer_id);
            let records = Records::of(batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())?;
            for record in records.iter() {
                let record = record.map_err(|error| error.to_string())?;
                if record.offset >= from_offset {
                    let is_ours =
                        machine.apply(record.offset, transaction, record.key.unwrap_or_default(), record.value);
                    replayed.records += 1;
                    replayed.foreign += u64::from(!is_ours);
                }
            }
        }
        Ok(())
    }
}
