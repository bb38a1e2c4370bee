//! Finds the error codes in a response, wherever its API puts them, so that metrics can count them.
//!
//! *Why* each response is listed by hand: the codes are in different fields. A response without an entry here does not
//! compile.

use std::iter::once;

use kafka_protocol::messages::*;

use crate::api::error::Code;

/// A response whose error codes can be listed.
pub trait Codes {
    /// Every code in the response, zeros included.
    fn codes(&self) -> impl Iterator<Item = Code>;
}

/// Implements `Codes` for responses whose error codes are in nested lists. Each path leads from the outermost list to
/// the field that holds the code.
macro_rules! codes {
    ($($response:ident: $($list:ident)/+;)+) => {
        $(impl Codes for $response {
            fn codes(&self) -> impl Iterator<Item = Code> {
                codes!(@ self, $($list)+)
            }
        })+
    };
    (@ $from:expr, $code:ident) => { once($from.$code) };
    (@ $from:expr, $list:ident $($rest:ident)+) => { $from.$list.iter().flat_map(|each| codes!(@ each, $($rest)+)) };
}

codes! {
    AlterConfigsResponse: responses/error_code;
    ApiVersionsResponse: error_code;
    CreatePartitionsResponse: results/error_code;
    CreateTopicsResponse: topics/error_code;
    DeleteGroupsResponse: results/error_code;
    DeleteRecordsResponse: topics/partitions/error_code;
    DeleteTopicsResponse: responses/error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results/error_code;
    DescribeGroupsResponse: groups/error_code;
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: responses/error_code;
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics/partitions/error_code;
    ListPartitionReassignmentsResponse: error_code;
    OffsetCommitResponse: topics/partitions/error_code;
    OffsetForLeaderEpochResponse: topics/partitions/error_code;
    ProduceResponse: responses/partition_responses/error_code;
    SyncGroupResponse: error_code;
}

impl Codes for DescribeLogDirsResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        once(self.error_code).chain(self.results.iter().map(|result| result.error_code))
    }
}

impl Codes for DescribeQuorumResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        once(self.error_code).chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for DescribeTopicPartitionsResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_topics = self.topics.iter().map(|topic| topic.error_code);
        let of_partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        of_topics.chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for ElectLeadersResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_partitions = self.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        once(self.error_code).chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for FetchResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_partitions = self.responses.iter().flat_map(|topic| &topic.partitions);
        once(self.error_code).chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for FindCoordinatorResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        once(self.error_code).chain(self.coordinators.iter().map(|coordinator| coordinator.error_code))
    }
}

impl Codes for LeaveGroupResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        once(self.error_code).chain(self.members.iter().map(|member| member.error_code))
    }
}

impl Codes for OffsetDeleteResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        once(self.error_code).chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for OffsetFetchResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        let of_groups = self.groups.iter().map(|group| group.error_code);
        once(self.error_code).chain(of_groups).chain(of_partitions.map(|partition| partition.error_code))
    }
}

impl Codes for MetadataResponse {
    fn codes(&self) -> impl Iterator<Item = Code> {
        let of_topics = self.topics.iter().map(|topic| topic.error_code);
        let of_partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        once(self.error_code).chain(of_topics).chain(of_partitions.map(|partition| partition.error_code))
    }
}
