//! What a fetch has gathered for its response so far, and the memory for that.
//!
//! *Invariants*: a partition's records begin at the client's offset, and have no gap. One memory permit covers all
//! records, because the budget keeps small and large amounts apart and must see their total size.

use std::collections::BTreeMap;
use std::rc::Rc;

use mesh::message::{FetchError, Fetched, Slot};
use model::PartitionId;
use runtime::local::Permit;
use smallvec::SmallVec;

use crate::broker::Broker;
use crate::records::room::{self, Grant};
use crate::wire::error::Code;

pub(super) type PartitionOutcome = Result<Fetched, PartitionFailure>;

#[derive(Clone, Copy)]
pub(super) enum PartitionFailure {
    /// The partition was refused with this error code before any shard was asked for it.
    Refused(Code),
    /// The partition's shard could not read it.
    ReadFailed(PartitionId, FetchError),
}

/// The records and errors that a fetch has gathered for its response so far.
#[derive(Default)]
pub(super) struct ResponseDraft {
    /// The records or the error of each partition that was read or has had a delivery, in the order in which the
    /// partitions were first added.
    outcomes: SmallVec<(Slot, PartitionOutcome), 1>,
    /// For each partition, the index of its entry in `outcomes`.
    outcome_indexes: BTreeMap<Slot, usize>,
    /// The bytes that the gathered records and their aborted transactions take in the response.
    bytes: usize,
    /// The size up to which the response may grow, and the memory permit for that size. Each read on another shard
    /// holds a reference to the permit, because the read keeps using memory even if the client disconnects.
    reserved_memory: Option<(usize, Rc<Permit>)>,
}

impl ResponseDraft {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn outcomes(&self) -> &[(Slot, PartitionOutcome)] {
        &self.outcomes
    }

    pub(super) fn outcome(&self, slot: Slot) -> Option<&PartitionOutcome> {
        self.outcome_indexes.get(&slot).map(|index| &self.outcomes[*index].1)
    }

    pub(super) fn fetched(&self, slot: Slot) -> Option<&Fetched> {
        self.outcome(slot)?.as_ref().ok()
    }

    pub(super) fn all_fetched(&self) -> impl Iterator<Item = &Fetched> {
        self.outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok())
    }

    pub(super) fn preallocate_outcomes(&mut self, partitions: usize) {
        self.outcomes.reserve(partitions);
    }

    /// Sets a partition's outcome, and returns its previous one.
    pub(super) fn replace_outcome(&mut self, slot: Slot, outcome: PartitionOutcome) -> Option<PartitionOutcome> {
        self.bytes += outcome.as_ref().map_or(0, Fetched::bytes);
        let index = *self.outcome_indexes.entry(slot).or_insert(self.outcomes.len());
        let Some((_, known)) = self.outcomes.get_mut(index) else {
            self.outcomes.push((slot, outcome));
            return None;
        };
        self.bytes -= known.as_ref().map_or(0, Fetched::bytes);
        Some(std::mem::replace(known, outcome))
    }

    /// Tries to reserve memory for a response of up to `wanted_bytes`, without waiting.
    pub(super) fn try_reserve_memory(&mut self, broker: &Broker, wanted_bytes: usize) {
        if let Some(grant) = room::try_grant(broker, wanted_bytes) {
            self.on_memory_granted(grant);
        }
    }

    pub(super) fn on_memory_granted(&mut self, (bytes, permit): Grant) {
        if bytes > self.reserved_bytes() {
            self.reserved_memory = Some((bytes, Rc::new(permit)));
        }
    }

    /// The size up to which the response may grow with the memory that it has reserved.
    pub(super) fn reserved_bytes(&self) -> usize {
        self.reserved_memory.as_ref().map_or(limits::FREE_RESPONSE_BYTES, |(bytes, _)| *bytes)
    }

    pub(super) fn memory_permit(&self) -> Option<&Rc<Permit>> {
        self.reserved_memory.as_ref().map(|(_, permit)| permit)
    }

    pub(super) fn take_memory_permit(&mut self) -> Option<Permit> {
        Rc::into_inner(self.reserved_memory.take()?.1)
    }

    /// Resizes the reserved memory to what the gathered records really take.
    pub(super) fn fit_memory_to_records(&mut self, broker: &Broker) {
        debug_assert_eq!(self.bytes, self.all_fetched().map(Fetched::bytes).sum::<usize>(), "the size of the draft");
        if broker.config.injected.keep_fetched_memory.is_on() {
            std::mem::forget(self.reserved_memory.clone());
        }
        let (_, mut permit) = self.reserved_memory.take().unzip();
        let bytes = self.all_fetched().map(Fetched::held_bytes).sum();
        let is_charged = room::resize_permit(broker, permit.as_mut().and_then(Rc::get_mut), bytes, || {
            self.outcomes.iter_mut().flat_map(|(_, outcome)| outcome).for_each(|it| it.records.shrink_to_fit());
            self.all_fetched().map(Fetched::held_bytes).sum()
        });
        self.reserved_memory = permit.filter(|_| is_charged).map(|permit| (permit.bytes(), permit));
    }
}
