//! Encodes the calls to the controller, and their answers.
//!
//! *Which core*: metadata. *Not here*: the requests and replies within the frames ([`wire`]).

use std::time::Duration;

use bytes::Bytes;
use metadata::request::{Reply, Request, SubmitError, wire};
use prost::Message;

use crate::limits;
use crate::peer::call::{Decoded, Protocol};

pub(super) struct ControlCalls;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Answer {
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

impl Protocol for ControlCalls {
    type Question = Request;
    type Answer = Answer;
    const CALLS_MAX: usize = limits::CONTROL_CALLS_MAX;
    const BYTES_MAX: usize = limits::CONTROL_FRAME_BYTES_MAX;
    const TIME_MAX: Duration = limits::CONTROL_WAIT_MAX;

    fn encode_question(number: u64, request: &Request, version: u32) -> Option<Vec<u8>> {
        let encode = || CallRecord { number, request: wire::encode(request, version).into() }.encode_to_vec();
        (version >= request.since_version()).then(encode)
    }

    fn decode_questions(frame: Bytes, version: u32) -> Decoded<Request> {
        let CallRecord { number, request } = CallRecord::decode(frame)?;
        Ok(vec![(number, wire::decode(&request, version)?)])
    }

    fn encode_answer(number: u64, Answer { version, outcome }: Answer, protocol_version: u32) -> Vec<u8> {
        let record = ReplyRecord { number, version, outcome: wire::encode(&outcome, protocol_version).into() };
        if record.encoded_len() > limits::CONTROL_FRAME_BYTES_MAX {
            // The change has taken effect, but its result is too large for a frame.
            return Self::encode_answer(
                number,
                Answer { version, outcome: Err(SubmitError::Unknown) },
                protocol_version,
            );
        }
        record.encode_to_vec()
    }

    fn decode_answers(frame: Bytes, _: u64, protocol_version: u32) -> Decoded<Answer> {
        let ReplyRecord { number, version, outcome } = ReplyRecord::decode(frame)?;
        Ok(vec![(number, Answer { version, outcome: wire::decode(&outcome, protocol_version)? })])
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
            let bytes = ControlCalls::encode_question(9, &request, 13).unwrap();
            assert_eq!(ControlCalls::decode_questions(bytes.into(), 13).unwrap(), [(9, request)]);
        }
        let created = CreatedTopic { id, partitions: 3, replication_factor: 1, configs: Default::default() };
        for outcome in [
            Ok(Reply::CreateTopics(vec![("t".into(), Ok(created))])),
            Err(SubmitError::NotController { controller: Some(BrokerId(2)) }),
        ] {
            let answer = Answer { version: 4, outcome };
            let bytes = ControlCalls::encode_answer(9, answer.clone(), 13);
            assert_eq!(ControlCalls::decode_answers(bytes.into(), 1, 13).unwrap(), [(9, answer)]);
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let call = CallRecord { number: 1, request: bytes.clone().into() }.encode_to_vec();
            let reply = ReplyRecord { number: 1, version: 1, outcome: bytes.clone().into() }.encode_to_vec();
            for frame in [bytes, call, reply].map(Bytes::from) {
                let _ = ControlCalls::decode_questions(frame.clone(), 1);
                let _ = ControlCalls::decode_answers(frame, 1, 1);
            }
        }
    }
}
