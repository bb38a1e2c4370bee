//! `chronik consume --share`: takes records from one leader at a time, prints them, and accepts them.
//!
//! *Invariants*: a record is accepted only after it has been written to the output. The command asks for no more records
//! than it will print, because each delivery counts towards a record's limit.

mod member;
mod session;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_client::cluster::{Cluster, Each, Partition};
use operator::{Failure, Outcome, Verdict, note};
use records::Records;
use takeover::batches::whole;

use super::fetch::WAIT;
use super::{Args, PRINT_TIME_MAX, note_closed_output};
use crate::Result;
use crate::configs::Resource;
use crate::group::share;
use crate::position::{self, Isolation};
use crate::record::BYTES_MAX;
use crate::stop::Stop;
use crate::terminal::{Progress, is_written};
use member::Member;
use session::{Delivery, Session};

const RECORDS_PER_FETCH_MAX: u64 = 500;

struct Consumer<'a> {
    cluster: Cluster,
    /// By leader. They close before the member leaves.
    sessions: BTreeMap<i32, Session>,
    member: Member,
    printer: Printer<'a>,
    /// The last round has reached all its leaders, and brought nothing.
    is_idle: bool,
    /// Some round has reached all its leaders.
    has_fetched: bool,
}

struct Printer<'a> {
    args: &'a Args,
    printed: u64,
    /// For the next fetch. It is low while the reader is slow, so that locks do not expire.
    records_max: u64,
    is_closed: bool,
}

/// What the group has to read when the command begins.
struct Backlog {
    ranges: Each<Range<i64>>,
    begins_at_end: bool,
}

pub(super) fn run(args: &Args, group: &str) -> Outcome {
    let mut cluster = args.common.cluster()?;
    let partitions = cluster.partitions(&args.topics, &[])?;
    let stop = Stop::on_signals();
    let mut progress = Progress::beside(&io::stdout());
    // The start offsets are read before joining, because joining gives the group a start offset in topics that are new
    // to it.
    let starts = stop.at_once_during(|| share::read(&mut cluster, group))?;
    let member = stop.at_once_during(|| Member::join(&cluster, group, &args.topics))?;
    let backlog = Backlog::at_start(&mut cluster, group, &partitions, &starts)?;
    let printer = Printer { args, printed: 0, records_max: 1, is_closed: false };
    let mut consumer =
        Consumer { cluster, sessions: BTreeMap::new(), member, printer, is_idle: false, has_fetched: false };
    let mut failing_since = None::<Instant>;
    while !stop.is_asked() && consumer.printer.wanted() > 0 {
        consumer.member.update()?;
        match consumer.round() {
            Ok(()) => failing_since = None,
            Err(Failure::Transient(why))
                if failing_since.is_none_or(|it| it.elapsed() < consumer.cluster.any.timeout()) =>
            {
                if failing_since.is_none() {
                    note(format_args!("{why}; trying again"));
                    failing_since = Some(Instant::now());
                }
                std::thread::sleep(WAIT);
                consumer.cluster.any.move_on();
                consumer.cluster.topics(&args.topics)?;
            }
            Err(failure) => return Err(failure),
        }
        progress.show(format_args!("consumed {} records", consumer.printer.printed));
        let is_look_due = args.until_end && (consumer.is_idle || consumer.cluster.is_look_due());
        if is_look_due && backlog.is_finished(&mut consumer.cluster, group, consumer.has_fetched)? {
            break;
        }
    }
    if consumer.printer.is_closed {
        note_closed_output(group);
    }
    Ok(Verdict::Fine)
}

impl Consumer<'_> {
    /// Gives each leader a turn. One that fails holds up no other.
    fn round(&mut self) -> Result<()> {
        let (mut led, mut outcome) = (BTreeMap::<i32, Vec<Partition>>::new(), Ok(()));
        let assigned = self.member.partitions(self.cluster.topic_ids());
        if assigned.is_empty() || assigned.iter().any(|it| self.cluster.leader(it).is_none()) {
            // A topic may have been deleted, or have grown.
            std::thread::sleep(WAIT);
            self.cluster.topics(&self.printer.args.topics)?;
        }
        for partition in assigned {
            match self.cluster.leader(&partition).filter(|_| self.cluster.has_leader(&partition)) {
                Some(leader) => led.entry(leader).or_default().push(partition),
                None => outcome = Err(Failure::Transient(format!("partition {partition} has no leader"))),
            }
        }
        self.sessions.retain(|leader, session| led.get(leader).is_some_and(|it| it == session.partitions()));
        let (printed, leaders) = (self.printer.printed, led.len().max(1) as u32);
        let wait = if self.is_idle { WAIT / leaders } else { Duration::from_millis(1) };
        for (leader, partitions) in led {
            match self.turn(leader, partitions, wait) {
                Err(failure @ Failure::Transient(_)) => {
                    self.sessions.remove(&leader);
                    outcome = Err(failure);
                }
                other => other?,
            }
        }
        let is_complete = outcome.is_ok() && !self.sessions.is_empty();
        self.has_fetched |= is_complete;
        self.is_idle = is_complete && printed == self.printer.printed;
        outcome
    }

    fn turn(&mut self, leader: i32, partitions: Vec<Partition>, wait: Duration) -> Result<()> {
        let wanted @ 1.. = self.printer.wanted() else { return Ok(()) };
        let session = match self.sessions.entry(leader) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(Session::new(&mut self.cluster, leader, &self.member, partitions)?),
        };
        let mut deliveries = session.fetch(wanted as i32, wait)?;
        let mut lines = Vec::new();
        let outcomes = Vec::from_iter(deliveries.iter_mut().map(|it| {
            it.check()?;
            self.printer
                .format(it, &mut lines)
                .map_err(|why| Failure::Final(format!("cannot read {}: {why}", it.partition)))
        }));
        if self.printer.print(&lines)? {
            session.acknowledge(&deliveries).map_err(|failure| {
                failure.reworded(|why| format!("{why}, so the last records may be delivered again"))
            })?;
        }
        outcomes.into_iter().collect()
    }
}

