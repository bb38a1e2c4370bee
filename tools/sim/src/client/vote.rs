//! Clients that change the voters of the metadata group, and wait until it is whole again.

use anyhow::{Context, Result, ensure};
use kafka_client::requests;
use kafka_protocol::messages::describe_quorum_response::PartitionData;

use super::Client;
use super::rpc::TIMEOUT_MS;
use crate::mix::Feature;
use crate::status::Phase;

/// Gives random brokers a vote or takes it away, until the faults stop.
pub(super) async fn run(client: Client) {
    // A disk can be replaced only while the other voters are a majority, so three brokers then keep their votes.
    let fixed = if client.mix.loses_records() { 3 } else { 0 };
    let changing = (client.mix.brokers - fixed) as u64;
    while client.status.phase() == Phase::Faults && changing > 0 {
        if let Err(error) = toggle(&client, (1 + fixed as u64 + client.random(changing)) as i32).await {
            client.back_off(&error).await;
        }
        client.pause(1_000).await;
    }
}

async fn toggle(client: &Client, node: i32) -> Result<()> {
    let quorum = describe(client).await?;
    let member = quorum.current_voters.iter().chain(&quorum.observers).find(|member| member.replica_id.0 == node);
    let member = member.with_context(|| format!("broker {node} is no member"))?;
    let (votes, directory_id) = (quorum.current_voters.contains(member), member.replica_directory_id);
    let mut wire = client.connect_to_any().await?;
    let code = if votes {
        wire.ask(&requests::remove_voter(node, directory_id), 0).await?.error_code
    } else {
        wire.ask(&requests::add_voter(node, directory_id).with_timeout_ms(TIMEOUT_MS), 0).await?.error_code
    };
    ensure!(code == 0, "the vote of broker {node} does not change: error {code}");
    client.log(format_args!("broker {node} {} its vote", if votes { "loses" } else { "gets" }));
    Ok(())
}

/// Once the faults and slips have ended, waits until every broker is a member that has caught up, and those vote that should.
pub(super) async fn await_full_quorum(client: Client) {
    while client.status.is_busy() {
        client.pause(1_000).await;
    }
    while let Err(error) = check_quorum(&client).await {
        client.back_off(&error).await;
    }
}

async fn check_quorum(client: &Client) -> Result<()> {
    let (quorum, mix) = (describe(client).await?, &client.mix);
    let members = quorum.current_voters.iter().chain(&quorum.observers);
    let current = members.filter(|member| member.log_end_offset >= quorum.high_watermark).count();
    ensure!(current == mix.brokers, "{current} members have caught up");
    let voters = quorum.current_voters.len();
    let may_differ = mix.has(Feature::VoterChanges) || mix.removes_brokers();
    ensure!(may_differ || voters == mix.founders().max(3), "there are {voters} voters");
    Ok(())
}

async fn describe(client: &Client) -> Result<PartitionData> {
    let request = requests::describe_quorum();
    let answer = client.connect_to_any().await?.ask(&request, 2).await?;
    answer.topics.into_iter().flat_map(|topic| topic.partitions).next().context("no controller describes the quorum")
}
