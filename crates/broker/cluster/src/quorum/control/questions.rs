//! Questions for any broker, not the controller: how it is, for the status page; what its replicas hold, for unclean
//! elections; how large they are, for the choice of a data directory; and what time it is.
//!
//! *Which core*: metadata.
//! *Invariants*: these questions have their own connections, so that a broker that does not answer delays no heartbeat.
//!
//! A scrape of `/metrics` asks no other broker. In `chronik_troubles`, each broker therefore counts its own troubles,
//! and the controller adds those that the metadata shows. `broker-silent` and `mixed-builds` stay 0 there, so the
//! alert rules use `up` and `chronik_build_info` instead.

use std::cell::OnceCell;
use std::time::Duration;

use futures_lite::future::{BoxedLocal, or};
use metadata::controller::ReplicaLog;
use metadata::request::{ControllerCall, Reply, Request};
use model::{BrokerId, LeaderEpoch, PartitionId};

use super::Control;
use crate::peer::call::CallError;

/// How long a broker may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);

type Lookup<Q, A> = OnceCell<Box<dyn Fn(Q) -> BoxedLocal<A>>>;

#[derive(Default)]
pub struct Questions {
    /// See [`metadata::request::DescribeBroker`].
    pub describe: Lookup<String, Option<String>>,
    /// See [`metadata::request::DescribeReplicas`].
    pub replicas: Lookup<Vec<(PartitionId, LeaderEpoch)>, Vec<ReplicaLog>>,
    /// See [`metadata::request::DescribeSizes`].
    pub sizes: Lookup<Vec<PartitionId>, Vec<(PartitionId, u64)>>,
    /// See [`metadata::request::TellTime`].
    pub time: Lookup<(), i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    Silent,
    EarlierBuild,
}

impl Questions {
    /// Returns the request if it is for the metadata node, or cannot be answered yet.
    #[expect(
        clippy::result_large_err,
        reason = "most requests are handed back, and a box would cost each an allocation"
    )]
    pub(super) async fn answer(&self, request: Request) -> Result<Reply, Request> {
        Ok(match request {
            Request::DescribeBroker(it) if let Some(lookup) = self.describe.get() => {
                Reply::DescribeBroker(lookup(it.question).await)
            }
            Request::DescribeReplicas(it) if let Some(lookup) = self.replicas.get() => {
                Reply::DescribeReplicas(lookup(it.partitions).await)
            }
            Request::DescribeSizes(it) if let Some(lookup) = self.sizes.get() => {
                Reply::DescribeSizes(lookup(it.partitions).await)
            }
            Request::TellTime(_) if let Some(lookup) = self.time.get() => Reply::TellTime(Some(lookup(()).await)),
            request => return Err(request),
        })
    }
}

impl Control {
    /// # Errors
    /// The broker has not answered within two seconds, or does not know the question.
    pub async fn ask_broker<C: ControllerCall>(&self, broker: BrokerId, question: C) -> Result<C::Reply, Unanswered> {
        let asked = async {
            if broker == self.peers.local.node {
                let reply = self.questions.answer(question.into()).await.ok();
                return reply.and_then(|reply| C::from_reply(reply).ok()).ok_or(Unanswered::Silent);
            }
            match self.call(&self.for_questions, broker, &question.into()).await {
                Ok(answer) => answer.outcome.and_then(C::from_reply).map_err(|_| Unanswered::Silent),
                Err(CallError::EarlierBuild) => Err(Unanswered::EarlierBuild),
                Err(_) => Err(Unanswered::Silent),
            }
        };
        let late = async {
            self.peers.rt.sleep(ANSWER_MAX).await;
            Err(Unanswered::Silent)
        };
        or(asked, late).await
    }
}
