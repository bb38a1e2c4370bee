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
pub(super) async fn ask(
    broker: &Broker,
    partition: Option<PartitionId>,
    ask: impl FnOnce(&mut Transactions, &Image, Now, Ticket, &mut Effects) + Send + Sync + 'static,
) -> Result<Response, Error> {
    let partition = partition.ok_or(Error::NotCoordinator)?;
    let asked = broker.ask(broker.shard_of(partition), CoordinateTransaction { partition, ask: Box::new(ask) });
    match broker.shard.wait_until_stop(asked).await {
        Some(Ok(response)) => response,
        Some(Err(_)) | None => Err(Error::NotCoordinator),
    }
}

/// Extracts the outcome from the response to a request of this kind.
macro_rules! outcome {
    ($response:expr, $kind:ident) => {
        $response.and_then(|response| match response {
            ::transactions::Response::$kind(outcome) => outcome,
            _ => unreachable!("a request is answered in its own kind"),
        })
    };
}
pub(super) use outcome;

pub(super) async fn add_partitions(broker: &Broker, request: AddPartitions) -> Result<(), Error> {
    let partition = partition_of(&broker.image(), &request.transactional_id);
    let added = ask(broker, partition, move |transactions, image, now, ticket, effects| {
        let names = |topic_id| image.topic(topic_id).map(|topic| topic.name.clone());
        transactions.add_partitions(now, ticket, &request, &names, effects);
    });
    outcome!(added.await, AddPartitions)
}

pub(super) fn producer(id: WireProducerId, epoch: i16) -> Producer {
    Producer { id: ProducerId(id.0), epoch }
}
