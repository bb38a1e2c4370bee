//! InitProducerId (API 22).
//!
//! *Behaviour*: returns a new producer id with epoch 0, from the block of ids that this broker has reserved; no id is
//! ever used twice, also after restarts. A producer that sends its id and asks for the next epoch (KIP-360) gets a new
//! id, too. While the controller does not answer and no ids are left, the error is
//! COORDINATOR_LOAD_IN_PROGRESS: sarama, aiokafka and Java before 3.3.2 treat almost any other error as fatal
//! (KAFKA-14417).
//! With a transactional id, its coordinator aborts the open transaction, fences earlier producers, and raises the epoch.
//! *Versions*: 0 to 5.
//!
//! `kafka-transactions.sh forceTerminateTransaction` uses this API, so it creates a mistyped id in the state Empty.

use std::rc::Rc;

use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use model::transaction::Producer;
use transactions::{Error, InitProducer};

use crate::broker::Broker;
use crate::transactions::{ask, partition_of, producer};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default();
    match identity(&context.broker, &request).await {
        Ok(Producer { id, epoch }) => response.with_producer_id(id.0.into()).with_producer_epoch(epoch),
        Err(error) => {
            response.with_error_code(context.header.code(&error)).with_producer_id((-1).into()).with_producer_epoch(-1)
        }
    }
}

async fn identity(broker: &Rc<Broker>, request: &InitProducerIdRequest) -> Result<Producer, Error> {
    let current = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(Error::InvalidRequest),
        _ => Some(producer(request.producer_id, request.producer_epoch)),
    };
    let spare_id = broker.producer_ids.next(broker).await;
    let Some(transactional_id) = &request.transactional_id else {
        // Kafka does the same: a new id is as good as a higher epoch, and needs no state.
        return spare_id.map(|id| Producer { id, epoch: 0 }).ok_or(Error::CoordinatorLoadInProgress);
    };
    let timeout_ms = request.transaction_timeout_ms;
    let init = InitProducer { transactional_id: transactional_id.to_string(), timeout_ms, current, spare_id };
    let partition = partition_of(&broker.image(), transactional_id);
    let started = ask::<kind::InitProducer>(broker, partition, move |transactions, _, now, ticket, effects| {
        transactions.init_producer(now, ticket, &init, effects);
    });
    started.await
}
