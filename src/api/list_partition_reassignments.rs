//! ListPartitionReassignments (API 46).
//!
//! *Behaviour*: the list is always empty, because replicas cannot be moved between brokers yet.
//! *Versions*: 0.

use kafka_protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use crate::api::RequestContext;

pub(super) async fn run(
    _: &RequestContext,
    _: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse::default().with_error_message(None)
}
