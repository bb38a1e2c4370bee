//! What long lists take of a shard's memory and time.

use std::cell::Cell;
use std::pin::pin;

use bytes::BytesMut;
use futures_util::future::{join_all, poll_fn};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DescribeConfigsRequest, ListOffsetsRequest};
use kafka_protocol::protocol::Encodable;

use super::*;
use crate::configs::describe_configs;
use crate::records::list_offsets;

const VERSION: i16 = 4;

/// The response repeats each name.
fn describe(count: usize, name_bytes: usize) -> DescribeConfigsRequest {
    let resource =
        |number| DescribeConfigsResource::default().with_resource_name(format!("{number:name_bytes$}").into());
    DescribeConfigsRequest::default().with_resources((0..count).map(resource).collect())
}

#[test]
fn unread_lists_stay_within_their_budget_unless_one_is_alone() {
    for (percent, held_max) in [(40, 2), (150, 1)] {
        let rig = Rig::new();
        let mut body = BytesMut::new();
        let bytes = rig.broker.memory.responses.amount_max() * percent / 100;
        describe(bytes / 30_000, 30_000).encode(&mut body, VERSION).expect("it is valid");
        let (body, contexts) = (body.freeze(), [(); 8].map(|()| rig.context(ApiKey::DescribeConfigs, VERSION)));
        let slow = async |context: &RequestContext, request| {
            context.broker.rt.sleep(SHORT).await;
            describe_configs::run(context, request).await
        };
        rig.run(async move {
            let held = Cell::new(0);
            let ask = async |context: RequestContext| {
                let rt = context.broker.rt.clone();
                let session = context.session.clone();
                crate::in_turn(context, body.clone(), 0, slow).await.expect("it is answered");
                held.update(|count| count + 1);
                assert!(held.get() <= held_max, "lists of {percent} % of the budget");
                rt.sleep(3 * SHORT).await;
                held.update(|count| count - 1);
                session.held.release();
            };
            join_all(contexts.map(&ask)).await;
        });
    }
}

/// In how many steps `handler` serves `request`.
fn steps<R: 'static, A>(
    rig: &Rig,
    key: ApiKey,
    handler: impl AsyncFn(&RequestContext, R) -> A + 'static,
    request: R,
) -> usize {
    let context = rig.context(key, VERSION);
    rig.run(async move {
        let mut work = pin!(handler(&context, request));
        let mut steps = 0;
        let counted = poll_fn(|task| {
            steps += 1;
            work.as_mut().poll(task)
        });
        counted.await;
        steps
    })
}

#[test]
fn other_clients_get_turns_while_many_configs_are_described() {
    assert!(steps(&Rig::new(), ApiKey::DescribeConfigs, describe_configs::run, describe(4_000, 4)) > 20);
}

#[test]
fn other_clients_get_turns_while_the_partitions_of_a_wide_topic_are_listed() {
    const PARTITIONS: i32 = 800;
    let rig = Rig::new();
    let name = TopicName(text("wide"));
    let topic = CreatableTopic::default().with_name(name.clone()).with_num_partitions(PARTITIONS);
    let create = CreateTopicsRequest::default().with_topics(vec![topic.with_replication_factor(1)]);
    steps(&rig, ApiKey::CreateTopics, create_topics::run, create);
    assert!(steps(&rig, ApiKey::Metadata, metadata::run, MetadataRequest::default().with_topics(None)) > 10);

    let partitions = (0..PARTITIONS).map(|index| ListOffsetsPartition::default().with_partition_index(index));
    let topic = ListOffsetsTopic::default().with_name(name).with_partitions(partitions.collect());
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    assert!(steps(&rig, ApiKey::ListOffsets, list_offsets::run, request) > 40);
}
