//! Moves a group from the source while the copy is under way.
//!
//! It is the checker `moved-groups`: the group's consumer then finds the source's offsets, and can fetch at them.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, ensure};
use kafka_client::requests;
use kafka_protocol::ResponseError;
use takeover::group::{Group, Verdict, is_reached, judge};

use super::link::Link;
use crate::check::Checker;
use crate::check::import::Stage;
use crate::client::Client;
use crate::client::rpc::{self, OFFSET_COMMIT_VERSION};
use crate::wire::Wire;

const GROUP: &str = "moved";

pub(super) async fn run(client: Client, commits_early: bool) {
    let take_over = client.take_over();
    client.pause(take_over.mix.source_ms).await;
    let consumed = |partition| take_over.source(partition).borrow().high_watermark() - client.random(3) as i64;
    let offsets = (0..client.topic.mix.partitions).map(|partition| (partition, consumed(partition).max(0)));
    let source = Group { members: 0, offsets: offsets.collect() };
    while take_over.stage.get() != Stage::Stopped
        && let Err(error) = move_and_resume(&client, &source, commits_early).await
    {
        client.back_off(&error).await;
    }
}

async fn move_and_resume(client: &Client, source: &Group<i32>, commits_early: bool) -> Result<()> {
    let mut links = Vec::new();
    for (&partition, &offset) in &source.offsets {
        let mut link = Link::open(client, partition).await?;
        let copy_end = link.high_watermark().await?;
        let source_end = client.take_over().source(partition).borrow().offsets.end;
        ensure!(commits_early || is_reached(offset, source_end, copy_end), "{partition} has not reached {offset}");
        // An offset that the source has lost is out of range there, too.
        links.extend((offset <= source_end).then_some((link, partition, offset)));
    }
    let mut wire = client.connect_to_coordinator(GROUP).await?;
    if judge(source, &group_here(client, &mut wire).await?) == Verdict::Commit {
        let request = requests::commit_offsets(GROUP, client.topic.mix.name, source.offsets.clone());
        let topics = wire.ask(&request, OFFSET_COMMIT_VERSION).await?.topics;
        let refused = topics.iter().flat_map(|topic| &topic.partitions).find(|it| it.error_code != 0);
        ensure!(refused.is_none(), "OffsetCommit: {refused:?}");
    }
    let here = group_here(client, &mut wire).await?;
    if here != *source {
        client.check(Checker::MovedGroups, 0, Err(anyhow!("the source has {source:?}, and the copy {here:?}")));
    }
    for (mut link, partition, offset) in links {
        let is_out_of_range = link.fetch(offset).await?.error_code == ResponseError::OffsetOutOfRange.code();
        if is_out_of_range && link.start().await? <= offset {
            client.check(
                Checker::MovedGroups,
                partition,
                Err(anyhow!("the group's offset {offset} is beyond the log")),
            );
        }
    }
    client.log(format_args!("moves {source:?}"));
    Ok(())
}

async fn group_here(client: &Client, wire: &mut Wire) -> Result<Group<i32>> {
    let partitions = Vec::from_iter(0..client.topic.mix.partitions);
    let committed = rpc::committed(wire, GROUP, client.topic.mix.name, &partitions).await?;
    Ok(Group { members: 0, offsets: BTreeMap::from_iter(committed.into_iter().filter(|(_, offset)| *offset >= 0)) })
}
