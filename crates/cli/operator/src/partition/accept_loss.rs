//! `chronik partition accept-loss`: lets a partition go on without offsets that no replica has any more.
//!
//! *Invariants*: only offsets that a broker reports as lost are accepted, so that a typing error is an error. The
//! command ends when no replica lacks them any longer.

#![expect(clippy::disallowed_methods, reason = "a subcommand has no runtime, and waits in real time")]

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use config::topic::loss::{self, LostOffsets, parse_offsets, show_offsets};
use extensions::damage::{DamagedOffsets, OUTCOME_WARNING};
use kafka_client::{Client, check, requests};
use serde::Serialize;

use super::list::describe;
use crate::survey::{Partition, Survey, TOPIC_RESOURCE};
use crate::table::printable;
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

const APPEND: i8 = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the replicas may take to write their segments anew.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The partition
    #[arg(value_name = "TOPIC-N")]
    partition: String,
    /// The lost offsets, as `chronik partition list` shows them
    #[arg(value_name = "FIRST-LAST,..", required = true, value_delimiter = ',', value_parser = parse_offsets)]
    offsets: Vec<Range<i64>>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Accepted {
    partition: String,
    offsets: Vec<String>,
    /// Whether the loss may have changed the outcome of a transaction.
    risks_outcomes: bool,
    /// What the partition still lacks. A segment is written anew only once all its lost offsets are accepted.
    still_damaged: Vec<DamagedOffsets>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let partition = find(client, &args.partition)?;
    args.offsets.iter().try_for_each(|offsets| check_lost(&partition, offsets))?;
    let is_named = |it: &DamagedOffsets| {
        args.offsets.iter().any(|named| named.start <= it.last_offset && it.first_offset < named.end)
    };
    let risks_outcomes = partition.damaged.iter().any(|it| it.risks_outcomes && is_named(it));
    if risks_outcomes {
        note(format_args!("without these offsets, {OUTCOME_WARNING}; see docs/operate/recovery.md"));
    }
    let offsets = Vec::from_iter(args.offsets.iter().map(show_offsets));
    let preview = Vec::from_iter(partition.damaged.iter().filter(|it| is_named(it)).map(describe)).join("\n");
    let deed = format!("give up the offsets {} of {} for good", offsets.join(","), partition.name());
    args.consent.ask(client, &preview, &deed)?;
    accept(client, &partition, &args.offsets)?;
    let until = Instant::now() + REPAIR_TIME_MAX;
    let still_damaged = loop {
        let damaged = find(client, &args.partition)?.damaged;
        if !damaged.iter().any(|it| is_covered(&it.offsets(), &args.offsets) && it.waits_for.is_none()) {
            break damaged;
        }
        if Instant::now() >= until {
            return Err(Failure::Transient("the loss is accepted, but the brokers' logs are not whole yet".into()));
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    let verdict = Verdict::fine_if(still_damaged.is_empty());
    args.common.print(&Accepted { partition: partition.name(), offsets, risks_outcomes, still_damaged });
    Ok(verdict)
}

fn find(client: &mut Client, name: &str) -> Result<Partition, Failure> {
    let mut survey = Survey::take(client)?;
    survey.find_damage(client);
    let found = survey.partitions.into_iter().find(|partition| partition.name() == name);
    found.ok_or_else(|| {
        Failure::Final(format!("there is no partition {name}: `chronik partition list` shows those with lost offsets"))
    })
}

fn check_lost(partition: &Partition, offsets: &Range<i64>) -> Result<(), Failure> {
    let lost = partition.damaged.iter().filter(|damaged| damaged.waits_for.is_none());
    if is_covered(offsets, &lost.map(DamagedOffsets::offsets).collect::<Vec<_>>()) {
        return Ok(());
    }
    let refusal =
        format!("{}: no broker reports all of the offsets {} as lost", partition.name(), show_offsets(offsets));
    Err(Failure::Final(
        [refusal].into_iter().chain(partition.damaged.iter().map(describe)).collect::<Vec<_>>().join("\n"),
    ))
}

fn is_covered(offsets: &Range<i64>, by: &[Range<i64>]) -> bool {
    let mut ends =
        std::iter::successors(Some(offsets.start), |at| by.iter().find(|it| it.contains(at)).map(|it| it.end));
    ends.any(|end| end >= offsets.end)
}

fn accept(client: &mut Client, partition: &Partition, offsets: &[Range<i64>]) -> Result<(), Failure> {
    let element = |offsets: &Range<i64>| LostOffsets { partition: partition.partition, offsets: offsets.clone() };
    let list: Vec<String> = offsets.iter().map(|offsets| element(offsets).to_string()).collect();
    let request = requests::alter_config((TOPIC_RESOURCE, &partition.topic), APPEND, loss::NAME, Some(&list.join(",")));
    let response = client.call(&request)?;
    response
        .responses
        .iter()
        .try_for_each(|it| check("cannot accept the loss", it.error_code, it.error_message.as_ref()))
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: the loss of the offsets {} is accepted", printable(&self.partition), self.offsets.join(","))?;
        self.still_damaged.iter().try_for_each(|damaged| writeln!(f, "{}", printable(&describe(damaged))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_ranges_cover_offsets_together() {
        assert!(is_covered(&(3..9), &[5..9, 0..5]));
        assert!(!is_covered(&(3..9), &[6..9, 0..5]));
        assert!(!is_covered(&(3..10), &[5..9, 0..5]));
    }
}
