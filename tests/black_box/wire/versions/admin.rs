//! The APIs that only administration tools use, in every version.

use harness::requests;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::*;

use super::*;
use crate::support::log_dirs;
use crate::support::wire::*;

impl Client {
    /// AlterConfigs resets all configs that the request does not name to their defaults.
    pub(super) fn alter_configs(&mut self) {
        let name = self.name.clone();
        for (config, value, error) in [
            ("retention.ms", "1000000", 0),
            ("retention.ms", "soon", INVALID_CONFIG),
            ("max.message.bytes", "2000000", 0),
        ] {
            let altered = self.ask(&replace_configs_request(&name, config, value)).responses;
            assert_eq!((altered[0].error_code, altered[0].resource_name.as_str()), (error, name.as_str()));
        }
        let values = ["retention.ms", "max.message.bytes"].map(|config| self.wire.config((TOPIC, &name), config));
        assert_eq!(values, ["604800000", "2000000"]);
    }

    pub(super) fn alter_replica_log_dirs(&mut self) {
        let (name, dir) = (self.name(), log_dirs::describe(&mut self.wire).remove(0).path);
        for (path, partition, error) in
            [(&*dir, 0, 0), (&*dir, NO_PARTITION, UNKNOWN_TOPIC_OR_PARTITION), ("/nowhere".as_ref(), 0, 57)]
        {
            let results = self.ask(&requests::move_to_log_dir(&path.to_string_lossy(), &name, &[partition])).results;
            assert_eq!((&results[0].topic_name, results[0].partitions[0].error_code), (&name, error));
        }
    }

    pub(super) fn describe_log_dirs(&mut self) {
        let mine = self.ask(&requests::describe_log_dirs_of(&self.name, &[0, NO_PARTITION]));
        let [dir] = &mine.results[..] else { panic!("one data directory: {mine:?}") };
        let [topic] = &dir.topics[..] else { panic!("one topic: {mine:?}") };
        let [partition] = &topic.partitions[..] else { panic!("one partition: {mine:?}") };
        assert_eq!((mine.error_code, dir.error_code, partition.partition_index), (0, 0, 0));
        assert_eq!((partition.offset_lag, partition.is_future_key), (0, false));
        assert_eq!(partition.partition_size > 0, self.end_offset > 0);
        let has_space = self.version >= 4;
        assert_eq!(0 < dir.usable_bytes && dir.usable_bytes < dir.total_bytes, has_space);
        let all = self.ask(&requests::describe_log_dirs());
        assert!(all.results[0].topics.iter().any(|topic| topic.name == self.name()));
    }

    pub(super) fn list_config_resources(&mut self) {
        let all = self.ask(&ListConfigResourcesRequest::default());
        let mut kinds: Vec<i8> = all.config_resources.iter().map(|resource| resource.resource_type).collect();
        kinds.sort_unstable();
        kinds.dedup();
        if self.version == 0 {
            // Version 0 lists only subscriptions to client metrics.
            assert_eq!((all.error_code, kinds), (0, Vec::new()));
        } else {
            assert_eq!((all.error_code, kinds), (0, vec![TOPIC, BROKER, BROKER_LOGGER]));
            let brokers = self.ask(&ListConfigResourcesRequest::default().with_resource_types(vec![BROKER]));
            let names: Vec<&str> = brokers.config_resources.iter().map(|one| one.resource_name.as_str()).collect();
            assert_eq!(names, [self.broker.0.to_string()]);
        }
    }

