//! Looks up offsets by timestamp, and the end offsets of leader epochs.

use std::time::Duration;

use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use mesh::message::{
    EpochEndOutcome, EpochEndPart, FetchError, FoundOffset, ListOffsetsError, ListOffsetsOutcome, ListOffsetsPart,
    OffsetQuery,
};
use model::{LeaderEpoch, Monotonic};
use replication::Leader;
use storage::log::ReadError;

use super::Reads;
use super::epochs::EpochEnd;
use super::fetch::read_error;
use super::tiered::History;
use crate::replicas::LocalReplica;

/// How long a request waits for the store. Clients give up after 30 seconds by default.
const STORE_WAIT_MAX: Duration = Duration::from_secs(15);
const STORE_SEARCHES_AT_ONCE: usize = 16;

/// What the log has for a query, and the earlier records if they may have a better answer.
type Partial = (Option<FoundOffset>, Option<Box<History>>);

impl Reads {
    /// Searches the logs one after the other, and then the store.
    pub(crate) async fn list_offsets(&self, parts: Vec<ListOffsetsPart>) -> Vec<ListOffsetsOutcome> {
        let mut partials = Vec::with_capacity(parts.len());
        let mut pauses = self.cx.rt.pauses();
        for part in parts {
            partials.push((part.query, self.search_log(part).await));
            pauses.count().await;
        }
        let deadline = self.cx.rt.now().after(STORE_WAIT_MAX);
        let outcomes = stream::iter(partials).map(|(query, partial)| async move {
            let (local, history) = partial?;
            let Some(history) = history else { return Ok(local) };
            let search = match query {
                OffsetQuery::AtOrAfter(timestamp) => history.search(timestamp, false),
                _ => history.search(local.map_or(0, |newest| newest.timestamp), true),
            };
            Ok(self.ask_store(deadline, search).await?.map(record).or(local))
        });
        let mut outcomes = outcomes.buffered(STORE_SEARCHES_AT_ONCE);
        let mut found = Vec::new();
        while let Some(outcome) = outcomes.next().await {
            found.push(outcome);
            pauses.count().await;
        }
        found
    }

    async fn search_log(&self, part: ListOffsetsPart) -> Result<Partial, ListOffsetsError> {
        self.replicas.trim_to_tier(part.partition);
        let (plan, history, log_start, high_watermark) = {
            let replica = &mut *self.replicas.led(part.partition, part.current_leader_epoch)?;
            let (log_start, high) = (replica.start_offset(), replica.role.offsets().high_watermark().0);
            let end = replica.readable_end(part.isolation);
            let uploaded_end = replica.tier.as_ref().filter(|tier| tier.stored.is_some()).map(|tier| tier.end_offset);
            let at = |offset: Option<i64>| Ok((offset.map(|offset| end_of(replica, offset)), None));
            let plan = match part.query {
                OffsetQuery::Earliest => return at(Some(log_start)),
                OffsetQuery::EarliestLocal => return at(Some(replica.local_start_offset())),
                OffsetQuery::LatestTiered => return at(uploaded_end.map(|end| end - 1)),
                OffsetQuery::EarliestPendingUpload => {
                    return at(uploaded_end.or(replica.log.config().is_tiered.then_some(log_start)));
                }
                OffsetQuery::Latest if !replica.role.leader().is_some_and(Leader::knows_high_watermark) => {
                    return Err(ListOffsetsError::OffsetNotAvailable);
                }
                OffsetQuery::Latest => return at(Some(end)),
                OffsetQuery::MaxTimestamp => replica.log.max_timestamp_plan(end),
                OffsetQuery::AtOrAfter(timestamp) => replica.log.timestamp_plan(timestamp, end),
            };
            (
                plan.map_err(|error| read_error(error, log_start, high))?,
                self.history(replica).map(Box::new),
                log_start,
                high,
            )
        };
        let plan = if self.cx.config.injected.find_deleted_records.is_on() { plan.ignoring_log_start() } else { plan };
        match plan.execute().await.inspect_err(|error| _ = self.replicas.on_read_failed(part.partition, error)) {
            Ok(found) => Ok((found.map(record), history)),
            // A segment has left the disk meanwhile.
            Err(ReadError::OutOfRange) if self.cx.image().tier(part.partition).is_some() => {
                Err(ListOffsetsError::OffsetNotAvailable)
            }
            Err(error) => Err(read_error(error, log_start, high_watermark).into()),
        }
    }

    pub(crate) async fn epoch_ends(&self, parts: Vec<EpochEndPart>) -> Vec<EpochEndOutcome> {
        let deadline = self.cx.rt.now().after(STORE_WAIT_MAX);
        stream::iter(parts).map(|part| self.epoch_end(part, deadline)).buffered(STORE_SEARCHES_AT_ONCE).collect().await
    }

    async fn epoch_end(&self, part: EpochEndPart, deadline: Monotonic) -> EpochEndOutcome {
        let epoch = part.leader_epoch;
        let located = self.locate_epoch_end(&*self.replicas.led(part.partition, part.current_leader_epoch)?, epoch);
        match located {
            EpochEnd::Known(end) => Ok(end),
            EpochEnd::InStore(history) => self.ask_store(deadline, history.epoch_end(epoch)).await.map(Some),
        }
    }

    async fn ask_store<T>(
        &self,
        deadline: Monotonic,
        search: impl Future<Output = Option<T>>,
    ) -> Result<T, FetchError> {
        let late = async {
            self.cx.rt.sleep_until(deadline).await;
            None
        };
        or(search, late).await.ok_or(FetchError::Storage)
    }
}

/// Returns `offset` with the leader epoch of the record at that offset. At the log end, this is the leader epoch that
/// the next record will get.
fn end_of(replica: &LocalReplica, offset: i64) -> FoundOffset {
    let leader_epoch: Option<LeaderEpoch> = replica.log.epochs().epoch_at(offset);
    FoundOffset { offset, timestamp: -1, leader_epoch }
}

fn record(found: storage::log::FoundOffset) -> FoundOffset {
    FoundOffset { offset: found.offset, timestamp: found.timestamp, leader_epoch: Some(found.leader_epoch) }
}
