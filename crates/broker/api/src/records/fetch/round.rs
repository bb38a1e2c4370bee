//! One round of a fetch: reads its partitions once, on all their shards, and decides whether that is enough to respond.

use std::rc::Rc;

use auth::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use mesh::message::{ConfirmReads, Core, FetchOutcome, FetchPart, Fetched, ShardFetch, Unread};
use metadata::image::Topic;
use model::{PartitionId, ShardId};
use runtime::local::Permit;
use smallvec::SmallVec;

use super::wave::{self, Wanted};
use super::{Terms, epoch};
use crate::RequestContext;
use crate::broker::{Broker, Stopping};
use crate::records::room::{self, Grant};
use crate::wire::error::Code;

/// A partition of the request, or the code with which it is refused before any shard is asked.
pub(super) type Target = Result<FetchPart, Code>;

pub(super) struct Round {
    pub(super) topics: Vec<FetchTopic>,
    /// One for each partition of `topics`, in order.
    pub(super) targets: Vec<Target>,
    /// One for each target, after a read; `None` for those that were refused.
    pub(super) outcomes: Vec<Option<FetchOutcome>>,
    /// The memory for the records.
    pub(super) held: Option<Permit>,
    /// The version of the metadata in which the targets were looked up.
    version: u64,
}

impl Round {
    pub(super) fn new(context: &RequestContext, topics: Vec<FetchTopic>) -> Round {
        let version = context.broker.shard.cx.view.borrow_image().version();
        Round { targets: targets(context, &topics), topics, outcomes: Vec::new(), held: None, version }
    }

    /// Waits until the replicas have what was acknowledged before now, and marks those that cannot prove it.
    pub(super) async fn confirm(&mut self, broker: &Broker) -> Result<(), Stopping> {
        let ids = self.targets.iter().flatten().map(|part| (part.partition, part.partition)).collect();
        let proven = broker.ask_each(ids, ConfirmReads).await?;
        self.targets.iter_mut().flatten().zip(proven).for_each(|(part, is_proven)| part.is_in_doubt = !is_proven);
        Ok(())
    }

    /// Returns the number of bytes for which the request must still wait; `None`: it must be answered now.
    pub(super) async fn read(&mut self, context: &RequestContext, terms: &Terms) -> Result<Option<usize>, Stopping> {
        let broker = &context.broker;
        self.forget();
        let wanted = self.targets.iter().flatten().fold(0, |sum: usize, part| sum.saturating_add(part.bytes_max));
        let granted = room::try_grant(broker, wanted.min(terms.bytes_max));
        self.read_shards(context, terms, granted).await?;
        if let Some(bytes) = self.lacks_memory(terms) {
            self.forget();
            let granted = Box::pin(room::await_grant(context, terms.deadline, bytes)).await;
            self.read_shards(context, terms, granted).await?;
        }
        broker.metrics.fetch_partitions.add(self.targets.len() as u64);
        self.settle_memory(broker);
        let found = self.records_and_bytes().1;
        let failed = self.targets.iter().any(Result::is_err) || self.outcomes.iter().flatten().any(is_urgent);
        let is_enough = found >= terms.bytes_min.min(terms.bytes_max);
        let waits = !is_enough && !failed && !self.lags(terms) && broker.rt.now() < terms.deadline;
        Ok(waits.then(|| terms.bytes_min - found))
    }

    fn settle_memory(&mut self, broker: &Broker) {
        let bytes = self.fetched().map(|(_, fetched)| fetched.held_bytes()).sum();
        room::settle(broker, &mut self.held, bytes, || {
            self.outcomes.iter_mut().flatten().flatten().for_each(|fetched| fetched.records.shrink_to_fit());
            self.outcomes.iter().flatten().flatten().map(Fetched::held_bytes).sum()
        });
    }

    fn forget(&mut self) {
        self.outcomes.clear();
        self.held = None;
    }

