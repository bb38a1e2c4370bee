//! `chronik broker add-voter` and `remove-voter`. Unlike Kafka's tool, they look the broker's directory id up.

use std::fmt;

use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AddRaftVoterRequest;
use serde::Serialize;
use units::count;
use uuid::Uuid;

use crate::survey::{Survey, quorum};
use crate::table::ids;
use crate::{Common, Consent, Failure, Outcome, Verdict};

/// The broker answers within half of this time, which is well within the default of `--timeout`.
const TIMEOUT_MS: i32 = 20_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's id
    #[arg(value_name = "ID")]
    node: i32,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub struct Removal {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    voter: Args,
}

#[derive(Serialize)]
struct Voters {
    voters: Vec<i32>,
}

pub(crate) fn add(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    if current(client)?.contains(&args.node) {
        accept_voters(client, args.node)?;
    } else {
        set_vote(client, args.node, true)?;
    }
    args.common.print(&Voters { voters: current(client)? });
    Ok(Verdict::Fine)
}

pub(crate) fn remove(Removal { consent, voter: Args { node, common } }: &Removal) -> Outcome {
    let client = &mut common.client();
    let (before, survey) = (current(client)?, Survey::take(client)?);
    let after = Vec::from_iter(before.iter().copied().filter(|voter| voter != node));
    let spare = |voters: &[i32]| {
        let live = voters.iter().filter(|id| survey.broker(**id).is_some_and(|it| !it.fenced));
        live.count().saturating_sub(voters.len() / 2 + 1)
    };
    if after != before && !after.is_empty() && (after.len() < 3 || spare(&after) < spare(&before)) {
        let (voters, failures) = (count(after.len(), "voter"), count(spare(&after) + 1, "failure"));
        let deed = format!("leave {voters}, so that the cluster has no controller after {failures}");
        consent.ask_on_terminal(client, &format!("the voters are {}", ids(&before)), &deed)?;
    }
    set_vote(client, *node, false)?;
    common.print(&Voters { voters: client.persist(current)? });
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
    requests::add_voter(node, directory_id).with_timeout_ms(TIMEOUT_MS)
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
            let response = client.call(&requests::remove_voter(node, directory_id))?;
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
