//! The APIs of transactions, one submodule each. This file has what they share: it finds and calls the coordinator of a
//! transactional id.
//!
//! *Behaviour*: the coordinator is the leader of one partition of `__transaction_state`, chosen by the same hash as a
//! group's. Any other broker answers NOT_COORDINATOR, and clients send FindCoordinator again.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod init_producer_id;
pub(crate) mod list_transactions;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use kafka_protocol::messages::ProducerId as WireProducerId;
use mesh::message::CoordinateTransaction;
use metadata::controller::transactions_topic;
use metadata::image::Image;
use model::transaction::Producer;
use model::{PartitionId, ProducerId};
use transactions::{AddPartitions, Effects, Error, Now, Response, Ticket, Transactions};

use crate::broker::Broker;
use crate::kind::{self, Kind};
use crate::wire::error::{Code, KafkaCode};

impl KafkaCode for Error {
    fn code(&self) -> Code {
        Error::code(*self)
    }
}

/// The partition of `__transaction_state` for an id; `None` if that topic does not exist yet.
pub(super) fn partition_of(image: &Image, transactional_id: &str) -> Option<PartitionId> {
    transactions_topic(image).map(|topic| topic.partition_for(transactional_id))
}

/// Sends a request to the coordinator of a partition, if that is this broker. `ask` calls the method of
/// [`Transactions`] for the request, and gets the metadata of the coordinator's shard.
pub(super) async fn ask<K: Kind<Response, Error>>(
    broker: &Broker,
    partition: Option<PartitionId>,
    ask: impl FnOnce(&mut Transactions, &Image, Now, Ticket, &mut Effects) + Send + Sync + 'static,
) -> K::Outcome {
    let Some(partition) = partition else { return K::outcome(Err(Error::NotCoordinator)) };
    let asked = broker.ask(broker.shard_of(partition), CoordinateTransaction { partition, ask: Box::new(ask) });
    K::outcome(broker.shard.wait_until_stop(asked).await.and_then(Result::ok).unwrap_or(Err(Error::NotCoordinator)))
}

pub(super) async fn add_partitions(broker: &Broker, request: AddPartitions) -> Result<(), Error> {
    let partition = partition_of(&broker.image(), &request.transactional_id);
    let added = ask::<kind::AddPartitions>(broker, partition, move |transactions, image, now, ticket, effects| {
        let names = |topic_id| image.topic(topic_id).map(|topic| topic.name.clone());
        transactions.add_partitions(now, ticket, &request, &names, effects);
    });
    added.await
}

pub(super) fn producer(id: WireProducerId, epoch: i16) -> Producer {
    Producer { id: ProducerId(id.0), epoch }
}
