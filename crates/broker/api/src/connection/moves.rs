//! Moves a connection to another shard: to the one whose partitions it mostly uses, so that its requests stop crossing
//! cores, or away from other heavy connections, so that they do not share a core while others idle.
//!
//! ```text
//! each second: a reason to move? ─► has the other shard room? ─► stop reading, answer all requests ─► acceptor ─► it
//! ```
//!
//! *Invariants*: a connection moves only between two requests, when it holds nothing of a budget for requests. Its login,
//! quotas, fetch session, TLS state and received bytes go along, so the client notices nothing. A connection with a share
//! session stays.
//! *Not here*: which shard has room (`mesh::message::MoveQuestion`), which connections are heavy (`traffic`).
//! *Why* the other shard must have room: the producers of one busy partition would otherwise decrypt and check all their
//! batches on one core.
//! *Why* a heavy connection asks a random shard: if most shards idle it finds one at once, no core needs the loads of all
//! others, and the connections of a crowded shard do not all rush to the same one.
//!
//! A connection's *favourite* is the shard to which it has sent three quarters of its calls for a second. A heavy
//! connection leaves its favourite only if that shard's core is full. Each move doubles the time for which the connection
//! then bears a crowded shard, so that the two reasons cannot keep sending it back and forth.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use mesh::message::{ClientConnection, Core, CoreLoad, Destination, MoveQuestion, MoveReason, spreads_traffic};
use metrics::CloseReason;
use model::{Monotonic, ShardId};
use net::frame::{FrameReader, READ_BYTES_MIN};
use net::stream::{Accepted, WriteHalf};
use runtime::Rt;
use runtime::local::Budget;

use super::traffic::{HEAVY_TRAFFIC_MIN, TrafficMeter};
use super::{Connection, Connections};
use crate::Carried;
use crate::broker::Broker;
use crate::records::fetch::CarriedFetchSession;

/// How often a connection measures its traffic, and considers a move.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// A shard's use of its core is measured over this time. It takes at most one connection meanwhile.
const MEASURED_TIME: Duration = Duration::from_millis(20);
/// Further questions to a shard are answered with no.
const QUESTIONS_MAX: usize = 32;
/// A core that is this busy counts as full. That is above the load up to which a shard attracts connections.
const FULL_CORE: f64 = 0.9;
/// The longest time after a move for which a connection stays on a crowded shard.
const CROWDING_PAUSE_MAX: Duration = Duration::from_secs(300);

/// What a connection brings from its former shard.
pub(super) struct Moving {
    pub(super) session: Carried,
    pub(super) fetch_session: Option<CarriedFetchSession>,
    /// Bytes of its next requests.
    pub(super) received: bytes::BytesMut,
    pub(super) opened: Monotonic,
    pub(super) from: ShardId,
    pub(super) history: MoveHistory,
}

/// What a connection's earlier shards have found out for its next move.
#[derive(Clone, Copy, Default)]
pub(super) struct MoveHistory {
    /// The traffic at the last review if that was heavy, and otherwise 0. It counts on a new shard at once, or other heavy
    /// connections would follow this one there.
    pub(super) heavy_traffic: usize,
    move_count: u32,
}

impl MoveHistory {
    /// The history after another move, from a shard that the connection has used for `stay`.
    fn after_move(self, stay: Duration) -> MoveHistory {
        let recent_moves = if stay > 2 * CROWDING_PAUSE_MAX { 0 } else { self.move_count };
        MoveHistory { move_count: recent_moves.saturating_add(1), ..self }
    }

    /// How long the connection stays on its new shard although that is crowded.
    fn crowding_pause(self) -> Duration {
        REVIEW_INTERVAL.saturating_mul(2_u32.saturating_pow(self.move_count)).min(CROWDING_PAUSE_MAX)
    }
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
    Stays,
    Asking,
    Leaves(Destination),
}

/// How far one connection is with moving.
pub(super) struct Departure {
    stage: Cell<Stage>,
    pub(super) meter: TrafficMeter,
    history: Cell<MoveHistory>,
    arrived: Monotonic,
    /// What the reader has left behind.
    frames: Cell<Option<Box<FrameReader>>>,
}

impl Departure {
    pub(super) fn new(history: MoveHistory, now: Monotonic) -> Departure {
        Departure {
            stage: Cell::new(Stage::Stays),
            meter: TrafficMeter::new(now),
            history: Cell::new(history),
            arrived: now,
            frames: Cell::new(None),
        }
    }

    pub(super) fn keep(&self, frames: FrameReader) {
        self.frames.set(Some(Box::new(frames)));
    }
}

impl Connections {
    async fn load(&self, rt: &Rt) -> CoreLoad {
        let (begun, used) = (rt.now(), rt.cpu_time());
        rt.sleep(MEASURED_TIME).await;
        let (now, connections) = (rt.now(), self.count());
        let busy = (rt.cpu_time() - used).div_duration_f64(now.since(begun));
        CoreLoad { connections, heavy_traffic: self.heavy.traffic(now), busy }
    }

    pub(crate) async fn has_room(&self, rt: &Rt, question: MoveQuestion) -> bool {
        let Some(_place) = self.questions.waiting.try_acquire(1) else { return false };
        let _turn = self.questions.turn.acquire(1).await;
        question.suits(self.load(rt).await) && self.count() < self.memory.connections && !self.closing.get()
    }
}

