//! `chronik consume`: fetches in rounds, and prints.
//!
//! *Invariants*: in a group, an offset is committed only after its record has been written to the output.

pub(crate) mod fetch;
mod format;
pub(crate) mod membership;

use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_client::cluster::{Cluster, Each, Partition};
use operator::{Common, Outcome, Verdict, note};

use crate::Result;
use crate::group::{commits, is_stable};
use crate::position::{self, FORMS, Isolation, Position};
use crate::stop::Stop;
use crate::terminal::{Progress, is_written};
use fetch::Fetcher;
use format::Format;
use membership::Membership;

/// With a slow reader, a round is cut short, so that a member commits and takes part in rebalances.
const PRINT_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    #[arg(
        long,
        value_name = "POSITION",
        default_value = "start",
        allow_negative_numbers = true,
        alias = "offset",
        short_alias = 'o'
    )]
    #[arg(help = format!("Where to begin in each partition, unless the group has an offset there: {FORMS}"))]
    from: Position,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Joins this consumer group, and commits the offsets of what it prints. To take only some records, use -n:
    /// what `head` drops counts as printed
    #[arg(short, long)]
    group: Option<String>,
    /// Stops after this many records
    #[arg(short = 'n', long, value_name = "N")]
    count: Option<u64>,
    /// Stops at the end that the partitions have now
    #[arg(short = 'e', long)]
    until_end: bool,
    /// `json`, or the line for a record, with {topic}, {partition}, {offset}, {timestamp}, {key}, {value}, {headers}, \t
    /// and \n
    #[arg(short, long, default_value = "{value}", conflicts_with = "json")]
    format: Format,
    /// Also prints the records of open and aborted transactions
    #[arg(long)]
    uncommitted: bool,
    #[command(flatten)]
    common: Common,
}

struct Consumer<'a> {
    args: &'a Args,
    cluster: Cluster,
    fetcher: Fetcher,
    /// The offsets that are still to be printed.
    wanted: Each<Range<i64>>,
    output: BufWriter<StdoutLock<'static>>,
    printed: u64,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let mut consumer = Consumer {
        args,
        cluster: args.common.cluster()?,
        fetcher: Fetcher::new(if args.uncommitted { Isolation::Uncommitted } else { Isolation::Committed }),
        wanted: Each::new(),
        output: BufWriter::new(io::stdout().lock()),
        printed: 0,
    };
    let partitions = consumer.cluster.partitions(&args.topics, &args.partition)?;
    let mut progress = Progress::beside(&io::stdout());
    if let Some(group) = &args.group {
        let (mut member, stop) = (Membership::new(group, &args.topics), Stop::on_signals());
        let outcome = consumer.run_in(group, &mut member, &stop, &mut progress);
        member.leaving()(&mut consumer.cluster);
        outcome?;
    } else {
        consumer.begin(&partitions, &Each::new())?;
        while !consumer.has_enough() && !consumer.is_at_end() && consumer.round(&mut progress)? {
            if !args.until_end && consumer.cluster.is_look_due() {
                for partition in consumer.cluster.partitions(&args.topics, &args.partition)? {
                    consumer.wanted.entry(partition).or_insert(0..i64::MAX);
                }
            }
        }
    }
    Ok(Verdict::Fine)
}

impl Consumer<'_> {
    fn run_in(&mut self, group: &str, member: &mut Membership, stop: &Stop, progress: &mut Progress) -> Result<()> {
        while !stop.is_asked() {
            // The coordinator holds a join until the slowest member has joined too.
            let (leave, mut twin) = (member.leaving(), self.cluster.twin());
            let joined = stop.cleanly_during(|| member.join(&mut self.cluster), move || leave(&mut twin))?;
            let Some(partitions) = joined else { continue };
            let commits = commits::read(&mut self.cluster, group, Isolation::Committed)?;
            self.begin(&partitions, &commits)?;
            while member
                .report(&mut self.cluster, self.wanted.iter().map(|(it, range)| (it.clone(), range.start)).collect())?
            {
                // Under the newer protocol, partitions arrive after the first assignment.
                let is_done = self.has_enough() || (self.is_at_end() && is_stable(&mut self.cluster, group)?);
                if stop.is_asked() || is_done || !self.round(progress)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn begin(&mut self, partitions: &[Partition], commits: &Each<i64>) -> Result<()> {
        let ranges = position::ranges(&mut self.cluster, partitions, self.fetcher.isolation)?;
        let starts = self.args.from.within(&mut self.cluster, &ranges)?.into_iter();
        self.wanted = Each::from_iter(starts.map(|(partition, start)| {
            let end = if self.args.until_end { ranges[&partition].end } else { i64::MAX };
            let start = commits.get(&partition).copied().unwrap_or(start);
            (partition, start..end)
        }));
        let mut ahead = self.wanted.iter().filter(|(it, wanted)| wanted.start > ranges[it].end);
        ahead.try_for_each(|(it, wanted)| skip_deleted(&mut self.cluster, it, wanted.start).map(drop))
    }

    fn has_enough(&self) -> bool {
        self.args.count == Some(self.printed)
    }

    fn is_at_end(&self) -> bool {
        self.args.until_end && self.wanted.values().all(Range::is_empty)
    }

    /// Fetches once, and prints. `false`: nobody reads the output any more.
    fn round(&mut self, progress: &mut Progress) -> Result<bool> {
        let format = if self.args.common.json { &Format::Json } else { &self.args.format };
        let (is_terminal, mut written) = (io::stdout().is_terminal(), Ok(()));
        let all = self.fetcher.fetch(&mut self.cluster, &self.wanted)?;
        let share = PRINT_TIME_MAX / all.len().max(1) as u32;
        for (partition, fetched) in all {
            let Some(wanted) = self.wanted.get_mut(&partition) else { continue };
            let Some(fetched) = fetched else {
                wanted.start = skip_deleted(&mut self.cluster, &partition, wanted.start)?;
                continue;
            };
            let mut began = None;
            let read = fetch::read(&fetched, wanted, |record| {
                let has_time = self.args.group.is_none() || began.is_none_or(|it: Instant| it.elapsed() < share);
                began.get_or_insert_with(Instant::now);
                let has_room = has_time && written.is_ok() && self.args.count != Some(self.printed);
                if has_room {
                    written = format.write(&mut self.output, &partition, record, is_terminal);
                    self.printed += 1;
                }
                has_room
            });
            read.map_err(|why| format!("cannot read {partition} at offset {}: {why}", wanted.start))?;
        }
        progress.show(format_args!("consumed {} records", self.printed));
        is_written(written.and_then(|()| self.output.flush()))
    }
}

/// Where to go on after the leader has said that it does not have `offset`.
fn skip_deleted(cluster: &mut Cluster, partition: &Partition, offset: i64) -> Result<i64> {
    let Range { start, end } =
        position::ranges(cluster, std::slice::from_ref(partition), Isolation::Uncommitted)?[partition];
    if offset > end {
        return Err(format!(
            "partition {partition} ends at offset {end}, before {offset}: it was replaced or has lost records"
        )
        .into());
    }
    if offset < start {
        note(format_args!("offsets {offset} to {} of {partition} are deleted; going on after them", start - 1));
    }
    Ok(offset.max(start))
}
