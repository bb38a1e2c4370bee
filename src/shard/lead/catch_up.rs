//! Reads records from the disk for followers that are far behind, one partition after the other.
//!
//! *Invariants*: each stream has one read at a time, and the next read begins only after the bytes of the last one are
//! sent. So even a follower that is a day behind takes little memory. The bytes per second are limited, to leave the
//! disk and the network to producers.
//! *Why* only a few chunks are in flight: new records of other partitions wait behind them, in the stream and in the
//! follower's flush cycle.
//! *Not here*: sending (`send`).

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::PartitionId;
use storage::log::{ReadDone, ReadError};

use crate::limits;
use crate::shard::Shard;
use crate::shard::lead::FollowerStream;
use crate::shard::lead::follower_stream::Place;
use crate::shard::replica::Role;

/// Maximum number of chunks in flight. This many fill the largest stream window, so a higher limit would have no
/// effect.
const WINDOW_MAX: usize = limits::REPLICA_WINDOW_BYTES_MAX / limits::REPLICA_READ_BYTES;

/// A chunk of records that was read from disk for a follower.
struct Piece {
    session: u32,
    done: ReadDone,
    /// Producers wait for the follower, or the log grows so fast that the follower would hardly catch up.
    is_urgent: bool,
}

/// Reads for as long as the stream lives.
pub(super) async fn run(shard: Rc<Shard>, stream: Rc<FollowerStream>) {
    let bytes_per_second = shard.config.broker.replica_catch_up_bytes_per_second_max;
    let (mut under_way, mut window) = (VecDeque::new(), 1);
    while !stream.is_over.get() {
        let next = {
            let state = &mut *stream.state.borrow_mut();
            if state.caught.is_none() {
                state.to_read_first.pop_front().or_else(|| state.to_read.pop_front())
            } else {
                None
            }
        };
        let Some(id) = next else {
            stream.behind.notified().await;
            continue;
        };
        let begun = shard.rt.now();
        let Some(Piece { session, done, is_urgent }) = shard.read_for(&stream, id).await else { continue };
        let bytes = done.records.len() as u64;
        under_way.push_back((id, session, done.next_offset));
        stream.state.borrow_mut().caught = Some((id, session, done));
        stream.news.notify();
        window = if is_urgent || !shard.has_producers() { 2 * window } else { window - 1 }.clamp(1, WINDOW_MAX);
        // A follower may ignore one partition for seconds, and the others must not wait for that.
        let deadline = shard.rt.now().after(limits::CATCH_UP_ACK_MAX);
        for (id, session, end_offset) in under_way.drain(..under_way.len().saturating_sub(window - 1)) {
            or(stream.acknowledged(id, session, end_offset), shard.rt.sleep_until(deadline)).await;
        }
        let due = begun.after(Duration::from_micros(bytes.saturating_mul(1_000_000) / bytes_per_second));
        // Even one chunk at a time keeps the follower's disk busy, so new records get a third of the time to themselves.
        let now = shard.rt.now();
        let pause = if window == 1 { now.since(begun).min(limits::CATCH_UP_ACK_MAX) / 2 } else { Duration::ZERO };
        shard.rt.sleep_until(due.max(now.after(pause))).await;
    }
}

impl Shard {
    /// Reads the records that a partition's follower needs next. `None`: the follower needs none, or the log
    /// does not have them.
    async fn read_for(self: &Rc<Self>, stream: &FollowerStream, id: PartitionId) -> Option<Piece> {
        let (session, offset, leader_epoch) = {
            let state = stream.state.borrow();
            let Place { session, next_offset, leader_epoch, .. } =
                state.open.get(&id).filter(|position| position.is_reading)?.place;
            (session, next_offset, leader_epoch)
        };
        let (planned, log_end, is_in_sync) = {
            let state = &mut *self.state.borrow_mut();
            let replica = state.partitions.get_mut(&id)?;
            let is_in_sync = match &replica.role {
                Role::Leader(leading) if leading.leader.leader_epoch() == leader_epoch => {
                    leading.waits_for(stream.broker)
                }
                Role::Leader(_) | Role::Follower(_) => return None,
            };
            let log_end = replica.role.offsets().log_end().0;
            let plan = replica.log.read_plan(offset, log_end, limits::REPLICA_READ_BYTES, true);
            (plan.map(|plan| (plan, replica.at_work.enter())), log_end, is_in_sync)
        };
        let done = match planned {
            Ok((plan, pass)) => {
                let done = if is_in_sync { plan.execute().await } else { self.read(plan).await };
                drop(pass);
                done
            }
            Err(error) => Err(error),
        };
        match done {
            Ok(done) => {
                if let Some(replica) = self.state.borrow_mut().partitions.get_mut(&id) {
                    replica.log.apply_read(&done);
                }
                if let Some(ahead) = done.ahead.clone() {
                    self.read_ahead(ahead, is_in_sync);
                }
                let before = stream.state.borrow_mut().at(id, session)?.log_end_at_read.replace(log_end);
                let appended = log_end - before.unwrap_or(log_end);
                Some(Piece { session, is_urgent: is_in_sync || 2 * appended > done.next_offset - offset, done })
            }
            Err(error) => {
                // Retention has deleted the records meanwhile. The follower requests a new session, and is told where
                // the log begins.
                if error != ReadError::OutOfRange {
                    let name = self.state.borrow().name_of(id);
                    tracing::error!("{name}: broker {} cannot be sent what follows {offset}: {error}", stream.broker.0);
                }
                self.end_session(stream, id);
                None
            }
        }
    }

    /// Ends a partition's session; the follower may open another.
    fn end_session(&self, stream: &FollowerStream, id: PartitionId) {
        stream.close(id);
        self.on_session_ended(stream, id);
    }
}
