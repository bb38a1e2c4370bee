//! `chronik-server switch-site`: moves the leaders, and then the voters, to another site.
//!
//! *Invariants*: the controller moves the partitions, towards a goal that the metadata holds. So this command may be
//! interrupted and run again.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use metadata::controller::Election;
use metadata::image::{ACTIVE_SITE, PLACEMENT, Placement};
use serde::Serialize;

use super::client::Client;
use super::moves::waits_for;
use super::operator::{Common, Failure, Outcome, Verdict, note, pause};
use super::survey::{self, Partition, Survey};
use super::table::{count, ids};
use super::{sites, voters};

const PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of waiting partitions that are named at a time.
const NAMED_MAX: usize = 5;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The site that shall lead every topic whose replica.placement names it
    #[arg(required_unless_present = "as_placed")]
    site: Option<String>,
    /// Lets the first site of each topic's replica.placement lead it again; the voters stay
    #[arg(long, conflicts_with = "site")]
    as_placed: bool,
    /// Leaves the voters where they are
    #[arg(long)]
    keep_voters: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Done<'a> {
    site: Option<&'a str>,
    partitions: usize,
    voters: Vec<i32>,
}

pub(super) fn run(args: &Args) -> Outcome {
    let (client, site) = (&mut args.common.client(), args.site.as_deref());
    let survey = Survey::take(client)?;
    site.map_or(Ok(()), |site| sites::check_exists(&survey, site))?;
    client.also(survey.brokers.into_iter().map(|broker| broker.address));
    client.persist(|client| client.set_broker_config(None, ACTIVE_SITE, site))?;
    let mut shown = Vec::new();
    let partitions = loop {
        match client.persist(|client| advance(client, site))? {
            (partitions, lines) if lines.is_empty() => break partitions,
            (_, lines) if lines == shown => {}
            (_, lines) => {
                lines.iter().for_each(note);
                shown = lines;
            }
        }
        pause(PAUSE);
    };
    let voters = match site.filter(|_| !args.keep_voters) {
        Some(site) => sites::move_voters(client, site)?,
        None => client.persist(voters::current)?,
    };
    args.common.print(&Done { site, partitions, voters });
    Ok(Verdict::Fine)
}

/// Elects the leaders that are ready. Returns how many partitions the switch concerns, and lines about those that are
/// left.
fn advance(client: &mut Client, site: Option<&str>) -> Result<(usize, Vec<String>), Failure> {
    // The controller's answer comes first: the survey is then at least as new.
    let (report, survey) = (survey::balance(client)?, Survey::take(client)?);
    let leading_site = |placement: &str| {
        let first = Placement::parse(placement).ok()??.led_by(site.unwrap_or_default()).sites()[0].site.clone();
        site.is_none_or(|site| site == first).then_some(first)
    };
    let topics = survey.partitions.iter().map(|partition| partition.topic.as_str()).collect();
    let homes = survey::configs(client, topics, PLACEMENT, leading_site)?;
    let concerned = || survey.partitions.iter().filter(|partition| homes.contains_key(&partition.topic));
    let is_home = |it: &Partition, broker: i32| survey.site(broker) == homes.get(&it.topic).map(String::as_str);
    let is_placed = |it: &&Partition| !it.is_moving && is_home(it, it.replicas[0]);
    let is_done = |it: &&Partition| is_placed(it) && it.leader.is_some_and(|leader| is_home(it, leader));
    let left: Vec<&Partition> = concerned().filter(|it| !is_done(it)).collect();
    if left.is_empty() {
        return Ok((concerned().count(), Vec::new()));
    }
    sites::elect(client, left.iter().copied().filter(is_placed), Election::Preferred)?;
    let stuck = report.stuck.iter().map(|it| format!("  {}-{} is stuck: {}", it.topic, it.partition, it.why));
    let waiting = left.iter().filter(|it| it.leader.is_none() || it.behind().any(|broker| it.offline.contains(broker)));
    let waiting =
        waiting.filter_map(|it| Some(format!("  {} waits for {}", it.name(), waits_for(it, &BTreeMap::new())?)));
    let summary = format!("{} left", count(left.len(), "partition"));
    Ok((0, [summary].into_iter().chain(stuck.chain(waiting).take(NAMED_MAX)).collect()))
}

impl fmt::Display for Done<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (partitions, site) =
            (count(self.partitions, "partition"), self.site.unwrap_or("the first site of the placement"));
        writeln!(f, "{partitions} led in {site}; the voters are {}", ids(&self.voters))
    }
}
