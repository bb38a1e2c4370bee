//! Calls to the leader of any partition, on this broker or another: leaders ask the coordinators of transactions, and
//! coordinators send markers to leaders.
//!
//! *Invariants*: each attempt looks up the leader anew, and ends when the metadata names another one. No call waits for
//! another, so a partition without a leader delays only its own.
//! *Why* not the replication streams: they exist only between shards that share partitions, and queue behind data.

mod link;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::peer::Dialer;
use cluster::peer::call::Client;
use futures_lite::future::or;
use mesh::message::{CoordinateTransaction, InTransaction, ProduceError, TransactionRequest, WriteMarker};
use metadata::controller::transactions_topic;
use metadata::image::Image;
use model::transaction::{Enlist, EnlistError, Enlisted, Marker, Producer};
use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId};
use runtime::Backoff;
use serde::{Deserialize, Serialize};

use super::context::Context;
use super::replicas::{Newcomer, Replicas};
use link::LeaderCalls;

/// The pauses before another attempt.
const BACKOFF: Backoff = Backoff::from_millis(2, 250);
/// How long a marker's attempt may take. The leader answers sooner, unless its disk is slow.
const MARKER_WAIT: Duration = Duration::from_secs(10);
/// After this time, a marker that is still not replicated is reported, once.
const MARKER_LATE: Duration = Duration::from_secs(30);

/// The encoding of these two is part of the protocol between brokers: see [`metadata::request::wire`].
#[derive(Serialize, Deserialize)]
enum Question {
    /// For the leader of this partition of `__transaction_state`.
    Enlist(PartitionId, Enlist),
    WriteMarker(WriteMarker),
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Enlist(Result<Enlisted, EnlistError>),
    /// Whether the transaction has ended in the partition. If not, another attempt may succeed.
    WriteMarker(bool),
}

pub(super) struct Calls {
    cx: Rc<Context>,
    dialer: Dialer,
    client: Client<LeaderCalls>,
}

fn leader_of(image: &Image, id: PartitionId) -> Option<(BrokerId, LeaderEpoch)> {
    image.partition(id).and_then(|partition| Some((partition.leader?, partition.leader_epoch)))
}

impl Calls {
    pub(super) fn new(cx: Rc<Context>, dialer: Dialer) -> Calls {
        Calls { client: Client::new(cx.rt.clone()), cx, dialer }
    }

    /// Asks the coordinators about the partitions whose batches wait, for as long as the shard lives.
    pub(super) async fn enlist_newcomers(self: Rc<Self>, replicas: Rc<Replicas>) {
        loop {
            replicas.newcomers.filled().await;
            let mut by_producer = BTreeMap::<(InTransaction, Producer), Vec<Newcomer>>::new();
            for newcomer in replicas.newcomers.take() {
                by_producer.entry((newcomer.transaction.clone(), newcomer.producer)).or_default().push(newcomer);
            }
            for ((transaction, producer), newcomers) in by_producer {
                let (calls, replicas) = (self.clone(), replicas.clone());
                self.cx.rt.spawn(async move {
                    let partitions = newcomers.iter().map(|it| it.partition).collect();
                    let epoch_min = newcomers.iter().map(|it| it.guard.coordinator_epoch).max().unwrap_or(-1);
                    let answer =
                        calls.enlist((&transaction, producer), partitions, epoch_min, newcomers[0].until).await;
                    newcomers.iter().for_each(|newcomer| replicas.on_enlisted(newcomer, answer));
                });
            }
        }
    }

    /// Has a coordinator of at least `epoch_min` confirm that the partitions belong to the producer's open transaction.
    pub(super) async fn enlist(
        self: &Rc<Self>,
        (transaction, producer): (&InTransaction, Producer),
        partitions: Vec<PartitionId>,
        epoch_min: i32,
        until: Monotonic,
    ) -> Result<(), EnlistError> {
        if self.cx.config.injected.skip_verification && !transaction.is_v2 {
            return Ok(());
        }
        let enlist =
            Enlist { transactional_id: transaction.id.to_string(), producer, partitions, is_v2: transaction.is_v2 };
        let find = |image: &Image| transactions_topic(image).map(|topic| topic.partition_for(&transaction.id));
        // Without the topic, no coordinator can have given out this producer's id.
        let coordinator = self.cx.view.await_metadata(until, find).await.ok_or(EnlistError::Unavailable)?;
        let mut backoff = BACKOFF;
        // No coordinator confirms a topic that has been deleted. The client repeats the batches of the other topics.
        let all_exist = || enlist.partitions.iter().all(|id| self.cx.view.borrow_image().topic(id.topic_id).is_some());
        while self.cx.rt.now() < until && all_exist() {
            match self.ask_leader(coordinator, until, |_| Question::Enlist(coordinator, enlist.clone())).await {
                Some(Answer::Enlist(Ok(enlisted))) if enlisted.coordinator_epoch >= epoch_min => return Ok(()),
                Some(Answer::Enlist(Err(error))) if error != EnlistError::Unavailable => return Err(error),
                _ => self.pause(&mut backoff).await,
            }
        }
        Err(EnlistError::Unavailable)
    }

