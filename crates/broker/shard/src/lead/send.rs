//! Sends frames to a follower's shard: answers, batches and offsets, for many partitions in each frame.
//!
//! *Invariants*: each frame is one write, straight from the logs' memory; only what the socket does not take at once is
//! copied. Batches are read only when there is room for them, in the frame and in the stream's window. Only a
//! quiet partition passes a full window, so that its producers do not wait for the acks of a flood. Each chunk of a
//! copy also needs a turn on the link (`turns`), unless producers wait for it or its replica is asynchronous.

mod turns;

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use cluster::peer::replica::{DataHead, EntryWriter, LeaderFrame};
use futures_lite::future::or;
use model::{BrokerId, Monotonic, PartitionId};
use net::peer_frame;
use net::stream::{TcpFigures, Unsent, WriteHalf};
use smallvec::SmallVec;
use storage::log::{Log, ReadDone};

use super::Leaders;
use crate::replicas::{Leading, LocalReplica, Role, Table};
use crate::streams::StreamToFollower;
use crate::streams::send_window::InFlight;
use crate::streams::to_follower::{Cursor, Notice, State as StreamState, Urgency};
use turns::Turns;

/// Records that were read from the disk, with their partition and session.
type DiskChunk = (PartitionId, u32, ReadDone);

/// Sends for as long as the stream lives.
pub(super) async fn run(leaders: Rc<Leaders>, stream: Rc<StreamToFollower>, mut writer: WriteHalf) {
    let (mut entries, mut segments) = (EntryWriter::default(), CountedSegments::default());
    let link = leaders.cx.copy_links.to(stream.broker, writer.tcp_figures().round_trip);
    let mut turns = Turns::new(leaders.cx.rt.clone(), link);
    while !stream.is_over.get() {
        or(turns.until_granted(&writer), stream.until_frame_is_due(&leaders.cx.rt)).await;
        // Yield, so that batches that other tasks are about to append go into the same write.
        leaders.cx.rt.yield_now().await;
        if let Err(error) = leaders.send_frames(&stream, &mut entries, &mut turns, &mut writer).await {
            tracing::info!("replication to broker {} ended: {error}", stream.broker.0);
            stream.end();
        }
        segments.count_if_due(&leaders, &stream, &writer);
    }
    writer.shutdown();
}

/// The kernel's figures of a stream, as far as the shard's metrics have them.
#[derive(Default)]
struct CountedSegments {
    at: Monotonic,
    sent: u32,
    retransmitted: u32,
}

impl CountedSegments {
    fn count_if_due(&mut self, leaders: &Leaders, stream: &StreamToFollower, writer: &WriteHalf) {
        let now = leaders.cx.rt.now();
        if now.since(self.at) < limits::HOUSEKEEPING_INTERVAL {
            return;
        }
        let Some(link) = leaders.cx.metrics.links.to(stream.broker) else { return };
        let TcpFigures { sent_segments, retransmitted_segments, .. } = writer.tcp_figures();
        link.sent_segments.add(sent_segments.wrapping_sub(self.sent).into());
        // This figure falls when a retransmission turns out to have been needless.
        let lost = retransmitted_segments.wrapping_sub(self.retransmitted).cast_signed().max(0).cast_unsigned();
        link.retransmitted_segments.add(lost.into());
        *self = CountedSegments { at: now, sent: sent_segments, retransmitted: self.retransmitted.wrapping_add(lost) };
    }
}

impl Leaders {
    /// Sends frames until there is nothing left to send.
    async fn send_frames(
        &self,
        stream: &StreamToFollower,
        entries: &mut EntryWriter,
        turns: &mut Turns,
        writer: &mut WriteHalf,
    ) -> io::Result<()> {
        while !stream.is_over.get()
            && let Some(unsent) = self.begin_frame(stream, entries, turns, writer)?
        {
            entries.clear(limits::REPLICA_FRAME_BYTES);
            turns.on_frame(writer, &unsent);
            or(writer.finish_write(unsent), turns.while_blocked(writer)).await?;
        }
        Ok(())
    }

