//! EndTxn (API 26).
//!
//! *Behaviour*: answers once the outcome is replicated. The markers follow, so consumers see a commit a little later.
//! *Versions*: 0 to 5. Version 5 selects KIP-890: it raises the epoch, and returns the id and epoch to go on with.

use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use model::transaction::Outcome;
use transactions::{EndTransaction, LAST_EPOCH};

use crate::transactions::{ask, partition_of, producer};
use crate::{RequestContext, kind};

const RAISES_EPOCH_FROM: i16 = 5;

pub(crate) async fn run(context: &RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let (broker, is_v2) = (&context.broker, context.header.version >= RAISES_EPOCH_FROM);
    let is_last = is_v2 && request.producer_epoch == LAST_EPOCH;
    let end = EndTransaction {
        transactional_id: request.transactional_id.to_string(),
        producer: producer(request.producer_id, request.producer_epoch),
        outcome: if request.committed { Outcome::Commit } else { Outcome::Abort },
        is_v2,
        spare_id: if is_last { broker.producer_ids.next(broker).await } else { None },
    };
    let partition = partition_of(&broker.image(), &end.transactional_id);
    let ended = ask::<kind::EndTransaction>(broker, partition, move |transactions, _, now, ticket, effects| {
        transactions.end_transaction(now, ticket, &end, effects);
    });
    match ended.await {
        Ok(next) if is_v2 => {
            EndTxnResponse::default().with_producer_id(next.id.0.into()).with_producer_epoch(next.epoch)
        }
        Ok(_) => EndTxnResponse::default(),
        Err(error) => EndTxnResponse::default().with_error_code(context.header.code(&error)),
    }
}
