//! Every version of every API that is advertised is answered in that version, both with success and with an error.
//!
//! Why errors too: their responses have fields that a successful one leaves at the default, and a codec refuses to
//! write a field that the version does not have.

mod admin;
mod groups;
mod security;
mod share_groups;
mod share_sessions;
mod transactions;

use bytes::Bytes;
use harness::requests::{self, EARLIEST, LATEST, text, topic_name};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::support::load::create_topic;
use crate::support::wire::{Wire, batch, frame};
use crate::support::{fresh_name, shared};
use api::TABLE;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_TOPIC: i16 = 17;
const INVALID_REQUIRED_ACKS: i16 = 21;
const UNSUPPORTED_VERSION: i16 = 35;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const INVALID_PARTITIONS: i16 = 37;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const UNKNOWN_LEADER_EPOCH: i16 = 75;
const ELECTION_NOT_NEEDED: i16 = 84;
const UNKNOWN_TOPIC_ID: i16 = 100;
const MISMATCHED_ENDPOINT_TYPE: i16 = 114;

/// Bit masks of all operations on a topic and on the cluster: bit n stands for the operation with code n in Kafka's
/// `AclOperation`.
const ALL_ON_TOPIC: i32 = 0b1101_1111_1000;
const ALL_ON_CLUSTER: i32 = 0b1_1111_1010_0000;
/// The value in a response if the client did not ask for the operations.
const NO_OPERATIONS: i32 = i32::MIN;

/// No topic in these tests has this partition.
const NO_PARTITION: i32 = 99;
/// No topic has this id.
const NO_ID: Uuid = Uuid::from_u128(7);

#[test]
fn every_advertised_version_is_answered_in_that_version() {
    let bootstrap = shared::bootstrap();
    let listed = Wire::connect(&bootstrap).ask(&ApiVersionsRequest::default(), 0).api_keys;
    let mut client = Client::connect(&bootstrap);
    for api in TABLE {
        let listed = listed.iter().find(|listed| listed.api_key == api.key as i16).expect("what is served is listed");
        if shared::foreign().is_none() {
            let min = if api.key == ApiKey::Produce { 0 } else { api.min };
            assert_eq!((listed.min_version, listed.max_version), (min, api.max), "{:?}", api.key);
        }
        for version in api.min..=api.max.min(listed.max_version) {
            // libtest shows this only if the test fails.
            println!("{:?} {version}", api.key);
            client.version = version;
            client.exchange(api.key);
        }
    }
    if shared::foreign().is_none() {
        assert_eq!(listed.len(), TABLE.len(), "nothing else is listed");
    }
}

/// The broker lists these versions without serving them, because librdkafka compresses only if they are listed.
#[test]
fn produce_versions_0_to_2_close_the_connection() {
    let bootstrap = shared::bootstrap();
    for version in 0..=2 {
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(&frame(&[0, 0, 0, version, 0, 0, 0, 1, 0, 1, b'c', 0, 1, 0, 0, 0, 0, 0, 0, 0, 0])).expect("open");
        assert!(wire.is_closed(), "version {version}");
    }
}

/// A connection and the topic that its requests use.
struct Client {
    wire: Wire,
    bootstrap: String,
    name: String,
    id: Uuid,
    broker: BrokerId,
    version: i16,
    end_offset: i64,
    producer_id: i64,
}

impl Client {
    fn connect(bootstrap: &str) -> Client {
        let name = fresh_name("versions");
        // The test's records have old timestamps.
        create_topic(bootstrap, &name, 1, &[("retention.ms", "-1")]);
        let mut wire = Wire::connect(bootstrap);
        let found = wire.ask(&requests::metadata(&name, true), 12);
        let (id, broker) = (found.topics[0].topic_id, found.brokers[0].node_id);
        Client { wire, bootstrap: bootstrap.to_owned(), name, id, broker, version: 0, end_offset: 0, producer_id: -1 }
    }

    fn ask<R: Request>(&mut self, request: &R) -> R::Response {
        self.wire.ask(request, self.version)
    }

    fn name(&self) -> TopicName {
        topic_name(&self.name)
    }

