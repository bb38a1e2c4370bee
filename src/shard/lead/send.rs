//! Sends frames to a follower's shard: answers, batches and offsets, for many partitions in each frame.
//!
//! *Invariants*: each frame is one write, and its memory is reused. Batches are read only when there is room for them,
//! in the frame and in the stream's window.

use std::rc::Rc;

use cluster::peer::replica::{DataHead, EntryWriter};
use model::PartitionId;
use net::peer_frame;
use net::stream::WriteHalf;
use storage::log::Log;

use super::Leaders;
use crate::limits;
use crate::shard::replicas::{Leading, LocalReplica, Role, Table};
use crate::shard::streams::StreamToFollower;
use crate::shard::streams::to_follower::{Cursor, Notice, State as StreamState, Urgency};

/// Sends for as long as the stream lives.
pub(super) async fn run(leaders: Rc<Leaders>, stream: Rc<StreamToFollower>, mut writer: WriteHalf) {
    let mut frame = EntryWriter::default();
    while !stream.is_over.get() {
        stream.wake_sender.notified().await;
        // Yield, so that batches that other tasks are about to append go into the same write.
        leaders.cx.rt.yield_now().await;
        while !stream.is_over.get() {
            leaders.fill_frame(&stream, &mut frame);
            if frame.is_empty() {
                break;
            }
            if let Err(error) = peer_frame::write(&mut writer, &[frame.body()]).await {
                tracing::info!("replication to broker {} ended: {error}", stream.broker.0);
                stream.end();
            }
            leaders.cx.metrics.replicated_out(frame.body().len());
            frame.clear(limits::REPLICA_FRAME_BYTES);
        }
    }
    writer.shutdown();
}

impl Leaders {
    /// Fills `frame` with what can be sent now, up to its size limit.
    fn fill_frame(&self, stream: &StreamToFollower, frame: &mut EntryWriter) {
        let table = &*self.replicas.table();
        let state = &mut *stream.state.borrow_mut();
        add_notices(state, table, frame);
        if state.notices.is_empty() {
            stream.wake_receiver.notify();
        }
        add_disk_chunk(stream, state, table, frame);
        while frame.body().len() < limits::REPLICA_FRAME_BYTES
            && state.in_flight_bytes < stream.window.stream_bytes
            && let Some((id, cursor)) = state.next_ready()
        {
            match led(table, id, &cursor)
                .map(|(log, leading)| self.add_batches(id, &cursor, (log, leading), stream, frame))
            {
                Some(Added::Batches { next_offset, bytes, is_all }) => {
                    state.on_sent(id, next_offset, bytes);
                    if !is_all {
                        state.make_ready(id);
                    }
                }
                Some(Added::Nothing) | None => {}
                Some(Added::OnDisk(urgency)) => {
                    state.read_from_disk(id, urgency);
                    stream.wake_disk_reader.notify();
                }
            }
        }
        while frame.body().len() < limits::REPLICA_FRAME_BYTES
            && let Some((id, cursor)) = state.next_moved()
        {
            if let Some((_, leading)) = led(table, id, &cursor) {
                frame.data(id, &header(&cursor, leading), |_| {});
            }
        }
    }

    fn add_batches(
        &self,
        id: PartitionId,
        cursor: &Cursor,
        (log, leading): (&Log, &Leading),
        stream: &StreamToFollower,
        frame: &mut EntryWriter,
    ) -> Added {
        let end_offset = leading.end_for(stream.broker);
        if cursor.next_offset >= end_offset || cursor.in_flight_bytes >= stream.window.partition_bytes {
            return Added::Nothing;
        }
        let urgency = self.urgency(id, leading, stream.broker);
        if !log.holds_in_memory(cursor.next_offset) || urgency.obeys_throttles() && self.is_throttled(stream.broker) {
            return Added::OnDisk(urgency);
        }
        let before = frame.body().len();
        let room = limits::REPLICA_FRAME_BYTES - before;
        let bytes_max = room.min(limits::REPLICA_READ_BYTES);
        let next_offset = frame
            .data(id, &header(cursor, leading), |out| log.read_memory(cursor.next_offset, end_offset, bytes_max, out));
        let bytes = frame.body().len() - before;
        Added::Batches { next_offset, bytes, is_all: next_offset >= end_offset }
    }
}

/// What a partition has added to a frame.
enum Added {
    /// All records have been sent, or the partition's window of unacknowledged bytes is full.
    Nothing,
    Batches {
        /// Where the next batch begins.
        next_offset: i64,
        bytes: usize,
        is_all: bool,
    },
    /// Nothing: the next batch must be read from the disk, or a throttle applies to it.
    OnDisk(Urgency),
}

fn add_notices(state: &mut StreamState, table: &Table, frame: &mut EntryWriter) {
    while frame.body().len() < limits::REPLICA_FRAME_BYTES
        && let Some((id, notice)) = state.notices.pop_front()
    {
        match notice {
            Notice::Answer(session, answer) => frame.answer(id, session, answer),
            Notice::Closed(session) => frame.closed(id, session),
            Notice::Tombstones(session, offsets) => frame.tombstones(id, session, offsets),
            Notice::Confirmed(session, confirmation) => frame.confirmed(id, session, confirmation),
            Notice::Producers(cursor) => {
                let Some((log, _)) = led(table, id, &cursor) else { continue };
                let start_offset = log.offsets().log_start_offset.min(cursor.next_offset);
                if start_offset > 0
                    && let Some(snapshot) = log.producers().with_deleted_batches(start_offset..cursor.next_offset)
                {
                    frame.producers(id, cursor.session, &snapshot);
                }
            }
        }
    }
}

/// Adds the records that were read from the disk for a follower that is far behind.
fn add_disk_chunk(stream: &StreamToFollower, state: &mut StreamState, table: &Table, frame: &mut EntryWriter) {
    let Some((id, session, done)) = state.disk_chunk.take() else { return };
    stream.wake_disk_reader.notify();
    // If the follower has opened another session meanwhile, these records are dropped: the new session begins at
    // another offset.
    let Some(progress) = state.at(id, session) else { return };
    progress.is_reading = false;
    let cursor = progress.cursor;
    let Some((_, leading)) = led(table, id, &cursor) else { return };
    let is_all = done.next_offset >= leading.end_for(stream.broker);
    frame.data(id, &header(&cursor, leading), |out| out.extend_from_slice(&done.records));
    state.on_sent(id, done.next_offset, done.records.len());
    if !is_all {
        state.make_ready(id);
    }
}

/// The partition's log and leader, if this shard leads it in the leader epoch of `cursor`.
fn led<'a>(table: &'a Table, id: PartitionId, cursor: &Cursor) -> Option<(&'a Log, &'a Leading)> {
    let LocalReplica { role, log, .. } = table.get(id)?;
    match role {
        Role::Leader(leading) if leading.leader.leader_epoch() == cursor.leader_epoch => Some((log, leading)),
        Role::Leader(_) | Role::Follower(_) => None,
    }
}

fn header(cursor: &Cursor, leading: &Leading) -> DataHead {
    let offsets = leading.leader.offsets();
    DataHead {
        leader_epoch: cursor.leader_epoch,
        session: cursor.session,
        high_watermark: offsets.high_watermark().0,
        log_start_offset: offsets.log_start().0,
    }
}
