//! `chronik partition elect`: preferred and unclean elections.
//!
//! *Invariants*: the request names its partitions, so an unclean election concerns only those that the preview has shown.

use std::collections::BTreeMap;
use std::fmt;

use kafka_client::{Client, check, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{ElectLeadersRequest, TopicName};
use metadata::controller::Election;
use serde::Serialize;
use units::count;

use super::selection::Selection;
use crate::survey::{Partition, Survey};
use crate::table::{ids, or_dash, table};
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Lets the live replica with the longest log lead each partition without a leader; the records that it lacks are lost
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Report {
    unclean: bool,
    elections: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    error: Option<String>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let before = Survey::take_current(client)?;
    let mut chosen = args.selection.of(client, &before)?;
    chosen.retain(|it| if args.unclean { it.leader.is_none() } else { it.leader.as_ref() != it.replicas.first() });
    if args.unclean && !chosen.is_empty() {
        if chosen.iter().any(|it| it.asynchronous.iter().any(|broker| !it.offline.contains(broker))) {
            note("warning: if a site is lost, use `chronik site fail-over`, or groups may skip new records");
        }
        let rows = chosen.iter().map(|it| {
            let live = Vec::from_iter(it.replicas.iter().copied().filter(|broker| !it.offline.contains(broker)));
            [it.name(), ids(&[&it.isr[..], &it.eligible].concat()), ids(&live)]
        });
        let mut preview = String::new();
        table(&mut preview, ["PARTITION", "ALL RECORDS ON", "LIVE REPLICAS"], rows).expect("a string takes any text");
        let deed = format!("give up the records of {} that no live replica has", count(chosen.len(), "partition"));
        args.consent.ask(client, &preview, &deed)?;
    }
    let election = if args.unclean { Election::Unclean } else { Election::Preferred };
    let mut refusals = client.persist(|client| hold(client, chosen.iter().copied(), election))?;
    let after = client.persist(Survey::take_current)?;
    let elections = Vec::from_iter(chosen.iter().map(|it| Row {
        topic: it.topic.clone(),
        partition: it.partition,
        leader: after.partition(&it.topic, it.partition).and_then(|it| it.leader),
        error: refusals.remove(&it.name()),
    }));
    let verdict = Verdict::fine_if(elections.iter().all(|it| it.error.is_none() && it.leader.is_some()));
    args.common.print(&Report { unclean: args.unclean, elections });
    Ok(verdict)
}

/// Returns why elections have failed, by the name of the partition.
pub(crate) fn hold<'a>(
    client: &mut Client,
    partitions: impl IntoIterator<Item = &'a Partition>,
    election: Election,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut by_topic = BTreeMap::<&str, Vec<i32>>::new();
    partitions.into_iter().for_each(|it| by_topic.entry(&it.topic).or_default().push(it.partition));
    let topic = |(name, indexes)| TopicPartitions::default().with_topic(TopicName(text(name))).with_partitions(indexes);
    let request = ElectLeadersRequest::default()
        .with_election_type((election == Election::Unclean).into())
        .with_topic_partitions(Some(by_topic.into_iter().map(topic).collect()));
    let (response, mut refusals) = (client.call(&request)?, BTreeMap::new());
    check("cannot elect leaders", response.error_code, None)?;
    for topic in response.replica_election_results {
        for it in topic.partition_result {
            let why = match ResponseError::try_from_code(it.error_code) {
                Some(ResponseError::ElectionNotNeeded) => None,
                Some(ResponseError::PreferredLeaderNotAvailable) => {
                    Some("failed: the preferred leader is down, demoted or not in sync".to_owned())
                }
                _ => check("failed", it.error_code, it.error_message.as_ref()).err().map(|why| why.to_string()),
            };
            refusals.extend(why.map(|why| (format!("{}-{}", topic.topic.as_str(), it.partition_id), why)));
        }
    }
    Ok(refusals)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.elections.is_empty() {
            let which = if self.unclean { "a" } else { "its preferred" };
            return writeln!(f, "no election is needed: each of these partitions has {which} leader");
        }
        let rows = self.elections.iter().map(|it| {
            let result = it.error.as_deref().unwrap_or("elected").to_owned();
            [format!("{}-{}", it.topic, it.partition), or_dash(it.leader), result]
        });
        table(f, ["PARTITION", "LEADER", "RESULT"], rows)
    }
}
