//! The halves of a TCP connection, real or simulated: what a stream without TLS is, and what TLS runs over.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use bytes::BytesMut;
use futures_util::FutureExt;

use super::sim::{SimAccepted, SimReadHalf, SimWriteHalf};
use super::socket::{RingAccepted, RingReadHalf, RingWriteHalf};
use super::{Accepted, ReadHalf, ReadSide, Unsent, WriteHalf, WriteSide};

pub(super) enum PlainRead {
    Ring(RingReadHalf),
    Sim(SimReadHalf),
}

pub(super) enum PlainWrite {
    Ring(RingWriteHalf),
    Sim(SimWriteHalf),
}

pub(super) fn halves(read: PlainRead, write: PlainWrite) -> (ReadHalf, WriteHalf) {
    (ReadHalf(ReadSide::Plain(read)), WriteHalf(WriteSide::Plain(write)))
}

/// The reverse of [`halves`].
pub(super) fn parts((read, write): (ReadHalf, WriteHalf)) -> (PlainRead, PlainWrite) {
    match (read.0, write.0) {
        (ReadSide::Plain(read), WriteSide::Plain(write)) => (read, write),
        _ => unreachable!("TLS does not run inside TLS"),
    }
}

pub(super) fn unbind(read: PlainRead, write: PlainWrite) -> io::Result<Accepted> {
    match (read, write) {
        (PlainRead::Ring(read), PlainWrite::Ring(write)) => RingAccepted::unbind(read, write).map(Accepted::Ring),
        (PlainRead::Sim(read), PlainWrite::Sim(write)) => Ok(Accepted::Sim(SimAccepted::unbind(read, write))),
        _ => unreachable!("two halves of one connection are of one world"),
    }
}

impl PlainRead {
    pub(super) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self {
            PlainRead::Ring(half) => half.read_buf(buffer).await,
            PlainRead::Sim(half) => half.read_buf(buffer).await,
        }
    }

    /// Waits for the next byte, and leaves it in the stream; `None`: the stream has ended.
    pub(super) async fn peek(&mut self) -> io::Result<Option<u8>> {
        match self {
            PlainRead::Ring(half) => half.peek().await,
            PlainRead::Sim(half) => Ok(half.peek().await),
        }
    }

    /// Waits, without a buffer, until [`Self::try_read`] is worth calling. If it is at once, other tasks may run first.
    /// The peer must be about to send `bytes` bytes at least.
    pub(super) async fn readable(&mut self, bytes: usize) -> io::Result<()> {
        match self {
            PlainRead::Ring(half) if half.is_drained() => {
                half.wake_at(bytes)?;
                half.readable().await?;
            }
            PlainRead::Ring(_) => reactor::yield_if_needed().await,
            PlainRead::Sim(half) => _ = half.peek().await,
        }
        Ok(())
    }

    /// Reads at most `bytes_max` bytes into the spare capacity, without waiting; `None`: nothing has arrived.
    pub(super) fn try_read(&mut self, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<Option<usize>> {
        match self {
            PlainRead::Ring(half) => half.try_read(buffer, bytes_max),
            PlainRead::Sim(half) => {
                let mut piece = BytesMut::with_capacity(bytes_max);
                let outcome = half.read_buf(&mut piece).now_or_never().transpose();
                buffer.extend_from_slice(&piece);
                outcome
            }
        }
    }

    pub(super) fn expect_bytes(&mut self) {
        if let PlainRead::Ring(half) = self {
            half.expect_bytes();
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        match self {
            PlainRead::Ring(half) => half.is_drained(),
            PlainRead::Sim(half) => half.is_drained(),
        }
    }
}

impl PlainWrite {
    pub(super) async fn write_all_vectored(&self, slices: &[&[u8]]) -> io::Result<()> {
        match self {
            PlainWrite::Ring(half) => half.write_all_vectored(slices).await,
            PlainWrite::Sim(half) => half.write_all_vectored(slices).await,
        }
    }

    pub(super) fn begin_write(&self, slices: &[&[u8]]) -> Unsent {
        let mut sent = self.offer(slices);
        let mut unsent = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum::<usize>() - sent);
        for slice in slices {
            unsent.extend_from_slice(slice.get(sent..).unwrap_or_default());
            sent = sent.saturating_sub(slice.len());
        }
        Unsent(unsent)
    }

    /// Sends as much as fits without waiting, and returns how much that was. Errors are left to the next write.
    pub(super) fn offer(&self, slices: &[&[u8]]) -> usize {
        match self {
            PlainWrite::Ring(half) => half.offer(slices),
            PlainWrite::Sim(half) => half.offer(slices),
        }
    }

    /// Lets other tasks run if this one has had its turn. Work takes no time in simulations.
    pub(super) async fn yield_if_needed(&self) {
        if let PlainWrite::Ring(_) = self {
            reactor::yield_if_needed().await;
        }
    }

    pub(super) fn sent_bytes(&self) -> Rc<Cell<usize>> {
        match self {
            PlainWrite::Ring(half) => half.sent_bytes.clone(),
            PlainWrite::Sim(_) => Rc::default(),
        }
    }

    pub(super) fn tcp_figures(&self) -> super::TcpFigures {
        match self {
            PlainWrite::Ring(half) => half.tcp_figures(),
            PlainWrite::Sim(half) => half.tcp_figures(),
        }
    }

    pub(super) fn shutdown(&self) {
        match self {
            PlainWrite::Ring(half) => half.shutdown(),
            PlainWrite::Sim(half) => half.shutdown(),
        }
    }
}