impl Printer<'_> {
    fn left(&self) -> u64 {
        if self.is_closed { 0 } else { self.args.count.map_or(u64::MAX, |count| count - self.printed) }
    }

    fn wanted(&self) -> u64 {
        self.left().min(self.records_max)
    }

    /// Adds a line for each acquired record that is still wanted.
    fn format(&self, delivery: &mut Delivery, lines: &mut Vec<Vec<u8>>) -> Result<(), Box<dyn Error>> {
        let (batches, is_terminal) = (delivery.batches(), io::stdout().is_terminal());
        for batch in whole(&batches) {
            let (header, bytes) = batch.map_err(|(_, error)| error)?;
            for record in Records::of(bytes, BYTES_MAX)?.iter().filter(|_| !header.is_control()) {
                let (record, mut line) = (record?, Vec::new());
                if delivery.is_acquired(record.offset) {
                    if lines.len() as u64 == self.left() {
                        return Ok(());
                    }
                    self.args.format().write(&mut line, &delivery.partition, &record, is_terminal)?;
                    lines.push(line);
                    delivery.accept(record.offset);
                }
            }
            delivery.pass_to(header.end_offset());
        }
        Ok(())
    }

    /// `false`: the output's reader has closed the pipe.
    fn print(&mut self, lines: &[Vec<u8>]) -> Result<bool> {
        let (began, mut output) = (Instant::now(), BufWriter::with_capacity(libc::PIPE_BUF, io::stdout().lock()));
        self.is_closed =
            !is_written(lines.iter().try_for_each(|it| output.write_all(it)).and_then(|()| output.flush()))?;
        self.printed += lines.len() as u64;
        let more = (self.records_max + lines.len() as u64).min(RECORDS_PER_FETCH_MAX);
        self.records_max = if began.elapsed() < PRINT_TIME_MAX { more } else { 1 };
        Ok(!self.is_closed)
    }
}

impl Backlog {
    fn at_start(
        cluster: &mut Cluster,
        group: &str,
        partitions: &[Partition],
        start_offsets: &Each<share::Start>,
    ) -> Result<Backlog> {
        // A member needs no right to the group's configs.
        let configs = Resource::Group(group).describe(cluster).unwrap_or_default();
        let has = |name: &str, value| configs.iter().any(|it| it.name == name && it.value.as_deref() == Some(value));
        let isolation =
            if has("share.isolation.level", "read_committed") { Isolation::Committed } else { Isolation::Uncommitted };
        let ranges = position::ranges(cluster, partitions, isolation)?;
        let begins_at_end = has("share.auto.offset.reset", "latest");
        let skipped =
            ranges.iter().find(|(it, range)| !range.is_empty() && start_offsets.get(it).is_none_or(|it| it.offset < 0));
        if let Some((Partition { topic, .. }, _)) = skipped.filter(|_| begins_at_end) {
            note(format_args!(
                "group {group} begins at the end of {topic}; `chronik group seek` gives it earlier records"
            ));
        }
        Ok(Backlog { ranges, begins_at_end })
    }

    /// Whether the group has finished all records of the backlog. An empty fetch does not prove that, because another
    /// member may yet release the records that it has acquired.
    fn is_finished(&self, cluster: &mut Cluster, group: &str, has_fetched: bool) -> Result<bool> {
        let starts = share::read(cluster, group)?;
        Ok(self.ranges.iter().all(|(partition, range)| match starts.get(partition) {
            Some(start) if start.offset >= 0 => {
                range.is_empty() || start.offset >= range.end || start.unfinished == Some(0)
            }
            // The group has no start offset in this partition yet, and its first fetch may set one. So the partition
            // counts as finished only after a fetch. If the command ended without one, its next run would start at the
            // partition's new end, and skip the records that arrived in between.
            undecided => has_fetched && (range.is_empty() || undecided.is_some() && self.begins_at_end),
        }))
    }
}
