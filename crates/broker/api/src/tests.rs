//! What clients are told when the controller is slow, changes or refuses.

mod listings;
mod page;
mod rig;

use std::rc::Rc;
use std::time::Duration;

use ::metadata::request::SubmitError;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    MetadataRequest, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, StrBytes};
use mesh::message::{FetchError, ListOffsetsError, ProduceError};

use super::{Header, RequestContext, Session};
use crate::configs::describe_configs::TOPIC;
use crate::configs::incremental_alter_configs;
use crate::records::fetch;
use crate::topics::{create_topics, metadata};
use crate::transactions::init_producer_id;
use crate::wire::error::{Code, NONE};
use rig::Rig;

const UNKNOWN_TOPIC: Code = 3;
const INVALID_TOPIC: Code = 17;
const COORDINATOR_LOAD_IN_PROGRESS: Code = 14;
const TOPIC_ALREADY_EXISTS: Code = 36;
const INVALID_CONFIG: Code = 40;
const NOT_CONTROLLER: Code = 41;
const INVALID_REQUEST: Code = 42;
const FENCED_LEADER_EPOCH: Code = 74;

/// Maximum acceptable response delay, including a margin for the simulated machine.
const SHORT: Duration = Duration::from_millis(110);
const LONG: Duration = Duration::from_secs(3600);

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

impl Rig {
    fn context(&self, key: ApiKey, version: i16) -> RequestContext {
        let session = Rc::new(Session::new(0, ([127, 0, 0, 1], 1).into()));
        let header = Header { key, version, correlation_id: 1 };
        RequestContext { broker: self.broker.clone(), session, header, client_id: None, denials: 0.into(), stage: None }
    }

    /// Sends a Metadata request. Returns each topic's error code and the response time.
    fn metadata(&self, names: &[&str], may_create: bool) -> (Vec<Code>, Duration) {
        let wanted = |name: &&str| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(names.iter().map(wanted).collect()))
            .with_allow_auto_topic_creation(may_create);
        let context = self.context(ApiKey::Metadata, 8);
        let (response, took) =
            self.time(async move { metadata::run(&context, request).await.expect("it is answered") });
        (response.topics.iter().map(|topic| topic.errors.first().copied().unwrap_or(NONE)).collect(), took)
    }

    /// Sends an InitProducerId request. Returns the producer id or the error code, and the response time.
    fn init_producer_id(&self) -> (Result<i64, Code>, Duration) {
        let (context, request) =
            (self.context(ApiKey::InitProducerId, 5), InitProducerIdRequest::default().with_transactional_id(None));
        let (response, took) = self.time(async move { init_producer_id::run(&context, request).await });
        (if response.error_code == NONE { Ok(response.producer_id.0) } else { Err(response.error_code) }, took)
    }
}

#[test]
fn a_metadata_request_creates_a_missing_topic_before_it_is_answered() {
    let rig = Rig::new();
    assert_eq!(rig.metadata(&["new"], true).0, [NONE]);
    assert_eq!(rig.controller.asked.get(), 1);
}

/// Authorization lets a request for an existing topic through, and the topic may be deleted before the handler runs. So
/// the handler must check the right to create it.
#[test]
fn the_handler_of_metadata_creates_no_topic_without_the_right() {
    let rig = Rig::denying_all();
    assert_eq!(rig.metadata(&["deleted"], true).0, [UNKNOWN_TOPIC]);
    assert_eq!(rig.controller.asked.get(), 0);
}

/// Any other error code makes librdkafka drop messages, and a delay would hold up the produce responses queued behind
/// this response.
#[test]
fn a_failed_auto_creation_returns_unknown_topic_without_delay() {
    let errors = [SubmitError::NotController { controller: None }, SubmitError::Busy, SubmitError::Unknown];
    for error in errors {
        let rig = Rig::new();
        rig.controller.refuses.replace(Some(error.clone()));
        let (codes, took) = rig.metadata(&["new"], true);
        assert_eq!(codes, [UNKNOWN_TOPIC], "{error}");
        assert!(took < SHORT, "{took:?} after {error}");
        rig.controller.refuses.take();
        assert_eq!(rig.metadata(&["new"], true).0, [NONE]);
    }
}

#[test]
fn a_slow_creation_goes_on_after_the_response() {
    let rig = Rig::new();
    rig.controller.takes.set(Duration::from_secs(3));
    let (codes, took) = rig.metadata(&["new"], true);
    assert_eq!(codes, [UNKNOWN_TOPIC]);
    assert!(took < SHORT, "{took:?}");
    rig.pass(Duration::from_secs(4));
    assert_eq!(rig.metadata(&["new"], false).0, [NONE]);
    assert_eq!(rig.broker.small_bytes.used(), 0);
}

#[test]
fn invalid_names_get_invalid_topic_and_internal_topics_are_not_created() {
    let rig = Rig::new();
    let long = "x".repeat(250);
    for may_create in [false, true] {
        let (codes, _) =
            rig.metadata(&["a b", "..", "", &long, "__consumer_offsets", "__transaction_state"], may_create);
        let (invalid, unknown) = codes.split_at(4);
        assert_eq!((invalid, unknown), (&[INVALID_TOPIC; 4][..], &[UNKNOWN_TOPIC; 2][..]));
    }
    assert_eq!(rig.controller.asked.get(), 0);
    assert_eq!(rig.metadata(&["a.b"], true).0, [NONE]);
    assert_eq!(rig.metadata(&["a_b"], true).0, [INVALID_TOPIC], "metrics could not tell it from a.b");
}

