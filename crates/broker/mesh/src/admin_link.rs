//! The queues between the admin thread and the executors. Neither side blocks the other, and every queue is bounded.

use std::sync::Arc;

use bytes::Bytes;
use cluster::quorum::Unanswered;
use extensions::{lag, load};
use metadata::image::Image;
use metrics::latest::Latest;
use model::{BrokerId, PartitionId};
use tokio::sync::oneshot;

use crate::message::{GroupStatuses, ListMembers};
use crate::tally::ShardTally;

/// Maximum number of questions that wait in each direction. Further ones get no answer.
const QUESTIONS_MAX: usize = 1024;

#[derive(Default)]
pub struct Link {
    /// The metadata core puts its newest image here. The simulator takes it in the admin thread's place.
    pub images: Latest<Arc<Image>>,
    /// The status page asks other brokers for their reports.
    pub to_peers: Calls<ToPeer, Result<String, Unanswered>>,
    /// Their pages ask for this broker's.
    pub from_peers: Calls<String, String>,
    /// A shard asks for the cluster's troubles, in JSON, on behalf of a client.
    pub troubles: Calls<(), Bytes>,
    /// A shard asks in the same way what the loss of each failure domain would stop.
    pub losses: Calls<(), Bytes>,
    /// The page of a group asks the shards for its members.
    pub members: Calls<ListMembers, Result<Vec<groups::MemberStatus>, groups::Error>>,
    /// The admin thread asks the shards for the facts from which the lag of groups follows.
    pub groups: Calls<(), GroupStatuses>,
    pub ends: Calls<Vec<PartitionId>, Vec<Option<lag::Ends>>>,
    pub searches: Calls<Vec<(PartitionId, i64)>, Vec<Option<lag::Next>>>,
    /// A shard asks for that lag, in JSON, on behalf of a client.
    pub lags: Calls<lag::Question, Bytes>,
    /// The admin thread asks the shards for the requests, bytes and records of each of their clients.
    pub client_usage: Calls<(), Vec<ShardTally>>,
    /// A shard asks for the broker's load, in JSON, on behalf of a client.
    pub broker_load: Calls<load::Question, Bytes>,
}

pub struct ToPeer {
    pub broker: BrokerId,
    pub question: String,
}

type Call<Q, A> = (Q, oneshot::Sender<A>);

/// Questions from one thread to another.
pub struct Calls<Q, A>(flume::Sender<Call<Q, A>>, flume::Receiver<Call<Q, A>>);

impl<Q, A> Default for Calls<Q, A> {
    fn default() -> Self {
        let (sender, receiver) = flume::bounded(QUESTIONS_MAX);
        Calls(sender, receiver)
    }
}

impl<Q, A> Calls<Q, A> {
    pub async fn ask(&self, question: Q) -> Option<A> {
        let (reply, answer) = oneshot::channel();
        self.0.try_send((question, reply)).ok()?;
        answer.await.ok()
    }

    /// The next question whose caller still waits, and the function that answers it.
    pub async fn next(&self) -> (Q, impl FnOnce(A) + use<Q, A>) {
        loop {
            let (question, reply) = self.1.recv_async().await.expect("the sender lives as long");
            if !reply.is_closed() {
                return (question, |answer| _ = reply.send(answer));
            }
        }
    }
}

impl<A> Calls<(), A> {
    /// Waits for a caller, and returns it with all others that wait.
    pub async fn all(&self) -> Vec<oneshot::Sender<A>> {
        let first = self.1.recv_async().await.expect("the sender lives as long");
        [first].into_iter().chain(self.1.drain()).map(|((), reply)| reply).collect()
    }
}
