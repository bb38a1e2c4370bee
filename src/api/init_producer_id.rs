//! InitProducerId (API 22).
//!
//! *Behaviour*: returns a new producer id with epoch 0, from the block of ids that this broker has reserved; no id is
//! ever used twice, also after restarts. A producer that sends its id and asks for the next epoch (KIP-360) gets a new
//! id, too. Transactional ids are refused. While the controller does not answer and no ids are left, the error is
//! COORDINATOR_LOAD_IN_PROGRESS: sarama, aiokafka and Java before 3.3.2 treat almost any other error as fatal
//! (KAFKA-14417).
//! *Versions*: 0 to 5.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use model::ProducerId;

use crate::api::RequestContext;
use crate::api::error::Code;
use crate::broker::Broker;

pub(super) async fn run(context: &RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    match identity(&context.broker, &request).await {
        Ok((ProducerId(id), epoch)) => {
            InitProducerIdResponse::default().with_producer_id(id.into()).with_producer_epoch(epoch)
        }
        Err(code) => InitProducerIdResponse::default()
            .with_error_code(code)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1),
    }
}

async fn identity(broker: &Rc<Broker>, request: &InitProducerIdRequest) -> Result<(ProducerId, i16), Code> {
    if request.transactional_id.is_some() {
        return Err(ResponseError::TransactionalIdAuthorizationFailed.code());
    }
    // Kafka does the same for a producer without transactions: a new id is as good as a higher epoch, and needs no
    // state.
    let id = broker.producer_ids.next(broker).await;
    id.map(|id| (id, 0)).ok_or(ResponseError::CoordinatorLoadInProgress.code())
}
