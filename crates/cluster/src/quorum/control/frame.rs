//! Encoding of calls and answers.
//!
//! *Which core*: metadata. *Not here*: the requests and replies within the frames ([`wire`]).

use bytes::Bytes;
use metadata::request::{Reply, Request, SubmitError, wire};
use prost::Message;

use crate::limits;

pub(super) struct CallFrame {
    pub(super) number: u64,
    pub(super) request: Request,
}

/// The answer to the call with the same number.
pub(super) struct ReplyFrame {
    pub(super) number: u64,
    /// The version of an image that includes the change.
    pub(super) version: u64,
    pub(super) outcome: Result<Reply, SubmitError>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CallRecord {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bytes = "bytes", tag = "2")]
    request: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReplyRecord {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    version: u64,
    #[prost(bytes = "bytes", tag = "3")]
    outcome: Bytes,
}

/// Encodes a request.
///
/// # Errors
/// The request is too large for a frame.
pub(super) fn request_to_bytes(request: &Request, protocol_version: u32) -> Result<Bytes, SubmitError> {
    let bytes = wire::encode(request, protocol_version);
    match bytes.len() {
        // 64 bytes are enough for the rest of the frame.
        length if length + 64 > limits::CONTROL_FRAME_BYTES_MAX => {
            Err(SubmitError::TooLarge(format!("{length} bytes do not fit into a frame between brokers")))
        }
        _ => Ok(bytes.into()),
    }
}

/// Builds a call frame around an already encoded request.
pub(super) fn call_to_bytes(number: u64, request: Bytes) -> Vec<u8> {
    CallRecord { number, request }.encode_to_vec()
}

impl CallFrame {
    pub(super) fn from_bytes(bytes: &[u8], protocol_version: u32) -> Result<CallFrame, String> {
        let CallRecord { number, request } = CallRecord::decode(bytes).map_err(|error| error.to_string())?;
        let request = wire::decode(&request, protocol_version)?;
        Ok(CallFrame { number, request })
    }
}

impl ReplyFrame {
    pub(super) fn to_bytes(&self, protocol_version: u32) -> Vec<u8> {
        let outcome = wire::encode(&self.outcome, protocol_version);
        let record = ReplyRecord { number: self.number, version: self.version, outcome: outcome.into() };
        match record.encoded_len() {
            length if length > limits::CONTROL_FRAME_BYTES_MAX => {
                // The change has taken effect, but its result is too large for a frame.
                ReplyFrame { outcome: Err(SubmitError::Unknown), ..*self }.to_bytes(protocol_version)
            }
            _ => record.encode_to_vec(),
        }
    }

    pub(super) fn from_bytes(bytes: &[u8], protocol_version: u32) -> Result<ReplyFrame, String> {
        let ReplyRecord { number, version, outcome } = ReplyRecord::decode(bytes).map_err(|error| error.to_string())?;
        let outcome = wire::decode(&outcome, protocol_version)?;
        Ok(ReplyFrame { number, version, outcome })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use metadata::controller::{CreatedTopic, NewTopic, TopicRef};
    use metadata::request::{CreateTopics, DeleteTopics};
    use model::{BrokerId, TopicId};

    #[test]
    fn encoded_messages_decode_to_the_same() {
        let topic =
            NewTopic { name: "t".into(), partitions: -1, configs: vec![("a".into(), None)], ..Default::default() };
        let id = TopicId(uuid::Uuid::from_u128(7));
        for request in [
            CreateTopics { topics: vec![topic], validate_only: true }.into(),
            DeleteTopics { topics: vec![TopicRef::Name("t".into()), TopicRef::Id(id)] }.into(),
        ] {
            let bytes = call_to_bytes(9, request_to_bytes(&request, 1).unwrap());
            let heard = CallFrame::from_bytes(&bytes, 1).unwrap();
            assert_eq!((heard.number, heard.request), (9, request));
        }
        let created = CreatedTopic { id, partitions: 3, replication_factor: 1, configs: Default::default() };
        for outcome in [
            Ok(Reply::CreateTopics(vec![("t".into(), Ok(created))])),
            Err(SubmitError::NotController { controller: Some(BrokerId(2)) }),
        ] {
            let heard = ReplyFrame { number: 9, version: 4, outcome: outcome.clone() }.to_bytes(1);
            let heard = ReplyFrame::from_bytes(&heard, 1).unwrap();
            assert_eq!((heard.number, heard.version, heard.outcome), (9, 4, outcome));
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = CallFrame::from_bytes(&bytes, 1);
            let _ = ReplyFrame::from_bytes(&bytes, 1);
            let inner = ReplyRecord { number: 1, version: 1, outcome: bytes.clone().into() }.encode_to_vec();
            let _ = ReplyFrame::from_bytes(&inner, 1);
            let _ = CallFrame::from_bytes(&call_to_bytes(1, bytes.into()), 1);
        }
    }
}
