//! `chronik site switch`: moves the leaders, and then the voters, to another site.
//!
//! *Invariants*: the controller moves the partitions, towards a goal that the metadata holds. So this command may be
//! interrupted and run again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kafka_client::Client;
use metadata::controller::Election;
use metadata::image::{ACTIVE_SITE, PLACEMENT, Placement};
use serde::Serialize;
use units::count;

use super::steps;
use crate::broker::voters;
use crate::partition::elect;
use crate::partition::moves::{Look, waits_for};
use crate::progress::{Left, Patience};
use crate::survey::{self, Partition, Survey};
use crate::table::ids;
use crate::{Common, Failure, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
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
    patience: Patience,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Done<'a> {
    site: Option<&'a str>,
    partitions: usize,
    /// The topics that are led elsewhere, because their placements do not name the site.
    left_behind: BTreeSet<String>,
    leaderless: Vec<String>,
    voters: Vec<i32>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (client, site) = (&mut args.common.client(), args.site.as_deref());
    let survey = Survey::take(client)?;
    site.map_or(Ok(()), |site| steps::check_exists(&survey, site))?;
    if survey.controller.is_none() {
        return Err(Failure::Final(
            "there is no controller. If a site is lost, see `chronik site fail-over --help`".to_owned(),
        ));
    } else if let Some(site) = site
        && client.persist(|client| homes(client, &survey, Some(site)))?.is_empty()
    {
        return Err(Failure::Final(format!("no topic's {PLACEMENT} names {site}, so nothing can move there")));
    }
    client.also(survey.brokers.into_iter().map(|broker| broker.address));
    client.persist(|client| client.set_broker_config(None, ACTIVE_SITE, site))?;
    args.patience.watch(client, "run the command again to finish the switch", |client| advance(client, site))?;
    let voters = match site.filter(|_| !args.keep_voters) {
        Some(site) => steps::move_voters(client, site)?,
        None => client.persist(voters::current)?,
    };
    let survey = client.persist(Survey::take)?;
    let homes = client.persist(|client| homes(client, &survey, site))?;
    let (led, leaderless): (Vec<&Partition>, Vec<_>) = survey.partitions.iter().partition(|it| it.leader.is_some());
    let (placed, others): (Vec<&Partition>, Vec<_>) = led.into_iter().partition(|it| homes.contains_key(&it.topic));
    let is_elsewhere = |it: &&Partition| site.is_some() && it.leader.and_then(|leader| survey.site(leader)) != site;
    let left_behind = others.into_iter().filter(is_elsewhere).map(|it| it.topic.clone()).collect();
    let leaderless = leaderless.iter().map(|it| it.name()).collect();
    let done = Done { site, partitions: placed.len(), left_behind, leaderless, voters };
    args.common.print(&done);
    Ok(Verdict::fine_if(done.leaderless.is_empty()))
}

/// The site that shall lead each topic that the switch concerns.
fn homes(client: &mut Client, survey: &Survey, site: Option<&str>) -> Result<BTreeMap<String, String>, Failure> {
    let leading_site = |placement: &str| {
        let first = Placement::parse(placement).ok()??.led_by(site.unwrap_or_default()).sites()[0].site.clone();
        site.is_none_or(|site| site == first).then_some(first)
    };
    let topics = survey.partitions.iter().map(|partition| partition.topic.as_str()).collect();
    survey::configs(client, topics, PLACEMENT, leading_site)
}

/// Elects the leaders that are ready. A partition without a leader cannot move, and is not waited for.
fn advance(client: &mut Client, site: Option<&str>) -> Result<Option<Left>, Failure> {
    let (report, look) = (survey::balance(client)?, Look::take(client)?);
    let (survey, homes) = (&look.survey, homes(client, &look.survey, site)?);
    let concerned = survey.partitions.iter().filter(|it| it.leader.is_some() && homes.contains_key(&it.topic));
    let is_home = |it: &Partition, broker: i32| survey.site(broker) == homes.get(&it.topic).map(String::as_str);
    let is_placed = |it: &&Partition| !it.is_moving && is_home(it, it.replicas[0]);
    let is_done = |it: &&Partition| is_placed(it) && it.leader.is_some_and(|leader| is_home(it, leader));
    let left: Vec<&Partition> = concerned.filter(|it| !is_done(it)).collect();
    if left.is_empty() {
        return Ok(None);
    }
    elect::hold(client, left.iter().copied().filter(is_placed), Election::Preferred)?;
    let stuck = report.stuck.iter().map(|it| format!("{}-{} is stuck: {}", it.topic, it.partition, it.why));
    let waiting = left.iter().filter(|it| it.behind().any(|broker| it.offline.contains(broker)));
    let waiting = waiting.filter_map(|it| Some(format!("{} waits for {}", it.name(), waits_for(it, &look.stored)?)));
    let copies = left.iter().filter_map(|it| {
        let behind = it.target().into_iter().filter(|broker| is_home(it, *broker) && !it.isr.contains(broker));
        look.copying(it, &Vec::from_iter(behind))
    });
    let summary = format!("{} left", count(left.len(), "partition"));
    Ok(Some(Left { summary, steps: left.len(), reasons: stuck.chain(waiting).collect(), copies: copies.collect() }))
}

impl fmt::Display for Done<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (partitions, site) =
            (count(self.partitions, "partition"), self.site.unwrap_or("the first site of the placement"));
        for topic in &self.left_behind {
            writeln!(f, "{topic} is not led in {site}: its {PLACEMENT} does not name that site")?;
        }
        self.leaderless.iter().try_for_each(|name| writeln!(f, "{name} {}", steps::LEADERLESS))?;
        writeln!(f, "{partitions} led in {site}; the voters are {}", ids(&self.voters))
    }
}
