//! Gathers the records of one fetch. It reads the due partitions, takes the deliveries for the others from the
//! session's feed, and waits for more until it has enough.
//!
//! *Invariants*: records are read once, and kept while the fetch waits, unless the log may have lost some meanwhile. No
//! partition starves: due partitions get their room in the response first, and a delivery that does not fit makes its
//! partition due.
//! *Not here*: what follows from a single partition's outcome (`decide`).

use std::collections::BTreeSet;

use futures_lite::future::or;
use mesh::message::{Fetched, Slot, SubscriptionId};
use model::PartitionId;

use super::Terms;
use super::decide::{self, NextFetch};
use super::draft::{PartitionOutcome, ResponseDraft};
use super::partitions::SessionPartitions;
use super::session::FetchSession;
use super::subscriptions::SessionSubscriptions;
use crate::RequestContext;
use crate::broker::Stopping;
use crate::records::room;

/// The state of one fetch request while it collects records for its response.
pub(super) struct RecordGatherer<'a> {
    pub(super) context: &'a RequestContext,
    pub(super) terms: &'a Terms,
    pub(super) partitions: &'a mut SessionPartitions,
    pub(super) subscriptions: &'a mut SessionSubscriptions,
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
        // new records. So ask the shards for all partitions, instead of relying on deliveries.
        partitions.mark_all_due();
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
    gatherer.plan_next_fetch();
    Ok((gatherer.draft, has_waited))
}

impl RecordGatherer<'_> {
    async fn gather_available_records(&mut self) -> Result<(), Stopping> {
        if self.subscriptions.are_outdated(&self.terms.reader) {
            self.subscriptions.mark_up_to_date(&self.terms.reader);
            self.discard_draft();
            self.partitions.mark_all_due();
        }
        self.subscriptions.adjust_credit();
        self.read_due_partitions().await?;
        self.take_deliveries().await;
        self.read_due_partitions().await
    }

    async fn take_deliveries(&mut self) {
        let RequestContext { broker, session, .. } = self.context;
        let report = self.subscriptions.feed.take_reports(|shard| session.affinity.on_call(shard)).await;
        if !report.deliveries.is_empty() {
            broker.metrics.fetch_partitions.add(report.deliveries.len() as u64);
            let all = report.deliveries.iter().map(|(_, fetched)| fetched).chain(self.draft.all_fetched());
            self.draft.try_reserve_memory(broker, all.map(Fetched::held_bytes).sum());
            self.draft.preallocate_outcomes(report.deliveries.len());
            report.deliveries.into_iter().for_each(|(id, fetched)| self.on_delivery(id, fetched));
            self.draft.fit_memory_to_records(broker);
        }
        for id in report.ended_subscriptions {
            if self.partitions.is_subscribed(id) {
                self.partitions.mark_due(id.slot);
            }
        }
    }

    fn on_delivery(&mut self, id: SubscriptionId, fetched: Fetched) {
        if !self.partitions.is_subscribed(id) {
            return;
        }
        if fetched.records.len() <= self.partition_bytes_left(id.slot) && fetched.bytes() <= self.response_bytes_left()
        {
            self.append_outcome(id, Ok(fetched));
        } else {
            self.partitions.mark_due(id.slot);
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
    /// a delivery.
    pub(super) fn append_outcome(&mut self, id: SubscriptionId, outcome: PartitionOutcome) {
        let offset = self.partitions[id.slot].wanted.offset;
        let isolation = self.terms.reader.isolation;
        let earlier = self.draft.replace_outcome(id.slot, Ok(Fetched::unknown(offset))).and_then(Result::ok);
        let outcome = match (earlier.filter(|earlier| earlier.next_offset != offset), outcome) {
            (None, outcome) => outcome,
            (Some(earlier), Ok(later)) if decide::may_join_reads(isolation, &earlier, &later) => {
                Ok(earlier.joined_with(later))
            }
            (Some(_), _) => return self.partitions.mark_due(id.slot),
        };
        if let Ok(fetched) = &outcome {
            debug_assert_eq!(fetched.first_offset, offset, "a partition's records begin at the client's offset");
            if fetched.is_at_end(isolation) {
                self.partitions.on_subscribed(id, fetched.next_offset);
            }
        }
        self.draft.replace_outcome(id.slot, outcome);
    }

    pub(super) fn discard_draft(&mut self) {
        std::mem::take(&mut self.draft).outcomes().iter().for_each(|(slot, _)| self.partitions.mark_due(*slot));
    }

    /// How many more bytes of records the fetch must wait for; `None` if the fetch must be answered now.
    fn bytes_to_wait_for(&self) -> Option<usize> {
        let Terms { reader, bytes_min, bytes_max, deadline, .. } = self.terms;
        let bytes_to_wait_for = bytes_min.min(bytes_max).saturating_sub(self.draft.bytes());
        let waits = bytes_to_wait_for > 0
            && !self.partitions.is_empty()
            && self.draft.outcomes().iter().all(|(_, outcome)| decide::may_wait(outcome, reader.isolation))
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

    /// Decides which partitions are due in the next fetch. Those for which this response had no room come first.
    fn plan_next_fetch(&mut self) {
        let isolation = self.terms.reader.isolation;
        let drops_unread = self.context.broker.config.injected.session_drops_unread.is_on();
        for (slot, outcome) in self.draft.outcomes() {
            if decide::next_fetch(outcome, isolation) == NextFetch::DueFirst && !drops_unread {
                self.partitions.mark_due(*slot);
            }
        }
        for (slot, outcome) in self.draft.outcomes() {
            match decide::next_fetch(outcome, isolation) {
                NextFetch::DueFirst => {}
                NextFetch::Due => self.partitions.mark_due(*slot),
                NextFetch::Subscribed => self.partitions.on_served_to_end(*slot),
            }
        }
    }
}
