//! Fuzzes every version of every supported request: checks the request's shape, and decodes it if that check passes.

mod groups;
mod security;
mod transactions;

use std::collections::BTreeMap;

use api::TABLE;
use api::wire::shape;
use bytes::{Bytes, BytesMut};
use extensions::IMPORT_TAG;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};

#[test]
fn fuzz_a_request_is_decoded_or_refused() {
    let Samples { requests, decoders } = samples();
    crate::run(&requests, |input| decode_or_refuse(input, &decoders));
}

fn decode_or_refuse(input: &[u8], decoders: &BTreeMap<i16, Decoder>) {
    let [key, key_low, version, version_low, ..] = input else { return };
    let Ok(key) = ApiKey::try_from(i16::from_be_bytes([*key, *key_low])) else { return };
    let version = i16::from_be_bytes([*version, *version_low]);
    let header_version = key.request_header_version(version);
    let is_served = TABLE.iter().any(|api| api.key == key && (api.min..=api.max).contains(&version));
    if !is_served || shape::check_header(header_version, input).is_err() {
        return;
    }
    let mut body = Bytes::copy_from_slice(input);
    if RequestHeader::decode(&mut body, header_version).is_err() {
        return;
    }
    if let Ok(size) = shape::check(key, version, &body, usize::MAX) {
        let behind = body.len() - size.encoded_bytes;
        if let Some(left) = decoders[&(key as i16)](version, body) {
            assert_eq!(left, behind, "the decoder ends where the check did");
        }
    }
}

#[test]
fn every_served_version_has_a_valid_sample_request() {
    let samples = samples().requests;
    for api in TABLE {
        for version in api.min..=api.max {
            let head = [(api.key as i16).to_be_bytes(), version.to_be_bytes()].concat();
            let sample =
                samples.iter().find(|sample| sample.starts_with(&head)).unwrap_or_else(|| panic!("{api:?} {version}"));
            let header_version = api.key.request_header_version(version);
            shape::check_header(header_version, sample).expect("a header");
            let mut body = Bytes::copy_from_slice(sample);
            RequestHeader::decode(&mut body, header_version).expect("a header");
            let size = shape::check(api.key, version, &body, usize::MAX);
            assert_eq!(size.map(|size| size.encoded_bytes), Ok(body.len()), "{:?} {version}", api.key);
        }
    }
}

/// Decodes a request. Returns how many bytes are left over; `None`: the decoder returned an error, which is allowed.
type Decoder = fn(i16, Bytes) -> Option<usize>;

/// The version with which the codec encodes a request. The codec lacks the newest versions of some requests, which have
/// the same fields as the version before.
fn codec_version<R: Request>(version: i16) -> i16 {
    version.min(R::VERSIONS.max)
}

