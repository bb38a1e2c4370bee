//! CreateTopics (API 19), and the automatic creation of topics for Metadata requests.
//!
//! *Behaviour*: one metadata command creates all topics of a request. The response is sent once every shard of this
//! broker knows about them. A topic with a tagged field is undeleted (`deleted_topics`) or restored (`restore`).
//! *Versions*: 2 to 7.

use std::rc::Rc;
use std::time::Duration;

use config::topic::describe;
use futures_lite::future::or;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{CreateTopicError, CreatedTopic, ManualAssignment, NewTopic};
use metadata::request::{CreateTopics, SubmitError, UndeleteTopic};
use model::{BrokerId, TopicId};
use runtime::local;
use uuid::Uuid;

use crate::broker::{Broker, timeout};
use crate::memory::join_bounded;
use crate::tags;
use crate::throttle::{EXCEEDED, EXCEEDED_MESSAGE, Mutations};
use crate::topics::restore;
use crate::wire::error::{self, Code, KafkaCode};
use crate::{Header, RequestContext};

/// How long a Metadata request waits for the topics that it creates. Responses leave in request order, so later produce
/// responses on the same connection wait too. A client whose topic does not exist yet asks again after about 100 ms.
const AUTO_CREATION_WAIT: Duration = Duration::from_millis(100);

/// About what a created topic takes in the response, with its configs.
const RESULT_BYTES: usize = 1 << 10;

/// The name of a topic, and whether it was created.
type Outcome = (String, Result<CreatedTopic, CreateTopicError>);

pub(crate) async fn run(context: &RequestContext, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let broker = &context.broker;
    if let Some(id) = request.topics.iter().find_map(|topic| tags::UNDELETE.value(&topic.unknown_tagged_fields)) {
        return CreateTopicsResponse::default().with_topics(undelete(broker, &request, id).await);
    }
    let folder = request.topics.iter().find_map(|topic| tags::RESTORE.value(&topic.unknown_tagged_fields).cloned());
    let mut topics: Vec<NewTopic> = request.topics.into_iter().map(change).collect();
    let name = |topic: &NewTopic| TopicName(topic.name.clone().into());
    if let Some(folder) = folder
        && let Err(error) = restore::fill(context, &mut topics, &folder, request.validate_only).await
    {
        let refusals = topics.iter().map(|topic| refusal(name(topic), error.code(), error.to_string()));
        return CreateTopicsResponse::default().with_topics(refusals.collect());
    }
    let mut quota = Mutations::of(context, request.validate_only);
    let excess = quota.take_excess(context, &mut topics, |topic| cost(broker, topic));
    let names: Vec<TopicName> = topics.iter().map(name).collect();
    let outcomes = create(broker, topics, request.validate_only, timeout(request.timeout_ms)).await;
    quota.refund(outcomes.as_deref());
    quota.pause(context);
    let mut results: Vec<_> = match outcomes {
        Ok(outcomes) => {
            context
                .reserve_response(outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).count() * RESULT_BYTES)
                .await;
            let describe = async |(name, outcome): Outcome| result(broker, context.header, name, outcome);
            join_bounded(context, outcomes.into_iter().map(&describe)).await
        }
        Err(error) => names.into_iter().map(|name| refusal(name, error.code(), error.to_string())).collect(),
    };
    results.extend(excess.iter().map(|topic| refusal(name(topic), EXCEEDED, EXCEEDED_MESSAGE.into())));
    CreateTopicsResponse::default().with_topics(results)
}

/// The number of partitions that the creation would add. Applications create their topics at every start, and must learn
/// that those exist whatever the quota says.
fn cost(broker: &Broker, topic: &NewTopic) -> (String, usize) {
    let asked = if topic.partitions == -1 { broker.config.broker.num_partitions } else { topic.partitions };
    let partitions = match topic.assignments.len() {
        _ if broker.image().topic_by_name(&topic.name).is_some() => 0,
        // Only a client that may import gets here with this config.
        _ if topic.configs.iter().any(|(name, _)| name == extensions::import::SOURCE) => 0,
        0 => usize::try_from(asked).unwrap_or(0),
        assigned => assigned,
    };
    (topic.name.clone(), partitions)
}

async fn undelete(broker: &Rc<Broker>, request: &CreateTopicsRequest, id: &[u8]) -> Vec<CreatableTopicResult> {
    let refuse =
        |code, why: String| request.topics.iter().map(|it| refusal(it.name.clone(), code, why.clone())).collect();
    let ([topic], Ok(id)) = (&request.topics[..], Uuid::from_slice(id)) else {
        return refuse(ResponseError::InvalidRequest.code(), "A request undeletes one topic, by its id.".to_owned());
    };
    let undelete =
        UndeleteTopic { id: TopicId(id), name: topic.name.to_string(), validate_only: request.validate_only };
    match broker.change_metadata(undelete, timeout(request.timeout_ms)).await {
        Ok(Ok(())) => {
            let id = broker.image().topic_known_as(TopicId(id)).map_or(id, |topic| topic.public_id().0);
            vec![CreatableTopicResult::default().with_name(topic.name.clone()).with_topic_id(id)]
        }
        Ok(Err(error)) => refuse(error.code(), error.to_string()),
        Err(error) => refuse(error.code(), error.to_string()),
    }
}

