//! Metadata (API 3).
//!
//! *Behaviour*: returns brokers, topics, and partitions with leader and ISR, from the image. A missing topic is created
//! if the request and `auto.create.topics.enable` both allow it, usually before the response is sent. If the creation
//! takes longer or fails, the topic gets UNKNOWN_TOPIC_OR_PARTITION, which every client retries; if it exceeds a
//! limit, POLICY_VIOLATION. If a leader has probably just died, the response is delayed briefly so that it can name the
//! new leader.
//! *Versions*: 0 to 13. From 10 on topics may be named by id; 13 may answer with a top-level error.

mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{is_internal_topic, topic_name_fault};
use metadata::image::{Image, Partition, Topic};
use model::{BrokerId, TopicId};
use runtime::Pauses;

use crate::access::authorized_operations::{NOT_ASKED, ON_CLUSTER, ON_TOPIC};
use crate::broker::Broker;
use crate::topics::create_topics;
use crate::wire::error::{self, Code};
use crate::{Close, RequestContext};
pub(crate) use listing::PartlyEncodedResponse;

pub(crate) async fn run(context: &RequestContext, request: MetadataRequest) -> Result<PartlyEncodedResponse, Close> {
    let broker = &context.broker;
    let header = context.header;
    let may_create = may_create(context, &request);
    // In version 0 an empty list means all topics, in later versions null does.
    let mut wanted = request.topics.filter(|topics| header.version > 0 || !topics.is_empty());
    let pauses = &mut broker.rt.pauses();
    let mut missing = Vec::new();
    if let Some(topics) = &mut wanted {
        drop_duplicate_topics(topics, pauses).await;
        for topic in topics.iter().filter(|_| may_create) {
            missing.extend(
                name_to_auto_create(&broker.image(), topic).filter(|name| context.access().may_create_topic(name)),
            );
            pauses.count().await;
        }
    }
    let refused = if missing.is_empty() { Vec::new() } else { create_topics::automatically(context, missing).await };
    let refused = BTreeMap::from_iter(refused);
    let leads = |topic: &Topic, leader| topic.partitions.iter().any(|(_, partition)| partition.leader == Some(leader));
    let leads_any = |image: &Image, leader: BrokerId| {
        look_up_topics(image, wanted.as_deref()).flatten().any(|topic| leads(topic, leader))
    };
    broker.shard.followers.await_successors(leads_any).await;
    let bytes = estimate_topics_bytes(&broker.image(), wanted.as_deref(), pauses).await;
    context.reserve_response(bytes).await;
    if is_stale(broker, wanted.as_deref().unwrap_or_default()) {
        return Err(Close::Stale);
    }
    let image = broker.image();
    let on_topic = if request.include_topic_authorized_operations { ON_TOPIC } else { NOT_ASKED };
    let on_cluster = if request.include_cluster_authorized_operations { ON_CLUSTER } else { NOT_ASKED };
    let cluster = describe_cluster(context, &image).with_cluster_authorized_operations(on_cluster);
    let mut listing = PartlyEncodedResponse::new(header, cluster, bytes);
    let mut described = MetadataResponsePartition::default();
    for found in look_up_topics(&image, wanted.as_deref()) {
        let topic = found.map_or_else(|wanted| describe_unknown_topic(context, wanted, &refused), describe_topic);
        listing.add_topic(topic.with_topic_authorized_operations(on_topic), found.map_or(0, |it| it.partitions.len()));
        for (index, partition) in found.iter().flat_map(|topic| topic.partitions.iter()) {
            describe_partition(context, &image, *index, partition, &mut described);
            listing.add_partition(&described)?;
            pauses.count().await;
        }
        pauses.count().await;
    }
    Ok(listing)
}

/// Leaves out repetitions, as Kafka does. A name beside an id is ignored.
async fn drop_duplicate_topics(topics: &mut Vec<MetadataRequestTopic>, pauses: &mut Pauses<'_>) {
    let mut seen = BTreeSet::new();
    pauses.retain(topics, |it| seen.insert((it.topic_id, it.name.clone().filter(|_| it.topic_id.is_nil())))).await;
}

