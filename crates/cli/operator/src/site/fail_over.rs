//! `chronik site fail-over`: lets a site take over the partitions of a site that is lost.
//!
//! *Invariants*: nothing changes without consent, or while a broker of the lost site answers. A partition gets an
//! unclean election only if all replicas that may lead it are in the lost site.
//! *Not here*: which replica leads. The controller elects the one with the longest log.

mod loss;
mod offsets;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kafka_client::{Client, check, text};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{ApiVersionsRequest, OffsetForLeaderEpochRequest, TopicName};
use metadata::controller::{Election, PartitionName};
use metadata::image::ACTIVE_SITE;
use serde::Serialize;
use units::count;

use super::steps;
use crate::partition::elect;
use crate::survey::{Partition, Survey};
use crate::table::{ids, printable, table};
use crate::{Common, Consent, Failure, Outcome, Verdict};
use offsets::{Lowered, Offsets};
use writes::Writes;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The site that is lost
    #[arg(long, value_name = "SITE")]
    from: String,
    /// The site that takes over
    #[arg(long, value_name = "SITE")]
    to: String,
    /// Also takes over while a replica in the new site is down; records that only it has there are lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Report {
    elected: Vec<Elected>,
    #[serde(flatten)]
    offsets: Offsets,
    #[serde(flatten)]
    writes: Writes,
    /// The partitions that are still without a leader.
    stranded: Vec<String>,
    voters: Vec<i32>,
}

#[derive(Serialize)]
struct Elected {
    topic: String,
    partition: i32,
    /// The records from this offset on, if there were any, are lost.
    end_offset: i64,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (client, Args { from, to, .. }) = (&mut args.common.client(), args);
    let before = Survey::take(client)?;
    check_lost(client, &before, args)?;
    before.check_whole(client)?;
    let is_lost = |broker: &i32| before.site(*broker) == Some(from);
    let can_lead = |it: &Partition, broker: &i32| before.site(*broker) == Some(to) && !it.offline.contains(broker);
    let (orphans, stranded): (Vec<&Partition>, Vec<&Partition>) =
        before.partitions.iter().filter(|it| it.leader.is_none()).partition(|it| {
            it.isr.iter().chain(&it.eligible).all(is_lost) && it.replicas.iter().any(|broker| can_lead(it, broker))
        });
    let down: BTreeSet<i32> = orphans.iter().flat_map(|it| &it.offline).copied().collect();
    let down = Vec::from_iter(down.into_iter().filter(|broker| before.site(*broker) == Some(to)));
    let writes = Writes::foresee(client, &before, from, to)?;
    if !down.is_empty() && !args.force {
        return Err(Failure::Final(format!(
            "nothing was changed: replicas on broker(s) {} in {to} are down, and may have more records than the others\n\
             start them, or add --force",
            ids(&down)
        )));
    }
    let mut preview = loss::describe(&before, to, &orphans, &stranded);
    preview.extend(writes.advice());
    preview.push(format!("No client may be able to reach {from}."));
    let taken = count(orphans.len(), "partition");
    let deed = format!("let {to} take over {taken}, without the records that only {from} has");
    args.consent.ask(client, &preview.join("\n"), &deed)?;
    // The site may have come back while the question was open.
    let now = Survey::take(client)?;
    if now.brokers.iter().any(|it| is_lost(&it.id) && !it.fenced) {
        return Err(format!("nothing was changed: {from} is back").into());
    }
    client.persist(|client| client.set_broker_config(None, ACTIVE_SITE, Some(to)))?;
    let lost_epochs: BTreeMap<PartitionName, i32> = orphans.iter().map(|it| (it.key(), it.leader_epoch)).collect();
    let ends = client.persist(|client| {
        elect::hold(client, orphans.iter().copied(), Election::Unclean)?;
        let survey = Survey::take(client)?;
        epoch_ends(client, &survey, |it| lost_epochs.get(&it.key()).copied())
    })?;
    let offsets = offsets::lower(client, &lost_epochs)?;
    let elected = ends.into_iter().map(|((topic, partition), end_offset)| Elected { topic, partition, end_offset });
    let (stranded, voters) = (stranded.iter().map(|it| it.name()).collect(), steps::move_voters(client, to)?);
    let report = Report { elected: elected.collect(), offsets, writes, stranded, voters };
    args.common.print(&report);
    Ok(Verdict::fine_if(report.stranded.is_empty()))
}

