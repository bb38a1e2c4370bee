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

use super::{LocalReplica, Replicas, ReplicationWaitPurpose, Role};
use crate::Map;

/// The last marker of each producer in one leader epoch.
#[derive(Default)]
pub(crate) struct LastMarkers {
    last: Map<ProducerId, LastMarker>,
    /// How often the markers of forgotten producers have been removed.
    purges: u64,
    /// How many markers remained after the markers of forgotten producers were last removed.
    kept_by_last_purge: usize,
}

#[derive(Clone, Copy)]
struct LastMarker {
    /// Identifies the coordinator's decision that the marker carries out: the coordinator's epoch, and the offset of
    /// its record with the transaction's outcome. Both only rise, so a later marker whose pair is not greater is a
    /// duplicate. `None` if only operators' tools have written markers.
    origin: Option<(i32, i64)>,
    end_offset: i64,
}

/// What a leader knew of a producer when it asked the coordinator to confirm a partition. The coordinator's answer
/// counts only if this is unchanged when the answer arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EnlistGuard {
    leader_epoch: LeaderEpoch,
    /// Changes whenever the producer gets another marker: the value of [`LastMarkers::purges`], and the end offset of
    /// the producer's last marker.
    last_marker: (u64, Option<i64>),
    /// The latest coordinator epoch that the log has seen for the producer. A coordinator with a lower epoch is
    /// outdated, but may still answer from its memory.
    pub(crate) coordinator_epoch: i32,
}

impl LocalReplica {
    /// Returns `None` if the producer's transaction is open in this partition. Otherwise the coordinator must confirm
    /// the partition, and the returned guard tells later whether its answer still holds.
    pub(super) fn enlist_guard(&self, producer: Producer) -> Result<Option<EnlistGuard>, ProduceError> {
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
        let LastMarkers { last, purges, .. } = &leading.last_markers;
        Ok(Some(EnlistGuard {
            leader_epoch: leading.leader.leader_epoch(),
            last_marker: (*purges, last.get(&producer.id).map(|marker| marker.end_offset)),
            coordinator_epoch: state.map_or(-1, |state| state.coordinator_epoch),
        }))
    }
}

impl Replicas {
    /// Returns `None` if the producer's transaction is open in the partition. Otherwise returns the producer's state,
    /// for a later check that the coordinator's answer still holds ([`LocalReplica::enlist_guard`]).
    pub(crate) fn enlist_guard(
        &self,
        id: PartitionId,
        producer: Producer,
    ) -> Result<Option<EnlistGuard>, ProduceError> {
        self.table().get(id).ok_or(ProduceError::NotLeader)?.enlist_guard(producer)
    }

    /// Appends a transaction's commit or abort marker, unless it is a duplicate of an earlier one. Returns the marker's
    /// offset if it is new, and a future that waits until it is replicated.
    pub(crate) fn write_marker(
        &self,
        call: &WriteMarker,
    ) -> Result<(Option<i64>, impl Future<Output = Result<(), ProduceError>> + use<>), ProduceError> {
        let WriteMarker { partition: id, leader_epoch, mut marker, .. } = *call;
        let wait =
            |end_offset| self.until_replicated(id, leader_epoch, end_offset, ReplicationWaitPurpose::AckSingleWrite);
        let origin = call.prepare_offset.map(|offset| (marker.coordinator_epoch, offset));
        let replica = self.led(id, Some(leader_epoch)).map_err(|_| ProduceError::NotLeader)?;
        let Role::Leader(leading) = &replica.role else { return Err(ProduceError::NotLeader) };
        if replica.log.config().is_importing {
            return Err(ProduceError::Importing);
        }
        let last = leading.last_markers.last.get(&marker.producer.id).copied();
        let state = replica.log.producers().state(marker.producer.id);
        let marker_offset = replica.log.producers().last_marker_offset(marker.producer.id);
        // The append and the wait below borrow the table again.
        drop(replica);
        if let Some(last) = last.filter(|last| origin.is_some() && origin <= last.origin) {
            return Ok((None, wait(last.end_offset)));
        }
        check_epochs(call, state)?;
        if call.prepare_offset.is_none() {
            if state.is_none_or(|state| state.open_since.is_none()) {
                // An operator's tool aborts a transaction that is not open. If the producer has a marker, assume that
                // the tool repeats an abort whose answer was lost, and succeed once that marker is replicated.
                return Ok((None, wait(marker_offset.ok_or(ProduceError::InvalidTransactionState)? + 1)));
            }
            // An operator's epoch must not fence the coordinator, whose markers would then be refused for ever.
            marker.coordinator_epoch = state.map_or(0, |state| state.coordinator_epoch.max(0));
        }
        let offsets = self.append_own(id, leader_epoch, &batch::marker(&marker, self.cx.wall_ms()))?;
        let last = LastMarker { origin: origin.or(last.and_then(|last| last.origin)), end_offset: offsets.end };
        if let Some(LocalReplica { role: Role::Leader(leading), log, .. }) = self.table_mut().get_mut(id) {
            leading
                .last_markers
                .remember(marker.producer.id, last, |producer| log.producers().state(producer).is_some());
        }
        Ok((Some(offsets.start), wait(offsets.end)))
    }

    pub(crate) fn describe_producers(&self, id: PartitionId) -> Result<Vec<ProducerState>, FetchError> {
        Ok(self.readable(id, None, true)?.log.producers().states())
    }
}

/// Refuses a marker from an outdated coordinator, or with a producer epoch that does not fit the producer's state.
fn check_epochs(call: &WriteMarker, state: Option<ProducerState>) -> Result<(), ProduceError> {
    let is_open = state.as_ref().is_some_and(|state| state.open_since.is_some());
    let Some(state) = state else { return Ok(()) };
    let epoch = call.marker.producer.epoch;
    if call.marker.coordinator_epoch < state.coordinator_epoch {
        return Err(ProduceError::CoordinatorFenced);
    }
    // A marker of version 2 has the epoch of the producer's next transaction, which it must not end.
    let is_stale = epoch < state.epoch || (call.is_v2 && epoch == state.epoch && is_open && epoch < i16::MAX);
    // An operator must not raise the epoch: that would fence a producer that its coordinator still accepts.
    let fences = call.prepare_offset.is_none() && epoch > state.epoch;
    if is_stale || fences { Err(ProduceError::InvalidProducerEpoch) } else { Ok(()) }
}

impl LastMarkers {
    /// Stores a producer's last marker. Whenever the map has doubled, this drops the producers that fail `is_known`.
    fn remember(&mut self, producer: ProducerId, marker: LastMarker, is_known: impl Fn(ProducerId) -> bool) {
        const PURGED_MIN: usize = 1024;
        if self.last.len() >= PURGED_MIN.max(2 * self.kept_by_last_purge) {
            self.last.retain(|producer, _| is_known(*producer));
            self.purges += 1;
            self.kept_by_last_purge = self.last.len();
        }
        self.last.insert(producer, marker);
    }
}
