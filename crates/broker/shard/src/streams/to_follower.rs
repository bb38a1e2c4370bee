//! A replication stream to a follower's shard, as the leaders' shard sees it: how far it has sent each partition.
//!
//! *Which core*: the leaders' shard.
//! *Invariants*: a partition is in each list at most once for each of its sessions. Bytes are under way if they were
//! sent in a partition's current session and are not acknowledged yet. Every list is bounded by the number of open
//! partitions, except for the answer queue: while that queue is too long, no more session requests are read.

mod lists;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use model::replication::{Confirmation, ReadNotice, SessionAnswer, TombstoneOffsets, WindowGrant};
use model::{BrokerEpoch, BrokerId, LeaderEpoch, Monotonic, PartitionId};
use runtime::Rt;
use runtime::local::Notify;
use storage::log::ReadDone;

use super::send_window::{InFlight, SendWindow};
use super::traffic::Traffic;
use crate::Map;

pub(crate) struct StreamToFollower {
    pub(crate) broker: BrokerId,
    /// The broker epoch of the follower's broker, from the stream's hello.
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) window: RefCell<SendWindow>,
    /// How many chunks of a follower that catches up are on the wire, and not yet waiting for its disk.
    pub(crate) travelling_chunks: usize,
    serves_reads: bool,
    pub(crate) state: RefCell<State>,
    pub(crate) traffic: Traffic,
    /// Wakes the sender: there is something to send, or the stream has ended.
    pub(crate) wake_sender: Notify,
    /// Wakes the task that reads from the disk: a follower needs records, the previous chunk was sent, or the stream
    /// has ended.
    pub(crate) wake_disk_reader: Notify,
    /// Wakes the reader of session requests: the waiting answers were sent, or the stream has ended.
    pub(crate) wake_receiver: Notify,
    /// Wakes the task that reads from the disk, while it waits in [`StreamToFollower::acknowledged`].
    acked: Notify,
    /// Wakes the task that confirms `safe` reads: there are questions, or the stream has ended.
    pub(crate) wake_confirmer: Notify,
    pub(crate) is_over: Cell<bool>,
    /// Tells the sending task that a new high watermark or log start waits to be sent, or must be sent sooner.
    offsets_moved: Notify,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) open: Map<PartitionId, SendProgress>,
    pub(crate) notices: VecDeque<(PartitionId, Notice)>,
    /// The partitions that have unsent records.
    ready: VecDeque<PartitionId>,
    /// As `ready`, but these partitions have come earlier, and have too much to pass the full window.
    held_back: VecDeque<PartitionId>,
    /// The partitions whose high watermark or log start offset has changed since it was last sent.
    pub(crate) moved: Vec<PartitionId>,
    /// How long the offsets in `moved` may wait for a frame with records.
    moved_delay_max: Duration,
    /// Partitions whose followers need records from the task that reads the disk, for each [`Urgency`].
    to_read: [VecDeque<PartitionId>; 4],
    /// The records that were read from the disk for a partition from `to_read`, and the session that they are for.
    pub(crate) disk_chunk: Option<(PartitionId, u32, ReadDone)>,
    pub(crate) in_flight: InFlight,
    /// The session and the number of each partition's latest question that the confirmer has not taken yet.
    pub(crate) questions: Map<PartitionId, (u32, u64)>,
}

/// Why a follower needs old records. The more urgent reads come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Producers wait for the follower.
    Awaited,
    /// The partition has one copy too few until the follower is in sync again.
    Behind,
    /// As `Behind`, but a throttle applies to the replica.
    Throttled,
    /// A reassignment adds the follower.
    Added,
}

impl Urgency {
    pub(crate) fn obeys_throttles(self) -> bool {
        matches!(self, Urgency::Throttled | Urgency::Added)
    }
}

/// An answer to a session request, or a notice about a session.
pub(crate) enum Notice {
    Answer(u32, SessionAnswer),
    Closed(u32),
    Tombstones(u32, TombstoneOffsets),
    Confirmed(u32, Confirmation),
    /// The producers of deleted batches, for a session that begins here. They are encoded only when there is room.
    Producers(Cursor),
}

/// How far a partition has been sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    pub(crate) session: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) next_offset: i64,
    pub(crate) in_flight_bytes: usize,
}

/// How far the records of one partition have been sent to the follower in its current session.
#[derive(Debug)]
pub(crate) struct SendProgress {
    pub(crate) cursor: Cursor,
    /// End offset and size of each unacknowledged chunk, oldest first.
    sent: VecDeque<(i64, InFlight)>,
    is_ready: bool,
    has_moved: bool,
    pub(crate) is_reading: bool,
    /// Whether records have been read from the disk in this session.
    pub(crate) was_read: bool,
    /// Consumers read from the follower, so it gets each new high watermark at once.
    has_readers: bool,
    /// Until then, no consumer is sent to the follower.
    unreadable_until: Monotonic,
}

