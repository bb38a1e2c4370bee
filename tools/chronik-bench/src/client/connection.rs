//! One socket: it sends requests in order, receives response frames, and knows which requests are not answered
//! yet.
//!
//! Invariants: reads and writes never block, except while an idle connection renews its SASL session. If a response
//!   arrives out of request order, the connection is dropped.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use kafka_client::Stream;
use kafka_client::wire;
use kafka_protocol::protocol::Request;
use rustix::event::PollFd;

use super::CLIENT_ID;
use crate::clock::{nanoseconds, now_ns};
use crate::sys::{self, Ready};

const SLICES_MAX: usize = 64;
/// The size of the buffer into which [`Connection::on_ready`] reads from the socket. Several connections share one
/// buffer.
pub(crate) const READ_BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct InFlightRequest<Kind> {
    pub correlation_id: i32,
    /// When the request was due: its latency counts from here.
    pub due_ns: u64,
    pub kind: Kind,
    /// Position in the connection's output stream just past this request. With acks=0, the request is complete once the
    /// stream has been written up to this position.
    pub end_position: u64,
}

/// A non-blocking connection to a broker. `Kind` is what the client remembers of each request until it is answered.
pub(crate) struct Connection<Kind> {
    stream: Stream,
    /// The requests that are awaiting a response, oldest first.
    pub in_flight: VecDeque<InFlightRequest<Kind>>,
    output: VecDeque<Bytes>,
    /// Whether the socket's send buffer is full; reset when the socket is writable again.
    full: bool,
    input: BytesMut,
    queued_position: u64,
    written_position: u64,
    correlation_id: i32,
}

impl<Kind> Connection<Kind> {
    pub(crate) fn new(stream: Stream) -> Result<Self> {
        stream.socket().set_nonblocking(true)?;
        Ok(Self {
            stream,
            in_flight: VecDeque::new(),
            output: VecDeque::new(),
            full: false,
            input: BytesMut::new(),
            queued_position: 0,
            written_position: 0,
            correlation_id: 0,
        })
    }

    pub(crate) fn next_correlation_id(&mut self) -> i32 {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        self.correlation_id
    }

    pub(crate) fn queue(&mut self, pieces: Vec<Bytes>, correlation_id: i32, due_ns: u64, kind: Kind) {
        self.queued_position += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        self.output.extend(pieces);
        self.in_flight.push_back(InFlightRequest { correlation_id, due_ns, kind, end_position: self.queued_position });
    }

    /// Encodes a request and queues it for writing. Returns its encoded size in bytes. The request's latency counts
    /// from now. Panics if the request cannot be encoded in `version`.
    pub(crate) fn queue_request<R: Request>(&mut self, request: &R, version: i16, kind: Kind) -> u64 {
        let correlation_id = self.next_correlation_id();
        let frame = wire::encode(request, version, correlation_id, CLIENT_ID).expect("the version fits the request");
        let bytes = frame.len() as u64;
        self.queue(vec![frame.freeze()], correlation_id, now_ns(), kind);
        bytes
    }

    /// Whether the connection can take another request. It takes none while its SASL session is about to expire:
    /// [`Self::write`] renews the session once all requests are answered.
    pub(crate) fn has_room(&self, in_flight_max: usize) -> bool {
        self.in_flight.len() < in_flight_max && !self.stream.is_expiring()
    }

    /// Whether the oldest unanswered request has waited for more than `timeout`, counted from the time at which it was
    /// due to be sent.
    pub(crate) fn has_overdue_request(&self, now_ns: u64, timeout: Duration) -> bool {
        self.in_flight.front().is_some_and(|request| request.due_ns + nanoseconds(timeout) < now_ns)
    }

    fn has_output(&self) -> bool {
        !self.output.is_empty() || self.stream.has_unsent()
    }

    /// Writes as much as the socket accepts.
    pub(crate) fn write(&mut self) -> Result<()> {
        if self.in_flight.is_empty() && self.stream.is_expiring() {
            self.stream.socket().set_nonblocking(false)?;
            self.stream.renew()?;
            self.stream.socket().set_nonblocking(true)?;
        }
        while self.has_output() && !self.full {
            let slices: Vec<IoSlice<'_>> =
                self.output.iter().take(SLICES_MAX).map(|piece| IoSlice::new(piece)).collect();
            match self.stream.write_vectored(&slices) {
                Ok(0) if !slices.is_empty() => bail!("the broker takes no more"),
                Ok(written) => self.on_written(written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.full = true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Handles the result of a poll: lets writing continue if the socket is writable, and reads the bytes that have
    /// arrived if it is readable.
    pub(crate) fn on_ready(&mut self, ready: &Ready, read_buffer: &mut [u8]) -> Result<()> {
        self.full &= !ready.write;
        if ready.read { self.read_available(read_buffer) } else { Ok(()) }
    }

    fn on_written(&mut self, mut written: usize) {
        self.written_position += written as u64;
        while let Some(first) = self.output.front_mut() {
            if written < first.len() {
                first.advance(written);
                return;
            }
            written -= first.len();
            self.output.pop_front();
        }
    }

    fn read_available(&mut self, read_buffer: &mut [u8]) -> Result<()> {
        loop {
            match self.stream.read(read_buffer) {
                Ok(0) => bail!("the broker closed the connection"),
                Ok(read) => {
                    self.input.extend_from_slice(&read_buffer[..read]);
                    // TLS returns a record at a time, and may hold more although the socket is empty.
                    if read < read_buffer.len() && !self.stream.is_encrypted() {
                        return Ok(());
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the next complete response, with the request that it answers.
    pub(crate) fn next_answer(&mut self) -> Result<Option<(InFlightRequest<Kind>, Bytes)>> {
        let Some(prefix) = self.input.first_chunk::<4>() else { return Ok(None) };
        let length = wire::frame_length(*prefix)?;
        if self.input.len() < 4 + length {
            return Ok(None);
        }
        self.input.advance(4);
        let frame = self.input.split_to(length).freeze();
        let correlation_id = frame.clone().get_i32();
        let Some(request) = self.in_flight.front() else { bail!("an answer that nobody asked for") };
        ensure!(
            request.correlation_id == correlation_id,
            "answer {correlation_id} to request {}",
            request.correlation_id
        );
        Ok(self.in_flight.pop_front().zip(Some(frame)))
    }

    /// For acks=0: returns the oldest request, if it is completely written.
    pub(crate) fn pop_written_request(&mut self) -> Option<InFlightRequest<Kind>> {
        let is_written = self.in_flight.front().is_some_and(|request| request.end_position <= self.written_position);
        if is_written && (self.in_flight.len() > 1 || !self.stream.has_unsent()) {
            self.in_flight.pop_front()
        } else {
            None
        }
    }

    pub(crate) fn interest(&self) -> PollFd<'_> {
        sys::interest(self.stream.socket().as_fd(), self.has_output())
    }
}
