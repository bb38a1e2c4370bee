//! Calls between brokers: numbered questions, whose answers come in any order. Each [`Protocol`] has its own connections.
//!
//! *Which core*: any; each end of a connection stays on its own.
//! *Invariants*: both ends bound the calls of a connection, in number and in bytes. Every call has a time limit, and
//! leaves nothing behind when its caller stops waiting. No question is sent twice.
//! *Not here*: addresses and hellos; trying again, because only the caller knows whether that is safe.
//!
//! When a connection reaches one of its bounds, new calls fail at once, and the server stops reading.
//!
//! | calls | in flight | bytes of requests | time limit |
//! |---|---|---|---|
//! | clients' requests to the controller, and separately the broker's own | 1,024 | 8 MiB | 10 s |
//! | queries to another broker | 1,024 | 8 MiB | 2 s |
//! | between leaders and coordinators | 4,096 | 8 MiB | 10 s |
//! | excerpts for a repair | 1 | 256 | 20 s |

mod client;
mod server;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use net::peer_frame;

pub use client::Client;
pub use server::serve;

/// Frames that are ready share a write, until it has this size.
const WRITE_BYTES: usize = 64 << 10;

/// Why a connection could not be made, or has ended.
pub type Failure = Box<dyn Error>;
/// The questions or answers of one frame, each with the number of its call.
pub type Decoded<T> = Result<Vec<(u64, T)>, Failure>;

/// The messages and bounds of one kind of connection. `version` is the protocol version that both ends speak.
pub trait Protocol: 'static {
    type Question;
    type Answer;
    /// The most calls in flight on a connection.
    const CALLS_MAX: usize;
    /// The largest frame of questions. Also bounds the sum of the large questions in flight.
    const BYTES_MAX: usize;
    /// How long a caller waits at most, and how long an answer waits for a peer that does not read.
    const TIME_MAX: Duration;

    /// Returns `None` if the version lacks the question.
    fn encode_question(number: u64, question: &Self::Question, version: u32) -> Option<Vec<u8>>;
    fn decode_questions(frame: Bytes, version: u32) -> Decoded<Self::Question>;
    fn encode_answer(number: u64, answer: Self::Answer, version: u32) -> Vec<u8>;
    /// Frames and calls are both counted from 1. With one call at a time, `frame_number` can stand for the call's.
    fn decode_answers(frame: Bytes, frame_number: u64, version: u32) -> Decoded<Self::Answer>;
}

/// Only after [`CallError::Unanswered`] may the question have had an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("{0}")]
    Unreachable(String),
    #[error("it runs an earlier build")]
    EarlierBuild,
    #[error("{0} bytes do not fit into a frame between brokers")]
    TooLarge(usize),
    #[error("too many calls wait for it")]
    Busy,
    #[error("it does not answer")]
    Unanswered,
}

/// Frames as many of `bodies` as make one write.
fn framed(mut bodies: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < WRITE_BYTES
        && let Some(body) = bodies.next()
    {
        bytes.extend(peer_frame::header(&[&body]));
        bytes.extend(body);
    }
    bytes
}