    fn exchange(&mut self, key: ApiKey) {
        match key {
            ApiKey::Produce => self.produce(),
            ApiKey::Fetch => self.fetch(),
            ApiKey::ShareFetch => self.share_fetch(),
            ApiKey::ShareAcknowledge => self.share_acknowledge(),
            ApiKey::ListOffsets => self.list_offsets(),
            ApiKey::Metadata => self.metadata(),
            ApiKey::ApiVersions => self.api_versions(),
            ApiKey::CreateTopics => self.create_topics(),
            ApiKey::DeleteTopics => self.delete_topics(),
            ApiKey::DeleteRecords => self.delete_records(),
            ApiKey::InitProducerId => self.init_producer_id(),
            ApiKey::OffsetForLeaderEpoch => self.offset_for_leader_epoch(),
            ApiKey::DescribeConfigs => self.describe_configs(),
            ApiKey::CreatePartitions => self.create_partitions(),
            ApiKey::IncrementalAlterConfigs => self.incremental_alter_configs(),
            ApiKey::DescribeCluster => self.describe_cluster(),
            ApiKey::ElectLeaders => self.elect_leaders(),
            ApiKey::DescribeQuorum => self.describe_quorum(),
            // Apache Kafka has other features, and would unregister any broker.
            ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UnregisterBroker | ApiKey::UpdateFeatures
                if shared::foreign().is_some() => {}
            ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UnregisterBroker => self.change_members(key),
            ApiKey::UpdateFeatures => self.update_features(),
            ApiKey::DescribeTopicPartitions => self.describe_topic_partitions(),
            ApiKey::AlterConfigs => self.alter_configs(),
            ApiKey::AlterReplicaLogDirs => self.alter_replica_log_dirs(),
            ApiKey::DescribeLogDirs => self.describe_log_dirs(),
            ApiKey::ListConfigResources => self.list_config_resources(),
            ApiKey::AlterPartitionReassignments => self.alter_partition_reassignments(),
            ApiKey::ListPartitionReassignments => self.list_partition_reassignments(),
            ApiKey::SaslHandshake => self.sasl_handshake(),
            ApiKey::SaslAuthenticate => self.sasl_authenticate(),
            ApiKey::DescribeAcls => self.describe_acls(),
            ApiKey::CreateAcls => self.create_acls(),
            ApiKey::DeleteAcls => self.delete_acls(),
            ApiKey::DescribeUserScramCredentials => self.describe_user_scram_credentials(),
            ApiKey::AlterUserScramCredentials => self.alter_user_scram_credentials(),
            ApiKey::DescribeClientQuotas => self.describe_client_quotas(),
            ApiKey::AlterClientQuotas => self.alter_client_quotas(),
            ApiKey::AddPartitionsToTxn => self.add_partitions_to_txn(),
            ApiKey::AddOffsetsToTxn => self.add_offsets_to_txn(),
            ApiKey::EndTxn => self.end_txn(),
            ApiKey::WriteTxnMarkers => self.write_txn_markers(),
            ApiKey::TxnOffsetCommit => self.txn_offset_commit(),
            ApiKey::DescribeProducers => self.describe_producers(),
            ApiKey::DescribeTransactions => self.describe_transactions(),
            ApiKey::ListTransactions => self.list_transactions(),
            other => self.exchange_about_groups(other),
        }
    }

    fn produce(&mut self) {
        assert_eq!(self.try_produce(-1, NO_PARTITION), (UNKNOWN_TOPIC_OR_PARTITION, -1));
        assert_eq!(self.try_produce(2, 0), (INVALID_REQUIRED_ACKS, -1));
        assert_eq!(self.try_produce(-1, 0), (0, self.end_offset));
        self.end_offset += 1;
    }

