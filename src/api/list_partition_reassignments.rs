//! ListPartitionReassignments (API 46).
//!
//! *Behaviour*: the list is always empty, because replicas cannot be moved between brokers yet.
//! *Versions*: 0.

use kafka_protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

pub(crate) fn run(_request: &ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse::default().with_error_message(None)
}
