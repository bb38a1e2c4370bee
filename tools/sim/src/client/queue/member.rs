//! A member of a share group. After each heartbeat it works in a short session with one leader. At times it leaves or
//! vanishes, and joins again under a new id.

use std::net::IpAddr;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests::text;
use kafka_protocol::ResponseError::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::share_group_heartbeat_response::TopicPartitions;
use model::TopicId;

use super::protocol::{self, LAST_EPOCH, Session};
use super::{Team, work};
use crate::client::Client;
use crate::status::Phase;

struct Member<'a> {
    client: &'a Client,
    group: &'static str,
    id: String,
    member_epoch: i32,
    assigned: TopicPartitions,
}

pub(super) async fn run(client: Client, team: Rc<Team>) {
    while !team.is_done.get() {
        client.pause(200).await;
        client.await_turn().await;
        let Some(group) = team.group.get() else { continue };
        let id = client.rt.random_uuid().to_string();
        let mut member = Member { client: &client, group, id, member_epoch: 0, assigned: TopicPartitions::default() };
        let goes_on = || team.group.get().is_some() && !team.is_done.get() && client.status.phase() != Phase::Idle;
        team.working.update(|count| count + 1);
        while goes_on() && (!client.status.is_busy() || client.random(12) > 0) {
            // A member keeps its partitions while it has no coordinator.
            if let Err(error) = member.heartbeat().await {
                client.log(format_args!("heartbeat: {error:#}"));
            }
            if let Err(error) = member.work(&goes_on).await {
                member.assigned.partitions.iter().for_each(|partition| client.on_lost(*partition));
                client.back_off(&error).await;
            }
        }
        if client.random(4) > 0 {
            member.member_epoch = LAST_EPOCH;
            let outcome = member.heartbeat().await;
            client.log(format_args!("leaves: {:?}", outcome.map_err(|error| error.to_string())));
        }
        team.working.update(|count| count - 1);
    }
}

impl Member<'_> {
    async fn heartbeat(&mut self) -> Result<()> {
        let request = protocol::heartbeat(self.group, &self.id, self.member_epoch, self.client.topic.mix.name);
        let answer = self.client.connect_to_coordinator(self.group).await?.ask(&request, 1).await?;
        if matches!(answer.error_code.err(), Some(UnknownMemberId | FencedMemberEpoch | GroupIdNotFound)) {
            self.member_epoch = 0;
        }
        protocol::succeeded(answer.error_code)?;
        self.member_epoch = answer.member_epoch;
        if let Some(mut assignment) = answer.assignment {
            self.assigned = assignment.topic_partitions.pop().unwrap_or_default();
        }
        Ok(())
    }

    async fn work(&self, goes_on: &impl Fn() -> bool) -> Result<()> {
        let (client, mut partitions) = (self.client, self.assigned.partitions.clone());
        ensure!(!partitions.is_empty(), "has no partition");
        let chosen = partitions[client.random(partitions.len() as u64) as usize];
        // So some members find a new leader while others still work with the old one.
        if client.random(2) == 0 {
            client.on_lost(chosen);
        }
        let wire = client.connect(chosen).await?;
        let address = |partition| client.leaders.borrow().address(partition);
        partitions.retain(|partition| address(*partition) == address(chosen));
        let Some(IpAddr::V4(ip)) = address(chosen).map(|it| it.ip()) else { bail!("{chosen} has no leader") };
        let leader = client.running.get(usize::from(ip.octets()[3]) - 1).context("the leader is a clone")?;
        // A leader with older metadata would rightly use the default configs.
        let has_configs = leader.image().is_some_and(|image| image.group_configs(self.group).is_some());
        ensure!(has_configs, "the leader lacks the group's configs");
        let (group, member, topic_id) = (text(self.group), text(&self.id), TopicId(self.assigned.topic_id));
        let bytes_min = if client.status.is_busy() && client.random(8) == 0 { 2_000 } else { 1 };
        let session = Session { wire, group, member, topic_id, partitions, bytes_min, session_epoch: 0 };
        work::run(client, session, leader.started_ns(), goes_on).await
    }
}
