//! `chronik add-voter` and `remove-voter`. Unlike Kafka's tool, they look the broker's directory id up.

use std::fmt;

use kafka_client::{Client, check};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use serde::Serialize;
use uuid::Uuid;

use crate::survey::quorum;
use crate::{Common, Failure, Outcome, Verdict};

/// The broker answers within half of this time, which is well within the default of `--timeout`.
const TIMEOUT_MS: i32 = 20_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's id
    node: i32,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Voters {
    voters: Vec<i32>,
}

pub(crate) fn run(args: &Args, votes: bool) -> Outcome {
    let client = &mut args.common.client();
    if votes && current(client)?.contains(&args.node) {
        accept_voters(client, args.node)?;
    } else {
        set_vote(client, args.node, votes)?;
    }
    args.common.print(&Voters { voters: current(client)? });
    Ok(Verdict::Fine)
}

/// Makes the present voters the controller's goal, by adding one of them again.
fn accept_voters(client: &mut Client, node: i32) -> Result<(), Failure> {
    let voters = quorum(client)?.current_voters;
    let Some(voter) = voters.iter().find(|voter| voter.replica_id.0 == node) else { return Ok(()) };
    let response = client.call(&addition(node, voter.replica_directory_id))?;
    if response.error_code == ResponseError::DuplicateVoter.code() {
        return Ok(());
    }
    check("cannot add the voter", response.error_code, response.error_message.as_ref())
}

fn addition(node: i32, directory_id: Uuid) -> AddRaftVoterRequest {
    let request = AddRaftVoterRequest::default().with_cluster_id(None).with_timeout_ms(TIMEOUT_MS);
    request.with_voter_id(node).with_voter_directory_id(directory_id)
}

/// In ascending order.
pub(crate) fn current(client: &mut Client) -> Result<Vec<i32>, Failure> {
    let mut voters: Vec<i32> = quorum(client)?.current_voters.iter().map(|voter| voter.replica_id.0).collect();
    voters.sort_unstable();
    Ok(voters)
}

/// Gives the broker a vote if `votes`, and else takes it away. It is no error if that is so already.
pub(crate) fn set_vote(client: &mut Client, node: i32, votes: bool) -> Result<(), Failure> {
    let before = quorum(client)?;
    let member = before.current_voters.iter().chain(&before.observers).find(|member| member.replica_id.0 == node);
    let member = member.ok_or_else(|| Failure::Final(format!("broker {node} is not in this cluster")))?;
    let directory_id = member.replica_directory_id;
    match (before.current_voters.contains(member), votes) {
        (false, true) => {
            let response = client.call(&addition(node, directory_id))?;
            check("cannot add the voter", response.error_code, response.error_message.as_ref())?;
        }
        (true, false) => {
            let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
            let response = client.call(&request.with_voter_id(node).with_voter_directory_id(directory_id))?;
            check("cannot remove the voter", response.error_code, response.error_message.as_ref())?;
        }
        (true, true) | (false, false) => {}
    }
    Ok(())
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the voters are {:?}", self.voters)?;
        match self.voters.len() {
            1 => writeln!(f, "only that broker has the vote, so the cluster does not survive its loss"),
            2 => writeln!(f, "2 voters survive no more failures than 1: add one more"),
            count if count.is_multiple_of(2) => {
                writeln!(f, "{count} voters survive no more failures than {}: add or remove one more", count - 1)
            }
            _ => Ok(()),
        }
    }
}
