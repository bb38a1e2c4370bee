//! Reads records from the disk for followers that are far behind, one partition after the other.
//!
//! *Invariants*: each stream has one read at a time, and the next read begins only after the bytes of the last one are
//! sent. So even a follower that is a day behind takes little memory. No limit of bytes per second applies to a
//! follower that producers wait for.
//! *Not here*: sending, and turns on the link (`send`), how many chunks may be in flight (`pipeline`), the
//! broker's limits (`throttle`).
//!
//! Each stream copies two added replicas at a time, and existing replicas that have fallen out of sync come first.
//! The throttle is lifted for a replica that is within `replica.lag.time.max.ms` of the leader but cannot close the
//! gap. Producers with acks=-1 then wait for that replica.

mod pipeline;

use std::collections::VecDeque;
use std::rc::Rc;

use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use storage::drive::Work;
use storage::log::{ReadDone, ReadError};

use super::Leaders;
use crate::log_dir::{LogDir, Step};
use crate::replicas::Role;
use crate::streams::StreamToFollower;
use crate::streams::to_follower::{Cursor, Urgency};
use pipeline::Pipeline;

/// A chunk of records that was read from disk for a follower.
struct Chunk {
    session: u32,
    done: ReadDone,
    dir: Rc<LogDir>,
    urgency: Urgency,
}

/// A chunk whose ack is due.
struct InFlight {
    id: PartitionId,
    session: u32,
    end_offset: i64,
    bytes: usize,
    sent: Monotonic,
}

/// Reads for as long as the stream lives.
pub(super) async fn run(leaders: Rc<Leaders>, stream: Rc<StreamToFollower>) {
    let (mut in_flight, mut pipeline) = (VecDeque::new(), Pipeline::new(stream.travelling_chunks));
    let mut held_until = None;
    while !stream.is_over.get() {
        if held_until.is_some_and(|until| until <= leaders.cx.rt.now()) {
            held_until = leaders.spend(stream.broker, 0).await;
            leaders.hasten(&stream);
        }
        let next = stream.state.borrow_mut().next_to_read(held_until.is_some());
        let Some(id) = next else {
            match held_until {
                Some(until) => or(stream.wake_disk_reader.notified(), leaders.cx.rt.sleep_until(until)).await,
                None => stream.wake_disk_reader.notified().await,
            }
            continue;
        };
        let begun = leaders.cx.rt.now();
        let Some(chunk) = leaders.read_for(&stream, id).await else { continue };
        let Chunk { session, done, dir, urgency } = chunk;
        let bytes = done.records.len();
        in_flight.push_back(InFlight { id, session, end_offset: done.next_offset, bytes, sent: leaders.cx.rt.now() });
        stream.state.borrow_mut().disk_chunk = Some((id, session, done));
        stream.wake_sender.notify();
        if urgency.obeys_throttles() {
            held_until = leaders.spend(stream.broker, bytes).await;
        }
        while in_flight.len() >= pipeline.chunks()
            && let Some(InFlight { id, session, end_offset, bytes, sent }) = in_flight.pop_front()
        {
            let ignored = leaders.cx.rt.sleep_until(sent.after(pipeline.patience()));
            or(stream.acknowledged(id, session, end_offset), ignored).await;
            pipeline.on_chunk_ended(leaders.cx.rt.now(), sent, bytes);
        }
        let step = Step { time: leaders.cx.rt.now().since(begun), bytes, is_urgent: urgency == Urgency::Awaited };
        let limit = |broker: &config::broker::BrokerConfig| match urgency {
            _ if stream.is_over.get() => None,
            Urgency::Awaited => Some(f64::MAX),
            _ => Some(broker.replica_catch_up_bytes_per_second_max as f64),
        };
        dir.pace(Work::CatchUpRead, step, limit).await;
    }
}

impl Leaders {
    /// Lets the partitions pass that the throttle no longer applies to, such as those whose producers have begun to wait.
    fn hasten(&self, stream: &StreamToFollower) {
        let table = self.replicas.table();
        stream.state.borrow_mut().hasten(|id| match &table.get(id)?.role {
            Role::Leader(leading) => Some(self.urgency(id, leading, stream.broker)),
            Role::Follower(_) => None,
        });
    }

    /// Reads the records that a partition's follower needs next. `None`: the follower needs none, or the log
    /// does not have them.
    async fn read_for(&self, stream: &StreamToFollower, id: PartitionId) -> Option<Chunk> {
        let (session, offset, leader_epoch) = {
            let state = stream.state.borrow();
            let Cursor { session, next_offset, leader_epoch, .. } =
                state.open.get(&id).filter(|progress| progress.is_reading)?.cursor;
            (session, next_offset, leader_epoch)
        };
        let (planned, dir, urgency) = {
            let table = &mut *self.replicas.table_mut();
            let replica = table.get_mut(id)?;
            let (urgency, log_end) = match &replica.role {
                Role::Leader(leading) if leading.leader.leader_epoch() == leader_epoch => {
                    (self.urgency(id, leading, stream.broker), leading.end_for(stream.broker).max(offset))
                }
                Role::Leader(_) | Role::Follower(_) => return None,
            };
            let bytes_max =
                if urgency.obeys_throttles() { self.chunk_bytes(stream.broker) } else { limits::REPLICA_READ_BYTES };
            (replica.plan_read(offset..log_end, bytes_max, true), replica.dir.clone(), urgency)
        };
        let done = match planned {
            Ok(read) if urgency == Urgency::Awaited => read.execute().await,
            Ok(read) => read.execute_as(Work::CatchUpRead).await,
            Err(error) => Err(error),
        };
        match done {
            Ok(done) => {
                if let Some(replica) = self.replicas.table_mut().get_mut(id) {
                    replica.log.apply_read(&done);
                }
                if let Some(ahead) = done.ahead.clone() {
                    dir.read_ahead(ahead);
                }
                stream.state.borrow_mut().progress_in_session(id, session)?.was_read = true;
                Some(Chunk { session, done, dir, urgency })
            }
            Err(error) => {
                // Retention has deleted the records meanwhile. The follower requests a new session, and is told where
                // the log begins.
                if error != ReadError::OutOfRange && self.replicas.on_read_failed(id, &error) {
                    let name = self.cx.name_of(id);
                    tracing::error!(
                        "{name}: cannot read offset {offset} for follower {}; closing its session: {error}",
                        stream.broker.0
                    );
                }
                stream.close(id);
                self.replicas.update(|table, effects| self.leave(table, stream, id, effects));
                None
            }
        }
    }
}
