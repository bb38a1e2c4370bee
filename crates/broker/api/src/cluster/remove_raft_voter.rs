//! RemoveRaftVoter (API 81).
//!
//! *Behaviour*: takes a broker's vote away. The broker stays in the cluster, and keeps getting the metadata. If it is
//! the controller, another voter takes over first.
//! *Versions*: 0.

use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use metadata::request::SetVote;
use model::BrokerId;

use crate::RequestContext;
use crate::broker::UNTIMED_WAIT;
use crate::cluster::members;

pub(crate) async fn run(context: &RequestContext, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let demote = SetVote { node: BrokerId(request.voter_id), directory_id: request.voter_directory_id, votes: false };
    let (code, message) = match members::check_cluster(&context.broker, request.cluster_id.as_ref()) {
        Ok(()) => members::change(&context.broker, demote, UNTIMED_WAIT).await,
        Err(refusal) => refusal,
    };
    RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message)
}