    pub(super) fn alter_partition_reassignments(&mut self) {
        use kafka_protocol::ResponseError::{InvalidReplicaAssignment, NoReassignmentInProgress};
        let (name, me) = (self.name.clone(), self.broker.0);
        for (partition, target, error) in [
            (0, Some(&[me][..]), 0),
            (0, Some(&[me, 99]), InvalidReplicaAssignment.code()),
            (0, None, NoReassignmentInProgress.code()),
            (NO_PARTITION, Some(&[me]), UNKNOWN_TOPIC_OR_PARTITION),
        ] {
            let response =
                self.ask(&requests::reassign(&name, partition, target).with_timeout_ms(requests::TIMEOUT_MS));
            assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, error));
        }
    }

    pub(super) fn list_partition_reassignments(&mut self) {
        let response = self.ask(&requests::list_reassignments().with_timeout_ms(25_000));
        assert_eq!((response.error_code, response.topics.len()), (0, 0));
    }

    pub(super) fn describe_configs(&mut self) {
        let (name, broker) = (self.name.clone(), self.broker.0.to_string());
        let all = self.configs(TOPIC, &name, None);
        assert_eq!(all.error_code, 0);
        assert!(all.configs.len() > 10);
        // An empty list of keys means all keys, as in Kafka.
        assert_eq!(self.configs(TOPIC, &name, Some(&[])).configs.len(), all.configs.len());
        let one = self.configs(TOPIC, &name, Some(&["retention.ms", "no.such.config"]));
        assert_eq!((one.error_code, one.configs.len()), (0, 1));
        assert!(!one.configs[0].synonyms.is_empty());
        if self.version >= 3 {
            assert!(one.configs[0].documentation.as_ref().is_some_and(|text| !text.is_empty()));
        }
        assert_eq!(self.configs(TOPIC, &fresh_name("unknown"), None).error_code, UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(self.configs(TOPIC, "not a name", None).error_code, INVALID_TOPIC);
        let of_broker = self.configs(BROKER, &broker, None);
        assert_eq!(of_broker.error_code, 0);
        assert!(of_broker.configs.len() > 10);
    }

    pub(super) fn configs(&mut self, resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResult {
        let request = requests::describe_configs((resource_type, name), keys)
            .with_include_synonyms(true)
            .with_include_documentation(self.version >= 3);
        let result = self.ask(&request).results.remove(0);
        assert_eq!(result.resource_name.as_str(), name);
        result
    }

    pub(super) fn create_partitions(&mut self) {
        let name = fresh_name("more");
        create_topic(&self.bootstrap, &name, 1, &[]);
        for error in [0, INVALID_PARTITIONS] {
            let grown = self.ask(&requests::create_partitions(&name, 2)).results;
            assert_eq!((grown[0].error_code, grown[0].name.as_str()), (error, name.as_str()));
        }
    }

    pub(super) fn incremental_alter_configs(&mut self) {
        for (value, error) in [("1000000", 0), ("soon", INVALID_CONFIG)] {
            let altered =
                self.ask(&requests::alter_config((TOPIC, &self.name), SET, "retention.ms", Some(value))).responses;
            assert_eq!((altered[0].error_code, altered[0].resource_name.as_str()), (error, self.name.as_str()));
        }
    }

    pub(super) fn describe_cluster(&mut self) {
        let response = self.ask(&DescribeClusterRequest::default());
        assert_eq!((response.error_code, response.brokers.len()), (0, 1));
        assert!(!response.cluster_id.is_empty());
        assert_eq!(response.cluster_authorized_operations, NO_OPERATIONS);
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        assert_eq!(self.ask(&request).cluster_authorized_operations, ALL_ON_CLUSTER);
        if self.version >= 1 {
            let response = self.ask(&DescribeClusterRequest::default().with_endpoint_type(2));
            assert_eq!(response.error_code, MISMATCHED_ENDPOINT_TYPE);
        }
    }

    pub(super) fn elect_leaders(&mut self) {
        let named = TopicPartitions::default().with_topic(self.name()).with_partitions(vec![0, NO_PARTITION]);
        let request = ElectLeadersRequest::default().with_timeout_ms(25_000);
        let response = self.ask(&request.clone().with_topic_partitions(Some(vec![named])));
        assert_eq!((response.error_code, response.replica_election_results.len()), (0, 1));
        let of_topic = &response.replica_election_results[0];
        assert_eq!(of_topic.topic, self.name());
        let codes: Vec<_> = of_topic.partition_result.iter().map(|one| (one.partition_id, one.error_code)).collect();
        assert_eq!(codes, [(0, ELECTION_NOT_NEEDED), (NO_PARTITION, UNKNOWN_TOPIC_OR_PARTITION)]);
        // This asks for all partitions; the response omits those that need no election.
        let all = self.ask(&request.clone().with_topic_partitions(None));
        assert_eq!((all.error_code, all.replica_election_results.len()), (0, 0));
        if self.version >= 1 && shared::foreign().is_none() {
            assert_eq!(self.ask(&request.with_election_type(9)).error_code, INVALID_REQUEST);
        }
    }

    /// Only refusals: the broker is shared with other tests.
    pub(super) fn change_members(&mut self, key: ApiKey) {
        const BROKER_ID_NOT_REGISTERED: i16 = 102;
        const DUPLICATE_VOTER: i16 = 126;
        const VOTER_NOT_FOUND: i16 = 127;
        let (code, expected) = match key {
            ApiKey::AddRaftVoter => {
                let request = requests::add_voter(self.broker.0, uuid::Uuid::nil());
                (self.ask(&request).error_code, DUPLICATE_VOTER)
            }
            ApiKey::RemoveRaftVoter => {
                let request = requests::remove_voter(self.broker.0, NO_ID);
                (self.ask(&request).error_code, VOTER_NOT_FOUND)
            }
            _ => {
                let request = requests::unregister_broker(99);
                (self.ask(&request).error_code, BROKER_ID_NOT_REGISTERED)
            }
        };
        assert_eq!(code, expected);
    }

    pub(super) fn update_features(&mut self) {
        const INVALID_UPDATE_VERSION: i16 = 95;
        let newest = i16::try_from(model::level::NEWEST).expect("a small number");
        let ours = model::level::FEATURE;
        for (feature, level, error) in [
            (ours, newest, 0),
            (ours, newest - 1, INVALID_UPDATE_VERSION),
            (ours, newest + 1, INVALID_UPDATE_VERSION),
            ("transaction.version", 2, 0),
            ("transaction.version", 1, INVALID_UPDATE_VERSION),
            ("share.version", 1, 0),
            ("streams.version", 1, INVALID_UPDATE_VERSION),
        ] {
            let response = self.ask(&requests::update_feature(feature, level));
            assert_eq!(response.error_code, error, "{feature}={level}");
            assert_eq!(response.results.len(), usize::from(error == 0 && self.version < 2));
        }
        let mut downgrade = requests::update_feature(ours, newest + 1);
        match self.version {
            0 => downgrade.feature_updates[0].allow_downgrade = true,
            _ => downgrade.feature_updates[0].upgrade_type = 2,
        }
        let refusal = self.ask(&downgrade).error_message.expect("refused");
        assert!(refusal.contains("this is no downgrade"), "{refusal}");
    }

    pub(super) fn describe_quorum(&mut self) {
        let asked = |name: &str| {
            let partition = describe_quorum_request::PartitionData::default();
            let topic = describe_quorum_request::TopicData::default()
                .with_topic_name(topic_name(name))
                .with_partitions(vec![partition]);
            DescribeQuorumRequest::default().with_topics(vec![topic])
        };
        let response = self.ask(&asked("__cluster_metadata"));
        let group = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, group.error_code, group.current_voters.len()), (0, 0, 1));
        let voter = &group.current_voters[0];
        assert_eq!((voter.replica_id, group.leader_id), (self.broker, self.broker));
        assert!(group.high_watermark > 0 && voter.log_end_offset >= group.high_watermark);
        assert_eq!(voter.last_caught_up_timestamp > 0, self.version >= 1);
        assert_eq!(response.nodes.len(), usize::from(self.version >= 2));
        let refused = self.ask(&asked(&self.name.clone()));
        assert_eq!(refused.topics[0].partitions[0].error_code, UNKNOWN_TOPIC_OR_PARTITION);
    }
}
