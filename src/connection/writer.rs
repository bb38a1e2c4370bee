//! Writes responses in request order. Consecutive responses that are ready are combined into one write.

use std::io;

use bytes::Bytes;
use futures_lite::future::poll_once;
use net::stream::WriteHalf;
use runtime::local::Permit;
use smallvec::SmallVec;

use crate::api::{Close, EncodedResponse};
use crate::broker::Broker;
use crate::connection::responses::InFlight;
use crate::connection::{Closed, Connection};
use crate::limits;

const RESPONSES_PER_WRITE_MAX: usize = 32;

/// Writes until the reader has ended and every request is answered, or until the connection fails.
pub(super) async fn run(broker: &Broker, connection: &Connection, write: &mut WriteHalf) {
    // Reused for each write. A client with one request in flight never makes it grow.
    let mut out = Batch::default();
    let mut waiting: Option<InFlight> = None;
    loop {
        if waiting.is_none() {
            waiting = connection.responses.next().await;
        }
        let Some(first) = waiting.take() else { return };
        let next = out.collect(connection, first).await;
        if let Err(error) = out.write(broker, connection, write).await {
            return connection.on_closed(broker, &Closed::Frame(error.into()));
        }
        match next {
            Next::Continue(rest) => waiting = rest,
            Next::Close(close) => return connection.on_closed(broker, &close.into()),
            Next::Redirect => return,
        }
    }
}

/// What the writer does after a write.
enum Next {
    /// Continues. Holds the next response if it was already taken from the queue but was not ready yet.
    Continue(Option<InFlight>),
    /// Closes the connection, because the next request cannot be answered.
    Close(Close),
    /// Closes the connection after a response, so that the client looks for another broker.
    Redirect,
}

/// Responses that are sent in one write.
#[derive(Default)]
struct Batch {
    frames: Vec<Bytes>,
    bytes: usize,
    has_backlog: bool,
    /// The memory that each request and its response hold until the response is written.
    held: Vec<((Permit, Permit), Option<Permit>)>,
}

impl Batch {
    /// Waits for the first response, then adds it and the ready responses that follow it to the batch.
    async fn collect(&mut self, connection: &Connection, mut in_flight: InFlight) -> Next {
        let mut outcome = (&mut in_flight.pending).await;
        loop {
            let EncodedResponse { frame, held, close_after, is_backlog } = match outcome {
                Ok(response) => response,
                // The responses collected so far are still written.
                Err(close) => return Next::Close(close),
            };
            self.bytes += frame.iter().map(Bytes::len).sum::<usize>();
            self.has_backlog |= is_backlog;
            self.frames.extend(frame);
            self.held.push((in_flight.held, held));
            if close_after.applies(connection.opened) {
                return Next::Redirect;
            }
            if self.held.len() >= RESPONSES_PER_WRITE_MAX || self.bytes >= limits::RESPONSE_BYTES_PER_WRITE {
                return Next::Continue(None);
            }
            let Some(behind) = connection.responses.take() else { return Next::Continue(None) };
            in_flight = behind;
            match poll_once(&mut in_flight.pending).await {
                Some(ready) => outcome = ready,
                None => return Next::Continue(Some(in_flight)),
            }
        }
    }

    /// Writes the responses and releases their memory. Sending megabytes takes milliseconds, so if the shard has
    /// producers, a large write is split into pieces and yields between them.
    async fn write(&mut self, broker: &Broker, connection: &Connection, write: &mut WriteHalf) -> io::Result<()> {
        let has_backlog = std::mem::take(&mut self.has_backlog);
        let piece_bytes = if has_backlog { broker.shard.dirs.busy().response_piece_bytes() } else { usize::MAX };
        let (mut piece, mut bytes) = (SmallVec::<[&[u8]; 8]>::new(), 0);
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
        drop(piece);
        broker.metrics.bytes_out(std::mem::take(&mut self.bytes));
        connection.responses.on_written(self.held.len());
        connection.on_progress(&broker.rt);
        self.held.clear();
        self.frames.clear();
        // A fetch response adds two entries per partition, so the vector may have grown large.
        self.frames.shrink_to(RESPONSES_PER_WRITE_MAX);
        Ok(())
    }
}
