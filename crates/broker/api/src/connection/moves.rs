//! Moves a connection to the shard whose partitions it mostly uses, so that its requests stop crossing cores.
//!
//! ```text
//! a favourite for a second ─► has it room? ─► stop reading, answer all requests ─► acceptor ─► the other shard
//! ```
//!
//! *Invariants*: a connection moves only between two requests, when it holds nothing of a budget for requests. Its login,
//! quotas, TLS state and received bytes go along, so the client notices nothing.
//! *Why* the other shard must have room: the producers of one busy partition would otherwise decrypt and check all their
//! batches on one core.
//!
//! A connection moves once it has sent three quarters of its calls to one other shard for a second. It stays if that
//! shard is much busier or has a quarter more connections, or if the client uses fetch or share sessions.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use mesh::message::{ClientConnection, Core, CoreLoad};
use metrics::CloseReason;
use model::{Monotonic, ShardId};
use net::frame::{FrameReader, READ_BYTES_MIN};
use net::stream::{Accepted, WriteHalf};
use runtime::Rt;
use runtime::local::Budget;

use super::{Connection, Connections};
use crate::Carried;
use crate::broker::Broker;

/// How long a shard must be a connection's favourite.
const FAVOURITE_TIME: Duration = Duration::from_secs(1);
/// A shard's use of its core is measured over this time. It takes at most one connection meanwhile.
const MEASURED_TIME: Duration = Duration::from_millis(20);
/// Further questions to a shard are answered with no.
const QUESTIONS_MAX: usize = 32;

/// What a connection brings from its former shard.
pub(super) struct Moving {
    pub(super) session: Carried,
    /// Bytes of its next requests.
    pub(super) received: bytes::BytesMut,
    pub(super) opened: Monotonic,
    pub(super) from: ShardId,
}

/// The questions of other shards.
pub(super) struct Questions {
    waiting: Budget,
    turn: Budget,
}

impl Questions {
    pub(super) fn new() -> Questions {
        Questions { waiting: Budget::new(QUESTIONS_MAX), turn: Budget::new(1) }
    }
}

#[derive(Clone, Copy)]
enum Stage {
    StaysUntil(Monotonic),
    Asking,
    Leaves(ShardId),
}

/// How far one connection is with moving.
pub(super) struct Departure {
    stage: Cell<Stage>,
    /// What the reader has left behind.
    frames: Cell<Option<Box<FrameReader>>>,
}

impl Departure {
    pub(super) fn new(now: Monotonic) -> Departure {
        Departure { stage: Cell::new(Stage::StaysUntil(now.after(FAVOURITE_TIME))), frames: Cell::new(None) }
    }

    pub(super) fn keep(&self, frames: FrameReader) {
        self.frames.set(Some(Box::new(frames)));
    }
}

impl Connections {
    async fn load(&self, rt: &Rt) -> CoreLoad {
        let (begun, used) = (rt.now(), rt.cpu_time());
        rt.sleep(MEASURED_TIME).await;
        CoreLoad { connections: self.count(), busy: (rt.cpu_time() - used).div_duration_f64(rt.now().since(begun)) }
    }

    pub(crate) async fn has_room(&self, rt: &Rt, other: CoreLoad) -> bool {
        let Some(_place) = self.questions.waiting.try_acquire(1) else { return false };
        let _turn = self.questions.turn.acquire(1).await;
        self.load(rt).await.has_room_for_one_of(other) && self.count() < self.memory.connections && !self.closing.get()
    }
}

/// Called after each request. Returns whether another shard has agreed to take the connection.
pub(super) fn is_due(broker: &Rc<Broker>, connections: &Rc<Connections>, connection: &Rc<Connection>) -> bool {
    let stage = &connection.departure.stage;
    let now = connection.session.last_progress();
    match stage.get() {
        Stage::StaysUntil(time) if now >= time => stage.set(Stage::StaysUntil(now.after(FAVOURITE_TIME))),
        stage => return matches!(stage, Stage::Leaves(_)),
    }
    if let Some(shard) = connection.session.affinity.take().filter(|shard| *shard != broker.shard.cx.id) {
        let stays = stage.replace(Stage::Asking);
        let (asker, connections, connection) = (broker.clone(), connections.clone(), Rc::downgrade(connection));
        broker.rt.spawn(async move {
            let has_room = asker.mesh.call(Core::Shard(shard), connections.load(&asker.rt).await).await == Ok(true);
            if let Some(connection) = connection.upgrade() {
                connection.departure.stage.set(if has_room { Stage::Leaves(shard) } else { stays });
            }
        });
    }
    false
}

/// Waits until all requests are answered. Returns false if the connection stays after all: its client has left, or has
/// opened a fetch or share session.
pub(super) async fn drain(connection: &Connection, frames: &mut FrameReader) -> bool {
    let (answered, left) = (connection.responses.all_written(), frames.until_ended(READ_BYTES_MIN));
    let moves = or(answered.map(|()| true), left.map(|()| false)).await && !connection.session.affinity.is_bound.get();
    if !moves {
        connection.departure.stage.set(Stage::StaysUntil(connection.session.last_progress().after(FAVOURITE_TIME)));
    }
    moves
}

/// Takes apart a connection whose requests are all answered. `None`: it ends instead.
pub(super) fn pack(
    broker: &Broker,
    connection: Rc<Connection>,
    write: WriteHalf,
) -> Option<(ShardId, ClientConnection)> {
    let frames = connection.departure.frames.take().filter(|_| !connection.is_close_counted.get());
    let (Stage::Leaves(shard), Some(frames)) = (connection.departure.stage.get(), frames) else {
        write.shutdown();
        return None;
    };
    let client = detach_from_shard(broker, connection, *frames, write);
    if client.is_none() {
        broker.metrics.connections_closed.of(CloseReason::InternalError).add(1);
    }
    Some((shard, client?))
}

fn detach_from_shard(
    broker: &Broker,
    connection: Rc<Connection>,
    frames: FrameReader,
    write: WriteHalf,
) -> Option<ClientConnection> {
    let Connection { session, opened, .. } = Rc::into_inner(connection)?;
    let session = Rc::into_inner(session)?;
    let (read, received) = frames.into_parts();
    let accepted = Accepted::unbind(read, write).ok()?;
    let listener = session.listener;
    let moving = Moving { session: session.carry(broker.config.injected), received, opened, from: broker.shard.cx.id };
    Some(ClientConnection { accepted, listener, moving: Some(Box::new(moving)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_makes_no_shard_the_bottleneck() {
        let load = |(connections, busy)| CoreLoad { connections, busy };
        let moves = |from, to| load(to).has_room_for_one_of(load(from));
        assert!(moves((1, 0.3), (1, 0.3)));
        assert!(moves((16, 1.0), (16, 1.0)), "busy shards exchange connections, which relieves both");
        assert!(!moves((1, 0.9), (0, 0.5)), "this producer needs two cores");
        assert!(!moves((8, 0.2), (8, 0.9)));
        assert!(!moves((8, 0.0), (12, 0.0)), "its load may rise later");
    }
}
