//! Gathers the records of one fetch. It reads the partitions that have no subscription (the *due* ones), takes the
//! records that the shards have pushed for the others through the session's feed, and waits for more until it has
//! enough.
//!
//! *Invariants*: records are read once, and kept while the fetch waits, unless the log may have lost some meanwhile. No
//! partition starves: due partitions get their room in the response first, and pushed records that do not fit make
//! their partition due.

use std::collections::BTreeSet;

use futures_lite::future::or;
use mesh::message::{Fetched, Isolation, Slot, SubscriptionId};
use model::PartitionId;

use super::Terms;
use super::draft::{PartitionOutcome, ResponseDraft};
use super::partitions::SessionPartitions;
use super::session::FetchSession;
use super::subscriptions::PushSubscriptions;
use crate::RequestContext;
use crate::broker::Stopping;
use crate::records::room;

/// The state of one fetch request while it collects records for its response.
pub(super) struct RecordGatherer<'a> {
    pub(super) context: &'a RequestContext,
    pub(super) terms: &'a Terms,
    pub(super) partitions: &'a mut SessionPartitions,
    pub(super) subscriptions: &'a mut PushSubscriptions,
    pub(super) draft: ResponseDraft,
    /// Under the read policy `safe`: the partitions whose replicas have confirmed that they are up to date. `None`
    /// until they have been asked.
    pub(super) up_to_date_partitions: Option<BTreeSet<PartitionId>>,
}

/// Also returns whether the fetch has waited for records.
pub(super) async fn gather(
    context: &RequestContext,
    terms: &Terms,
    session: &mut FetchSession,
) -> Result<(ResponseDraft, bool), Stopping> {
    let FetchSession { partitions, subscriptions, .. } = session;
    if terms.is_safe {
        // Under the read policy `safe`, a replica must confirm that it is up to date for every fetch, even if it has no
        // new records. So ask the shards for all partitions, instead of relying on pushed records.
        partitions.mark_all_for_read();
    }
    subscriptions.feed.set_fetching(true);
    let mut gatherer = RecordGatherer {
        context,
        terms,
        partitions,
        subscriptions,
        draft: ResponseDraft::default(),
        up_to_date_partitions: None,
    };
    let mut has_waited = false;
    loop {
        gatherer.gather_available_records().await?;
        let Some(bytes_to_wait_for) = gatherer.bytes_to_wait_for() else { break };
        has_waited = true;
        if gatherer.wait_for_bytes(bytes_to_wait_for).await.is_none() {
            break;
        }
    }
    gatherer.subscriptions.feed.set_fetching(false);
    gatherer.recheck_acls();
    gatherer.mark_partitions_to_reread();
    Ok((gatherer.draft, has_waited))
}