/// Called after each request. Returns whether another shard has agreed to take the connection.
pub(super) fn is_due(broker: &Rc<Broker>, connections: &Rc<Connections>, connection: &Rc<Connection>) -> bool {
    let now = connection.session.last_progress();
    if let Some(traffic) = connection.departure.meter.take_after(REVIEW_INTERVAL, now) {
        review(broker, connections, connection, traffic);
    }
    matches!(connection.departure.stage.get(), Stage::Leaves(_))
}

/// Reports the connection's traffic, and begins to look for another shard if there is a reason to.
fn review(broker: &Rc<Broker>, connections: &Rc<Connections>, connection: &Rc<Connection>, traffic: usize) {
    let Connection { session, departure, key, .. } = &**connection;
    let now = session.last_progress();
    let is_heavy = traffic >= broker.config.heavy_traffic_min.unwrap_or(HEAVY_TRAFFIC_MIN);
    let heavy_traffic = if is_heavy { traffic } else { 0 };
    let history = MoveHistory { heavy_traffic, ..departure.history.get() };
    departure.history.set(history);
    connections.heavy.report(*key, heavy_traffic, now);
    let favourite = session.affinity.take();
    let may_spread = is_heavy && broker.shards > 1 && now.since(departure.arrived) >= history.crowding_pause();
    let is_crowded = may_spread && spreads_traffic(traffic, connections.heavy.traffic(now), 0);
    let has_reason = is_crowded || favourite.is_some_and(|shard| shard != broker.shard.cx.id);
    if has_reason && matches!(departure.stage.get(), Stage::Stays) && !session.affinity.is_bound.get() {
        departure.stage.set(Stage::Asking);
        let (asker, connections, connection) = (broker.clone(), connections.clone(), Rc::downgrade(connection));
        broker.rt.spawn(async move {
            let destination = find_destination(&asker, &connections, favourite, heavy_traffic, is_crowded).await;
            if let Some(connection) = connection.upgrade() {
                connection.departure.stage.set(destination.map_or(Stage::Stays, Stage::Leaves));
            }
        });
    }
}

async fn find_destination(
    broker: &Broker,
    connections: &Connections,
    favourite: Option<ShardId>,
    heavy_traffic: usize,
    is_crowded: bool,
) -> Option<Destination> {
    let (own, from) = (broker.shard.cx.id, connections.load(&broker.rt).await);
    let to_partitions =
        favourite.filter(|shard| *shard != own).map(|shard| Destination { shard, reason: MoveReason::Partitions });
    let to_spread = (is_crowded && (favourite != Some(own) || from.busy >= FULL_CORE)).then(|| {
        let distance = 1 + broker.rt.random_u64() as usize % (broker.shards - 1);
        Destination { shard: ShardId((own.0 + distance) % broker.shards), reason: MoveReason::Crowding }
    });
    for destination in to_partitions.into_iter().chain(to_spread) {
        let question = MoveQuestion { reason: destination.reason, heavy_traffic, from };
        if broker.mesh.call(Core::Shard(destination.shard), question).await == Ok(true) {
            return Some(destination);
        }
    }
    None
}

/// Waits until all requests are answered. Returns false if the connection stays after all: its client has left, or has
/// opened a share session.
pub(super) async fn drain(connection: &Connection, frames: &mut FrameReader) -> bool {
    let (answered, left) = (connection.responses.all_written(), frames.until_ended(READ_BYTES_MIN));
    let moves = or(answered.map(|()| true), left.map(|()| false)).await && !connection.session.affinity.is_bound.get();
    if !moves {
        connection.departure.stage.set(Stage::Stays);
    }
    moves
}

/// Takes apart a connection whose requests are all answered. `None`: it ends instead.
pub(super) fn pack(
    broker: &Broker,
    connection: Rc<Connection>,
    write: WriteHalf,
) -> Option<(Destination, ClientConnection)> {
    let frames = connection.departure.frames.take().filter(|_| !connection.is_close_counted.get());
    let (Stage::Leaves(destination), Some(frames)) = (connection.departure.stage.get(), frames) else {
        write.shutdown();
        return None;
    };
    let client = detach_from_shard(broker, connection, *frames, write);
    if client.is_none() {
        broker.metrics.connections_closed.of(CloseReason::InternalError).add(1);
    }
    Some((destination, client?))
}

fn detach_from_shard(
    broker: &Broker,
    connection: Rc<Connection>,
    frames: FrameReader,
    write: WriteHalf,
) -> Option<ClientConnection> {
    let Connection { session, opened, departure, .. } = Rc::into_inner(connection)?;
    let session = Rc::into_inner(session)?;
    let (read, received) = frames.into_parts();
    let accepted = Accepted::unbind(read, write).ok()?;
    let listener = session.listener;
    let moving = Moving {
        fetch_session: session.fetch_session.carry(broker.config.injected),
        session: session.carry(broker.config.injected),
        received,
        opened,
        from: broker.shard.cx.id,
        history: departure.history.get().after_move(broker.rt.now().since(departure.arrived)),
    };
    Some(ClientConnection { accepted, listener, moving: Some(Box::new(moving)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_move_doubles_the_pause_up_to_its_limit() {
        let pause = |move_count| MoveHistory { heavy_traffic: 0, move_count }.crowding_pause().as_secs();
        assert_eq!([0, 1, 2, 8, 9, u32::MAX].map(pause), [1, 2, 4, 256, 300, 300]);
        let after = |seconds| MoveHistory { heavy_traffic: 0, move_count: 9 }.after_move(Duration::from_secs(seconds));
        assert_eq!(
            [310, 3_600].map(|seconds| after(seconds).crowding_pause().as_secs()),
            [300, 2],
            "a long stay resets it"
        );
    }
}
