//! Pairs each kind of request to a coordinator with the type of its outcome.
//!
//! *Why*: a coordinator answers all requests with one enum, because it keeps their answers in one queue of effects.

use groups::{Error, Refusal};
use model::transaction::Producer;

/// A kind of request to the coordinator that replies with `Result<R, E>`.
pub(crate) trait Kind<R, E> {
    type Outcome;

    fn outcome(reply: Result<R, E>) -> Self::Outcome;
}

/// Each kind has the name of its variant of the coordinator's `Response`. `as Ok` marks a variant without an error.
macro_rules! kinds {
    ($($coordinator:ident { $($kind:ident -> $outcome:ty $(as $wrap:ident)?,)+ })+) => {$($(
        pub(crate) enum $kind {}

        impl Kind<$coordinator::Response, $coordinator::Error> for $kind {
            type Outcome = $outcome;

            fn outcome(reply: Result<$coordinator::Response, $coordinator::Error>) -> $outcome {
                match reply? {
                    $coordinator::Response::$kind(outcome) => $($wrap)?(outcome),
                    _ => unreachable!("a request is answered in its own kind"),
                }
            }
        }
    )+)+};
}

kinds! {
    groups {
        Join -> Result<groups::Joined, groups::JoinRefused>,
        Sync -> Result<groups::Synced, Error>,
        Heartbeat -> Result<(), Error>,
        Leave -> Result<Vec<groups::LeftMember>, Error>,
        CommitOffsets -> Result<Vec<groups::TopicResult>, Error> as Ok,
        FetchOffsets -> Result<Vec<groups::FetchedTopic>, Error>,
        DeleteOffsets -> Result<Vec<groups::TopicResult>, Error>,
        DeleteGroup -> Result<(), Error>,
        DescribeGroup -> Result<groups::DescribedGroup, Error>,
        ListGroups -> Result<Vec<groups::ListedGroup>, Error>,
        ConsumerHeartbeat -> Result<groups::ConsumerBeat, Refusal>,
        DescribeConsumerGroup -> Result<groups::DescribedConsumerGroup, Error>,
        ShareHeartbeat -> Result<groups::ShareHeartbeatOutcome, Refusal>,
        DescribeShareGroup -> Result<groups::DescribedShareGroup, Error>,
        DescribeShareOffsets -> Result<Vec<groups::ProgressStatus>, Error>,
        AlterShareOffsets -> Result<(), Refusal>,
        DeleteShareOffsets -> Result<Vec<bool>, Refusal>,
    }
    transactions {
        InitProducer -> Result<Producer, transactions::Error>,
        AddPartitions -> Result<(), transactions::Error>,
        EndTransaction -> Result<Producer, transactions::Error>,
        Describe -> Result<Box<transactions::State>, transactions::Error>,
        List -> Result<Vec<transactions::Listed>, transactions::Error>,
    }
}