fn samples() -> Samples {
    let text = StrBytes::from_static_str;
    let topic = || TopicName(text("topic"));
    let id = || uuid::Uuid::from_u128(7);
    let mut samples = Samples::default();
    let data = PartitionProduceData::default().with_records(Some(Bytes::from_static(&[7; 100])));
    let produce = TopicProduceData::default().with_partition_data(vec![data; 2]);
    samples.add(|version| {
        let topic = if version < 13 { produce.clone().with_name(topic()) } else { produce.clone().with_topic_id(id()) };
        ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic])
    });
    samples.add(|version| {
        let mut partition = FetchPartition::default();
        partition.replica_directory_id = if version < 17 { uuid::Uuid::nil() } else { id() };
        let fetched = FetchTopic::default().with_partitions(vec![partition; 3]);
        let forgotten = ForgottenTopic::default().with_partitions(vec![1, 2]);
        let (fetched, forgotten) = if version < 13 {
            (fetched.with_topic(topic()), forgotten.with_topic(topic()))
        } else {
            (fetched.with_topic_id(id()), forgotten.with_topic_id(id()))
        };
        let mut request = FetchRequest::default().with_topics(vec![fetched]);
        request.cluster_id = (version >= 12).then(|| text("cluster"));
        request.replica_state.replica_epoch = if version < 15 { -1 } else { 1 };
        if version < 7 { request } else { request.with_forgotten_topics_data(vec![forgotten]) }
    });
    samples.add(|_| {
        let topic =
            ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![ListOffsetsPartition::default(); 3]);
        ListOffsetsRequest::default().with_topics(vec![topic])
    });
    samples.add(|_| {
        let topic = MetadataRequestTopic::default().with_name(Some(topic()));
        MetadataRequest::default().with_topics(Some(vec![topic; 3]))
    });
    samples.add(|version| {
        let request = ApiVersionsRequest::default();
        if version < 3 {
            request
        } else {
            request.with_client_software_name(text("name")).with_client_software_version(text("1"))
        }
    });
    samples.add(|_| {
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(2)]);
        let config = CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(Some(text("1")));
        let topic =
            CreatableTopic::default().with_name(topic()).with_assignments(vec![assignment]).with_configs(vec![config]);
        CreateTopicsRequest::default().with_topics(vec![topic; 2])
    });
    samples.add(|version| {
        let request = DeleteTopicsRequest::default();
        if version < 6 {
            request.with_topic_names(vec![topic(); 3])
        } else {
            request.with_topics(vec![DeleteTopicState::default().with_name(Some(topic())); 2])
        }
    });
    samples.add(|_| {
        let partitions = vec![DeleteRecordsPartition::default(); 2];
        DeleteRecordsRequest::default()
            .with_topics(vec![DeleteRecordsTopic::default().with_name(topic()).with_partitions(partitions)])
    });
    samples.add(|_| InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(text("id")))));
    samples.add(|_| {
        let partitions = vec![OffsetForLeaderPartition::default(); 2];
        let topic = OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(partitions);
        OffsetForLeaderEpochRequest::default().with_topics(vec![topic])
    });
    samples.add(|_| {
        let resource = DescribeConfigsResource::default().with_configuration_keys(Some(vec![text("a"), text("b")]));
        DescribeConfigsRequest::default().with_resources(vec![resource; 2])
    });
    samples.add(|_| {
        let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![BrokerId(1)]);
        let topic = CreatePartitionsTopic::default().with_name(topic()).with_assignments(Some(vec![assignment; 2]));
        CreatePartitionsRequest::default().with_topics(vec![topic])
    });
    samples.add(|_| {
        let config = AlterableConfig::default().with_name(text("a")).with_value(Some(text("b")));
        let resource = AlterConfigsResource::default().with_configs(vec![config; 3]);
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
    });
    samples.add(|_| DescribeClusterRequest::default());
    samples.add(|_| {
        let named = TopicPartitions::default().with_topic(topic()).with_partitions(vec![1, 2]);
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![named; 2]))
    });
    samples.add(|_| {
        let asked = describe_quorum_request::TopicData::default()
            .with_topic_name(topic())
            .with_partitions(vec![describe_quorum_request::PartitionData::default(); 2]);
        DescribeQuorumRequest::default().with_topics(vec![asked])
    });
    samples.add(|_| {
        let cursor = Cursor::default().with_topic_name(topic()).with_partition_index(3);
        DescribeTopicPartitionsRequest::default()
            .with_topics(vec![TopicRequest::default().with_name(topic()); 2])
            .with_cursor(Some(cursor))
    });
    add_for_tools(&mut samples);
    add_imports(&mut samples);
    add_share_sessions(&mut samples);
    groups::add(&mut samples);
    transactions::add(&mut samples);
    security::add(&mut samples);
    samples
}

