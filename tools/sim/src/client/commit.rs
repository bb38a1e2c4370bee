//! A client that commits offsets for several groups without being a member, and checks that they survive
//! (`committed-offsets`).
//!
//! *Why* some groups commit rarely: their only record must outlast many compactions of the offsets topic.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, ensure};

use super::Client;
use super::requests::{self, OFFSET_COMMIT_VERSION};
use crate::check::Checker;

const GROUPS: u64 = 8;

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
        let (topic, mut wire) = (client.topic.mix.name, client.connect_to_coordinator(&self.name).await?);
        let (_, found) = *client.committed(&mut wire, &self.name, &[0]).await?.first().context("no partition")?;
        let is_right = found == self.acknowledged || self.uncertain.contains(&found);
        self.last_sent += 1;
        self.uncertain.insert(self.last_sent);
        let answer =
            wire.ask(&requests::commit(&self.name, topic, &[(0, self.last_sent)]), OFFSET_COMMIT_VERSION).await?;
        let code = answer.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?.error_code;
        ensure!(code == 0, "OffsetCommit of {}: error {code}", self.name);
        // Only the accepted commit shows that the offset did not come from a coordinator that was replaced.
        if !is_right {
            let breach = anyhow!("{} has committed {}, but its offset is {found}", self.name, self.acknowledged);
            client.check(Checker::CommittedOffsets, 0, Err(breach));
        }
        client.log(format_args!("{} commits {}", self.name, self.last_sent));
        self.uncertain.remove(&self.last_sent);
        self.acknowledged = self.last_sent;
        Ok(())
    }
}