/// Looks up the `wanted` topics, or lists all topics if that is `None`. For an unknown topic it yields the request's
/// entry as the error.
fn look_up_topics<'a>(
    image: &'a Image,
    wanted: Option<&'a [MetadataRequestTopic]>,
) -> impl Iterator<Item = Result<&'a Topic, &'a MetadataRequestTopic>> {
    let all = wanted.is_none().then(|| image.listed_topics()).into_iter().flatten().map(Ok);
    let chosen = wanted.into_iter().flatten().map(|topic| named(image, topic).ok_or(topic));
    all.chain(chosen).map(|found| found.map(Arc::as_ref))
}

/// The size of the topics in the response, with three replicas for each partition.
async fn estimate_topics_bytes(
    image: &Image,
    wanted: Option<&[MetadataRequestTopic]>,
    pauses: &mut Pauses<'_>,
) -> usize {
    let mut bytes = 0;
    for found in look_up_topics(image, wanted) {
        bytes += found.map_or(50, |topic| topic.name.len() + 50 * (1 + topic.partitions.len()));
        pauses.count().await;
    }
    bytes
}

/// Whether the request creates missing topics. Versions before 4 always allow that.
pub(crate) fn may_create(context: &RequestContext, request: &MetadataRequest) -> bool {
    (request.allow_auto_topic_creation || context.header.version < 4)
        && context.broker.config.broker.auto_create_topics_enable
}

/// Whether this broker has probably lost its leaderships without learning of it. Its outdated Metadata response would
/// then keep clients here, whereas clients that get no response ask another broker.
fn is_stale(broker: &Broker, wanted: &[MetadataRequestTopic]) -> bool {
    let stays = |wanted: &MetadataRequestTopic| {
        let image = broker.image();
        named(&image, wanted).is_some_and(|topic| topic.partitions.values().all(|it| broker.stays_in_site(&image, it)))
    };
    broker.redirects_until().is_some_and(|until| broker.rt.now() < until)
        && (wanted.is_empty() || !wanted.iter().all(stays))
}

/// Returns the requested topic's name if the topic does not exist and may be created automatically.
fn name_to_auto_create(image: &Image, topic: &MetadataRequestTopic) -> Option<String> {
    let name = topic.name.as_ref().filter(|_| topic.topic_id.is_nil())?.as_str();
    let is_missing = image.topic_by_name(name).is_none();
    (is_missing && topic_name_fault(name).is_none() && !is_internal_topic(name)).then(|| name.to_owned())
}

/// Brokers without the client's listener are left out.
fn describe_cluster(context: &RequestContext, image: &Image) -> MetadataResponse {
    let listener = &context.listener().name;
    let brokers = image.brokers().values().filter(|registered| !registered.fenced).filter_map(|registered| {
        let endpoint = registered.endpoint(listener)?;
        let broker = MetadataResponseBroker::default()
            .with_node_id(wire(registered.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(endpoint.port.into());
        Some(broker.with_rack(registered.rack.clone().map(StrBytes::from_string)))
    });
    let brokers: Vec<_> = brokers.collect();
    // Admin clients wait for a controller that is not listed. Every broker passes requests on to it.
    let is_listed = |id: &BrokerId| brokers.iter().any(|broker| broker.node_id == wire(*id));
    let controller =
        image.controller().map(|id| [id, context.broker.shard.cx.me].into_iter().find(is_listed).unwrap_or(id));
    MetadataResponse::default()
        .with_brokers(brokers)
        .with_cluster_id(Some(StrBytes::from_string(image.cluster_id().to_string())))
        .with_controller_id(controller.map_or_else(|| WireBrokerId(-1), wire))
}

/// Looks up a requested topic by name or by id.
pub(crate) fn named<'a>(image: &'a Image, wanted: &MetadataRequestTopic) -> Option<&'a Arc<Topic>> {
    match &wanted.name {
        Some(name) if wanted.topic_id.is_nil() => image.topic_by_name(name.as_str()),
        _ => image.topic_by_public_id(TopicId(wanted.topic_id)),
    }
}

