//! Takes a stream's turns on the link to its follower (`mesh::copy_links`), and ends each when its chunk has arrived.
//!
//! *Invariants*: a stream keeps no turn that it cannot use at once, and one that is stuck holds the others up for at most
//! [`PATIENCE`]. A stream that copies nothing has no timer and makes no system call here.
//! *Why* the stream polls its socket: Linux sends no event when TCP receives an ACK.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use mesh::copy_links::{CopyLink, Turn};
use model::Monotonic;
use net::stream::{Unsent, WriteHalf};
use runtime::Rt;

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A chunk loses its turn once it is this late. TCP repeats a lost segment sooner.
const PATIENCE: Duration = Duration::from_millis(500);

pub(super) struct Turns {
    /// The stream's place in the queue for a turn.
    request: Option<LocalBoxFuture<'static, Turn>>,
    /// The answer to `request`, until the next frame.
    granted: Option<Turn>,
    in_frame: Vec<Turn>,
    wire: Wire,
}

/// The chunks that are written and have not arrived, oldest first.
struct Wire {
    rt: Rt,
    link: Arc<CopyLink>,
    chunks: VecDeque<Chunk>,
    next_poll: Monotonic,
}

struct Chunk {
    turn: Turn,
    /// The connection's written bytes at the end of the chunk's frame.
    end_bytes: usize,
    written: Monotonic,
    /// Set only if a poll has found the chunk on the wire for too long, so that a busy shard is not taken for a full link.
    is_late: bool,
}

impl Turns {
    pub(super) fn new(rt: Rt, link: Arc<CopyLink>) -> Turns {
        let wire = Wire { rt, link, chunks: VecDeque::new(), next_poll: Monotonic(0) };
        Turns { request: None, granted: None, in_frame: Vec::new(), wire }
    }

    /// Takes a turn for a chunk of the next frame. If none is free, the stream queues for one.
    pub(super) fn take(&mut self) -> bool {
        let granted = self.granted.take().or_else(|| {
            let turn =
                self.request.get_or_insert_with(|| self.wire.link.clone().turn().boxed_local()).now_or_never()?;
            self.request = None;
            Some(turn)
        });
        granted.map(|turn| self.in_frame.push(turn)).is_some()
    }

    /// A frame has been begun. Its write is yet to be finished with `unsent`.
    pub(super) fn on_frame(&mut self, writer: &WriteHalf, unsent: &Unsent) {
        // A stream that sends frame after frame does not get to `until_granted`.
        self.granted = self.request.as_mut().and_then(FutureExt::now_or_never);
        if self.granted.is_some() {
            self.request = None;
        }
        let wire = &mut self.wire;
        if !self.in_frame.is_empty() {
            let end_bytes = writer.tcp_figures().written_bytes + unsent.bytes();
            let written = wire.rt.now();
            wire.chunks.extend(self.in_frame.drain(..).map(|turn| Chunk { turn, end_bytes, written, is_late: false }));
            wire.poll(writer);
        } else if !wire.chunks.is_empty() && wire.next_poll <= wire.rt.now() {
            wire.poll(writer);
        }
    }

    /// Waits for the turn that the stream has queued for, and watches its chunks meanwhile. First it gives back the turns
    /// that no frame has used.
    pub(super) async fn until_granted(&mut self, writer: &WriteHalf) {
        self.granted = None;
        self.in_frame.clear();
        let granted = async {
            match &mut self.request {
                Some(request) => request.await,
                None => pending().await,
            }
        };
        self.granted = Some(or(granted, self.wire.watch(writer)).await);
        self.request = None;
    }

    /// Watches the chunks while a write waits for the socket, and passes a turn on that comes meanwhile. Never returns.
    pub(super) async fn while_blocked<T>(&mut self, writer: &WriteHalf) -> T {
        self.until_granted(writer).await;
        self.granted = None;
        self.wire.watch(writer).await
    }
}

impl Wire {
    /// Never returns.
    async fn watch<T>(&mut self, writer: &WriteHalf) -> T {
        while !self.chunks.is_empty() {
            self.rt.sleep_until(self.next_poll).await;
            self.poll(writer);
        }
        pending().await
    }

    fn poll(&mut self, writer: &WriteHalf) {
        let (now, figures) = (self.rt.now(), writer.tcp_figures());
        let allowed = self.link.time_allowed(figures.round_trip);
        for chunk in self.chunks.iter_mut().filter(|chunk| chunk.end_bytes > figures.delivered_bytes) {
            chunk.is_late = now.since(chunk.written) > allowed;
        }
        let has_ended = |chunk: &mut Chunk| {
            chunk.end_bytes <= figures.delivered_bytes || now.since(chunk.written) > allowed + PATIENCE
        };
        while let Some(Chunk { turn, is_late, .. }) = self.chunks.pop_front_if(has_ended) {
            self.link.end_turn(turn, is_late);
        }
        self.next_poll = now.after(POLL_INTERVAL);
    }
}
