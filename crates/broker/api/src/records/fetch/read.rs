//! Reads those partitions of a fetch that have no subscription, on all their shards at the same time. A read that
//! reaches the end of a log subscribes to it.

use auth::acl::Operation;
use kafka_protocol::ResponseError;
use mesh::message::{
    ConfirmReads, Core, FetchOutcome, FetchPart, Fetched, Obstacle, ShardFetch, Slot, SubscriptionId, Unread,
};
use model::{PartitionId, ShardId};
use smallvec::SmallVec;

use super::draft::PartitionFailure;
use super::gather::RecordGatherer;
use super::partitions::Slots;
use super::wave::{self, Wanted};
use super::wire::TopicKey;
use crate::RequestContext;
use crate::broker::Stopping;
use crate::records::room;
use crate::wire::frame::TOPIC_IDS_SINCE;

/// A partition that this fetch must read, with its shard. It exists, and the client may read it.
struct ReadTarget {
    slot: Slot,
    shard: ShardId,
    part: FetchPart,
}

type ReadTargets = SmallVec<ReadTarget, 1>;
/// The partitions that one call to a shard reads.
type ShardCallTargets<'a> = SmallVec<&'a ReadTarget, 4>;

impl RecordGatherer<'_> {
    pub(super) async fn read_due_partitions(&mut self) -> Result<(), Stopping> {
        while self.partitions.has_due_slots() {
            // Boxed, so that a fetch that only waits has a small future.
            Box::pin(self.read_within_memory()).await?;
        }
        Ok(())
    }

    async fn read_within_memory(&mut self) -> Result<(), Stopping> {
        let broker = &self.context.broker;
        let targets = self.take_read_targets().await?;
        let wanted = targets.iter().fold(self.draft.bytes(), |sum, it| sum.saturating_add(it.part.bytes_max));
        self.draft.try_reserve_memory(broker, wanted.min(self.terms.bytes_max));
        self.read(&targets).await?;
        if let Some(bytes) = self.memory_needed_for_reread() {
            self.discard_draft();
            if let Some(grant) = room::await_grant(self.context, self.terms.deadline, bytes).await {
                self.draft.on_memory_granted(grant);
            }
            let targets = self.take_read_targets().await?;
            self.read(&targets).await?;
        }
        self.draft.fit_memory_to_records(broker);
        Ok(())
    }

    /// If the read must be repeated with more memory, returns the bytes that it needs.
    fn memory_needed_for_reread(&self) -> Option<usize> {
        let withheld = self.draft.all_fetched().find_map(Fetched::withheld_bytes);
        let lags = || self.draft.all_fetched().any(|fetched| fetched.has_more(self.terms.reader.isolation));
        let lacks = withheld.is_some() || self.draft.memory_permit().is_none() && lags();
        lacks.then(|| withheld.unwrap_or(0).max(limits::SMALL_AMOUNT_BYTES_MAX))
    }

    /// Returns the partitions that must be read from their shards, and adds an entry for each to the unfinished
    /// response. A partition that is unknown or not authorized gets its error there, and is not returned.
    async fn take_read_targets(&mut self) -> Result<ReadTargets, Stopping> {
        let broker = &self.context.broker;
        let due = self.partitions.take_due_slots();
        broker.metrics.fetch_partitions.add(due.len() as u64);
        self.draft.preallocate_outcomes(due.len());
        let mut targets = ReadTargets::with_capacity(due.len());
        for (slot, found) in due.iter().zip(self.resolve_and_authorize(&due)) {
            match found {
                Ok(partition) => targets.push(self.prepare_read_target(*slot, partition)),
                Err(failure) => self.refuse(*slot, failure),
            }
        }
        self.subscriptions.cancel(self.partitions.take_subscriptions_to_cancel());
        if self.terms.is_safe && self.up_to_date_partitions.is_none() {
            let ids = targets.iter().map(|target| target.part.partition);
            let answers = broker.ask_each(ids.clone().map(|id| (id, id)).collect(), ConfirmReads).await?;
            self.up_to_date_partitions =
                Some(ids.zip(answers).filter_map(|(id, is_proven)| is_proven.then_some(id)).collect());
        }
        if let Some(up_to_date_partitions) = &self.up_to_date_partitions {
            targets.iter_mut().for_each(|ReadTarget { part, .. }| {
                part.is_in_doubt = !up_to_date_partitions.contains(&part.partition)
            });
        }
        Ok(targets)
    }

    fn resolve_and_authorize(&self, slots: &[Slot]) -> SmallVec<Result<PartitionId, PartitionFailure>, 1> {
        let image = self.context.broker.shard.cx.view.borrow_image();
        let unknown = match self.context.header.version {
            TOPIC_IDS_SINCE.. => ResponseError::UnknownTopicId,
            _ => ResponseError::UnknownTopicOrPartition,
        };
        let key = |slot: &Slot| -> &TopicKey { &self.partitions[*slot].topic };
        let all = slots.chunk_by(|one, next| std::ptr::eq(key(one), key(next))).flat_map(|of_topic| {
            let (id, name) = key(&of_topic[0]);
            let found = self.context.access().topic(&image, Operation::Read, name, *id);
            of_topic.iter().map(move |slot| {
                let topic = found?.ok_or(unknown)?;
                let partition = self.partitions[*slot].index;
                topic.partition(partition).ok_or(ResponseError::UnknownTopicOrPartition)?;
                Ok(PartitionId { topic_id: topic.id, partition })
            })
        });
        all.map(|found| found.map_err(|error: ResponseError| PartitionFailure::Refused(error.code()))).collect()
    }

    fn prepare_read_target(&mut self, slot: Slot, partition: PartitionId) -> ReadTarget {
        let shard = self.context.broker.shard_of(partition);
        let wanted = self.partitions[slot].wanted;
        if self.partitions.set_read_location(slot, Some((shard, partition))) || self.draft.fetched(slot).is_none() {
            self.draft.replace_outcome(slot, Ok(Fetched::unknown(wanted.offset)));
        }
        let offset = self.draft.fetched(slot).map_or(wanted.offset, |fetched| fetched.next_offset);
        let part = FetchPart {
            partition,
            offset,
            bytes_max: self.partition_bytes_left(slot),
            current_leader_epoch: wanted.current_leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch.filter(|_| offset == wanted.offset),
            is_in_doubt: false,
        };
        ReadTarget { slot, shard, part }
    }

    fn refuse(&mut self, slot: Slot, failure: PartitionFailure) {
        self.partitions.set_read_location(slot, None);
        self.draft.replace_outcome(slot, Err(failure));
    }

    /// Checks the ACLs again before the response is sent, because one may have been deleted since the records were
    /// read.
    pub(super) fn recheck_acls(&mut self) {
        if self.context.broker.watches_requests() && self.subscriptions.are_outdated(&self.terms.reader) {
            let slots = Slots::from_iter(self.draft.outcomes().iter().map(|(slot, _)| *slot));
            for (slot, found) in slots.iter().zip(self.resolve_and_authorize(&slots)) {
                if let Err(failure) = found {
                    self.refuse(*slot, failure);
                }
            }
        }
    }

    /// Reads `targets` until the response is full. With several targets, it first asks the shards which partitions have
    /// records. It then reads those in groups that fit into the rest of the response (see the module `wave`).
    async fn read(&mut self, targets: &[ReadTarget]) -> Result<(), Stopping> {
        let unread = Unread::OnDisk { bytes_max: usize::MAX };
        let all = targets.iter().enumerate().map(|(index, it)| Wanted { index, bytes_max: it.part.bytes_max, unread });
        let mut all = SmallVec::<_, 4>::from_iter(all);
        if all.len() > 1 {
            let without_room =
                all.iter().map(|it| Wanted { bytes_max: 0, unread: Unread::InMemory { bytes: 0 }, ..*it });
            self.ask_shards(targets, without_room, None).await?;
            all.retain_mut(|wanted| {
                let obstacle = self.draft.fetched(targets[wanted.index].slot).and_then(|fetched| fetched.obstacle);
                let Some(Obstacle::NoRoom(unread)) = obstacle else { return false };
                wanted.unread = unread;
                true
            });
        }
        let mut waiting = &all[..];
        while !waiting.is_empty() {
            let left = self.response_bytes_left();
            let first_batch_bytes_max = (self.draft.bytes() == 0).then(|| self.draft.reserved_bytes());
            let wave = wave::next(&mut waiting, left, first_batch_bytes_max.is_some());
            self.ask_shards(targets, wave.iter().copied(), first_batch_bytes_max).await?;
            let Some(first) = self.draft.fetched(targets[wave[0].index].slot) else { continue };
            let is_cut = first.has_more(self.terms.reader.isolation) && wave[0].bytes_max == left;
            if first.withheld_bytes().is_some() || is_cut && self.draft.bytes() > 0 {
                break;
            }
        }
        Ok(())
    }

    async fn ask_shards(
        &mut self,
        targets: &[ReadTarget],
        wave: impl Iterator<Item = Wanted>,
        mut first_batch_bytes_max: Option<usize>,
    ) -> Result<(), Stopping> {
        let RequestContext { broker, session, .. } = self.context;
        let mut calls = SmallVec::<(ShardId, ShardCallTargets<'_>, ShardFetch), 1>::new();
        for Wanted { index, bytes_max, unread } in wave {
            let target = &targets[index];
            let place = calls.binary_search_by_key(&target.shard, |(known, ..)| *known).unwrap_or_else(|place| {
                calls.insert(
                    place,
                    (target.shard, ShardCallTargets::new(), self.terms.call(first_batch_bytes_max.take())),
                );
                place
            });
            let (_, asked, call) = &mut calls[place];
            call.is_concurrent |= matches!(unread, Unread::OnDisk { .. }) && !asked.is_empty();
            call.bytes_max += bytes_max;
            call.parts.push(FetchPart { bytes_max, ..target.part });
            asked.push(target);
        }
        let mut local = None;
        let mut replies = SmallVec::<_, 1>::new();
        let together = broker.mesh.call_group(calls.len());
        for (shard, asked, mut call) in calls {
            session.affinity.on_call(shard);
            let subscribe = self.subscriptions.build_subscribe(shard, asked.iter().map(|target| target.slot).collect());
            let read_number = call.subscribe.insert(subscribe).read_number;
            if shard == broker.shard.cx.id {
                local = Some((asked, read_number, call));
            } else {
                broker.metrics.cross_shard_call();
                replies.push((
                    asked,
                    read_number,
                    together.call(Core::Shard(shard), call, self.draft.memory_permit().cloned()),
                ));
            }
        }
        drop(together);
        if let Some((asked, read_number, call)) = local {
            self.append_outcomes(&asked, read_number, broker.shard.reads.fetch(call).await);
        }
        for (asked, read_number, reply) in replies {
            self.append_outcomes(&asked, read_number, reply.await?);
        }
        Ok(())
    }

    fn append_outcomes(&mut self, asked: &[&ReadTarget], read_number: u64, outcomes: Vec<FetchOutcome>) {
        for (ReadTarget { slot, part, .. }, outcome) in asked.iter().zip(outcomes) {
            let outcome = outcome.map_err(|error| PartitionFailure::ReadFailed(part.partition, error));
            self.append_outcome(SubscriptionId { slot: *slot, read_number }, outcome);
        }
    }
}