    /// Ends a transaction in a partition. Tries until the marker is replicated, the topic is deleted, or the marker is not
    /// wanted any more; returns false in the last case.
    pub(super) async fn write_marker(
        self: &Rc<Self>,
        partition: PartitionId,
        (marker, is_v2, prepare_offset): (Marker, bool, i64),
        is_wanted: impl Fn() -> bool,
    ) -> bool {
        let (prepare_offset, mut backoff) = (Some(prepare_offset), BACKOFF);
        let question = |leader_epoch| {
            Question::WriteMarker(WriteMarker { partition, leader_epoch, marker, is_v2, prepare_offset })
        };
        let mut late_at = Some(self.cx.rt.now().after(MARKER_LATE));
        while is_wanted() {
            if self.cx.view.borrow_image().topic(partition.topic_id).is_none() {
                return true;
            }
            if late_at.take_if(|at| self.cx.rt.now() >= *at).is_some() {
                self.warn_of_late_marker(partition, marker.producer);
            }
            match self.ask_leader(partition, self.cx.rt.now().after(MARKER_WAIT), question).await {
                Some(Answer::WriteMarker(true)) => return true,
                _ => self.pause(&mut backoff).await,
            }
        }
        false
    }

    fn warn_of_late_marker(&self, partition: PartitionId, producer: Producer) {
        let why = match leader_of(&self.cx.view.borrow_image(), partition) {
            Some((leader, _)) => format!("its leader, broker {}, cannot be reached or cannot replicate", leader.0),
            None => "it has no leader".to_owned(),
        };
        tracing::warn!(
            "{}: the transaction of producer {} has waited {} s for its marker in this partition: {why}. The coordinator \
             keeps trying, and the producer cannot begin its next transaction",
            self.cx.name_of(partition),
            producer.id.0,
            MARKER_LATE.as_secs()
        );
    }

    async fn pause(&self, backoff: &mut Backoff) {
        or(self.cx.rt.sleep(backoff.pause()), self.cx.view.changed.next()).await;
    }

    /// One attempt; `None`: it has no answer, but may have had its effect.
    async fn ask_leader(
        self: &Rc<Self>,
        id: PartitionId,
        until: Monotonic,
        question: impl FnOnce(LeaderEpoch) -> Question,
    ) -> Option<Answer> {
        let leader = leader_of(&self.cx.view.borrow_image(), id)?;
        let asked = async {
            match (leader.0 == self.cx.me, question(leader.1)) {
                (true, question) => Some(self.answer(question).await),
                (false, question) => self.ask_broker(leader.0, &question).await,
            }
        };
        let is_replaced = |image: &Image| (leader_of(image, id) != Some(leader)).then_some(());
        or(asked, async { self.cx.view.await_metadata(until, is_replaced).await.and(None) }).await
    }

    /// Passes a question to the shard of this broker that owns its partition.
    async fn answer(&self, question: Question) -> Answer {
        match question {
            Question::Enlist(partition, enlist) => {
                let ask: TransactionRequest = Box::new(move |transactions, image, now, ticket, effects| {
                    let names = |id| image.topic(id).map(|topic| topic.name.clone());
                    transactions.add(now, ticket, &enlist, &names, effects);
                });
                Answer::Enlist(match self.cx.ask_owner(partition, CoordinateTransaction { partition, ask }).await {
                    Ok(Ok(transactions::Response::Enlist(Err(EnlistError::Ending))))
                        if self.cx.image().level() < EnlistError::ENDING_SINCE_LEVEL =>
                    {
                        Err(EnlistError::NotAdded)
                    }
                    Ok(Ok(transactions::Response::Enlist(answer))) => answer,
                    _ => Err(EnlistError::Unavailable),
                })
            }
            Question::WriteMarker(call) => {
                // A newer epoch of the producer begins only when this transaction has ended everywhere.
                let written = self.cx.ask_owner(call.partition, call).await;
                Answer::WriteMarker(matches!(written, Ok(Ok(()) | Err(ProduceError::InvalidProducerEpoch))))
            }
        }
    }
}
