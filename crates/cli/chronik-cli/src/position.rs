//! Parses a position in a partition as users write it, and resolves it to an offset.
//!
//! *Invariants*: if a partition lacks the position, the user is told which offset takes its place.

mod time;

use std::ops::Range;
use std::str::FromStr;

use chrono::{DateTime, SecondsFormat, Utc};
use kafka_client::Client;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, by_topic, keys};
use kafka_client::requests::{EARLIEST, EARLIEST_LOCAL, LATEST};
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use operator::note;

use crate::Result;
use crate::terminal::note_first;
use time::Time;

pub(crate) const FORMS: &str = "`start`, `end`, an offset, `-N` for N offsets before the end (the end of a transaction takes one too), \
    an age such as 15min, a time such as 2026-01-31 or 2026-01-31T12:00+01:00 (UTC if it has no zone), \
    or `@` and a timestamp of --json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    Start,
    Offset(i64),
    BeforeEnd(i64),
    /// The first record with this timestamp or a later one.
    Time(Time),
}

/// Where a partition ends, with Kafka's codes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// At the high watermark.
    Uncommitted = 0,
    /// At its first open transaction.
    Committed = 1,
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        let text = text.trim();
        match (text, text.parse::<i64>()) {
            ("start" | "earliest" | "beginning", _) => Ok(Position::Start),
            ("end" | "latest", _) => Ok(Position::BeforeEnd(0)),
            (_, Ok(number)) if text.starts_with('-') => Ok(Position::BeforeEnd(number.saturating_neg())),
            // Kafka's tools would shift by that much.
            (_, Ok(offset)) if !text.starts_with('+') => Ok(Position::Offset(offset)),
            _ => Time::parse(text, now_ms()).map(Position::Time).ok_or(format!("give {FORMS}")),
        }
    }
}

impl Position {
    /// The nearest offset within each range, whose end is included.
    pub(crate) fn within(self, cluster: &mut Cluster, ranges: &Each<Range<i64>>) -> Result<Each<i64>> {
        self.check_no_timestamp(ranges)?;
        let mut found = Each::new();
        if let Position::Time(Time { ms, is_ambiguous }) = self {
            if is_ambiguous {
                note(format_args!("the position is read as {} (UTC)", time_text(ms)));
            }
            found = at_time(cluster, ranges, ms)?;
        }
        let offsets = Each::from_iter(ranges.iter().map(|(partition, range)| {
            let offset = match self {
                Position::Start => range.start,
                Position::Offset(offset) => offset,
                Position::BeforeEnd(count) => range.end - count,
                Position::Time(_) => found[partition],
            };
            (partition.clone(), offset.clamp(range.start, range.end))
        }));
        note_first(offsets.iter().filter_map(|(partition, offset)| {
            let why = self.why_missed(*offset, &ranges[partition])?;
            Some(format!("using offset {offset} of {partition}: {why}"))
        }));
        Ok(offsets)
    }

    /// Why `offset` may not be what the user has asked for.
    fn why_missed(self, offset: i64, range: &Range<i64>) -> Option<String> {
        let follows_deleted = offset == range.start && offset > 0;
        match self {
            Position::Offset(wanted) if wanted > offset => Some(format!("it ends there, before {wanted}")),
            Position::Offset(wanted) if wanted == offset => None,
            Position::BeforeEnd(count) if range.end - count == offset => None,
            Position::Time(Time { ms, .. }) if ms > now_ms() => Some(format!("{} is in the future", time_text(ms))),
            Position::Start => None,
            _ => follows_deleted.then(|| "the records before it are deleted".to_owned()),
        }
    }

    fn check_no_timestamp(self, ranges: &Each<Range<i64>>) -> Result<()> {
        match (self, ranges.values().map(|range| range.end).max()) {
            (Position::Offset(number), Some(end))
                if number / 2 > end && time::looks_like_timestamp(number, now_ms()) =>
            {
                Err(format!("no partition has offset {number}; write @{number} if it is a timestamp").into())
            }
            _ => Ok(()),
        }
    }

    /// Refuses an offset or a time that has not come yet. It is most likely mistyped, and would mean "all records".
    pub(crate) fn check_reached(self, ranges: &Each<Range<i64>>) -> Result<()> {
        self.check_no_timestamp(ranges)?;
        let why = match (self, ranges.iter().min_by_key(|(_, range)| range.end)) {
            (Position::Offset(offset), Some((partition, range))) if offset > range.end => {
                format!("partition {partition} ends at offset {}, before {offset}", range.end)
            }
            (Position::Time(Time { ms, .. }), _) if ms > now_ms() => format!("{} is in the future", time_text(ms)),
            _ => return Ok(()),
        };
        Err(format!("{why}; write `end` if you mean the end").into())
    }
}

