//! Hands the checked batches of a Produce request to their shards, usually in one call for each shard.
//!
//! *Invariants*: batches reach a shard in the order of the request. What a batch has grown by in its recompression counts
//! against the budget `recompression` until its shard replies. A request hands over all its batches before it waits for
//! that budget, so the wait depends on no other waiting request, and on no client.
//! *Why* a request may take several calls for a shard: its batches may grow by more than the whole budget.

use std::rc::Rc;

use mesh::ReplyFuture;
use mesh::message::{Arrival, ProducePart, ShardProduce};
use model::{Monotonic, PartitionId, ShardId};
use replication::Acks;
use runtime::local::Permit;
use smallvec::SmallVec;

use super::draft::Blank;
use crate::RequestContext;

/// Where the outcome of a batch goes in the response.
pub(super) type Slot = (Blank, PartitionId);
type Slots = SmallVec<Slot, 1>;

/// The call to one shard, and where its outcomes go in the response.
pub(super) struct ShardCall {
    pub(super) slots: Slots,
    pub(super) call: ReplyFuture<ShardProduce>,
}

pub(super) struct Handover<'a> {
    context: &'a RequestContext,
    acks: Acks,
    arrival: Arrival,
    deadline: Monotonic,
    /// How many parts a shard probably gets.
    share: usize,
    /// The calls that are not made yet, in the order of their shards.
    planned: SmallVec<PlannedCall, 1>,
    calls: SmallVec<ShardCall, 1>,
}

struct PlannedCall {
    shard: ShardId,
    slots: Slots,
    parts: Vec<ProducePart>,
    /// Pays for what the parts have grown by.
    growth: Option<Permit>,
}

impl<'a> Handover<'a> {
    #[inline]
    pub(super) fn new(
        context: &'a RequestContext,
        partitions: usize,
        acks: Acks,
        arrival: Arrival,
        deadline: Monotonic,
    ) -> Self {
        Handover {
            context,
            acks,
            arrival,
            deadline,
            share: partitions.div_ceil(context.broker.shards),
            planned: SmallVec::new(),
            calls: SmallVec::new(),
        }
    }

    /// Waits until a batch may grow by `bytes`.
    pub(super) async fn reserve_growth(&mut self, bytes: usize) -> Option<Permit> {
        if bytes == 0 {
            return None;
        }
        let budget = &self.context.broker.memory.recompression;
        if let Some(permit) = budget.try_acquire(bytes) {
            return Some(permit);
        }
        self.call_shards();
        Some(budget.acquire(bytes).await)
    }

    /// Inlined, so that the part is not copied.
    #[inline(always)]
    pub(super) fn add(&mut self, shard: ShardId, blank: Blank, part: ProducePart) {
        let call = self.planned_call(shard);
        call.slots.push((blank, part.partition));
        call.parts.push(part);
    }

    /// Keeps the permit for the batch that was last added for `shard`, until that shard replies.
    pub(super) fn hold_growth(&mut self, shard: ShardId, growth: Permit) {
        match &mut self.planned_call(shard).growth {
            Some(held) => held.resize(held.bytes() + growth.bytes()),
            none => *none = Some(growth),
        }
    }

    #[inline]
    fn planned_call(&mut self, shard: ShardId) -> &mut PlannedCall {
        let index = self.planned.binary_search_by_key(&shard, |call| call.shard).unwrap_or_else(|index| {
            let (slots, parts) = (Slots::with_capacity(self.share), Vec::with_capacity(self.share));
            self.planned.insert(index, PlannedCall { shard, slots, parts, growth: None });
            index
        });
        &mut self.planned[index]
    }

    /// Hands over the remaining batches, and returns all calls.
    #[inline]
    pub(super) fn finish(&mut self) -> SmallVec<ShardCall, 1> {
        self.call_shards();
        std::mem::take(&mut self.calls)
    }

    #[inline]
    fn call_shards(&mut self) {
        let Handover { context, arrival, deadline, .. } = *self;
        let RequestContext { broker, session, .. } = context;
        let acks = match self.acks {
            // Only its followers can tell such a broker that it still leads.
            Acks::Leader if broker.may_be_replaced(arrival.received) => Acks::All,
            acks => acks,
        };
        self.calls.reserve(self.planned.len());
        let together = broker.mesh.call_group(self.planned.len());
        for PlannedCall { shard, slots, parts, growth } in self.planned.drain(..) {
            session.affinity.on_call(shard);
            if shard != broker.shard.cx.id {
                session.on_remote_produce();
            }
            let call = ShardProduce { acks, deadline, arrival, parts };
            self.calls
                .push(ShardCall { slots, call: broker.ask_in_group(&together, shard, call, growth.map(Rc::new)) });
        }
    }
}
