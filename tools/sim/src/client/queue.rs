//! A share group, and its admin, who configures it, may reset it, and waits at the end until it has no lag.
//!
//! *Not here*: the members (`member`), and what they do with records (`work`).

mod member;
pub(crate) mod protocol;
mod work;

use std::cell::Cell;
use std::rc::Rc;

use anyhow::{Result, anyhow, ensure};
use kafka_protocol::ResponseError;

use super::Client;
use super::reconfigure::{self, GROUP_RESOURCE};
use crate::check::Checker;
use crate::status::Phase;

/// A reset without an answer may take effect at any later time, so the members then go on in the second group.
const GROUPS: [&str; 2] = ["queue", "next-queue"];

/// What the admin and the members tell each other.
#[derive(Default)]
struct Team {
    /// The group in which the members work; `None`: they must leave it.
    group: Cell<Option<&'static str>>,
    working: Cell<usize>,
    is_done: Cell<bool>,
}

pub(super) fn spawn(client: impl Fn(String) -> Client) {
    let (team, admin) = (Rc::new(Team::default()), client("queue admin".into()));
    // Only with more members than partitions do members share one.
    let partitions = admin.topic.mix.partitions;
    for number in 0..if admin.mix.queue.is_slow { 3 * partitions } else { partitions + 2 } {
        client(format!("worker {number}")).spawn(Phase::LastRead, |it| member::run(it, team.clone()));
    }
    admin.spawn(Phase::LastRead, async move |it| administer(&it, &team).await);
}

async fn administer(client: &Client, team: &Team) {
    let begin = |group, starts: &[i64]| {
        client.log(format_args!("{group} begins at {starts:?}"));
        (0..).zip(starts).for_each(|(it, start)| client.topic.history(it).borrow_mut().queue.begin_pass(*start));
        team.group.set(Some(group));
        group
    };
    let (partitions, zeros) = (0..client.topic.mix.partitions, vec![0; client.topic.mix.partitions as usize]);
    let begins_at_end = client.mix.queue.begins_at_end;
    configure(client, GROUPS[0], if begins_at_end { "latest" } else { "earliest" }).await;
    let mut group = if begins_at_end {
        client.pause(client.mix.faults_ms / 2).await;
        begin(GROUPS[0], &insist(client, async || assigned_starts(client, GROUPS[0]).await).await)
    } else {
        begin(GROUPS[0], &zeros)
    };
    client.pause(client.mix.faults_ms).await;
    if client.mix.queue.is_reset && client.status.phase() == Phase::Faults {
        team.group.set(None);
        while team.working.get() > 0 {
            client.pause(100).await;
        }
        let mut starts = Vec::new();
        for partition in partitions.clone() {
            let reached = progress(client, group, partition).await.map_or(0, |(start, _)| start);
            let history = &mut *client.topic.history(partition).borrow_mut();
            history.queue.end_pass(reached);
            starts.push(client.random(history.told_end() as u64 + 1) as i64);
        }
        group = if reset(client, group, &starts).await {
            begin(group, &starts)
        } else {
            configure(client, GROUPS[1], "earliest").await;
            begin(GROUPS[1], &zeros)
        };
    }
    while !client.await_turn().await {
        client.pause(500).await;
    }
    for partition in partitions {
        let has_no_lag = async || {
            let (start, lag) = progress(client, group, partition).await?;
            ensure!(lag == 0, "{partition}: starts at {start}, with a lag of {lag}");
            Ok(())
        };
        insist(client, has_no_lag).await;
    }
    team.is_done.set(true);
}

async fn insist<T>(client: &Client, attempt: impl AsyncFn() -> Result<T>) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => client.back_off(&error).await,
        }
    }
}

/// Joins the share group, reads its start offset in each partition before any fetch, and leaves. The checker
/// `queue-all` then requires the group to finish every record from these offsets on.
async fn assigned_starts(client: &Client, group: &str) -> Result<Vec<i64>> {
    let topic = &client.topic.mix;
    let wire = &mut client.connect_to_coordinator(group).await?;
    let joined = wire.ask(&protocol::heartbeat(group, "admin", 0, topic.name), 1).await?;
    protocol::succeeded(joined.error_code)?;
    let assigned = joined.assignment.into_iter().flat_map(|it| it.topic_partitions).flat_map(|it| it.partitions);
    let mut starts = Vec::new();
    for partition in assigned.filter(|partition| *partition < topic.partitions) {
        let (start, _) = protocol::progress(wire, group, topic.name, partition).await?;
        if start < 0 {
            client.check(Checker::QueueStart, partition, Err(anyhow!("it is assigned, but has no start")));
        }
        starts.push(start);
    }
    ensure!(starts.len() == topic.partitions as usize, "some partitions are not assigned yet");
    wire.ask(&protocol::heartbeat(group, "admin", protocol::LAST_EPOCH, topic.name), 1).await?;
    Ok(starts)
}

async fn configure(client: &Client, group: &str, first_offset: &str) {
    let limit = client.mix.queue.delivery_limit.to_string();
    let configs = [
        ("share.auto.offset.reset", first_offset),
        ("share.delivery.count.limit", &limit),
        (
            "share.isolation.level",
            if client.topic.mix.is_transactional { "read_committed" } else { "read_uncommitted" },
        ),
    ];
    insist(client, async || reconfigure::set_all(client, (GROUP_RESOURCE, group), &configs).await).await;
}

async fn progress(client: &Client, group: &str, partition: i32) -> Result<(i64, i64)> {
    protocol::progress(&mut client.connect_to_coordinator(group).await?, group, client.topic.mix.name, partition).await
}

/// Tries until the reset is confirmed, or its answer is lost. Returns whether it is confirmed.
async fn reset(client: &Client, group: &str, starts: &[i64]) -> bool {
    let attempt = async || {
        let wire = &mut client.connect_to_coordinator(group).await?;
        match protocol::reset(wire, group, client.topic.mix.name, starts).await {
            Err(error) if error.is::<ResponseError>() => Err(error),
            outcome => Ok(outcome.is_ok()),
        }
    };
    insist(client, attempt).await
}
