//! A leader's part in transactions: what it knows of a producer's transaction, and the markers that end one.
//!
//! *Invariants*: a transaction begins in a partition only if its coordinator has confirmed that the partition belongs to
//! it, and no marker of the producer has come since the leader asked. Otherwise no marker might ever end it. A late copy of
//! a marker ends no later transaction. An importing topic gets no marker here: it would take an offset of the source.

use mesh::message::{FetchError, ProduceError, WriteMarker};
use model::transaction::Producer;
use model::{LeaderEpoch, PartitionId, ProducerId};
use records::batch;
use storage::producers::ProducerState;

use super::{Awaited, LocalReplica, Replicas, Role};
use crate::Map;

/// The last marker of each producer in one leader epoch.
#[derive(Default)]
pub(crate) struct Markers {
    last: Map<ProducerId, LastMarker>,
    /// How often the markers of forgotten producers were removed, and how many were left the last time.
    purges: u64,
    kept: usize,
}

#[derive(Clone, Copy)]
struct LastMarker {
    /// The coordinator's epoch, and the offset of its record with the outcome. Both only rise.
    origin: Option<(i32, i64)>,
    end_offset: i64,
}

/// What a leader knew of a producer when it asked the coordinator. The answer counts only while that stays the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Guard {
    leader_epoch: LeaderEpoch,
    last_marker: (u64, Option<i64>),
    /// An earlier coordinator than this one may still answer, from its memory.
    pub(crate) coordinator_epoch: i32,
}

impl LocalReplica {
    /// `None` if the producer's transaction is open here. Otherwise the coordinator must be asked.
    pub(super) fn guard(&self, producer: Producer) -> Result<Option<Guard>, ProduceError> {
        let Role::Leader(leading) = &self.role else { return Err(ProduceError::NotLeader) };
        let open_max = match self.log.is_full_of_spanning_aborts() {
            true => limits::OPEN_TRANSACTIONS_CROWDED_MAX,
            false => limits::OPEN_TRANSACTIONS_MAX,
        };
        let state = self.log.producers().state(producer.id);
        match &state {
            Some(state) if state.epoch > producer.epoch => return Err(ProduceError::InvalidProducerEpoch),
            Some(state) if state.epoch == producer.epoch && state.open_since.is_some() => return Ok(None),
            _ if self.log.producers().open_transactions() >= open_max => {
                return Err(ProduceError::TooManyTransactions);
            }
            _ => {}
        }
        let Markers { last, purges, .. } = &leading.markers;
        Ok(Some(Guard {
            leader_epoch: leading.leader.leader_epoch(),
            last_marker: (*purges, last.get(&producer.id).map(|marker| marker.end_offset)),
            coordinator_epoch: state.map_or(-1, |state| state.coordinator_epoch),
        }))
    }
}

impl Replicas {
    /// See [`LocalReplica::guard`].
    pub(crate) fn guard(&self, id: PartitionId, producer: Producer) -> Result<Option<Guard>, ProduceError> {
        self.table().get(id).ok_or(ProduceError::NotLeader)?.guard(producer)
    }

    /// Appends a marker, unless it is a copy of an earlier one. Returns its offset if it is new, and the wait for its replicas.
    pub(crate) fn write_marker(
        &self,
        call: &WriteMarker,
    ) -> Result<(Option<i64>, impl Future<Output = Result<(), ProduceError>> + use<>), ProduceError> {
        let WriteMarker { partition: id, leader_epoch, mut marker, .. } = *call;
        let wait = |end_offset| self.until_replicated(id, leader_epoch, end_offset, Awaited::Written);
        let origin = call.prepare_offset.map(|offset| (marker.coordinator_epoch, offset));
        let (last, state, marker_offset) = {
            let replica = &*self.led(id, Some(leader_epoch)).map_err(|_| ProduceError::NotLeader)?;
            let Role::Leader(leading) = &replica.role else { return Err(ProduceError::NotLeader) };
            if replica.log.config().is_importing {
                return Err(ProduceError::Importing);
            }
            let (producers, producer) = (replica.log.producers(), marker.producer.id);
            (
                leading.markers.last.get(&producer).copied(),
                producers.state(producer),
                producers.last_marker_offset(producer),
            )
        };
        if let Some(last) = last.filter(|last| origin.is_some() && origin <= last.origin) {
            return Ok((None, wait(last.end_offset)));
        }
        check(call, state)?;
        if call.prepare_offset.is_none() {
            if state.is_none_or(|state| state.open_since.is_none()) {
                // The tool repeats an abort whose answer was lost.
                return Ok((None, wait(marker_offset.ok_or(ProduceError::InvalidTransactionState)? + 1)));
            }
            // An operator's epoch must not fence the coordinator, whose markers would then be refused for ever.
            marker.coordinator_epoch = state.map_or(0, |state| state.coordinator_epoch.max(0));
        }
        let offsets = self.append_own(id, leader_epoch, &batch::marker(&marker, self.cx.rt.wall_ms()))?;
        let last = LastMarker { origin: origin.or(last.and_then(|last| last.origin)), end_offset: offsets.end };
        if let Some(LocalReplica { role: Role::Leader(leading), log, .. }) = self.table_mut().get_mut(id) {
            leading.markers.remember(marker.producer.id, last, |producer| log.producers().state(producer).is_some());
        }
        Ok((Some(offsets.start), wait(offsets.end)))
    }

    pub(crate) fn describe_producers(&self, id: PartitionId) -> Result<Vec<ProducerState>, FetchError> {
        Ok(self.readable(id, None, true)?.log.producers().states())
    }
}

fn check(call: &WriteMarker, state: Option<ProducerState>) -> Result<(), ProduceError> {
    let is_open = state.as_ref().is_some_and(|state| state.open_since.is_some());
    let (Some(state), epoch) = (state, call.marker.producer.epoch) else { return Ok(()) };
    if call.marker.coordinator_epoch < state.coordinator_epoch {
        return Err(ProduceError::CoordinatorFenced);
    }
    // A marker of version 2 has the epoch of the producer's next transaction, which it must not end.
    let is_stale = epoch < state.epoch || (call.is_v2 && epoch == state.epoch && is_open && epoch < i16::MAX);
    // An operator must not raise the epoch: that would fence a producer that its coordinator still accepts.
    let fences = call.prepare_offset.is_none() && epoch > state.epoch;
    if is_stale || fences { Err(ProduceError::InvalidProducerEpoch) } else { Ok(()) }
}

impl Markers {
    fn remember(&mut self, producer: ProducerId, marker: LastMarker, is_known: impl Fn(ProducerId) -> bool) {
        const PURGED_MIN: usize = 1024;
        if self.last.len() >= PURGED_MIN.max(2 * self.kept) {
            self.last.retain(|producer, _| is_known(*producer));
            (self.purges, self.kept) = (self.purges + 1, self.last.len());
        }
        self.last.insert(producer, marker);
    }
}