fn check_lost(client: &Client, survey: &Survey, Args { from, to, .. }: &Args) -> Result<(), Failure> {
    [from, to].into_iter().try_for_each(|site| steps::check_exists(survey, site))?;
    for broker in survey.brokers.iter().filter(|broker| survey.site(broker.id) == Some(from)) {
        let is_heard = survey.controller.is_some() && !broker.fenced;
        // A broker that refuses this client's login or certificate is alive too.
        let is_silent =
            || matches!(client.to(&broker.address).call(&ApiVersionsRequest::default()), Err(Failure::Transient(_)));
        if is_heard || !is_silent() {
            let id = broker.id;
            return Err(Failure::Final(format!(
                "{from} is not lost: broker {id} answers. Stop it, or use `chronik site switch`"
            )));
        }
    }
    match survey.controller {
        Some(_) => Ok(()),
        None => Err(Failure::Final(
            "there is no controller: run recover-metadata first (see docs/operate/sites.md)".to_owned(),
        )),
    }
}

impl Partition {
    fn key(&self) -> PartitionName {
        (self.topic.clone(), self.partition)
    }
}

/// Where a leader epoch ends in each partition that `epoch_of` names one for. Fails unless the leaders of the `survey`
/// serve clients, in its leader epochs.
fn epoch_ends(
    client: &Client,
    survey: &Survey,
    epoch_of: impl Fn(&Partition) -> Option<i32>,
) -> Result<BTreeMap<PartitionName, i64>, Failure> {
    let mut by_leader = BTreeMap::<&str, Vec<OffsetForLeaderTopic>>::new();
    for it in &survey.partitions {
        let Some(epoch) = epoch_of(it) else { continue };
        let leader = it.leader.and_then(|leader| survey.broker(leader));
        let leader = leader.ok_or_else(|| Failure::Transient(format!("{} has no leader", it.name())))?;
        let asked = OffsetForLeaderPartition::default()
            .with_partition(it.partition)
            .with_leader_epoch(epoch)
            .with_current_leader_epoch(it.leader_epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(TopicName(text(&it.topic))).with_partitions(vec![asked]);
        by_leader.entry(&leader.address).or_default().push(topic);
    }
    let mut ends = BTreeMap::new();
    for (address, topics) in by_leader {
        let request = OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(topics);
        for topic in client.to(address).call(&request)?.topics {
            for it in topic.partitions {
                check(&format!("{}-{}", topic.topic.as_str(), it.partition), it.error_code, None)?;
                ends.insert((topic.topic.to_string(), it.partition), it.end_offset);
            }
        }
    }
    Ok(ends)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.elected.iter().map(|it| [format!("{}-{}", it.topic, it.partition), it.end_offset.to_string()]);
        table(f, ["PARTITION", "GOES ON AT OFFSET"], rows)?;
        for Lowered { group, topic, partition, from, to } in &self.offsets.lowered {
            writeln!(
                f,
                "group {}: the offset of {topic}-{partition} is lowered from {from} to {to}",
                printable(group)
            )?;
        }
        for Lowered { group, topic, partition, from, to } in &self.offsets.doubtful {
            writeln!(
                f,
                "group {}: the offset {from} of {topic}-{partition} stays. If it was committed before the failover, \
                 reset it to {to}",
                printable(group)
            )?;
        }
        self.stranded.iter().try_for_each(|name| writeln!(f, "{name} {}", steps::LEADERLESS))?;
        self.writes.advice().try_for_each(|line| writeln!(f, "{line}"))?;
        writeln!(f, "{} taken over; the voters are {}", count(self.elected.len(), "partition"), ids(&self.voters))
    }
}
