//! The authorization rules of the APIs of transactions: first the transactional id, then the topics or the group.

use std::collections::BTreeSet;

use auth::acl::{Operation, ResourceType};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;

use super::{
    Access, Authorize, GROUP_DENIED, Resource, TOPIC_DENIED, TRANSACTIONAL_ID_DENIED, group, take_denied, topic, whole,
};
use crate::transactions::add_partitions_to_txn::{NOT_ATTEMPTED, respond};

fn transactional_id(id: &str) -> Resource<'_> {
    (ResourceType::TransactionalId, id)
}

whole! {
    EndTxnRequest => EndTxnResponse: Write on |it| transactional_id(&it.transactional_id),
        else |_, _| EndTxnResponse::default().with_error_code(TRANSACTIONAL_ID_DENIED);
}

impl Authorize for AddPartitionsToTxnRequest {
    type Answer = AddPartitionsToTxnResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let topics = &self.v3_and_below_topics;
        if !access.permits(Operation::Write, transactional_id(&self.v3_and_below_transactional_id)) {
            return respond(topics, |_, _| TRANSACTIONAL_ID_DENIED);
        }
        let names = topics.iter().map(|it| it.name.as_str());
        let denied: BTreeSet<&str> = names.filter(|name| !access.permits(Operation::Write, topic(name))).collect();
        if denied.is_empty() {
            return serve(self).await;
        }
        respond(topics, |name, _| if denied.contains(name) { TOPIC_DENIED } else { NOT_ATTEMPTED })
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    type Answer = AddOffsetsToTxnResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let code = if !access.permits(Operation::Write, transactional_id(&self.transactional_id)) {
            TRANSACTIONAL_ID_DENIED
        } else if !access.permits(Operation::Read, group(&self.group_id)) {
            GROUP_DENIED
        } else {
            return serve(self).await;
        };
        AddOffsetsToTxnResponse::default().with_error_code(code)
    }
}

impl Authorize for DescribeTransactionsRequest {
    type Answer = DescribeTransactionsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let denied =
            take_denied(&mut self.transactional_ids, |id| access.permits(Operation::Describe, transactional_id(id)));
        let mut response = serve(self).await;
        for state in &mut response.transaction_states {
            state.topics.retain(|it| access.sees(Operation::Describe, topic(&it.topic)));
        }
        let refuse =
            |id| TransactionState::default().with_transactional_id(id).with_error_code(TRANSACTIONAL_ID_DENIED);
        response.transaction_states.extend(denied.into_iter().map(refuse));
        response
    }
}

impl Authorize for ListTransactionsRequest {
    type Answer = ListTransactionsResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let mut response = serve(self).await;
        response
            .transaction_states
            .retain(|it| access.sees(Operation::Describe, transactional_id(&it.transactional_id)));
        response
    }
}
