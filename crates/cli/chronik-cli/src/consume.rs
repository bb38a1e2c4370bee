//! `chronik consume`: fetches in rounds, and prints.
//!
//! *Invariants*: in a group, an offset is committed only after its record has been written to the output. `--from` is
//! resolved once, so a partition that is added later is read from its start. No offset is passed over without a word.

mod cursor;
pub(crate) mod fetch;
mod format;
pub(crate) mod membership;
mod share;

use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_client::cluster::{Cluster, Each, Partition};
use kafka_protocol::messages::fetch_response::PartitionData;
use operator::{Common, Failure, Outcome, Verdict, note};

use crate::Result;
use crate::group::kind::Kind;
use crate::group::{commits, is_stable};
use crate::position::{self, FORMS, Isolation, Position};
use crate::stop::Stop;
use crate::terminal::{Progress, is_written, note_first};
use cursor::Cursor;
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
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, alias = "offset", short_alias = 'o')]
    #[arg(help = format!("Where to begin in each partition, unless the group has an offset there: {FORMS} [default: start; a share group begins at its share.auto.offset.reset instead]"))]
    from: Option<Position>,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Joins this consumer group, and commits the offsets of what it prints. To take only some records, use -n:
    /// what `head` drops counts as printed
    #[arg(short, long)]
    group: Option<String>,
    /// Joins the group as a share group, and accepts the records that it prints. A new share group begins at the end,
    /// unless `group seek --share` or `group config` says otherwise. With -e, it stops when the group has finished the
    /// present records
    #[arg(long, requires = "group", conflicts_with_all = ["from", "partition", "uncommitted"])]
    share: bool,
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

impl Args {
    fn format(&self) -> &Format {
        if self.common.json { &Format::Json } else { &self.format }
    }
}

struct Consumer<'a> {
    args: &'a Args,
    cluster: Cluster,
    fetcher: Fetcher,
    /// Where to begin without a committed offset.
    origins: Each<i64>,
    cursors: Each<Cursor>,
    /// Gets whole lines, and passes on what a pipe takes in one piece, so that a signal cuts no short line.
    output: BufWriter<StdoutLock<'static>>,
    printed: u64,
}

enum Round {
    Printed,
    /// A partition cannot be read any further. All that the cursors have passed is printed.
    Stuck(Failure),
    /// The output's reader has closed the pipe.
    Unread,
}

impl Round {
    fn goes_on(self) -> Result<bool> {
        match self {
            Round::Printed => Ok(true),
            Round::Stuck(failure) => Err(failure),
            Round::Unread => Ok(false),
        }
    }
}