    /// Begins to send the next frame, if there is one.
    fn begin_frame(
        &self,
        stream: &StreamToFollower,
        entries: &mut EntryWriter,
        turns: &mut Turns,
        writer: &mut WriteHalf,
    ) -> io::Result<Option<Unsent>> {
        let table = self.replicas.table();
        let gets_turn = |id| match table.get(id).map(|replica| &replica.role) {
            Some(Role::Leader(leading)) if takes_turns(leading, stream.broker) => turns.take(),
            Some(_) | None => true,
        };
        // A frame takes runs of whole batches, but pages end anywhere.
        let from_disk = stream.take_disk_chunk(gets_turn).map(|chunk| (chunk.2.records.joined(), chunk));
        let mut frame = LeaderFrame::new(entries);
        self.fill_frame(stream, &table, from_disk.as_ref(), turns, &mut frame);
        if frame.bytes() == 0 {
            return Ok(None);
        }
        let header = peer_frame::header_with(frame.bytes(), frame.checksum());
        let pieces: SmallVec<&[u8], 16> = [&header[..]].into_iter().chain(frame.pieces()).collect();
        self.cx.metrics.replicated_out(frame.bytes());
        writer.begin_write(&pieces).map(Some)
    }

    /// Fills `frame` with what can be sent now, up to its size limit.
    fn fill_frame<'a>(
        &self,
        stream: &StreamToFollower,
        table: &'a Table,
        from_disk: Option<&'a (Bytes, DiskChunk)>,
        turns: &mut Turns,
        frame: &mut LeaderFrame<'a>,
    ) {
        let (state, window) = (&mut *stream.state.borrow_mut(), &mut *stream.window.borrow_mut());
        let in_flight_before = state.in_flight;
        window.take_obeyed(in_flight_before).into_iter().for_each(|grant_number| frame.entries.obeyed(grant_number));
        add_notices(state, table, frame.entries);
        if state.notices.is_empty() {
            stream.wake_receiver.notify();
        }
        if let Some(chunk) = from_disk {
            add_disk_chunk(stream, state, table, chunk, frame);
        }
        // The chunk does not count in this frame, or a follower that catches up could take all room that acks make.
        let mut counted = in_flight_before;
        while frame.bytes() < limits::REPLICA_FRAME_BYTES
            && let Some((id, cursor)) = state.next_ready(window.room(counted) > 0)
        {
            let Some((log, leading)) = led(table, id, &cursor) else { continue };
            let room = match window.room(counted) {
                0 if may_pass(&cursor, log, leading, stream, state.in_flight) => Room::Passing,
                0 => {
                    state.hold_back(id);
                    continue;
                }
                bytes => Room::InWindow {
                    bytes: bytes.min(window.partition_room(cursor.in_flight_bytes)),
                    copy_bytes: window.copy_room(state.in_flight),
                },
            };
            match self.add_batches((id, &cursor), (log, leading), stream, room, turns, frame) {
                Added::Batches { next_offset, sent, is_all } => {
                    state.on_sent(id, next_offset, sent);
                    counted += sent;
                    if !is_all {
                        state.make_ready(id);
                    }
                }
                Added::Nothing => {}
                Added::OnDisk(urgency) => {
                    state.read_from_disk(id, urgency);
                    stream.wake_disk_reader.notify();
                }
            }
        }
        if state.in_flight.bytes > in_flight_before.bytes
            && let Some(bytes) = window.on_sent(state.in_flight.bytes, self.cx.rt.now())
        {
            frame.entries.need(bytes);
        }
        while frame.bytes() < limits::REPLICA_FRAME_BYTES
            && let Some((id, cursor)) = state.next_moved()
        {
            if let Some((_, leading)) = led(table, id, &cursor) {
                frame.entries.data(id, &header(&cursor, leading), &[]);
            }
        }
    }

    fn add_batches<'a>(
        &self,
        (id, cursor): (PartitionId, &Cursor),
        (log, leading): (&'a Log, &Leading),
        stream: &StreamToFollower,
        room: Room,
        turns: &mut Turns,
        frame: &mut LeaderFrame<'a>,
    ) -> Added {
        let end_offset = leading.end_for(stream.broker);
        if cursor.next_offset >= end_offset || matches!(room, Room::InWindow { bytes: 0, .. }) {
            return Added::Nothing;
        }
        let urgency = self.urgency(id, leading, stream.broker);
        let is_copy = is_committed(cursor, leading);
        let window_room = match room {
            Room::InWindow { bytes, copy_bytes } if is_copy => bytes.min(copy_bytes),
            Room::InWindow { bytes, .. } => bytes,
            Room::Passing => limits::REPLICA_PASSING_BYTES,
        };
        let must_wait = window_room == 0 || urgency.obeys_throttles() && self.is_throttled(stream.broker);
        if must_wait || !log.holds_in_memory(cursor.next_offset) {
            return Added::OnDisk(urgency);
        }
        // A small rest needs no turn, so that a quiet partition is soon in sync again.
        let is_large = || log.readable_bytes(cursor.next_offset, end_offset) > limits::REPLICA_PASSING_BYTES / 2;
        if is_copy && takes_turns(leading, stream.broker) && is_large() && !turns.take() {
            return Added::OnDisk(urgency);
        }
        let before = frame.bytes();
        let frame_room = limits::REPLICA_FRAME_BYTES - before;
        let bytes_max = frame_room.min(window_room).min(limits::REPLICA_READ_BYTES);
        let (runs, next_offset) = log.read_memory(cursor.next_offset, end_offset, bytes_max);
        frame.data(id, &header(cursor, leading), &runs);
        let sent = match room {
            Room::InWindow { .. } => InFlight::new(frame.bytes() - before, is_copy),
            Room::Passing => InFlight::passing(frame.bytes() - before),
        };
        Added::Batches { next_offset, sent, is_all: next_offset >= end_offset }
    }
}