    /// Whether the read has stopped at a size limit or at a segment's end, not at the end of the log.
    fn lags(&self, terms: &Terms) -> bool {
        self.fetched().any(|(_, fetched)| fetched.has_more(terms.isolation))
    }

    /// If the read must be repeated with more memory, returns the bytes that it needs.
    fn lacks_memory(&self, terms: &Terms) -> Option<usize> {
        let withheld = self.fetched().find_map(|(_, fetched)| fetched.withheld_bytes);
        let lacks = withheld.is_some() || self.held.is_none() && self.lags(terms);
        lacks.then(|| withheld.unwrap_or(0).max(limits::SMALL_AMOUNT_BYTES_MAX))
    }

    /// Reads up to the granted bytes in total. The shards first say what they have, and then read it in waves.
    async fn read_shards(
        &mut self,
        context: &RequestContext,
        terms: &Terms,
        granted: Option<Grant>,
    ) -> Result<(), Stopping> {
        let room = granted.as_ref().map_or(limits::FREE_RESPONSE_BYTES, |(bytes, _)| *bytes);
        let held = granted.map(|(_, permit)| Rc::new(permit));
        self.outcomes.resize_with(self.targets.len(), || None);
        let all = self.targets.iter().enumerate().filter_map(|(index, target)| {
            Some(Wanted { index, bytes_max: target.ok()?.bytes_max, unread: Unread::OnDisk { bytes_max: usize::MAX } })
        });
        let mut all = SmallVec::<[_; 4]>::from_iter(all);
        if all.len() > 1 {
            let without_room =
                all.iter().map(|it| Wanted { bytes_max: 0, unread: Unread::InMemory { bytes: 0 }, ..*it });
            self.ask_shards(context, terms, without_room, None, &held).await?;
            all.retain(|it| {
                self.fetched_at(it.index).and_then(|it| it.unread).map(|unread| it.unread = unread).is_some()
            });
        }
        let (mut waiting, mut found) = (&all[..], 0);
        while let Some(&first) = waiting.first() {
            let left = room.min(terms.bytes_max).saturating_sub(found);
            let wave = wave::next(&mut waiting, left, found == 0);
            self.ask_shards(context, terms, wave.iter().copied(), (found == 0).then_some(room), &held).await?;
            let read = wave.iter().filter_map(|it| self.fetched_at(it.index));
            found += read.map(|fetched| fetched.withheld_bytes.unwrap_or(fetched.bytes())).sum::<usize>();
            let is_cut = self.fetched_at(first.index).is_some_and(|fetched| fetched.has_more(terms.isolation));
            if is_cut && wave[0].bytes_max == left && found > 0 {
                break;
            }
        }
        if context.broker.config.injected.keep_fetched_memory {
            std::mem::forget(held.clone());
        }
        self.held = held.and_then(Rc::into_inner);
        Ok(())
    }

    /// Calls the shards of these partitions, all at the same time.
    async fn ask_shards(
        &mut self,
        context: &RequestContext,
        terms: &Terms,
        wave: impl Iterator<Item = Wanted>,
        mut first_batch_bytes_max: Option<usize>,
        held: &Option<Rc<Permit>>,
    ) -> Result<(), Stopping> {
        let broker = &context.broker;
        let mut calls = SmallVec::<[(ShardId, SmallVec<[usize; 4]>, ShardFetch); 1]>::new();
        for Wanted { index, bytes_max, unread } in wave {
            let Ok(part) = self.targets[index] else { continue };
            let shard = broker.shard_of(part.partition);
            let place = calls.binary_search_by_key(&shard, |(known, ..)| *known).unwrap_or_else(|place| {
                calls.insert(place, (shard, SmallVec::new(), terms.call(first_batch_bytes_max.take())));
                place
            });
            let (_, indices, call) = &mut calls[place];
            call.is_concurrent |= matches!(unread, Unread::OnDisk { .. }) && !indices.is_empty();
            call.bytes_max += bytes_max;
            call.parts.push(FetchPart { bytes_max, ..part });
            indices.push(index);
        }
        let (mut local, mut replies) = (None, SmallVec::<[_; 1]>::new());
        for (shard, indices, call) in calls {
            context.session.affinity.on_call(shard);
            if shard == broker.shard.cx.id {
                local = Some((indices, call));
            } else {
                // The read goes on if the client leaves, so its memory must stay charged.
                broker.metrics.cross_shard_call();
                replies.push((indices, broker.mesh.call_holding(Core::Shard(shard), call, held.clone())));
            }
        }
        let mut put = |indices: &[usize], outcomes: Vec<FetchOutcome>| {
            indices.iter().zip(outcomes).for_each(|(index, outcome)| self.outcomes[*index] = Some(outcome));
        };
        if let Some((indices, call)) = local {
            put(&indices, broker.shard.reads.fetch(call).await);
        }
        for (indices, reply) in replies {
            put(&indices, reply.await?);
        }
        Ok(())
    }

