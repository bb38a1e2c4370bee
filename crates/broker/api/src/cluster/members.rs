//! What the APIs that change the members of the cluster have in common.
//!
//! *Why* requests are repeated here: the controller changes one member at a time, and may have to hand its role over
//! first. Kafka's tools do not retry.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use metadata::controller::MembersError;
use metadata::request::{ControllerCall, SubmitError};

use crate::broker::Broker;
use crate::wire::error::{Code, KafkaCode, NONE};

pub(crate) type Outcome = (Code, Option<StrBytes>);

/// Repeats `request` until it has succeeded or failed for good, for at most `wait`.
pub(crate) async fn change<C>(broker: &Broker, request: C, wait: Duration) -> Outcome
where
    C: ControllerCall<Reply = Result<(), MembersError>>,
{
    let deadline = broker.rt.now().after(wait.min(limits::METADATA_WAIT_MAX));
    loop {
        let answer = broker.change_metadata(request.clone(), deadline.since(broker.rt.now())).await;
        let (is_passing, outcome) = match answer {
            Ok(Ok(())) => return (NONE, None),
            Ok(Err(error)) => (error.is_passing(), refusal(&error, error.to_string())),
            Err(error) => (error == SubmitError::Busy, refusal(&error, error.to_string())),
        };
        if !is_passing || broker.rt.now() >= deadline {
            return outcome;
        }
        broker.rt.sleep(limits::METADATA_RETRY).await;
    }
}

/// Refuses a request that names another cluster.
pub(crate) fn check_cluster(broker: &Broker, named: Option<&StrBytes>) -> Result<(), Outcome> {
    let image = broker.image();
    if named.is_none_or(|named| named.as_str() == image.cluster_id()) {
        return Ok(());
    }
    Err(refusal(&ResponseError::InconsistentClusterId, format!("this is cluster {}", image.cluster_id())))
}

pub(crate) fn refusal(error: &impl KafkaCode, message: String) -> Outcome {
    (error.code(), Some(StrBytes::from_string(message)))
}
