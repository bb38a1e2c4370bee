//! AddOffsetsToTxn (API 25).
//!
//! *Behaviour*: adds the group's partition of `__consumer_offsets` to the transaction. Producers send this before they
//! look for the group's coordinator, so it creates that topic too.
//! *Versions*: 0 to 4.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use transactions::{AddPartitions, Error};

use crate::broker::Broker;
use crate::groups::find_coordinator;
use crate::transactions::{add_partitions, producer};
use crate::wire::error::NONE;
use crate::{RequestContext, groups};

pub(crate) async fn run(context: &RequestContext, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let code = add(&context.broker, request).await.err().map_or(NONE, |error| context.header.code(&error));
    AddOffsetsToTxnResponse::default().with_error_code(code)
}

async fn add(broker: &Broker, request: AddOffsetsToTxnRequest) -> Result<(), Error> {
    let ready = find_coordinator::ensure_offsets_topic(broker).await.ok();
    let partition = ready.and_then(|()| groups::partition_of(&broker.image(), &request.group_id));
    let add = AddPartitions {
        transactional_id: request.transactional_id.to_string(),
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: vec![partition.ok_or(Error::CoordinatorNotAvailable)?],
    };
    add_partitions(broker, add).await
}