    fn fetched_at(&self, index: usize) -> Option<&Fetched> {
        self.outcomes[index].as_ref()?.as_ref().ok()
    }

    /// Checks the ACLs again, because one may have been deleted while the request waited.
    pub(super) fn refuse_revoked(&mut self, context: &RequestContext) {
        let broker = &context.broker;
        if broker.security.watches_requests() && broker.shard.cx.view.borrow_image().version() != self.version {
            let changed = self.targets.iter_mut().zip(targets(context, &self.topics));
            changed.filter(|(_, now)| now.is_err()).for_each(|(earlier, now)| *earlier = now);
        }
    }

    /// For each target, what was read; `None`: it has an error.
    pub(super) fn results(&self) -> impl Iterator<Item = Option<(&FetchPart, &Fetched)>> {
        self.targets.iter().zip(&self.outcomes).map(|(target, outcome)| match (target, outcome) {
            (Ok(part), Some(Ok(fetched))) => Some((part, fetched)),
            _ => None,
        })
    }

    pub(super) fn fetched(&self) -> impl Iterator<Item = (&FetchPart, &Fetched)> {
        self.results().flatten()
    }

    /// Records are counted by their offsets.
    pub(super) fn records_and_bytes(&self) -> (u64, usize) {
        self.fetched().fold((0, 0), |(records, bytes), (part, fetched)| {
            (records + u64::try_from(fetched.next_offset - part.offset).unwrap_or(0), bytes + fetched.records.len())
        })
    }
}

/// Must the client get this outcome without waiting for more records?
fn is_urgent(outcome: &FetchOutcome) -> bool {
    outcome.as_ref().map_or(true, Fetched::redirects)
}

fn targets(context: &RequestContext, topics: &[FetchTopic]) -> Vec<Target> {
    let image = context.broker.shard.cx.view.borrow_image();
    let unknown = if context.header.version >= 13 {
        ResponseError::UnknownTopicId
    } else {
        ResponseError::UnknownTopicOrPartition
    };
    let all = topics.iter().flat_map(|topic| {
        let found = context.access().topic(&image, Operation::Read, &topic.topic, topic.topic_id);
        let found = found.and_then(|found| found.ok_or(unknown)).map_err(|error| error.code());
        topic.partitions.iter().map(move |partition| target(found?, partition))
    });
    all.collect()
}

fn target(found: &Topic, partition: &FetchPartition) -> Target {
    if found.partition(partition.partition).is_none() {
        return Err(ResponseError::UnknownTopicOrPartition.code());
    }
    Ok(FetchPart {
        partition: PartitionId { topic_id: found.id, partition: partition.partition },
        offset: partition.fetch_offset,
        bytes_max: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
        current_leader_epoch: epoch(partition.current_leader_epoch),
        last_fetched_epoch: epoch(partition.last_fetched_epoch),
        is_in_doubt: false,
    })
}
