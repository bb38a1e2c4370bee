//! A client that commits offsets for several groups without being a member, and checks that they survive
//! (`committed-offsets`). It also sends several commits at once, and checks that the last one wins (`commit-order`).
//!
//! *Why* some groups commit rarely: their only record must outlast many compactions of the offsets topic.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, ensure};
use kafka_client::requests;
use kafka_protocol::messages::OffsetCommitRequest;

use super::Client;
use super::rpc::{self, OFFSET_COMMIT_VERSION};
use crate::check::Checker;
use crate::wire::Wire;

const GROUPS: u64 = 8;
const PIPELINED_COMMITS_MAX: u64 = 6;

/// What a group's offset of partition 0 may be.
struct Group {
    name: String,
    /// The offset of the last acknowledged commit, or -1.
    acknowledged: i64,
    /// The offsets of commits that failed. Each may take effect all the same, even after later ones.
    uncertain: BTreeSet<i64>,
    last_sent: i64,
}

pub(super) async fn run(client: Client) {
    let group = |number| Group { name: format!("g{number}"), acknowledged: -1, uncertain: [].into(), last_sent: 0 };
    let mut groups: Vec<Group> = (0..GROUPS).map(group).collect();
    while !client.await_turn().await {
        // Each group commits half as often as the one before it.
        let index = client.rt.random_u64().trailing_zeros() as usize % groups.len();
        if let Err(error) = groups[index].check_and_commit(&client).await {
            client.back_off(&error).await;
        }
        client.pause(200).await;
    }
    for group in &mut groups {
        while let Err(error) = group.check_and_commit(&client).await {
            client.back_off(&error).await;
        }
    }
}

impl Group {
    async fn check_and_commit(&mut self, client: &Client) -> Result<()> {
        let mut wire = client.connect_to_coordinator(&self.name).await?;
        let (_, found) = *client.committed(&mut wire, &self.name, &[0]).await?.first().context("no partition")?;
        let is_right = found == self.acknowledged || self.uncertain.contains(&found);
        let offset = self.send_commit(client, &mut wire).await?;
        let before = self.acknowledged;
        self.await_commit(client, &mut wire, offset).await?;
        // Only the accepted commit shows that the offset did not come from a coordinator that was replaced.
        if !is_right {
            let breach = anyhow!("{} has committed {before}, but its offset is {found}", self.name);
            client.check(Checker::CommittedOffsets, 0, Err(breach));
        }
        if client.random(4) == 0 {
            self.commit_pipelined(client, &mut wire).await?;
        }
        Ok(())
    }

    /// Sends several commits and an OffsetFetch without waiting in between, and checks that the fetch returns the last
    /// commit.
    async fn commit_pipelined(&mut self, client: &Client, wire: &mut Wire) -> Result<()> {
        let first = self.last_sent + 1;
        let exchange = async {
            for _ in 0..=client.random(PIPELINED_COMMITS_MAX) {
                self.send_commit(client, wire).await?;
            }
            rpc::send_offset_fetch(wire, &self.name, client.topic.mix.name, &[0]).await?;
            for offset in first..=self.last_sent {
                self.await_commit(client, wire, offset).await?;
            }
            rpc::receive_committed(wire).await
        };
        let (_, found) = *client.while_listed(exchange).await?.first().context("no partition")?;
        let last = self.last_sent;
        if found != last && !self.uncertain.contains(&found) {
            let breach = anyhow!("{} has committed {first} to {last} in order, but its offset is {found}", self.name);
            client.check(Checker::CommitOrder, 0, Err(breach));
        }
        Ok(())
    }

    /// Sends a commit of the group's next offset without waiting for the response, and returns that offset.
    async fn send_commit(&mut self, client: &Client, wire: &mut Wire) -> Result<i64> {
        self.last_sent += 1;
        self.uncertain.insert(self.last_sent);
        let request = requests::commit_offsets(&self.name, client.topic.mix.name, [(0, self.last_sent)]);
        wire.send(&request, OFFSET_COMMIT_VERSION).await?;
        Ok(self.last_sent)
    }

    async fn await_commit(&mut self, client: &Client, wire: &mut Wire, offset: i64) -> Result<()> {
        let answer = wire.receive::<OffsetCommitRequest>(OFFSET_COMMIT_VERSION).await?;
        let code = answer.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?.error_code;
        ensure!(code == 0, "OffsetCommit of {}: error {code}", self.name);
        client.log(format_args!("{} commits {offset}", self.name));
        self.uncertain.remove(&offset);
        self.acknowledged = offset;
        Ok(())
    }
}
