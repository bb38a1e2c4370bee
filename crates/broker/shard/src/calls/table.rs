//! Pairs each call with the type of its reply, the method that serves it, and the protocol version that has added it.
//!
//! *Invariants*: the order of the rows and the encoding of their types are part of the protocol between brokers: see
//! [`metadata::request::wire`].

use mesh::message::{AwaitInherited, WriteMarker};
use metadata::request::wire::OLDEST_VERSION;
use model::PartitionId;
use model::share::{FindStarts, LoadProgress, Loaded, ProgressError, Starts, StoreProgress};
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
    ($($name:ident($call:ty) -> $reply:ty = $serve:ident $(, since $version:literal)?;)+) => {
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
                    $(Question::$name(_) => protocol_version >= OLDEST_VERSION $(.max($version))?,)+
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
    Enlist((PartitionId, Enlist)) -> Result<Enlisted, EnlistError> = serve_enlist;
    WriteMarker(WriteMarker) -> bool = serve_marker;
    LoadProgress((PartitionId, LoadProgress)) -> Result<Loaded, ProgressError> = serve_load;
    StoreProgress((PartitionId, Vec<StoreProgress>)) -> Option<Stored> = serve_store;
    LogOffsets(Vec<PartitionId>) -> LogOffsets = serve_offsets;
    FindStarts(FindStarts) -> Starts = serve_share_starts;
    AwaitInherited(AwaitInherited) -> Option<i64> = serve_inherited, since 14;
}

impl Question {
    /// The answer to assume if the other broker runs an earlier release that lacks this call. `None` if the call simply
    /// fails then.
    pub(super) fn answer_of_earlier_build(&self) -> Option<Answer> {
        match self {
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
        assert_eq!(decode(&encode(&(id, enlist.clone()).into_question(), 13), 13), Ok(Released::Enlist(id, enlist)));
        assert_eq!(encode(&Answer::WriteMarker(true), 13), [1, 1]);
    }

    /// It would close the connection, and so end the calls of transactions too.
    #[test]
    fn an_earlier_build_is_not_sent_a_call_that_it_lacks() {
        let partition = PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 };
        let question = AwaitInherited { partition, leader_epoch: model::LeaderEpoch(0), end_offset: 1 }.into_question();
        assert_eq!(
            [13, 14].map(|version| LeaderCalls::encode_question(1, &question, version).is_some()),
            [false, true]
        );
    }
}