    /// Returns the error code and the base offset.
    fn try_produce(&mut self, acks: i16, partition: i32) -> (i16, i64) {
        let records = batch(&[b"value"]);
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(records));
        let topic = TopicProduceData::default().with_partition_data(vec![data]);
        let topic = if self.version < 13 { topic.with_name(self.name()) } else { topic.with_topic_id(self.id) };
        let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(25_000).with_topic_data(vec![topic]);
        let response = self.ask(&request);
        let topic = &response.responses[0];
        if self.version < 13 {
            assert_eq!(topic.name, self.name());
        } else {
            assert_eq!(topic.topic_id, self.id);
        }
        (topic.partition_responses[0].error_code, topic.partition_responses[0].base_offset)
    }

    fn fetch(&mut self) {
        let version = self.version;
        let (name, id) = (self.name(), self.id);
        let topic = |partitions| {
            let topic = FetchTopic::default().with_partitions(partitions);
            vec![if version < 13 { topic.with_topic(name.clone()) } else { topic.with_topic_id(id) }]
        };
        let from = |partition, offset| {
            FetchPartition::default()
                .with_partition(partition)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20)
                .with_current_leader_epoch(if version < 9 { -1 } else { 0 })
        };
        let request = FetchRequest::default().with_max_wait_ms(60_000).with_min_bytes(1).with_max_bytes(1 << 20);
        let found = self.ask(&request.clone().with_topics(topic(vec![from(0, 0)])));
        let partition = &found.responses[0].partitions[0];
        assert_eq!((found.error_code, partition.error_code, partition.high_watermark), (0, 0, self.end_offset));
        assert!(partition.records.as_ref().is_some_and(|records| !records.is_empty()));
        if version < 13 {
            assert_eq!(found.responses[0].topic, self.name());
        } else {
            assert_eq!(found.responses[0].topic_id, self.id);
        }
        let wrong = vec![from(NO_PARTITION, 0), from(0, 1 << 40)];
        let refused = self.ask(&request.clone().with_topics(topic(wrong)));
        let errors: Vec<i16> = refused.responses[0].partitions.iter().map(|partition| partition.error_code).collect();
        assert_eq!(errors, [UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE]);
        // A partition without new records returns an empty `records` field, never null.
        let at_end = request.clone().with_max_wait_ms(0).with_topics(topic(vec![from(0, self.end_offset)]));
        let found = self.ask(&at_end);
        let partition = &found.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.records.as_ref().map(Bytes::len)), (0, Some(0)));
        // A fetch of no partitions does not wait.
        let nothing = self.ask(&request.clone());
        assert_eq!((nothing.error_code, nothing.responses.len()), (0, 0));
        if version >= 7 {
            let unknown = self.ask(&request.with_session_id(12345).with_session_epoch(1));
            assert_eq!(unknown.error_code, FETCH_SESSION_ID_NOT_FOUND);
        }
    }

    fn list_offsets(&mut self) {
        const MAX_TIMESTAMP: i64 = -3;
        assert_eq!(self.offset_at(0, EARLIEST), (0, 0));
        assert_eq!(self.offset_at(0, 0), (0, 0));
        assert_eq!(self.offset_at(0, i64::MAX), (0, -1));
        assert_eq!(self.offset_at(0, LATEST), (0, self.end_offset));
        assert_eq!(self.offset_at(NO_PARTITION, LATEST), (UNKNOWN_TOPIC_OR_PARTITION, -1));
        let (error, offset) = self.offset_at(0, MAX_TIMESTAMP);
        if self.version >= 7 {
            assert_eq!(error, 0);
            assert!((0..self.end_offset).contains(&offset));
        } else {
            assert_eq!((error, offset), (UNSUPPORTED_VERSION, -1));
        }
        assert_eq!(self.offset_at(0, -99), (UNSUPPORTED_VERSION, -1));
        assert_eq!(self.offsets_at(&[(0, LATEST), (0, LATEST)]), [(INVALID_REQUEST, -1); 2]);
    }

    /// Returns the error code and the offset.
    fn offset_at(&mut self, partition: i32, timestamp: i64) -> (i16, i64) {
        self.offsets_at(&[(partition, timestamp)])[0]
    }

    fn offsets_at(&mut self, wanted: &[(i32, i64)]) -> Vec<(i16, i64)> {
        let response = self.ask(&requests::list_offsets_of_partitions(&self.name, wanted.iter().copied()));
        response.topics[0].partitions.iter().map(|found| (found.error_code, found.offset)).collect()
    }

    fn metadata(&mut self) {
        let wanted = |name: &str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let mine = self.name.clone();
        let has_mine = |topics: &[MetadataResponseTopic]| {
            topics.iter().any(|topic| topic.name == Some(topic_name(&mine)) && topic.error_code == 0)
        };
        let found = self.topics(Some(vec![wanted(&mine)]));
        assert_eq!((found[0].error_code, found[0].partitions.len(), found[0].partitions[0].error_code), (0, 1, 0));
        // In version 0, an empty list asks for all topics. In later versions, an empty list asks for none and null for
        // all.
        let none_named = self.topics(Some(Vec::new()));
        if self.version == 0 {
            assert!(has_mine(&none_named));
        } else {
            assert!(none_named.is_empty());
            assert!(has_mine(&self.topics(None)));
        }
        if self.version >= 4 {
            let unknown = self.topics(Some(vec![wanted(&fresh_name("unknown"))]));
            assert_eq!(unknown[0].error_code, UNKNOWN_TOPIC_OR_PARTITION);
        }
        let invalid = self.topics(Some(vec![wanted("not a name")]));
        assert_eq!(invalid[0].error_code, INVALID_TOPIC);
        if self.version >= 8 {
            self.authorized_operations(wanted(&mine));
        }
        if self.version >= 12 {
            let by_id = |id| MetadataRequestTopic::default().with_topic_id(id).with_name(None);
            let found = self.topics(Some(vec![by_id(self.id), by_id(NO_ID)]));
            let (known, unknown): (Vec<_>, Vec<_>) = found.iter().partition(|topic| topic.error_code == 0);
            assert_eq!((known[0].name.as_ref(), known[0].topic_id), (Some(&topic_name(&mine)), self.id));
            assert_eq!((unknown[0].name.as_ref(), unknown[0].topic_id), (None, NO_ID));
            assert_eq!(unknown[0].error_code, UNKNOWN_TOPIC_ID);
        }
    }

    fn authorized_operations(&mut self, topic: MetadataRequestTopic) {
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let without = self.ask(&request);
        let shown = (without.cluster_authorized_operations, without.topics[0].topic_authorized_operations);
        assert_eq!(shown, (NO_OPERATIONS, NO_OPERATIONS));
        // From version 11 on, only DescribeCluster returns the operations on the cluster.
        let has_cluster = self.version <= 10;
        let with = request
            .with_include_topic_authorized_operations(true)
            .with_include_cluster_authorized_operations(has_cluster);
        let with = self.ask(&with);
        let on_cluster = if has_cluster { ALL_ON_CLUSTER } else { NO_OPERATIONS };
        let shown = (with.cluster_authorized_operations, with.topics[0].topic_authorized_operations);
        assert_eq!(shown, (on_cluster, ALL_ON_TOPIC));
    }

    /// The metadata of these topics. Unknown topics are not created.
    fn topics(&mut self, topics: Option<Vec<MetadataRequestTopic>>) -> Vec<MetadataResponseTopic> {
        // Before version 4, requests do not have this field, so it must keep its default.
        let request = MetadataRequest::default().with_allow_auto_topic_creation(self.version < 4).with_topics(topics);
        let response = self.ask(&request);
        assert!(!response.brokers.is_empty());
        response.topics
    }

    fn api_versions(&mut self) {
        let mut request = ApiVersionsRequest::default();
        if self.version >= 3 {
            request = request.with_client_software_name(text("black-box")).with_client_software_version(text("1"));
        }
        let response = self.ask(&request);
        assert_eq!(response.error_code, 0);
        assert!(response.api_keys.len() >= TABLE.len());
        for (name, level) in [("transaction.version", 2), ("group.version", 1), ("share.version", 1)] {
            let feature = response.finalized_features.iter().find(|feature| feature.name.as_str() == name);
            assert_eq!(feature.map(|feature| feature.max_version_level), (self.version >= 3).then_some(level));
        }
    }

    fn create_topics(&mut self) {
        let name = fresh_name("created");
        let request = requests::create_topic(&name, 2, 1, &[("retention.ms", "1000000")]);
        for (validate_only, error) in [(true, 0), (false, 0), (false, TOPIC_ALREADY_EXISTS)] {
            let response = self.ask(&request.clone().with_validate_only(validate_only));
            let created = &response.topics[0];
            assert_eq!((created.name.as_str(), created.error_code), (name.as_str(), error));
            if error == 0 && self.version >= 5 {
                assert_eq!((created.num_partitions, created.replication_factor), (2, 1));
                let configs = created.configs.as_deref().unwrap_or_default();
                let value = configs.iter().find(|config| config.name.as_str() == "retention.ms");
                assert_eq!(value.and_then(|config| config.value.as_deref()), Some("1000000"));
            }
            if !validate_only {
                assert_eq!(created.topic_id.is_nil(), self.version < 7 || error != 0);
            }
        }
    }

    fn delete_topics(&mut self) {
        let name = fresh_name("deleted");
        create_topic(&self.bootstrap, &name, 1, &[]);
        for error in [0, UNKNOWN_TOPIC_OR_PARTITION] {
            let request = DeleteTopicsRequest::default().with_timeout_ms(25_000);
            let request = if self.version < 6 {
                request.with_topic_names(vec![topic_name(&name)])
            } else {
                request.with_topics(vec![DeleteTopicState::default().with_name(Some(topic_name(&name)))])
            };
            let deleted = self.ask(&request).responses;
            assert_eq!((deleted[0].error_code, deleted[0].name.as_ref()), (error, Some(&topic_name(&name))));
        }
        if self.version >= 6 {
            let by_id = DeleteTopicState::default().with_name(None).with_topic_id(NO_ID);
            let by_both = DeleteTopicState::default().with_name(Some(self.name())).with_topic_id(self.id);
            let by_none = DeleteTopicState::default().with_name(None);
            for (state, error) in [(by_id, UNKNOWN_TOPIC_ID), (by_both, INVALID_REQUEST), (by_none, INVALID_REQUEST)] {
                let request = DeleteTopicsRequest::default().with_topics(vec![state.clone()]);
                let deleted = self.ask(&request).responses;
                assert_eq!((deleted.len(), deleted[0].error_code, deleted[0].topic_id), (1, error, state.topic_id));
            }
        }
    }

    fn delete_records(&mut self) {
        for (partition, offset, expected) in [
            (0, 0, (0, 0)),
            (0, 1 << 40, (OFFSET_OUT_OF_RANGE, -1)),
            (NO_PARTITION, 0, (UNKNOWN_TOPIC_OR_PARTITION, -1)),
        ] {
            let response = self.ask(&requests::delete_records(&self.name, [(partition, offset)]));
            let result = &response.topics[0].partitions[0];
            assert_eq!((result.error_code, result.low_watermark), expected);
        }
    }

    fn init_producer_id(&mut self) {
        let request = requests::init_idempotent_producer().with_transaction_timeout_ms(1000);
        let response = self.ask(&request);
        assert_eq!((response.error_code, response.producer_epoch), (0, 0));
        assert!(response.producer_id.0 > self.producer_id, "{} after {}", response.producer_id.0, self.producer_id);
        self.producer_id = response.producer_id.0;
        self.init_transactional_producer();
    }

    fn offset_for_leader_epoch(&mut self) {
        for (partition, current_epoch, expected) in [
            (0, 0, (0, 0, self.end_offset)),
            (0, 1000, (UNKNOWN_LEADER_EPOCH, -1, -1)),
            (NO_PARTITION, 0, (UNKNOWN_TOPIC_OR_PARTITION, -1, -1)),
        ] {
            let mut request = requests::offset_for_leader_epoch(&self.name, partition, current_epoch, 0);
            if self.version >= 3 {
                request = request.with_replica_id(BrokerId(-1));
            }
            let response = self.ask(&request);
            let end = &response.topics[0].partitions[0];
            assert_eq!((end.error_code, end.leader_epoch, end.end_offset), expected);
        }
    }

    fn describe_topic_partitions(&mut self) {
        let two = fresh_name("versions-two");
        create_topic(&self.bootstrap, &two, 2, &[]);
        let unknown = fresh_name("versions-unknown");
        let named = |name: &str| TopicRequest::default().with_name(topic_name(name));
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics([&two, &unknown, &self.name].map(|name| named(name)).to_vec())
            .with_response_partition_limit(2000);
        let shown = |topics: &[DescribeTopicPartitionsResponseTopic]| -> Vec<(String, i16, Vec<i32>)> {
            let name =
                |topic: &DescribeTopicPartitionsResponseTopic| topic.name.clone().unwrap_or_default().to_string();
            let indexes = |topic: &DescribeTopicPartitionsResponseTopic| {
                topic.partitions.iter().map(|partition| partition.partition_index).collect()
            };
            topics.iter().map(|topic| (name(topic), topic.error_code, indexes(topic))).collect()
        };
        let mine = (self.name.clone(), 0, vec![0]);
        let whole = self.ask(&request);
        let missing = (unknown, UNKNOWN_TOPIC_OR_PARTITION, Vec::new());
        assert_eq!(shown(&whole.topics), [mine.clone(), (two.clone(), 0, vec![0, 1]), missing.clone()]);
        assert_eq!(whole.next_cursor, None);
        assert_eq!(whole.topics[0].topic_authorized_operations, ALL_ON_TOPIC);
        let invalid = self.ask(&request.clone().with_topics(vec![named("not a name")]));
        assert_eq!(invalid.topics[0].error_code, INVALID_TOPIC);
        let partition = &whole.topics[0].partitions[0];
        assert_eq!(
            (partition.error_code, partition.leader_id, &partition.isr_nodes[..]),
            (0, self.broker, &[self.broker][..])
        );
        assert_eq!(partition.eligible_leader_replicas.as_deref().map(<[BrokerId]>::len), Some(0));
        // With two partitions a page, the second page begins in the middle of a topic.
        let request = request.with_response_partition_limit(2);
        let first = self.ask(&request);
        assert_eq!(shown(&first.topics), [mine, (two.clone(), 0, vec![0])]);
        let next = first.next_cursor.expect("there is more");
        assert_eq!((next.topic_name.as_str(), next.partition_index), (two.as_str(), 1));
        let cursor = Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index);
        let second = self.ask(&request.clone().with_cursor(Some(cursor.clone())));
        assert_eq!((shown(&second.topics), second.next_cursor), (vec![(two, 0, vec![1]), missing], None));
        let wrong = self.ask(&request.with_cursor(Some(cursor.with_partition_index(-1))));
        assert!(wrong.topics.iter().all(|topic| topic.error_code == INVALID_REQUEST));
    }
}