/// How much a partition may send.
#[derive(Clone, Copy)]
enum Room {
    /// The room in the stream's window for this partition, and for all records that are committed already.
    InWindow { bytes: usize, copy_bytes: usize },
    /// The window is full, but the partition may send all that it has.
    Passing,
}

/// What a partition has added to a frame.
enum Added {
    /// All records have been sent, or the partition's window of unacknowledged bytes is full.
    Nothing,
    Batches {
        /// Where the next batch begins.
        next_offset: i64,
        sent: InFlight,
        is_all: bool,
    },
    /// Nothing: the next batch must be read from the disk, or must wait for its turn among the copies.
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
fn add_disk_chunk<'a>(
    stream: &StreamToFollower,
    state: &mut StreamState,
    table: &Table,
    &(ref records, (id, session, ref done)): &'a (Bytes, DiskChunk),
    frame: &mut LeaderFrame<'a>,
) {
    stream.wake_disk_reader.notify();
    // If the follower has opened another session meanwhile, these records are dropped: the new session begins at
    // another offset.
    let Some(progress) = state.progress_in_session(id, session) else { return };
    progress.is_reading = false;
    let cursor = progress.cursor;
    let Some((_, leading)) = led(table, id, &cursor) else { return };
    let is_all = done.next_offset >= leading.end_for(stream.broker);
    frame.data(id, &header(&cursor, leading), &[records[..].into()]);
    state.on_sent(id, done.next_offset, InFlight::new(done.records.len(), is_committed(&cursor, leading)));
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

/// Whether the follower's next record is committed, so that sending it is a copy.
fn is_committed(cursor: &Cursor, leading: &Leading) -> bool {
    cursor.next_offset < leading.leader.offsets().high_watermark().0
}

/// Whether the follower's copies take turns on the link. An asynchronous replica gets nothing but copies, mostly over a long
/// link that only many connections at once can fill. Throttles limit it.
fn takes_turns(leading: &Leading, follower: BrokerId) -> bool {
    let status = leading.leader.replica_status();
    !status.waits_for(follower) && !status.is_asynchronous(follower)
}

/// Whether the partition has new records, and so few that they may pass the full window.
fn may_pass(cursor: &Cursor, log: &Log, leading: &Leading, stream: &StreamToFollower, in_flight: InFlight) -> bool {
    let unsent_bytes = || log.readable_bytes(cursor.next_offset, leading.end_for(stream.broker));
    !is_committed(cursor, leading)
        && log.holds_in_memory(cursor.next_offset)
        && in_flight.lets_pass(cursor.in_flight_bytes + unsent_bytes())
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
