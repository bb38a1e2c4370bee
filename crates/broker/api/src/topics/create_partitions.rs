//! CreatePartitions (API 37).
//!
//! *Behaviour*: raises a topic's number of partitions to the given count; never lowers it.
//! *Versions*: 0 to 3.

use config::topic::is_importing;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{CreatePartitionsError, PartitionIncrease};
use metadata::request::CreatePartitions;
use model::BrokerId;

use crate::RequestContext;
use crate::broker::timeout;
use crate::throttle::{EXCEEDED, EXCEEDED_MESSAGE, Mutations};
use crate::wire::error::{Code, KafkaCode};

pub(crate) async fn run(context: &RequestContext, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let broker = &context.broker;
    let mut topics: Vec<PartitionIncrease> = request.topics.into_iter().map(change).collect();
    let mut quota = Mutations::of(context, request.validate_only);
    let excess = quota.take_excess(context, &mut topics, |asked| {
        let image = broker.image();
        let topic = image.topic_by_name(&asked.name);
        let charged = topic.filter(|topic| !(is_importing(&topic.configs) && context.access().may_import()));
        let present = charged.map_or(usize::MAX, |topic| topic.partitions.len());
        (asked.name.clone(), usize::try_from(asked.count).unwrap_or(0).saturating_sub(present))
    });
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let change = CreatePartitions { topics, validate_only: request.validate_only };
    let outcomes = broker.change_metadata(change, timeout(request.timeout_ms)).await;
    quota.refund(outcomes.as_deref());
    quota.pause(context);
    for (name, outcome) in outcomes.iter().flatten() {
        if let Err(CreatePartitionsError::OverBudget(why)) = outcome {
            broker
                .shard
                .cx
                .budgets
                .on_refused("partitions", format_args!("refused to add partitions to topic {name}: {why}"));
        }
    }
    let mut results: Vec<_> = match outcomes {
        Ok(outcomes) => outcomes
            .into_iter()
            .map(|(name, outcome)| result(name, outcome.err().map(|error| (error.code(), error.to_string()))))
            .collect(),
        Err(error) => names.into_iter().map(|name| result(name, Some((error.code(), error.to_string())))).collect(),
    };
    results.extend(excess.into_iter().map(|topic| result(topic.name, Some((EXCEEDED, EXCEEDED_MESSAGE.into())))));
    CreatePartitionsResponse::default().with_results(results)
}

fn change(topic: CreatePartitionsTopic) -> PartitionIncrease {
    let brokers = |ids: Vec<kafka_protocol::messages::BrokerId>| ids.into_iter().map(|id| BrokerId(id.0)).collect();
    PartitionIncrease {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.map(|all| all.into_iter().map(|one| brokers(one.broker_ids)).collect()),
    }
}

fn result(name: String, refusal: Option<(Code, String)>) -> CreatePartitionsTopicResult {
    let result = CreatePartitionsTopicResult::default().with_name(TopicName(StrBytes::from_string(name)));
    match refusal {
        Some((code, message)) => result.with_error_code(code).with_error_message(Some(StrBytes::from_string(message))),
        None => result.with_error_message(None),
    }
}
