//! Handles the events of the coordinator's log: records are replayed, writes end, and the high watermark rises.
//!
//! Markers follow the high watermark and not the outcome of a write, because a record can replicate after its write has
//! timed out.

use std::mem;

use model::transaction::Marker;

use super::{Stage, Table, Transactions};
use crate::{Action, Effects, Error, Malformed, Now, Status, WriteError, WriteId, limits, record};

impl Transactions {
    /// Applies a record of the partition, during the load or right after its append.
    pub fn replay(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), Malformed> {
        self.end_offset = offset + 1;
        let Some(id) = record::decode_key(key)? else { return Ok(()) };
        let state = value.map(record::decode_value).transpose()?;
        if let Some(state) = state.as_ref().filter(|_| self.stage == Stage::Loaded) {
            self.ended.count(state.status);
        }
        self.table.set(id, offset, state);
        Ok(())
    }

    /// Must be called when all records are replayed. Sends the markers of prepared transactions again.
    pub fn on_loaded(&mut self, now: Now, effects: &mut Effects) {
        if self.stage == Stage::Loading {
            self.stage = Stage::Loaded;
            while self.settings.injected.no_markers_after_load.is_on() && self.table.pop_unsent(i64::MAX).is_some() {}
            self.on_high_watermark(self.high_watermark, now, effects);
        }
    }

    /// The offset of the first record whose markers wait for the high watermark to pass it.
    pub fn awaited_offset(&self) -> Option<i64> {
        self.table.first_unsent().filter(|_| self.stage == Stage::Loaded)
    }

    /// Sends the markers of the transactions whose outcome is now replicated.
    pub fn on_high_watermark(&mut self, high_watermark: i64, now: Now, effects: &mut Effects) {
        (self.high_watermark, self.clock) = (high_watermark, now);
        if self.stage != Stage::Loaded {
            return;
        }
        let end_offset = if self.settings.injected.send_markers_early.is_on() { i64::MAX } else { high_watermark };
        while let Some((transactional_id, entry)) = self.table.pop_unsent(end_offset) {
            let Status::Prepare(outcome) = entry.state.status else { unreachable!("only these have markers") };
            effects.act(Action::SendMarkers {
                transactional_id,
                marker: Marker { producer: entry.state.producer, coordinator_epoch: self.coordinator_epoch, outcome },
                is_v2: entry.state.is_v2,
                prepare_offset: entry.offset,
                partitions: entry.state.partitions.ids().collect(),
            });
        }
    }

    /// Must be called when all in-sync replicas have the batch.
    pub fn on_replicated(&mut self, write: WriteId, now: Now, effects: &mut Effects) {
        self.clock = now;
        for (ticket, response) in self.writes.remove(&write).unwrap_or_default() {
            effects.answer(ticket, response);
        }
    }

    /// Must be called when the batch was not appended. The caller must not have replayed any of its records.
    pub fn on_refused(&mut self, write: WriteId, error: WriteError, now: Now, effects: &mut Effects) {
        self.paused_until_ms = now.monotonic_ms + limits::RETRY_MS;
        self.on_not_replicated(write, error, now, effects);
    }

    /// Must be called when the batch was appended and replayed, but the replicas did not acknowledge it. The batch may
    /// still survive.
    pub fn on_not_replicated(&mut self, write: WriteId, error: WriteError, now: Now, effects: &mut Effects) {
        self.clock = now;
        for (ticket, response) in self.writes.remove(&write).unwrap_or_default() {
            effects.answer(ticket, response.failed(error.into()));
        }
    }

    /// The leadership has ended: answers every request that waits, and forgets all ids.
    pub fn unload(&mut self, effects: &mut Effects) {
        (self.stage, self.table) = (Stage::Unloaded, Table::default());
        for (ticket, response) in mem::take(&mut self.writes).into_values().flatten() {
            effects.answer(ticket, response.failed(Error::NotCoordinator));
        }
        for waiting in mem::take(&mut self.parked).into_requests() {
            effects.answer(waiting.ticket, waiting.request.failed(Error::NotCoordinator));
        }
    }
}
