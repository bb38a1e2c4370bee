//! Writes responses in request order. Consecutive responses that are ready are combined into one write.
//!
//! *Invariants*: a response keeps its request's permits until it is written. They pay for its memory, and show whether
//! a client that does not read must make room for others.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::{or, poll_once};
use net::stream::WriteHalf;
use smallvec::SmallVec;

use crate::broker::Broker;
use crate::connection::patience::{Delay, Patience};
use crate::connection::responses::{InFlight, RequestPermits};
use crate::connection::{CloseCause, Connection, ahead};
use crate::wire::response::CloseAfter;
use crate::{EncodedResponse, Pending};

const RESPONSES_PER_WRITE_MAX: usize = 32;

pub(super) struct Writer<'a> {
    broker: &'a Broker,
    connection: &'a Connection,
    patience: &'a Patience,
    /// The oldest request without a response, once it has left the queue.
    next: Option<InFlight>,
    /// Reused for each write. A client with one request in flight never makes it grow.
    out: Batch,
    /// The reader has ended, all responses are written, and none of them closes the connection.
    has_answered_all: bool,
}

impl<'a> Writer<'a> {
    pub(super) fn new(broker: &'a Broker, connection: &'a Connection, patience: &'a Patience) -> Writer<'a> {
        Writer { broker, connection, patience, next: None, out: Batch::default(), has_answered_all: false }
    }

    /// Writes until the reader has ended and every request is answered, or until the connection fails.
    pub(super) async fn run(&mut self, write: &mut WriteHalf) {
        loop {
            let goes_on = self.collect_responses().await;
            // The responses before a failure are still written.
            match self.write(write).await.and(goes_on) {
                Ok(true) => {}
                Ok(false) => return,
                Err(why) => return self.connection.count_and_log_close(self.broker, &why),
            }
        }
    }

    /// Returns whether all requests were answered, so that the connection may move to another shard.
    pub(super) fn close(mut self) -> bool {
        self.drop_unanswered();
        self.has_answered_all
    }

    /// Also ends the reader. A request whose data other shards have yet to store keeps its memory until the data is
    /// stored, or else a client could escape the memory budget by reconnecting.
    fn drop_unanswered(&mut self) {
        let unanswered = self.next.take().into_iter().chain(self.connection.responses.close());
        for mut request in unanswered.filter(|it| it.pending.holds_own_permits()) {
            self.broker.rt.spawn(async move {
                drop((&mut request.pending).await);
                drop(request);
            });
        }
        self.connection.session.held.release();
    }

    /// Delays the connection's last response. The client knows nothing of it yet and goes on sending, so batches that
    /// were still read could overtake a refused one.
    async fn hold_back(&mut self, delay: Duration) {
        self.drop_unanswered();
        // The refused batches are gone, and other producers may need their memory.
        for permit in self.out.held.iter_mut().filter_map(|held| held.of_shard.as_mut()) {
            permit.shrink_to(self.out.bytes);
        }
        self.broker.rt.sleep(delay).await;
    }

    /// Waits for the first response, then adds it and the ready responses that follow it to the batch. Returns whether
    /// the connection stays open after them.
    async fn collect_responses(&mut self) -> Result<bool, CloseCause> {
        let connection = self.connection;
        if self.next.is_none() {
            self.next = connection.responses.next().await;
        }
        let Some(oldest) = &mut self.next else {
            self.has_answered_all = true;
            return Ok(false);
        };
        ahead::try_start_concurrently(self.broker, connection, oldest);
        let InFlight { pending, held } = oldest;
        let mut outcome = if matches!(pending, Pending::InTurn(_) | Pending::Overlapping(_)) {
            self.broker.rt.yield_if_needed().await;
            let is_wanted = || {
                connection.session.held.wanted_bytes() > 0
                    || held.wanted_bytes() + connection.wanted_bytes() > limits::SMALL_AMOUNT_BYTES_MAX
            };
            let handled = async { Ok(ahead::await_oldest_response(self.broker, connection, pending).await) };
            or(handled, self.patience.ends(&self.broker.rt, Delay::Handling, is_wanted, || 0)).await?
        } else {
            pending.await
        };
        loop {
            let out = &mut self.out;
            out.held.extend(self.next.take().map(|answered| answered.held));
            let EncodedResponse { frame, close_after, is_backlog } = outcome?;
            out.bytes += frame.iter().map(Bytes::len).sum::<usize>();
            out.has_backlog |= is_backlog;
            out.frames.extend(frame);
            let is_full = out.held.len() >= RESPONSES_PER_WRITE_MAX || out.bytes >= limits::RESPONSE_BYTES_PER_WRITE;
            // Earlier responses in the batch must not wait.
            if let (CloseAfter::Redirect { delay: Some(delay) }, 1) = (close_after, out.held.len()) {
                Box::pin(self.hold_back(delay)).await;
            }
            close_after.ensure_stays_open(connection.opened)?;
            if is_full {
                return Ok(true);
            }
            self.next = connection.responses.take();
            // A handler takes memory, so it begins only when the responses before it have given theirs back.
            let begun = self.next.as_mut().filter(|it| it.pending.holds_own_permits());
            let Some(behind) = begun else { return Ok(true) };
            let Some(ready) = poll_once(&mut behind.pending).await else { return Ok(true) };
            outcome = ready;
        }
    }

    /// Writes the collected responses and releases their memory.
    async fn write(&mut self, write: &mut WriteHalf) -> Result<(), CloseCause> {
        let Writer { broker, connection, patience, next, out, .. } = self;
        debug_assert!(out.frames.is_empty() || !out.held.is_empty(), "a response has lost its permits");
        let is_wanted = || {
            let mut requests = out.held.iter().chain(next.iter().map(|next| &next.held));
            requests.any(|held| held.wanted_bytes() > 0) || connection.wanted_bytes() > 0
        };
        let sent_bytes = write.sent_bytes();
        let begun = (out.bytes > limits::SMALL_AMOUNT_BYTES_MAX).then(|| broker.rt.now());
        let written = async { out.write(broker, write).await.map_err(|error| CloseCause::Frame(error.into())) };
        or(written, patience.ends(&broker.rt, Delay::Reading, is_wanted, || sent_bytes.get())).await?;
        if let Some(begun) = begun {
            connection.session.held.reads_slowly.set(broker.rt.now().since(begun) > limits::FETCH_MEMORY_WAIT);
        }
        broker.metrics.bytes_out(out.bytes);
        connection.departure.meter.on_responses(out.bytes);
        connection.session.held.release();
        connection.responses.on_written(out.held.len());
        connection.on_progress(&broker.rt);
        for admitted in out.held.iter().filter_map(|held| held.admitted.as_ref()) {
            connection.credit.on_answered(connection.session.last_progress().since(admitted.at), admitted.bytes);
        }
        let others = out.held.iter().filter(|held| held.admitted.is_none()).count();
        connection.other_requests.update(|count| count - others);
        out.clear();
        Ok(())
    }
}

/// Responses that are sent in one write.
#[derive(Default)]
struct Batch {
    frames: Vec<Bytes>,
    bytes: usize,
    has_backlog: bool,
    held: Vec<RequestPermits>,
}

impl Batch {
    /// Sending megabytes takes milliseconds, so if the shard has producers, a large write is split into pieces and yields
    /// between them.
    async fn write(&self, broker: &Broker, write: &mut WriteHalf) -> io::Result<()> {
        let piece_bytes = if self.has_backlog { broker.shard.dirs.busy().response_piece_bytes() } else { usize::MAX };
        let (mut piece, mut bytes) = (SmallVec::<&[u8], 8>::new(), 0);
        for slice in self.frames.iter().flat_map(|frame| frame.chunks(piece_bytes)) {
            if bytes >= piece_bytes {
                write.write_all_vectored(&std::mem::take(&mut piece)).await?;
                bytes = 0;
                broker.shard.dirs.busy().give_way().await;
            }
            piece.push(slice);
            bytes += slice.len();
        }
        if bytes > 0 {
            write.write_all_vectored(&piece).await?;
        }
        Ok(())
    }

    fn clear(&mut self) {
        (self.bytes, self.has_backlog) = (0, false);
        self.held.clear();
        self.frames.clear();
        // A fetch response adds two entries per partition, so the vector may have grown large.
        self.frames.shrink_to(RESPONSES_PER_WRITE_MAX);
    }
}
