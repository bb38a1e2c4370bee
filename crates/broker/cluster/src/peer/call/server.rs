//! The answering end of calls between brokers. It stops reading questions while it is at its bounds, or while the peer
//! does not read the answers.

use std::iter;

use futures_lite::future::{or, pending};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use net::peer_frame::PeerFrameReader;
use net::stream::{ReadHalf, WriteHalf};
use runtime::Rt;

use super::{Failure, Protocol, framed};

enum Event<A, F> {
    Answered(A),
    Read(F),
}

/// Answers questions until the connection ends. Calls of `answer` that are still running then are dropped.
pub async fn serve<P: Protocol>(
    rt: &Rt,
    (read, mut write): (ReadHalf, WriteHalf),
    version: u32,
    answer: impl AsyncFn(P::Question) -> P::Answer,
) -> Result<(), Failure> {
    let (mut reader, mut running) = (PeerFrameReader::new(read, P::BYTES_MAX), FuturesUnordered::new());
    // The questions of the last frame that have not begun, and the share of each in the frame's size.
    let (mut waiting, mut share, mut held) = (Vec::new().into_iter(), 0, 0);
    loop {
        for (number, question) in waiting.by_ref().take(P::CALLS_MAX - running.len()) {
            held += share;
            running.push(answer(question).map(move |answer| (P::encode_answer(number, answer, version), share)));
        }
        // Twice the caller's bound leaves room for small questions, and for those that it has abandoned.
        let has_room = running.len() < P::CALLS_MAX && held < 2 * P::BYTES_MAX;
        let answered =
            async { if running.is_empty() { pending().await } else { Event::Answered(running.next().await) } };
        let read = async { if has_room { Event::Read(reader.next().await) } else { pending().await } };
        match or(answered, read).await {
            Event::Read(frame) => {
                let Some(frame) = frame? else { return Ok(()) };
                let bytes = frame.len();
                waiting = P::decode_questions(frame, version)?.into_iter();
                share = bytes / waiting.len().max(1);
            }
            Event::Answered(first) => {
                let ready = first.into_iter().chain(iter::from_fn(|| running.next().now_or_never()?));
                let bytes = framed(ready.map(|(body, share)| {
                    held -= share;
                    body
                }));
                let late = rt.sleep(P::TIME_MAX).map(|()| Err(std::io::ErrorKind::TimedOut.into()));
                or(write.write_all_vectored(&[&bytes]), late).await?;
            }
        }
    }
}