fn add_for_tools(samples: &mut Samples) {
    let text = StrBytes::from_static_str;
    let topic = || TopicName(text("topic"));
    samples.add(|_| {
        let config = alter_configs_request::AlterableConfig::default().with_name(text("a")).with_value(Some(text("b")));
        let resource = alter_configs_request::AlterConfigsResource::default().with_configs(vec![config; 3]);
        AlterConfigsRequest::default().with_resources(vec![resource; 2])
    });
    samples.add(|_| UnregisterBrokerRequest::default());
    samples.add(|_| RemoveRaftVoterRequest::default());
    samples.add(|_| AddRaftVoterRequest::default().with_listeners(vec![Default::default(); 2]));
    samples.add(|_| UpdateFeaturesRequest::default().with_feature_updates(vec![Default::default(); 2]));
    samples.add(|_| {
        let topic = AlterReplicaLogDirTopic::default().with_name(topic()).with_partitions(vec![1, 2]);
        let dir = AlterReplicaLogDir::default().with_path("/data".into()).with_topics(vec![topic; 2]);
        AlterReplicaLogDirsRequest::default().with_dirs(vec![dir; 2])
    });
    samples.add(|_| {
        let wanted = DescribableLogDirTopic::default().with_topic(topic()).with_partitions(vec![1, 2]);
        DescribeLogDirsRequest::default().with_topics(Some(vec![wanted; 2]))
    });
    samples.add(|version| {
        ListConfigResourcesRequest::default().with_resource_types(if version < 1 { vec![] } else { vec![2, 4] })
    });
    samples.add(|_| {
        let moved = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1), BrokerId(2)]));
        let partitions = vec![moved, ReassignablePartition::default().with_replicas(None)];
        let topic = ReassignableTopic::default().with_name(topic()).with_partitions(partitions);
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic; 2])
    });
    samples.add(|_| {
        let wanted = ListPartitionReassignmentsTopics::default().with_name(topic()).with_partition_indexes(vec![1, 2]);
        ListPartitionReassignmentsRequest::default().with_topics(Some(vec![wanted; 2]))
    });
}

fn add_share_sessions(samples: &mut Samples) {
    samples.add(|version| {
        use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
        let batch = AcknowledgementBatch::default().with_last_offset(2).with_acknowledge_types(vec![1, 2, 3]);
        let partition = FetchPartition::default().with_acknowledgement_batches(vec![batch; 2]);
        ShareFetchRequest::default()
            .with_group_id(Some(GroupId("group".into())))
            .with_is_renew_ack(version >= 2)
            .with_topics(vec![FetchTopic::default().with_partitions(vec![partition; 2])])
            .with_forgotten_topics_data(vec![ForgottenTopic::default().with_partitions(vec![1, 2])])
    });
    samples.add(|version| {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batch = AcknowledgementBatch::default().with_last_offset(2).with_acknowledge_types(vec![1, 2, 3]);
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch; 2]);
        let topic = AcknowledgeTopic::default().with_partitions(vec![partition; 2]);
        ShareAcknowledgeRequest::default().with_is_renew_ack(version >= 2).with_topics(vec![topic; 2])
    });
}

/// Versions without tagged fields leave them out.
fn add_imports(samples: &mut Samples) {
    let tag =
        |is_flexible: bool, bytes: usize| BTreeMap::from_iter(is_flexible.then(|| (IMPORT_TAG, vec![7; bytes].into())));
    samples.add(|version| {
        let data = PartitionProduceData::default().with_unknown_tagged_fields(tag(version >= 9, 16));
        let topic = TopicProduceData::default().with_partition_data(vec![data; 2]);
        ProduceRequest::default().with_topic_data(vec![topic]).with_unknown_tagged_fields(tag(version >= 9, 0))
    });
    samples.add(|version| {
        let topic = DeleteRecordsTopic::default().with_unknown_tagged_fields(tag(version >= 2, 16));
        DeleteRecordsRequest::default().with_topics(vec![topic; 2])
    });
}

#[derive(Default)]
struct Samples {
    requests: Vec<Vec<u8>>,
    decoders: BTreeMap<i16, Decoder>,
}

impl Samples {
    /// Adds one sample for each supported version of the request.
    fn add<R: Request>(&mut self, request: impl Fn(i16) -> R) {
        let api = TABLE.iter().find(|api| api.key as i16 == R::KEY).expect("it is served");
        let decoder: Decoder =
            |version, mut body| R::decode(&mut body, codec_version::<R>(version)).ok().map(|_| body.len());
        self.decoders.insert(R::KEY, decoder);
        for version in api.min..=api.max {
            let header = RequestHeader::default()
                .with_request_api_key(R::KEY)
                .with_request_api_version(version)
                .with_client_id(Some(StrBytes::from_static_str("fuzz")));
            let mut bytes = BytesMut::new();
            header.encode(&mut bytes, api.key.request_header_version(version)).expect("a header");
            request(version).encode(&mut bytes, codec_version::<R>(version)).expect("a request of that version");
            self.requests.push(bytes.to_vec());
        }
    }
}
