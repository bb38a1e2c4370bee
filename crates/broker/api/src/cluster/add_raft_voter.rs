//! AddRaftVoter (API 80).
//!
//! *Behaviour*: gives a vote to a broker of the cluster that runs and has caught up with the metadata. The listeners of
//! the request are ignored: the broker has registered its address.
//! *Versions*: 0.

use std::time::Duration;

use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use metadata::request::SetVote;
use model::BrokerId;

use crate::RequestContext;
use crate::cluster::members;

pub(crate) async fn run(context: &RequestContext, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let promote = SetVote { node: BrokerId(request.voter_id), directory_id: request.voter_directory_id, votes: true };
    // The response, with its reason, must arrive before the client gives up.
    let wait = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into()) / 2;
    let (code, message) = match members::check_cluster(&context.broker, request.cluster_id.as_ref()) {
        Ok(()) => members::change(&context.broker, promote, wait).await,
        Err(refusal) => refusal,
    };
    AddRaftVoterResponse::default().with_error_code(code).with_error_message(message)
}