/// The first offset of each range with this timestamp or a later one, or else its end.
pub(crate) fn at_time(cluster: &mut Cluster, ranges: &Each<Range<i64>>, ms: i64) -> Result<Each<i64>> {
    let found = cluster.ask_leaders(&keys(ranges), list(ms, Isolation::Uncommitted))?;
    let offsets = ranges.iter().map(|(partition, range)| match found[partition] {
        ..0 => (partition.clone(), range.end),
        offset => (partition.clone(), offset.clamp(range.start, range.end)),
    });
    Ok(offsets.collect())
}

/// The offsets that each partition has.
pub(crate) fn ranges(
    cluster: &mut Cluster,
    partitions: &[Partition],
    isolation: Isolation,
) -> Result<Each<Range<i64>>> {
    cluster.ask_leaders(partitions, both_ends(isolation))
}

/// As [`ranges`], for a description: it leaves out the partitions that do not answer, and says so.
pub(crate) fn known_ranges(cluster: &mut Cluster, partitions: &[Partition]) -> Each<Range<i64>> {
    let mut ranges = Each::new();
    if let Err(failure) = cluster.ask_leaders_once(partitions, &mut ranges, &both_ends(Isolation::Uncommitted)) {
        note(format_args!("some offsets are unknown: {failure}"));
    }
    ranges
}

pub(crate) fn high_watermarks(leader: &mut Client, partitions: &[Partition]) -> Answers<i64> {
    list(LATEST, Isolation::Uncommitted)(leader, partitions)
}

/// Earlier records are only in the remote store.
pub(crate) fn local_starts(leader: &mut Client, partitions: &[Partition]) -> Answers<i64> {
    list(EARLIEST_LOCAL, Isolation::Uncommitted)(leader, partitions)
}

/// With the records that are not replicated yet. Chronik answers with the high watermark.
pub(crate) fn log_ends(leader: &mut Client, partitions: &[Partition]) -> Answers<i64> {
    const DEBUGGER: i32 = -2;
    list_as(DEBUGGER, LATEST, Isolation::Uncommitted)(leader, partitions)
}

pub(crate) fn both_ends(isolation: Isolation) -> impl Fn(&mut Client, &[Partition]) -> Answers<Range<i64>> {
    move |leader, partitions| {
        let starts = list(EARLIEST, isolation)(leader, partitions)?;
        let mut ends = list(LATEST, isolation)(leader, partitions)?;
        let ranges = starts.into_iter().filter_map(|(partition, start)| {
            let end = ends.remove(&partition)?;
            Some((partition, start.and_then(|start| Ok(start..end?.max(start)))))
        });
        Ok(ranges.collect())
    }
}

fn list(timestamp: i64, isolation: Isolation) -> impl Fn(&mut Client, &[Partition]) -> Answers<i64> {
    const CONSUMER: i32 = -1;
    list_as(CONSUMER, timestamp, isolation)
}

fn list_as(
    replica_id: i32,
    timestamp: i64,
    isolation: Isolation,
) -> impl Fn(&mut Client, &[Partition]) -> Answers<i64> {
    move |leader, partitions| {
        let topics = by_topic(
            partitions,
            |it| ListOffsetsPartition::default().with_partition_index(it.index).with_timestamp(timestamp),
            |name, partitions| ListOffsetsTopic::default().with_name(name).with_partitions(partitions),
        );
        let request =
            ListOffsetsRequest::default().with_replica_id(replica_id.into()).with_isolation_level(isolation as i8);
        let topics = leader.call(&request.with_topics(topics))?.topics;
        let answers = topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| Partition::new(&topic.name, it.partition_index).answer(it.error_code, it.offset))
        });
        Ok(answers.collect())
    }
}

pub(crate) fn now_ms() -> i64 {
    Utc::now().timestamp_millis()
}

/// A timestamp in the form that a position takes.
pub(crate) fn time_text(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).filter(|_| ms >= 0);
    operator::table::or_dash(time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_and_a_doubtful_one_refused() {
        for (text, position) in [
            ("start", Position::Start),
            ("15", Position::Offset(15)),
            ("-0", Position::BeforeEnd(0)),
            ("-3", Position::BeforeEnd(3)),
            (&time_text(1234), Position::Time(Time { ms: 1234, is_ambiguous: false })),
        ] {
            assert_eq!(text.parse(), Ok(position));
        }
        for text in ["", "+5", "31-12-26", "01/02/2026", "2026-02-30", "2026-01-31 12:00 CET", "@-1", "1.5", "1,000"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
