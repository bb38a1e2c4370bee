//! Pairs each call with the type of its reply, the method that serves it, and the protocol version that has added it.
//!
//! *Invariants*: the order of the rows and the encoding of their types are part of the protocol between brokers: see
//! [`metadata::request::wire`].

use mesh::message::{AwaitInherited, WriteMarker};
use model::PartitionId;
use model::share::{FindStarts, LoadProgress, Loaded, ProgressError, Start, Starts, StoreProgress};
use model::transaction::{Enlist, EnlistError, Enlisted};
use serde::{Deserialize, Serialize};

use super::progress::Stored;
use super::{Calls, LogOffsets};

pub(super) trait Call {
    type Reply;

    fn into_question(self) -> Question;
    /// `None`: the answer belongs to a call of another type.
    fn reply_in(answer: Answer) -> Option<Self::Reply>;
}

macro_rules! calls {
    ($($name:ident($call:ty) -> $reply:ty = $serve:ident, since $version:literal;)+) => {
        #[derive(Serialize, Deserialize)]
        pub(super) enum Question {
            $($name($call),)+
        }

        #[derive(Serialize, Deserialize)]
        pub(super) enum Answer {
            $($name($reply),)+
        }

        impl Question {
            pub(super) fn exists_in(&self, protocol_version: u32) -> bool {
                match self {
                    $(Question::$name(_) => protocol_version >= $version,)+
                }
            }
        }

        impl Calls {
            /// Passes a question to the shard of this broker that owns its partition.
            pub(super) async fn answer(&self, question: Question) -> Answer {
                match question {
                    $(Question::$name(call) => Answer::$name(self.$serve(call).await),)+
                }
            }
        }

        $(impl Call for $call {
            type Reply = $reply;

            fn into_question(self) -> Question {
                Question::$name(self)
            }
            fn reply_in(answer: Answer) -> Option<$reply> {
                if let Answer::$name(reply) = answer { Some(reply) } else { None }
            }
        })+
    };
}

// A call to a coordinator begins with the coordinator's partition.
calls! {
    Enlist((PartitionId, Enlist)) -> Result<Enlisted, EnlistError> = serve_enlist, since 6;
    WriteMarker(WriteMarker) -> bool = serve_marker, since 6;
    LoadProgress((PartitionId, LoadProgress)) -> Result<Loaded, ProgressError> = serve_load, since 10;
    StoreProgress((PartitionId, Vec<StoreProgress>)) -> Option<Stored> = serve_store, since 10;
    LogOffsets(Vec<PartitionId>) -> LogOffsets = serve_offsets, since 10;
    FindStarts(FindStarts) -> Starts = serve_share_starts, since 11;
    AwaitInherited(AwaitInherited) -> Option<i64> = serve_inherited, since 14;
}

impl Question {
    /// The answer to assume if the other broker runs an earlier release that lacks this call. `None` if the call simply
    /// fails then.
    pub(super) fn answer_of_earlier_build(&self) -> Option<Answer> {
        match self {
            Question::FindStarts(FindStarts(parts)) => {
                Some(Answer::FindStarts(parts.iter().map(|(id, _)| (*id, Start::Deferred)).collect()))
            }
            Question::AwaitInherited(_) => Some(Answer::AwaitInherited(Some(0))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster::peer::call::Protocol;
    use metadata::request::wire::{decode, encode};
    use model::transaction::Producer;
    use model::{ProducerId, TopicId};

    use super::*;
    use crate::calls::link::LeaderCalls;

    #[test]
    fn released_calls_keep_their_encoding() {
        #[derive(Debug, PartialEq, Deserialize)]
        enum Released {
            Enlist(PartitionId, Enlist),
        }
        let id = PartitionId { topic_id: TopicId(uuid::Uuid::from_u128(7)), partition: 3 };
        let producer = Producer { id: ProducerId(5), epoch: 1 };
        let enlist = Enlist { transactional_id: "t".into(), producer, partitions: vec![id], is_v2: true };
        assert_eq!(decode(&encode(&(id, enlist.clone()).into_question(), 8), 8), Ok(Released::Enlist(id, enlist)));
        assert_eq!(encode(&Answer::WriteMarker(true), 8), [1, 1]);
    }

    /// It would close the connection, and so end the calls of transactions too.
    #[test]
    fn an_earlier_build_is_not_sent_a_call_that_it_lacks() {
        let is_sent = |version| LeaderCalls::encode_question(1, &Question::LogOffsets(Vec::new()), version).is_some();
        assert_eq!([9, 10].map(is_sent), [false, true]);
    }
}