#[test]
fn producers_get_ids_from_allocated_blocks_while_the_controller_hangs() {
    let rig = Rig::new();
    let (first, _) = rig.init_producer_id();
    let first = first.expect("the controller answers");
    for next in first + 1..first + 950 {
        assert_eq!(rig.init_producer_id().0, Ok(next));
    }
    rig.pass(Duration::from_secs(1));
    assert_eq!(rig.controller.asked.get(), 2, "the next block is there before the last id is used up");
    rig.controller.takes.set(LONG);
    for next in first + 950..first + 2000 {
        assert_eq!(rig.init_producer_id(), (Ok(next), Duration::ZERO));
    }
    let (refused, took) = rig.init_producer_id();
    assert_eq!(refused, Err(COORDINATOR_LOAD_IN_PROGRESS), "sarama and others take any other code for fatal");
    assert!(took <= Duration::from_secs(1), "{took:?}");
    rig.controller.takes.set(Duration::from_millis(5));
    assert!(rig.init_producer_id().0.is_ok(), "another controller answers, though the first one still hangs");
}

#[test]
fn init_producer_id_returns_a_retriable_code_for_controller_errors() {
    let errors = [SubmitError::NotController { controller: None }, SubmitError::Busy, SubmitError::Unknown];
    for error in errors {
        let rig = Rig::new();
        rig.controller.refuses.replace(Some(error.clone()));
        assert_eq!(rig.init_producer_id().0, Err(COORDINATOR_LOAD_IN_PROGRESS), "{error}");
        rig.controller.refuses.take();
        assert!(rig.init_producer_id().0.is_ok(), "after {error}");
    }
}

/// Java's admin client passes any other code to the application; Kafka Connect then fails a connector's task.
#[test]
fn create_topics_returns_not_controller_while_the_controller_is_unavailable() {
    let rig = Rig::new();
    let topic = CreatableTopic::default().with_name(TopicName(text("t"))).with_num_partitions(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic.with_replication_factor(1)]);
    let create = || {
        let (context, request) = (rig.context(ApiKey::CreateTopics, 7), request.clone().with_timeout_ms(1000));
        rig.run(async move { create_topics::run(&context, request).await }).topics[0].error_code
    };
    for error in [SubmitError::Unknown, SubmitError::Busy, SubmitError::Stopping] {
        rig.controller.refuses.replace(Some(error.clone()));
        assert_eq!(create(), NOT_CONTROLLER, "{error}");
    }
    rig.controller.refuses.take();
    assert_eq!((create(), create()), (NONE, TOPIC_ALREADY_EXISTS));
}

#[test]
fn a_duplicate_config_resource_fails_without_affecting_other_resources() {
    let rig = Rig::new();
    assert_eq!(rig.metadata(&["t", "u", "v"], true).0, [NONE; 3]);
    let resource = |(topic, value): (&str, &str)| {
        let config = AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text(topic));
        resource.with_configs(vec![config])
    };
    let resources = [("t", "1"), ("t", "1"), ("u", "soon"), ("v", "1")].map(resource);
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources.to_vec());
    let context = rig.context(ApiKey::IncrementalAlterConfigs, 1);
    let response = rig.run(async move { incremental_alter_configs::run(&context, request).await });
    let codes: Vec<Code> = response.responses.iter().map(|response| response.error_code).collect();
    assert_eq!(codes, [INVALID_REQUEST, INVALID_REQUEST, INVALID_CONFIG, NONE]);
}

/// The hint lets the client continue immediately. Without the leader epoch it would have to refresh its metadata first.
#[test]
fn a_fetch_with_an_old_leader_epoch_gets_the_current_leader_and_epoch() {
    const VERSION: i16 = 16;
    let rig = Rig::new();
    assert_eq!(rig.metadata(&["t"], true).0, [NONE]);
    let controller = rig.controller.clone();
    rig.run(async move { controller.elect_again("t", 0).await });
    let topic = rig.broker.image().topic_by_name("t").expect("it was created").id;
    let partition = FetchPartition::default().with_current_leader_epoch(0).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic_id(topic.0).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
    let context = rig.context(ApiKey::Fetch, VERSION);
    let answer = rig.run(async move { fetch::run(&context, request).await }).expect("it is answered");
    let mut frame = Bytes::from(answer.frame.concat()).split_off(4);
    ResponseHeader::decode(&mut frame, FetchResponse::header_version(VERSION)).expect("a header");
    let response = FetchResponse::decode(&mut frame, VERSION).expect("a response");
    let partition = &response.responses[0].partitions[0];
    let leader = (partition.current_leader.leader_id.0, partition.current_leader.leader_epoch);
    assert_eq!((partition.error_code, leader), (FENCED_LEADER_EPOCH, (1, 1)));
    assert_eq!(response.node_endpoints[0].node_id.0, 1);
}

#[test]
fn error_codes_newer_than_the_request_version_are_replaced() {
    let header = |key, version| Header { key, version, correlation_id: 1 };
    let (storage, leader) = (ResponseError::KafkaStorageError.code(), ResponseError::NotLeaderOrFollower.code());
    assert_eq!(header(ApiKey::Produce, 3).code(&ProduceError::Storage), leader);
    assert_eq!(header(ApiKey::Produce, 4).code(&ProduceError::Storage), storage);
    assert_eq!(header(ApiKey::Fetch, 5).code(&FetchError::Storage), leader);
    assert_eq!(header(ApiKey::Fetch, 6).code(&FetchError::Storage), storage);
    let not_available = ListOffsetsError::OffsetNotAvailable;
    assert_eq!(header(ApiKey::ListOffsets, 4).code(&not_available), ResponseError::LeaderNotAvailable.code());
    assert_eq!(header(ApiKey::ListOffsets, 5).code(&not_available), ResponseError::OffsetNotAvailable.code());
    assert_eq!(header(ApiKey::ListOffsets, 4).code(&FetchError::NotLeader), leader);
}
