//! ListTransactions (API 66).
//!
//! *Behaviour*: lists the transactional ids that this broker coordinates; tools ask every broker. While some are being
//! loaded or handed over, the whole response is COORDINATOR_LOAD_IN_PROGRESS.
//! *Versions*: 0 to 2. Version 1 filters by duration, and version 2 by a regular expression for the whole id.

use std::sync::Arc;

use futures_util::future::join_all;
use groups::pattern::Pattern;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use metadata::controller::transactions_topic;
use model::{PartitionId, ProducerId};
use transactions::{Error, ListTransactions, Listed, Status};

use crate::broker::Broker;
use crate::groups::text;
use crate::transactions::ask;
use crate::wire::error::Code;
use crate::{RequestContext, kind};

const INVALID_REGULAR_EXPRESSION: Code = 128;
/// States of Kafka that no transaction has here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn run(context: &RequestContext, mut request: ListTransactionsRequest) -> ListTransactionsResponse {
    let listed = list(&context.broker, &request).await;
    request.state_filters.retain(|name| Status::named(name).is_none() && !UNUSED_STATES.contains(&name.as_str()));
    let response = ListTransactionsResponse::default().with_unknown_state_filters(request.state_filters);
    match listed {
        Ok(states) => response.with_transaction_states(states),
        Err(code) => response.with_error_code(code),
    }
}

async fn list(broker: &Broker, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, Code> {
    let expression = request.transactional_id_pattern.as_deref().filter(|expression| !expression.is_empty());
    let mut pattern = expression.map(Pattern::compile).transpose().map_err(|_| INVALID_REGULAR_EXPRESSION)?;
    let (image, me, filters) = (broker.image(), Some(broker.shard.cx.me), Arc::new(filters(request)));
    let led = transactions_topic(&image).into_iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == me);
        led.map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index })
    });
    let lists = led.map(|partition| {
        let filters = filters.clone();
        ask::<kind::List>(broker, Some(partition), move |transactions, _, now, ticket, effects| {
            transactions.list(now, ticket, &filters, effects);
        })
    });
    let mut states = Vec::new();
    for response in join_all(lists).await {
        let all = match response {
            // The partition is moving. The new leader may not know yet, and would list nothing either.
            Err(Error::NotCoordinator) => return Err(ResponseError::CoordinatorLoadInProgress.code()),
            all => all.map_err(|error| error.code())?,
        };
        for listed in &all {
            let matches = pattern.as_mut().map_or(Ok(true), |pattern| pattern.matches(&listed.transactional_id));
            states.extend(matches.map_err(|_| INVALID_REGULAR_EXPRESSION)?.then(|| describe(listed)));
        }
    }
    Ok(states)
}

fn filters(request: &ListTransactionsRequest) -> ListTransactions {
    let (names, ids) = (&request.state_filters, &request.producer_id_filters);
    let is_named = |status: &Status| names.iter().any(|name| name.as_str() == status.name());
    ListTransactions {
        statuses: (!names.is_empty()).then(|| Status::ALL.into_iter().filter(is_named).collect()),
        producer_ids: (!ids.is_empty()).then(|| ids.iter().map(|id| ProducerId(id.0)).collect()),
        older_than_ms: Some(request.duration_filter).filter(|age_ms| *age_ms >= 0),
    }
}

fn describe(listed: &Listed) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(text(&listed.transactional_id).into())
        .with_producer_id(listed.producer_id.0.into())
        .with_transaction_state(listed.status.name().into())
}