pub(crate) fn run(args: &Args) -> Outcome {
    if let Some(group) = args.group.as_ref().filter(|_| args.share) {
        return share::run(args, group);
    }
    let mut consumer = Consumer {
        args,
        cluster: args.common.cluster()?,
        fetcher: Fetcher::new(if args.uncommitted { Isolation::Uncommitted } else { Isolation::Committed }),
        origins: Each::new(),
        cursors: Each::new(),
        output: BufWriter::with_capacity(libc::PIPE_BUF, io::stdout().lock()),
        printed: 0,
    };
    let partitions = consumer.cluster.partitions(&args.topics, &args.partition)?;
    if let Some(group) = &args.group
        && is_share_group(&mut consumer.cluster, group)?
    {
        return Err(format!("group {group} is a share group: add --share").into());
    }
    consumer.find_origins(partitions.clone())?;
    let mut progress = Progress::beside(&io::stdout());
    if let Some(group) = &args.group {
        let (mut member, stop) = (Membership::new(group, &args.topics), Stop::on_signals());
        let outcome = consumer.run_in(group, &mut member, &stop, &mut progress);
        member.leaving()(&mut consumer.cluster);
        outcome?;
    } else {
        consumer.begin(&partitions, &Each::new())?;
        while !consumer.has_enough() && !consumer.is_at_end() && consumer.round(&mut progress)?.goes_on()? {
            if !args.until_end && consumer.cluster.is_look_due() {
                for partition in consumer.cluster.partitions(&args.topics, &args.partition)? {
                    consumer.cursors.entry(partition).or_insert_with(|| Cursor::new(0..i64::MAX));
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
            while member.report(&mut self.cluster, offsets(&self.cursors))? {
                // Under the newer protocol, partitions arrive after the first assignment.
                let is_done = self.has_enough() || (self.is_at_end() && is_stable(&mut self.cluster, group)?);
                if stop.is_asked() || is_done {
                    return Ok(());
                }
                match self.round(progress)? {
                    Round::Printed => {}
                    Round::Stuck(failure) => {
                        member.report(&mut self.cluster, offsets(&self.cursors)).map_or_else(note, drop);
                        return Err(failure);
                    }
                    Round::Unread => {
                        note_closed_output(group);
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    fn find_origins(&mut self, mut partitions: Vec<Partition>) -> Result<()> {
        let Some(from) = self.args.from else { return Ok(()) };
        if let Some(group) = &self.args.group {
            let commits = commits::read(&mut self.cluster, group, Isolation::Uncommitted)?;
            note_first(partitions.iter().filter_map(|it| {
                let offset = commits.get(it)?;
                Some(format!(
                    "--from does not apply to {it}: the group is at offset {offset}; see `chronik group seek`"
                ))
            }));
            partitions.retain(|it| !commits.contains_key(it));
        }
        // The records of an open transaction are still to come, so the end lies before them. No other position moves.
        let isolation =
            if matches!(from, Position::BeforeEnd(_)) { self.fetcher.isolation } else { Isolation::Uncommitted };
        let ranges = position::ranges(&mut self.cluster, &partitions, isolation)?;
        self.origins = from.within(&mut self.cluster, &ranges)?;
        Ok(())
    }

    fn begin(&mut self, partitions: &[Partition], commits: &Each<i64>) -> Result<()> {
        // These come first, so that a record that arrives in between does not look like an open transaction.
        let high_watermarks = self.cluster.ask_leaders(partitions, position::high_watermarks)?;
        let ranges = position::ranges(&mut self.cluster, partitions, self.fetcher.isolation)?;
        note_first(ranges.iter().filter(|(it, range)| range.end < high_watermarks[it]).map(|(it, range)| {
            format!("an open transaction holds back {it} from offset {} on; --uncommitted reads past it", range.end)
        }));
        let mut before = std::mem::take(&mut self.cursors);
        for (partition, range) in ranges {
            let start = *commits.get(&partition).or(self.origins.get(&partition)).unwrap_or(&range.start);
            if start > high_watermarks[&partition] {
                skip_deleted(&mut self.cluster, &partition, start)?;
            }
            let end = if self.args.until_end { range.end } else { i64::MAX };
            let kept = before.remove(&partition).filter(|it| it.wanted.start == start);
            self.cursors.insert(partition, kept.unwrap_or_else(|| Cursor::new(start..end)));
        }
        Ok(())
    }

    fn has_enough(&self) -> bool {
        self.args.count == Some(self.printed)
    }

    fn is_at_end(&self) -> bool {
        self.args.until_end && self.cursors.values().all(|it| it.wanted.is_empty())
    }

    /// Fetches once, and prints.
    fn round(&mut self, progress: &mut Progress) -> Result<Round> {
        let all = self.fetcher.fetch(&mut self.cluster, &self.cursors)?;
        let (share, mut written) = (PRINT_TIME_MAX / all.len().max(1) as u32, Ok(()));
        let read = all.into_iter().map(|(partition, fetched)| self.print(&partition, fetched, share, &mut written));
        // Every partition has its turn, so that all truncated ones are rewound.
        let failures = Vec::from_iter(read.filter_map(|it| Some(it.err()?.to_string())));
        progress.show(format_args!("consumed {} records", self.printed));
        Ok(match is_written(written.and_then(|()| self.output.flush()))? {
            false => Round::Unread,
            true if failures.is_empty() => Round::Printed,
            true => Round::Stuck(failures.join("\n").into()),
        })
    }

    fn print(
        &mut self,
        partition: &Partition,
        fetched: Option<PartitionData>,
        share: Duration,
        written: &mut io::Result<()>,
    ) -> Result<()> {
        let Some(cursor) = self.cursors.get_mut(partition) else { return Ok(()) };
        let Range { start, end } = cursor.wanted;
        let Some(fetched) = fetched else {
            *cursor = Cursor::new(skip_deleted(&mut self.cluster, partition, start)?..end);
            return Ok(());
        };
        if fetched.diverging_epoch.end_offset >= 0 {
            cursor.rewind(fetched.diverging_epoch.epoch, fetched.diverging_epoch.end_offset);
            let (first, last) = (cursor.wanted.start, start - 1);
            return Err(format!(
                "partition {partition} has lost offsets {first} to {last} after they were read, and gives them to other \
                 records: read again from offset {first}"
            ).into());
        }
        let format = self.args.format();
        let (is_terminal, mut began, mut line) = (io::stdout().is_terminal(), None, Vec::new());
        let read = fetch::read(&fetched, cursor, |record| {
            let has_time = self.args.group.is_none() || began.is_none_or(|it: Instant| it.elapsed() < share);
            began.get_or_insert_with(Instant::now);
            let has_room = has_time && written.is_ok() && self.args.count != Some(self.printed);
            if has_room {
                line.clear();
                *written =
                    format.write(&mut line, partition, record, is_terminal).and_then(|()| self.output.write_all(&line));
                self.printed += 1;
            }
            has_room
        });
        read.map_err(|why| format!("cannot read {partition} at offset {}: {why}", cursor.wanted.start).into())
    }
}

/// A user may be allowed to join a group, but not to describe it.
fn is_share_group(cluster: &mut Cluster, group: &str) -> Result<bool> {
    match Kind::of(cluster, group) {
        Err(Failure::Final(_)) => Ok(false),
        kind => Ok(kind? == Some(Kind::Share)),
    }
}

fn note_closed_output(group: &str) {
    note(format_args!(
        "the output was closed, so group {group} may skip or repeat the records that were in the pipe; -n takes an \
         exact number"
    ));
}

fn offsets(cursors: &Each<Cursor>) -> Each<i64> {
    cursors.iter().map(|(partition, it)| (partition.clone(), it.wanted.start)).collect()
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