/// Builds the response's entry for a topic that does not exist. `refused` has the error codes of the names whose
/// automatic creation the controller has refused.
fn describe_unknown_topic(
    context: &RequestContext,
    wanted: &MetadataRequestTopic,
    refused: &BTreeMap<String, Code>,
) -> MetadataResponseTopic {
    let MetadataRequestTopic { topic_id: id, name, .. } = wanted.clone();
    let code = match &name {
        Some(name) if id.is_nil() => match refused.get(name.as_str()) {
            Some(code) => *code,
            None => unknown_topic(name).code(),
        },
        _ => ResponseError::UnknownTopicId.code(),
    };
    MetadataResponseTopic::default()
        .with_error_code(code)
        .with_topic_id(id)
        .with_is_internal(name.as_ref().is_some_and(|name| is_internal_topic(name)))
        // In versions before 12 the name cannot be null.
        .with_name(name.or_else(|| (context.header.version < 12).then(TopicName::default)))
}

/// Chooses the error for a topic name that was not found. Clients give up on an invalid name, but retry for a topic
/// that may still be created.
pub(crate) fn unknown_topic(name: &str) -> ResponseError {
    match topic_name_fault(name) {
        Some(_) => ResponseError::InvalidTopicException,
        None => ResponseError::UnknownTopicOrPartition,
    }
}

fn describe_topic(topic: &Topic) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_is_internal(is_internal_topic(&topic.name))
        .with_topic_id(topic.public_id().0)
}

/// Fills `described` with the metadata of one partition. The caller reuses it for all partitions, to save allocations.
fn describe_partition(
    context: &RequestContext,
    image: &Image,
    index: i32,
    partition: &Partition,
    described: &mut MetadataResponsePartition,
) {
    fn refill(list: &mut Vec<WireBrokerId>, ids: impl Iterator<Item = BrokerId>) {
        list.clear();
        list.extend(ids.map(wire));
    }
    (described.error_code, described.leader_id) = leader(context, image, partition);
    described.partition_index = index;
    described.leader_epoch = partition.leader_epoch.0;
    refill(&mut described.replica_nodes, partition.replicas.iter().copied());
    refill(&mut described.isr_nodes, partition.isr.iter().copied());
    refill(&mut described.offline_replicas, offline_replicas(image, partition));
}

fn lacks_listener(context: &RequestContext, image: &Image, broker: BrokerId) -> bool {
    image.brokers().get(&broker).is_some_and(|registered| registered.endpoint(&context.listener().name).is_none())
}

/// The error code of a partition in the response, and its leader if the client can reach that.
pub(crate) fn leader(context: &RequestContext, image: &Image, partition: &Partition) -> (Code, WireBrokerId) {
    match partition.leader {
        Some(leader) if !lacks_listener(context, image, leader) => (error::NONE, wire(leader)),
        Some(_) => (context.header.code(&ResponseError::ListenerNotFound), WireBrokerId(-1)),
        None => (ResponseError::LeaderNotAvailable.code(), WireBrokerId(-1)),
    }
}

/// Replicas on brokers that are fenced or unknown, and those whose logs have failed.
pub(crate) fn offline_replicas<'a>(image: &'a Image, partition: &'a Partition) -> impl Iterator<Item = BrokerId> + 'a {
    let is_there = |id: &BrokerId| image.brokers().get(id).is_some_and(|broker| !broker.fenced);
    let is_offline = move |id: &BrokerId| !is_there(id) || partition.offline.contains(id);
    partition.replicas.iter().copied().filter(is_offline)
}

pub(crate) fn wire(id: BrokerId) -> WireBrokerId {
    WireBrokerId(id.0)
}

pub(crate) fn wire_all(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().copied().map(wire).collect()
}
