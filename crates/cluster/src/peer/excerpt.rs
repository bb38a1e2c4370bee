//! The content of repair connections: a replica asks another for offsets, and gets one answer for each request.
//!
//! *Which core*: the partition's shard at each end.
//! *Not here*: length and CRC of a frame (`net::peer_frame`), checking the batches (`storage::log`).

use std::ops::Range;

use bytes::Bytes;
use model::{Id, PartitionId};
use prost::Message;
use storage::log::Excerpt;

/// Maximum size of an encoded request.
pub const REQUEST_BYTES_MAX: usize = 256;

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

impl ExcerptRequest {
    pub fn to_bytes(&self) -> Vec<u8> {
        let (PartitionId { topic_id, partition }, Range { start, end }) = (self.partition, self.offsets.clone());
        RequestRecord { topic_id: topic_id.into(), partition, start_offset: start, end_offset: end }.encode_to_vec()
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<ExcerptRequest, String> {
        let RequestRecord { topic_id, partition, start_offset, end_offset } =
            RequestRecord::decode(bytes).map_err(|error| error.to_string())?;
        if !(0..end_offset).contains(&start_offset) {
            return Err(format!("a request for the offsets {start_offset}..{end_offset}"));
        }
        let partition = PartitionId { topic_id: topic_id.into(), partition };
        Ok(ExcerptRequest { partition, offsets: start_offset..end_offset })
    }
}

pub fn encode_answer(answer: Result<Excerpt, String>) -> Vec<u8> {
    let (refused, excerpt) = (answer.clone().err(), answer.unwrap_or_default());
    let Excerpt { batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from } = excerpt;
    AnswerRecord { refused, batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from }
        .encode_to_vec()
}

/// The error is the replica's reason to refuse, or says why the bytes are no answer.
pub fn decode_answer(bytes: Bytes) -> Result<Excerpt, String> {
    let AnswerRecord { refused, batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from } =
        AnswerRecord::decode(bytes).map_err(|error| error.to_string())?;
    refused.map_or(Ok(Excerpt { batches, resumes_at, log_start_offset, compacted_end, tombstones_complete_from }), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_decode_to_the_same() {
        let partition = PartitionId { topic_id: Id { high: 1, low: 2 }.into(), partition: 3 };
        let request = ExcerptRequest { partition, offsets: 4..i64::MAX };
        assert_eq!(ExcerptRequest::from_bytes(&request.to_bytes()), Ok(request));
        let excerpt = Excerpt {
            batches: "abc".into(),
            resumes_at: 1,
            log_start_offset: 2,
            compacted_end: 3,
            tombstones_complete_from: 4,
        };
        for answer in [Ok(excerpt), Err("later".to_owned())] {
            assert_eq!(decode_answer(encode_answer(answer.clone()).into()), answer);
        }
    }

    #[test]
    fn a_request_for_no_offsets_or_negative_ones_is_refused() {
        let partition = PartitionId { topic_id: Id { high: 1, low: 2 }.into(), partition: 3 };
        for offsets in [-1..5, 5..5] {
            assert!(ExcerptRequest::from_bytes(&ExcerptRequest { partition, offsets }.to_bytes()).is_err());
        }
    }
}
