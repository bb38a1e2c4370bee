//! The cases of the APIs of transactions.

use harness::requests;
use kafka_protocol::messages::{ApiKey, ListTransactionsRequest};

use super::case::{Case, LEFT_OUT};
use super::scene::{Call, Setup};
use crate::support::access::Kind::{Cluster, Group, Topic, TransactionalId};
use crate::support::access::Operation::*;
use crate::support::access::{CLUSTER_DENIED, GROUP_DENIED, TOPIC_DENIED, TRANSACTION_DENIED};
use crate::support::transactional_ids::codes;

pub(super) fn cases(key: ApiKey) -> Option<Vec<Case>> {
    let open = |operation, error, ask| {
        Case::new("of an open transaction", ask).setup(Setup::Transaction).needs(&[(operation, TransactionalId)], error)
    };
    let write = |ask| open(Write, TRANSACTION_DENIED, ask).changes();
    Some(vec![match key {
        ApiKey::AddPartitionsToTxn => write(add).setup(Setup::Producer).needs(&[(Write, Topic)], TOPIC_DENIED),
        ApiKey::AddOffsetsToTxn => write(add_offsets).setup(Setup::Producer).needs(&[(Read, Group)], GROUP_DENIED),
        ApiKey::EndTxn => write(|call| Some(call.ask(&call.scene.producer.end(true))?.error_code)),
        ApiKey::DescribeTransactions => {
            open(Describe, TRANSACTION_DENIED, describe).needs(&[(Describe, Topic)], LEFT_OUT)
        }
        ApiKey::ListTransactions => open(Describe, LEFT_OUT, list),
        ApiKey::TxnOffsetCommit => open(Write, TRANSACTION_DENIED, commit_offset)
            .needs(&[(Read, Group)], GROUP_DENIED)
            .needs(&[(Read, Topic)], TOPIC_DENIED),
        ApiKey::WriteTxnMarkers => Case::new("an abort", abort)
            .setup(Setup::Transaction)
            .needs(&[(Alter, Cluster), (ClusterAction, Cluster)], CLUSTER_DENIED)
            .changes(),
        ApiKey::DescribeProducers => Case::new("of a partition", producers).needs(&[(Read, Topic)], TOPIC_DENIED),
        _ => return None,
    }])
}

fn add(call: &mut Call) -> Option<i16> {
    Some(codes(&call.ask(&call.scene.producer.add(&call.scene.name, &[0]))?)[0])
}

fn add_offsets(call: &mut Call) -> Option<i16> {
    Some(call.ask(&call.scene.producer.add_offsets(&call.scene.name))?.error_code)
}

fn commit_offset(call: &mut Call) -> Option<i16> {
    let request = call.scene.producer.commit_offset(&call.scene.name, &call.scene.name, 2);
    Some(call.ask(&request)?.topics[0].partitions[0].error_code)
}

fn abort(call: &mut Call) -> Option<i16> {
    Some(call.ask(&call.scene.producer.marker(&call.scene.name, false))?.markers[0].topics[0].partitions[0].error_code)
}

fn producers(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::describe_producers(&call.scene.name, &[0]))?.topics[0].partitions[0].error_code)
}

fn describe(call: &mut Call) -> Option<i16> {
    let state = call.ask(&call.scene.producer.describe())?.transaction_states.remove(0);
    Some(if state.error_code == 0 && state.topics.is_empty() { LEFT_OUT } else { state.error_code })
}

fn list(call: &mut Call) -> Option<i16> {
    let response = call.ask(&ListTransactionsRequest::default())?;
    let is_listed = response.transaction_states.iter().any(|it| it.transactional_id == call.scene.producer.name);
    Some(if response.error_code == 0 && !is_listed { LEFT_OUT } else { response.error_code })
}