impl StreamToFollower {
    pub(crate) fn new(
        broker: BrokerId,
        broker_epoch: BrokerEpoch,
        round_trip: Duration,
        serves_reads: bool,
    ) -> StreamToFollower {
        StreamToFollower {
            broker,
            broker_epoch,
            window: RefCell::default(),
            travelling_chunks: mesh::copy_links::travelling_chunks(round_trip),
            serves_reads,
            state: RefCell::default(),
            traffic: Traffic::default(),
            wake_sender: Notify::default(),
            wake_disk_reader: Notify::default(),
            wake_receiver: Notify::default(),
            acked: Notify::default(),
            wake_confirmer: Notify::default(),
            is_over: Cell::new(false),
            offsets_moved: Notify::default(),
        }
    }

    /// A partition's log has grown.
    pub(crate) fn on_grown(&self, id: PartitionId) {
        if self.state.borrow_mut().make_ready(id) {
            self.wake_sender.notify();
        }
    }

    /// Queues a partition's new high watermark or log start, which the follower gets within `delay_max`. A follower that
    /// consumers read from gets them at once.
    pub(crate) fn on_offsets_moved(&self, id: PartitionId, delay_max: Duration) {
        let state = &mut *self.state.borrow_mut();
        let Some(progress) = state.open.get_mut(&id) else { return };
        if delay_max.is_zero() || progress.has_readers {
            self.wake_sender.notify();
        }
        if state.moved.is_empty() || delay_max < state.moved_delay_max {
            state.moved_delay_max = delay_max;
            self.offsets_moved.notify();
        }
        if !std::mem::replace(&mut progress.has_moved, true) {
            state.moved.push(id);
        }
    }

    pub(crate) fn on_read_notice(&self, id: PartitionId, session: u32, notice: ReadNotice, now: Monotonic) {
        let state = &mut *self.state.borrow_mut();
        let Some(progress) = state.progress_in_session(id, session) else { return };
        match notice {
            ReadNotice::HasReaders => {
                progress.has_readers = true;
                self.wake_sender.notify();
            }
            ReadNotice::Unreadable => progress.unreadable_until = now.after(limits::UNREADABLE_FOR),
            ReadNotice::Question(number) => {
                state.questions.insert(id, (session, number));
                self.wake_confirmer.notify();
            }
        }
    }

    /// A consumer is on its way to the follower, whose first answer must not have an old high watermark.
    pub(crate) fn on_reader_sent(&self) {
        self.wake_sender.notify();
    }

    /// Whether the follower takes consumers of this partition.
    pub(crate) fn takes_readers(&self, id: PartitionId, now: Monotonic) -> bool {
        self.serves_reads && self.state.borrow().open.get(&id).is_some_and(|progress| progress.unreadable_until <= now)
    }

    /// Whether the follower has served a consumer of this partition in the current session.
    pub(crate) fn has_readers(&self, id: PartitionId) -> bool {
        self.state.borrow().open.get(&id).is_some_and(|progress| progress.has_readers)
    }

    pub(crate) fn queue_confirmation(&self, id: PartitionId, session: u32, confirmation: Confirmation) {
        self.state.borrow_mut().notices.push_back((id, Notice::Confirmed(session, confirmation)));
        self.wake_sender.notify();
    }

    /// Waits until the sending task must send a frame. Every frame carries the changed offsets of all partitions, so
    /// offsets get a frame of their own only if the stream stays quiet for a while. On a busy stream the timer is
    /// dropped before it wakes the shard.
    pub(crate) async fn until_frame_is_due(&self, rt: &Rt) {
        let stays_quiet = async {
            while self.state.borrow().moved.is_empty() {
                self.offsets_moved.notified().await;
            }
            loop {
                let delay = self.state.borrow().moved_delay_max;
                let is_shortened = self.offsets_moved.notified().map(|()| true);
                if !or(is_shortened, rt.sleep(delay).map(|()| false)).await {
                    return;
                }
            }
        };
        or(self.wake_sender.notified(), stays_quiet).await;
    }

    /// Ends the partition's session, and tells the follower.
    pub(crate) fn close(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        if let Some(progress) = state.remove_partition(id) {
            state.notices.push_back((id, Notice::Closed(progress.cursor.session)));
            self.wake_sender.notify();
        }
    }

    /// Queues `offsets` for the partition's follower, if it has a session.
    pub(crate) fn queue_tombstones(&self, id: PartitionId, offsets: TombstoneOffsets) {
        let state = &mut *self.state.borrow_mut();
        if let Some(progress) = state.open.get(&id) {
            state.notices.push_back((id, Notice::Tombstones(progress.cursor.session, offsets)));
            self.wake_sender.notify();
        }
    }

