//! Moves a stream's partitions between its lists, and counts their bytes in flight.

use std::collections::VecDeque;

use model::PartitionId;

use super::{Cursor, SendProgress, State, Urgency};
use crate::streams::send_window::InFlight;

impl State {
    /// Adds a partition to the `ready` list. Returns false if it is in the list already, waits for the disk, or has no
    /// session.
    pub(crate) fn make_ready(&mut self, id: PartitionId) -> bool {
        let Some(progress) = self.open.get_mut(&id) else { return false };
        if progress.is_reading || std::mem::replace(&mut progress.is_ready, true) {
            return false;
        }
        self.ready.push_back(id);
        true
    }

    /// Returns the partition's send state if `session` is its current session.
    pub(crate) fn progress_in_session(&mut self, id: PartitionId, session: u32) -> Option<&mut SendProgress> {
        self.open.get_mut(&id).filter(|progress| progress.cursor.session == session)
    }

    /// Removes the next partition that may have data to send from the `ready` list, and returns it. Those that were held
    /// back come first, but only if the window `has_room`.
    pub(crate) fn next_ready(&mut self, has_room: bool) -> Option<(PartitionId, Cursor)> {
        while let Some(id) = self.held_back.pop_front_if(|_| has_room).or_else(|| self.ready.pop_front()) {
            // The entry may be stale: its session may have ended, and a new session adds its own entry.
            if let Some(progress) = self.open.get_mut(&id)
                && std::mem::replace(&mut progress.is_ready, false)
            {
                return Some((id, progress.cursor));
            }
        }
        None
    }

    /// Lets a partition that [`Self::next_ready`] has returned wait for room in the window.
    pub(crate) fn hold_back(&mut self, id: PartitionId) {
        if let Some(progress) = self.open.get_mut(&id) {
            progress.is_ready = true;
            self.held_back.push_back(id);
        }
    }

    /// Removes the next partition with moved offsets from the `moved` list, and returns it.
    pub(crate) fn next_moved(&mut self) -> Option<(PartitionId, Cursor)> {
        while let Some(id) = self.moved.pop() {
            if let Some(progress) = self.open.get_mut(&id)
                && std::mem::replace(&mut progress.has_moved, false)
            {
                return Some((id, progress.cursor));
            }
        }
        None
    }

    /// Queues a partition to be read from the disk. Added replicas are copied a few at a time, so that the disk reads
    /// sequentially and the first reassignments complete early.
    pub(crate) fn read_from_disk(&mut self, id: PartitionId, urgency: Urgency) {
        if let Some(progress) = self.open.get_mut(&id)
            && !std::mem::replace(&mut progress.is_reading, true)
        {
            let queue = &mut self.to_read[urgency as usize];
            let continues_copy = urgency == Urgency::Added && progress.was_read;
            queue.insert(
                if continues_copy { queue.len().min(limits::COPIES_PER_STREAM_MAX - 1) } else { queue.len() },
                id,
            );
        }
    }

    /// Takes the partition to read next, unless the last chunk is still unsent. While a throttle holds the stream back,
    /// only the partitions that it does not apply to are read.
    pub(crate) fn next_to_read(&mut self, is_held: bool) -> Option<PartitionId> {
        let queues = if self.disk_chunk.is_some() {
            0
        } else if is_held {
            Urgency::Throttled as usize
        } else {
            self.to_read.len()
        };
        self.to_read[..queues].iter_mut().find_map(VecDeque::pop_front)
    }

    /// Moves the queued partitions that no throttle applies to any more ahead of the others.
    pub(crate) fn hasten(&mut self, urgency: impl Fn(PartitionId) -> Option<Urgency>) {
        let (free, held) = self.to_read.split_at_mut(Urgency::Throttled as usize);
        for queue in held {
            queue.retain(|id| match urgency(*id).filter(|urgency| !urgency.obeys_throttles()) {
                Some(urgency) => {
                    free[urgency as usize].push_back(*id);
                    false
                }
                None => true,
            });
        }
    }

    /// Notes that the partition's records up to `next_offset` are being sent, along with its high watermark and log
    /// start offset.
    pub(crate) fn on_sent(&mut self, id: PartitionId, next_offset: i64, sent: InFlight) {
        let Some(progress) = self.open.get_mut(&id) else { return };
        debug_assert!(progress.cursor.next_offset <= next_offset, "{id:?}: a session sends its offsets in order");
        progress.cursor.next_offset = next_offset;
        progress.cursor.in_flight_bytes += sent.bytes;
        progress.has_moved = false;
        progress.sent.push_back((next_offset, sent));
        self.in_flight += sent;
    }

    pub(super) fn remove_partition(&mut self, id: PartitionId) -> Option<SendProgress> {
        let progress = self.open.remove(&id)?;
        progress.sent.iter().for_each(|(_, sent)| self.in_flight -= *sent);
        debug_assert!(!self.open.is_empty() || self.in_flight.bytes == 0, "bytes are in flight without a session");
        Some(progress)
    }
}

impl SendProgress {
    /// Removes the data that this ack covers, and returns its size.
    pub(super) fn on_ack(&mut self, flushed_end_offset: i64) -> InFlight {
        let mut acked = InFlight::default();
        while let Some((_, sent)) = self.sent.front().filter(|(end, _)| *end <= flushed_end_offset) {
            acked += *sent;
            self.sent.pop_front();
        }
        self.cursor.in_flight_bytes -= acked.bytes;
        debug_assert_eq!(
            self.cursor.in_flight_bytes,
            self.sent.iter().map(|(_, sent)| sent.bytes).sum::<usize>(),
            "the bytes in flight are those of the unacknowledged chunks"
        );
        acked
    }
}
