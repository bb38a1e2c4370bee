//! The calls of transactions: leaders ask coordinators about partitions, and coordinators send markers to leaders.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use mesh::message::{CoordinateTransaction, InTransaction, ProduceError, TransactionRequest, WriteMarker};
use metadata::controller::transactions_topic;
use metadata::image::Image;
use model::transaction::{Enlist, EnlistError, Enlisted, Marker, Producer};
use model::{Monotonic, PartitionId};
use runtime::Backoff;

use super::{ATTEMPT_TIME_MAX, Calls, leader_of};
use crate::replicas::{EnlistRequest, Replicas};

/// The pauses before another attempt.
const BACKOFF: Backoff = Backoff::from_millis(2, 250);
/// After this time, a marker that is still not replicated is reported, once.
const MARKER_LATE: Duration = Duration::from_secs(30);

impl Calls {
    /// Asks the coordinators about the partitions whose batches wait, for as long as the shard lives.
    pub(crate) async fn enlist_partitions(self: Rc<Self>, replicas: Rc<Replicas>) {
        loop {
            replicas.produces.enlist_requests.filled().await;
            let mut by_producer = BTreeMap::<(InTransaction, Producer), Vec<EnlistRequest>>::new();
            for request in replicas.produces.enlist_requests.take() {
                by_producer.entry((request.transaction.clone(), request.producer)).or_default().push(request);
            }
            for ((transaction, producer), requests) in by_producer {
                let calls = self.clone();
                let replicas = replicas.clone();
                self.cx.rt.spawn(async move {
                    let partitions = requests.iter().map(|it| it.partition).collect();
                    let epoch_min = requests.iter().map(|it| it.guard.coordinator_epoch).max().unwrap_or(-1);
                    let answer = calls.enlist((&transaction, producer), partitions, epoch_min, requests[0].until).await;
                    requests.iter().for_each(|request| replicas.on_enlisted(request, answer));
                });
            }
        }
    }

    /// Has a coordinator of at least `epoch_min` confirm that the partitions belong to the producer's open transaction.
    pub(crate) async fn enlist(
        self: &Rc<Self>,
        (transaction, producer): (&InTransaction, Producer),
        partitions: Vec<PartitionId>,
        epoch_min: i32,
        until: Monotonic,
    ) -> Result<(), EnlistError> {
        if self.cx.config.injected.skip_verification.is_on() && !transaction.is_v2 {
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
            match self.ask_leader(coordinator, until, |_| (coordinator, enlist.clone())).await {
                Some(Ok(enlisted)) if enlisted.coordinator_epoch >= epoch_min => return Ok(()),
                Some(Err(error)) if error != EnlistError::Unavailable => return Err(error),
                _ => self.pause(&mut backoff).await,
            }
        }
        Err(EnlistError::Unavailable)
    }

    /// Ends a transaction in a partition. Tries until the marker is replicated, the topic is deleted, or the marker is not
    /// wanted any more; returns false in the last case.
    pub(crate) async fn write_marker(
        self: &Rc<Self>,
        partition: PartitionId,
        (marker, is_v2, prepare_offset): (Marker, bool, i64),
        is_wanted: impl Fn() -> bool,
    ) -> bool {
        let prepare_offset = Some(prepare_offset);
        let mut backoff = BACKOFF;
        let question = |leader_epoch| WriteMarker { partition, leader_epoch, marker, is_v2, prepare_offset };
        let mut late_at = Some(self.cx.rt.now().after(MARKER_LATE));
        while is_wanted() {
            if self.cx.view.borrow_image().topic(partition.topic_id).is_none() {
                return true;
            }
            if late_at.take_if(|at| self.cx.rt.now() >= *at).is_some() {
                self.warn_of_late_marker(partition, marker.producer);
            }
            match self.ask_leader(partition, self.cx.rt.now().after(ATTEMPT_TIME_MAX), question).await {
                Some(true) => return true,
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

    pub(super) async fn serve_enlist(
        &self,
        (partition, enlist): (PartitionId, Enlist),
    ) -> Result<Enlisted, EnlistError> {
        let ask: TransactionRequest = Box::new(move |transactions, image, now, ticket, effects| {
            let names = |id| image.topic(id).map(|topic| topic.name.clone());
            transactions.add(now, ticket, &enlist, &names, effects);
        });
        match self.cx.ask_owner(partition, CoordinateTransaction { partition, ask }).await {
            Ok(Ok(transactions::Response::Enlist(answer))) => answer,
            _ => Err(EnlistError::Unavailable),
        }
    }

    /// Returns whether the transaction has ended in the partition. If not, another attempt may succeed.
    pub(super) async fn serve_marker(&self, call: WriteMarker) -> bool {
        // A newer epoch of the producer begins only when this transaction has ended everywhere.
        matches!(self.cx.ask_owner(call.partition, call).await, Ok(Ok(()) | Err(ProduceError::InvalidProducerEpoch)))
    }
}
