//! The messages with which a damaged replica asks another for the batches at some offsets: one answer per request.
//!
//! *Which core*: the partition's shard at each end.
//! *Not here*: length and CRC of a frame (`net::peer_frame`), checking the batches (`storage::log`).

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use model::{Id, PartitionId};
use prost::Message;
use storage::log::Excerpt;

use super::call::{Decoded, Protocol};

pub struct ExcerptCalls;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExcerptRequest {
    pub partition: PartitionId,
    pub offsets: Range<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestRecord {
    #[prost(message, required, tag = "1")]
    topic_id: Id,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(int64, tag = "3")]
    start_offset: i64,
    #[prost(int64, tag = "4")]
    end_offset: i64,
}

/// The fields of an [`Excerpt`].
#[derive(Clone, PartialEq, prost::Message)]
struct AnswerRecord {
    /// Why the replica cannot say now what it has.
    #[prost(string, optional, tag = "1")]
    refused: Option<String>,
    #[prost(bytes = "bytes", tag = "2")]
    batches: Bytes,
    #[prost(int64, tag = "3")]
    resumes_at: i64,
    #[prost(int64, tag = "4")]
    log_start_offset: i64,
    #[prost(int64, tag = "5")]
    compacted_end: i64,
    #[prost(int64, tag = "6")]
    tombstones_complete_from: i64,
}

impl Protocol for ExcerptCalls {
    type Question = ExcerptRequest;
    /// The error is the replica's reason to refuse.
    type Answer = Result<Excerpt, String>;
    /// The frames have no numbers.
    const CALLS_MAX: usize = 1;
    const BYTES_MAX: usize = 256;
    /// Without an index, the replica must read a segment from its beginning.
    const TIME_MAX: Duration = Duration::from_secs(20);

    fn encode_question(_: u64, request: &ExcerptRequest, _: u32) -> Option<Vec<u8>> {
        let ExcerptRequest { partition: PartitionId { topic_id, partition }, offsets: Range { start, end } } = *request;
        let record = RequestRecord { topic_id: topic_id.into(), partition, start_offset: start, end_offset: end };
        Some(record.encode_to_vec())
    }

    fn decode_questions(frame: Bytes, _: u32) -> Decoded<ExcerptRequest> {
        let RequestRecord { topic_id, partition, start_offset, end_offset } = RequestRecord::decode(frame)?;
        if !(0..end_offset).contains(&start_offset) {
            return Err(format!("a request for the offsets {start_offset}..{end_offset}").into());
        }
        let partition = PartitionId { topic_id: topic_id.into(), partition };
        Ok(vec![(0, ExcerptRequest { partition, offsets: start_offset..end_offset })])
    }

    fn encode_answer(_: u64, answer: Self::Answer, _: u32) -> Vec<u8> {
        let (refused, excerpt) = (answer.clone().err(), answer.unwrap_or_default());
        let Excerpt { batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from } = excerpt;
        AnswerRecord { refused, batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from }
            .encode_to_vec()
    }

    fn decode_answers(frame: Bytes, frame_number: u64, _: u32) -> Decoded<Self::Answer> {
        let AnswerRecord { refused, batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from } =
            AnswerRecord::decode(frame)?;
        let excerpt = Excerpt { batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from };
        Ok(vec![(frame_number, refused.map_or(Ok(excerpt), Err))])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(request: &ExcerptRequest) -> Decoded<ExcerptRequest> {
        ExcerptCalls::decode_questions(ExcerptCalls::encode_question(1, request, 0).unwrap().into(), 0)
    }

    #[test]
    fn requests_and_answers_decode_to_the_same() {
        let partition = PartitionId { topic_id: Id { high: 1, low: 2 }.into(), partition: 3 };
        let request = ExcerptRequest { partition, offsets: 4..i64::MAX };
        assert_eq!(received(&request).unwrap(), [(0, request)]);
        let excerpt = Excerpt {
            batches: "abc".into(),
            resumes_at: 1,
            log_start_offset: 2,
            compacted_end: 3,
            tombstones_complete_from: 4,
        };
        for answer in [Ok(excerpt), Err("later".to_owned())] {
            let bytes = ExcerptCalls::encode_answer(0, answer.clone(), 0);
            assert_eq!(ExcerptCalls::decode_answers(bytes.into(), 3, 0).unwrap(), [(3, answer)]);
        }
    }

    #[test]
    fn a_request_for_no_offsets_or_negative_ones_is_refused() {
        let partition = PartitionId { topic_id: Id { high: 1, low: 2 }.into(), partition: 3 };
        for offsets in [-1..5, 5..5] {
            assert!(received(&ExcerptRequest { partition, offsets }).is_err());
        }
    }
}