    /// Forgets a partition: its follower has left, or uses another stream.
    pub(crate) fn remove_partition(&self, id: PartitionId) {
        self.state.borrow_mut().remove_partition(id);
        self.wake_sender.notify();
    }

    /// Queues the leader's answer to a session request. If the session can begin, the partition is sent from `begin`
    /// on.
    pub(crate) fn on_answer(&self, id: PartitionId, begin: Option<Cursor>, session: u32, answer: SessionAnswer) {
        let state = &mut *self.state.borrow_mut();
        state.remove_partition(id);
        state.notices.push_back((id, Notice::Answer(session, answer)));
        if let Some(cursor) = begin {
            if cursor.next_offset > 0 {
                state.notices.push_back((id, Notice::Producers(cursor)));
            }
            // The follower must get the high watermark, even if there is nothing else to send.
            let progress = SendProgress {
                cursor,
                sent: VecDeque::new(),
                is_ready: true,
                has_moved: true,
                is_reading: false,
                was_read: false,
                has_readers: false,
                unreadable_until: Monotonic(0),
            };
            state.open.insert(id, progress);
            state.ready.push_back(id);
            state.moved.push(id);
        }
        self.wake_sender.notify();
    }

    /// The follower has flushed the log up to `flushed_end_offset`; the leader's log ends at `log_end`.
    pub(crate) fn on_ack(&self, id: PartitionId, session: u32, flushed_end_offset: i64, log_end: i64) {
        let state = &mut *self.state.borrow_mut();
        let Some(progress) = state.progress_in_session(id, session) else { return };
        let is_behind = progress.cursor.next_offset < log_end;
        let acked = progress.on_ack(flushed_end_offset);
        let window = self.window.borrow();
        let was_full = state.disk_chunk.is_some() || window.room(state.in_flight) == 0;
        state.in_flight -= acked;
        self.traffic.on_acked(acked.bytes);
        self.acked.notify();
        // Copies can exceed a lowered window without filling it. The follower waits for those bytes all the same.
        if is_behind && state.make_ready(id) || was_full || window.has_obeyed(state.in_flight) {
            self.wake_sender.notify();
        }
    }

    /// The records that were read from the disk, if the window has room for them and their partition then `gets_turn`.
    pub(crate) fn take_disk_chunk(
        &self,
        gets_turn: impl FnOnce(PartitionId) -> bool,
    ) -> Option<(PartitionId, u32, ReadDone)> {
        let state = &mut *self.state.borrow_mut();
        state.disk_chunk.take_if(|(id, ..)| self.window.borrow().copy_room(state.in_flight) > 0 && gets_turn(*id))
    }

    /// The follower has changed the window. The partitions that the old window held back may go on.
    pub(crate) fn on_grant(&self, grant: WindowGrant) {
        let (state, window) = (&mut *self.state.borrow_mut(), &mut *self.window.borrow_mut());
        let held_back = state.open.iter().filter(|(_, it)| window.partition_room(it.cursor.in_flight_bytes) == 0);
        Vec::from_iter(held_back.map(|(id, _)| *id)).into_iter().for_each(|id| _ = state.make_ready(id));
        window.on_grant(grant);
        self.wake_sender.notify();
    }

    /// Waits until the follower has acknowledged the records below `end_offset`. If the session ends meanwhile, this
    /// may not return.
    pub(crate) async fn acknowledged(&self, id: PartitionId, session: u32, end_offset: i64) {
        let is_in_flight = |progress: &mut SendProgress| {
            progress.cursor.next_offset < end_offset || progress.sent.front().is_some_and(|(end, _)| *end <= end_offset)
        };
        while self.state.borrow_mut().progress_in_session(id, session).is_some_and(is_in_flight) {
            self.acked.notified().await;
        }
    }

    /// Is this the newest session of the partition on this stream?
    pub(crate) fn is_open(&self, id: PartitionId, session: u32) -> bool {
        self.state.borrow_mut().progress_in_session(id, session).is_some()
    }

    pub(crate) fn open_partitions(&self) -> Vec<PartitionId> {
        self.state.borrow().open.keys().copied().collect()
    }

    /// Are so many answers waiting that the reader of session requests must wait?
    pub(crate) fn has_many_answers(&self) -> bool {
        self.state.borrow().notices.len() > limits::REPLICA_ANSWERS_MAX && !self.is_over.get()
    }

    pub(crate) fn end(&self) {
        self.is_over.set(true);
        self.wake_sender.notify();
        self.wake_disk_reader.notify();
        self.wake_receiver.notify();
        self.wake_confirmer.notify();
    }
}
