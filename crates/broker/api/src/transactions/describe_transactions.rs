//! DescribeTransactions (API 65).
//!
//! *Behaviour*: an id that is named twice is described once. Topics that have been deleted are left out.
//! *Versions*: 0.

use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId};

use crate::broker::Broker;
use crate::groups::{each_once, text};
use crate::memory::join_bounded;
use crate::transactions::{ask, partition_of};
use crate::{RequestContext, kind};

pub(crate) async fn run(
    context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states =
        join_bounded(context, each_once(&request.transactional_ids).map(|id| describe(&context.broker, id))).await;
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

async fn describe(broker: &Broker, id: &TransactionalId) -> TransactionState {
    let (image, owned_id) = (broker.image(), id.to_string());
    let described =
        ask::<kind::Describe>(broker, partition_of(&image, id), move |transactions, _, _, ticket, effects| {
            transactions.describe(ticket, &owned_id, effects);
        });
    let response = TransactionState::default().with_transactional_id(id.clone());
    let state = match described.await {
        Ok(state) => state,
        Err(error) => return response.with_error_code(error.code()),
    };
    let topics = state.partitions.0.iter().filter_map(|(topic_id, topic)| {
        let name = text(&image.listed_topic(*topic_id)?.name);
        Some(TopicData::default().with_topic(name.into()).with_partitions(topic.partitions.iter().copied().collect()))
    });
    response
        .with_transaction_state(state.status.name().into())
        .with_transaction_timeout_ms(state.timeout_ms)
        .with_transaction_start_time_ms(state.started_ms)
        .with_producer_id(state.producer.id.0.into())
        .with_producer_epoch(state.producer.epoch)
        .with_topics(topics.collect())
}