/// Creates topics that a Metadata request named, with the broker's defaults. Waits for at most `AUTO_CREATION_WAIT`;
/// the controller finishes the creation even if that takes longer. Returns the names that the controller refused for
/// good, with the error codes: they collide with other topics, or exceed a limit.
///
/// Other failures are not returned: the Metadata response then says that the topic does not exist, and the client asks
/// again. The same goes for topics beyond the client's quota.
pub(crate) async fn automatically(context: &RequestContext, names: Vec<String>) -> Vec<(String, Code)> {
    let broker = &context.broker;
    let bytes: usize = names.iter().map(|name| size_of::<NewTopic>() + name.len()).sum();
    // The creation reserves its own memory, because it may take longer than the Metadata request, which releases its
    // memory when it is answered.
    let Some(held) = broker.small_bytes.try_acquire(bytes.max(limits::SMALL_BYTES_MIN)) else { return Vec::new() };
    let change = |name| NewTopic { name, partitions: -1, replication_factor: -1, ..NewTopic::default() };
    let (mut topics, mut quota) = (Vec::from_iter(names.into_iter().map(change)), Mutations::of(context, false));
    quota.take_excess(context, &mut topics, |topic| cost(broker, topic));
    if topics.is_empty() {
        return Vec::new();
    }
    let (done, refused) = local::oneshot();
    let creating = broker.clone();
    broker.rt.spawn(async move {
        let outcomes = create(&creating, topics, false, AUTO_CREATION_WAIT).await;
        quota.refund(outcomes.as_deref());
        let outcomes = outcomes.unwrap_or_else(|error| {
            tracing::debug!("topics that a client asked for are not created yet: {error}");
            Vec::new()
        });
        let refused = outcomes.into_iter().filter_map(|(name, outcome)| {
            use CreateTopicError::{InvalidName, OverBudget, TooManyPartitions};
            let error =
                outcome.err().filter(|error| matches!(error, InvalidName(_) | OverBudget(_) | TooManyPartitions))?;
            Some((name, error.code()))
        });
        done.send(refused.collect());
        drop(held);
    });
    or(async { refused.await.unwrap_or_default() }, async {
        broker.rt.sleep(AUTO_CREATION_WAIT).await;
        Vec::new()
    })
    .await
}

async fn create(
    broker: &Rc<Broker>,
    topics: Vec<NewTopic>,
    validate_only: bool,
    wait: Duration,
) -> Result<Vec<Outcome>, SubmitError> {
    let outcomes = broker.change_metadata(CreateTopics { topics, validate_only }, wait).await?;
    for (name, outcome) in &outcomes {
        if let Err(CreateTopicError::OverBudget(why)) = outcome {
            broker.shard.cx.budgets.on_refused("partitions", format_args!("refused to create topic {name}: {why}"));
        }
    }
    Ok(outcomes)
}

fn change(topic: CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| ManualAssignment {
        partition: assignment.partition_index,
        brokers: assignment.broker_ids.into_iter().map(|id| BrokerId(id.0)).collect(),
    });
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        restored: None,
        configs: topic.configs.into_iter().map(|c| (c.name.to_string(), c.value.map(|v| v.to_string()))).collect(),
    }
}

fn result(
    broker: &Broker,
    header: Header,
    name: String,
    outcome: Result<CreatedTopic, CreateTopicError>,
) -> CreatableTopicResult {
    let name = TopicName(StrBytes::from_string(name));
    match outcome {
        Ok(created) => CreatableTopicResult::default()
            .with_name(name)
            .with_topic_id(created.id.0)
            .with_error_code(error::NONE)
            .with_num_partitions(created.partitions)
            .with_replication_factor(created.replication_factor)
            // Versions before 5 do not have these fields (KIP-525).
            .with_configs((header.version >= 5).then(|| configs(broker, &created))),
        Err(error) => refusal(name, error.code(), error.to_string()),
    }
}

/// All configs of a new topic (KIP-525).
fn configs(broker: &Broker, created: &CreatedTopic) -> Vec<CreatableTopicConfigs> {
    let described = describe::topic(&created.configs, &broker.running(&broker.image()));
    described
        .into_iter()
        .map(|config| {
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(config.name.to_string()))
                .with_value(config.value.map(StrBytes::from_string))
                .with_config_source(config.source as i8)
        })
        .collect()
}

pub(crate) fn refusal(name: TopicName, code: Code, message: String) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(code)
        .with_error_message(Some(StrBytes::from_string(message)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
}