impl RecordGatherer<'_> {
    async fn gather_available_records(&mut self) -> Result<(), Stopping> {
        if self.subscriptions.are_outdated(&self.terms.reader) {
            self.subscriptions.mark_up_to_date(&self.terms.reader);
            self.discard_draft();
            self.partitions.mark_all_for_read();
        }
        self.subscriptions.adjust_push_credit();
        self.read_marked_partitions().await?;
        self.take_pushed_records().await;
        self.read_marked_partitions().await
    }

    async fn take_pushed_records(&mut self) {
        let RequestContext { broker, session, .. } = self.context;
        let report = self.subscriptions.feed.take_reports(|shard| session.affinity.on_call(shard)).await;
        if !report.deliveries.is_empty() {
            broker.metrics.fetch_partitions.add(report.deliveries.len() as u64);
            let all = report.deliveries.iter().map(|(_, fetched)| fetched).chain(self.draft.all_fetched());
            self.draft.try_reserve_memory(broker, all.map(Fetched::held_bytes).sum());
            self.draft.preallocate_outcomes(report.deliveries.len());
            report.deliveries.into_iter().for_each(|(id, fetched)| self.on_pushed_records(id, fetched));
            self.draft.fit_memory_to_records(broker);
        }
        for id in report.ended_subscriptions {
            if self.partitions.is_subscribed(id) {
                self.partitions.mark_for_read(id.slot);
            }
        }
    }

    fn on_pushed_records(&mut self, id: SubscriptionId, fetched: Fetched) {
        if !self.partitions.is_subscribed(id) {
            return;
        }
        match fetched.records.len() <= self.partition_bytes_left(id.slot)
            && fetched.bytes() <= self.response_bytes_left()
        {
            true => self.append_outcome(id, Ok(fetched)),
            false => self.partitions.mark_for_read(id.slot),
        }
    }

    /// The bytes that may still be added to the response, within its size limit and its reserved memory.
    pub(super) fn response_bytes_left(&self) -> usize {
        self.draft.reserved_bytes().min(self.terms.bytes_max).saturating_sub(self.draft.bytes())
    }

    /// The bytes that may still be added for one partition, within the client's limit for that partition.
    pub(super) fn partition_bytes_left(&self, slot: Slot) -> usize {
        let used = self.draft.fetched(slot).map_or(0, |fetched| fetched.records.len());
        self.partitions[slot].wanted.bytes_max.saturating_sub(used)
    }

    /// Appends `outcome` to the partition's records in the unfinished response. The outcome is the result of a read, or
    /// has records that a shard has pushed.
    pub(super) fn append_outcome(&mut self, id: SubscriptionId, outcome: PartitionOutcome) {
        let offset = self.partitions[id.slot].wanted.offset;
        let isolation = self.terms.reader.isolation;
        let earlier = self.draft.replace_outcome(id.slot, Ok(Fetched::unknown(offset))).and_then(Result::ok);
        let outcome = match (earlier.filter(|earlier| earlier.next_offset != offset), outcome) {
            (None, outcome) => outcome,
            (Some(earlier), Ok(later)) if may_join_reads(offset, isolation, &earlier, &later) => {
                Ok(earlier.joined_with(later))
            }
            (Some(_), _) => return self.partitions.mark_for_read(id.slot),
        };
        if let Some(fetched) = outcome.as_ref().ok().filter(|it| it.is_at_end(isolation)) {
            self.partitions.on_subscribed(id, fetched.next_offset);
        }
        self.draft.replace_outcome(id.slot, outcome);
    }

    pub(super) fn discard_draft(&mut self) {
        std::mem::take(&mut self.draft).outcomes().iter().for_each(|(slot, _)| self.partitions.mark_for_read(*slot));
    }

    /// How many more bytes of records the fetch must wait for; `None` if the fetch must be answered now.
    fn bytes_to_wait_for(&self) -> Option<usize> {
        let Terms { reader, bytes_min, bytes_max, deadline, .. } = self.terms;
        let may_wait = |outcome: &PartitionOutcome| outcome.as_ref().is_ok_and(|it| it.is_at_end(reader.isolation));
        let bytes_to_wait_for = bytes_min.min(bytes_max).saturating_sub(self.draft.bytes());
        let waits = bytes_to_wait_for > 0
            && !self.partitions.is_empty()
            && self.draft.outcomes().iter().all(|(_, outcome)| may_wait(outcome))
            && self.context.broker.rt.now() < *deadline;
        waits.then_some(bytes_to_wait_for)
    }

    /// Waits until `bytes` more may have arrived, or until the fetch's deadline. Returns `None` if the wait was cut
    /// short, and the fetch must be answered with what it has.
    async fn wait_for_bytes(&self, bytes: usize) -> Option<()> {
        let broker = &self.context.broker;
        if broker.config.injected.fetch_oversleeps.is_on() {
            broker.rt.sleep_until(self.terms.deadline).await;
        }
        let changed = or(self.subscriptions.feed.until_bytes_arrive(bytes), broker.rt.sleep_until(self.terms.deadline));
        room::unless_needed(self.context, self.draft.memory_permit().map(AsRef::as_ref), changed).await
    }

    /// Marks the partitions that the next fetch must read from their shards, because it cannot rely on pushed records
    /// for them. Partitions for which this response had no room are marked first, so that they are read first.
    fn mark_partitions_to_reread(&mut self) {
        let isolation = self.terms.reader.isolation;
        let lacked_room = |outcome: &PartitionOutcome| {
            outcome.as_ref().is_ok_and(|it| it.records.is_empty() && it.has_more(isolation))
        };
        let outcomes = self.draft.outcomes();
        if !self.context.broker.config.injected.session_drops_unread.is_on() {
            outcomes
                .iter()
                .filter(|(_, it)| lacked_room(it))
                .for_each(|(slot, _)| self.partitions.mark_for_read(*slot));
        }
        for (slot, outcome) in outcomes.iter().filter(|(_, it)| !lacked_room(it)) {
            match outcome {
                Ok(fetched) if fetched.is_at_end(isolation) && !fetched.is_loading && !fetched.is_lagging_follower => {
                    self.partitions.on_served_to_end(*slot);
                }
                Ok(_) | Err(_) => self.partitions.mark_for_read(*slot),
            }
        }
    }
}

/// Whether the `earlier` read, which began at `offset`, may go into one response with `later`.
///
/// The joined records must answer the client's own offset, and must not have been deleted. If compaction has run
/// between the two reads, the client could get a value without its tombstone, or an aborted transaction without its
/// marker. That danger does not exist if `earlier` has no records.
fn may_join_reads(offset: i64, isolation: Isolation, earlier: &Fetched, later: &Fetched) -> bool {
    // Compaction cannot have removed records at the start of `later` in two cases: `later` began in the log's tail in
    // memory, or it began at the end of what clients may read.
    let is_uncompacted = later.begins_in_tail || later.end_offset(isolation) == earlier.next_offset;
    !later.redirects() && later.log_start_offset <= offset && (is_uncompacted || earlier.records.is_empty())
}
