//! Parses a position in a partition as users write it, and resolves it to an offset.

use std::ops::Range;
use std::str::FromStr;

use chrono::{DateTime, SecondsFormat, Utc};
use kafka_client::Client;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, by_topic, keys};
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use operator::note;

use crate::Result;

pub(crate) const FORMS: &str = "`start`, `end`, an offset, `-N` for N offsets before the end (the end of a transaction takes one too), \
    a time such as 2026-01-31T12:00:00Z, or an age such as 15m";
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    Offset(i64),
    BeforeEnd(i64),
    /// The first record with this timestamp or a later one.
    TimeMs(i64),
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
        let time = || DateTime::parse_from_rfc3339(text).ok().map(|time| time.timestamp_millis());
        let age = || Some(now_ms() - i64::try_from(humantime::parse_duration(text).ok()?.as_millis()).ok()?);
        match (text, text.parse::<i64>()) {
            ("start" | "earliest" | "beginning", _) => Ok(Position::Offset(0)),
            ("end" | "latest", _) => Ok(Position::BeforeEnd(0)),
            (_, Ok(number)) if text.starts_with('-') => Ok(Position::BeforeEnd(number.saturating_neg())),
            // Kafka's tools would shift by that much.
            (_, Ok(offset)) if !text.starts_with('+') => Ok(Position::Offset(offset)),
            // Negative timestamps have meanings of their own.
            _ => time().or_else(age).map(|ms| Position::TimeMs(ms.max(0))).ok_or(format!("give {FORMS}")),
        }
    }
}

impl Position {
    /// The nearest offset within each range, whose end is included.
    pub(crate) fn within(self, cluster: &mut Cluster, ranges: &Each<Range<i64>>) -> Result<Each<i64>> {
        let at_time = match self {
            Position::TimeMs(ms) => cluster.ask_leaders(&keys(ranges), list(ms, Isolation::Uncommitted))?,
            Position::Offset(_) | Position::BeforeEnd(_) => Each::new(),
        };
        let offsets = ranges.iter().map(|(partition, range)| {
            let offset = match self {
                Position::Offset(offset) => offset,
                Position::BeforeEnd(count) => range.end - count,
                Position::TimeMs(_) if at_time[partition] < 0 => range.end,
                Position::TimeMs(_) => at_time[partition],
            };
            (partition.clone(), offset.clamp(range.start, range.end))
        });
        Ok(offsets.collect())
    }

    /// Refuses an offset or a time that has not come yet. It is most likely mistyped, and would mean "all records".
    pub(crate) fn check_reached(self, ranges: &Each<Range<i64>>) -> Result<()> {
        let why = match (self, ranges.iter().min_by_key(|(_, range)| range.end)) {
            (Position::Offset(offset), Some((partition, range))) if offset > range.end => {
                format!("partition {partition} ends at offset {}, before {offset}", range.end)
            }
            (Position::TimeMs(ms), _) if ms > now_ms() => format!("{} is in the future", time_text(ms)),
            _ => return Ok(()),
        };
        Err(format!("{why}; write `end` if you mean the end").into())
    }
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
            ("start", Position::Offset(0)),
            ("15", Position::Offset(15)),
            ("-0", Position::BeforeEnd(0)),
            ("-3", Position::BeforeEnd(3)),
            ("1970-01-01T01:00:02+01:00", Position::TimeMs(2000)),
            ("1969-12-31T23:59:59.999Z", Position::TimeMs(0)),
            (&time_text(1234), Position::TimeMs(1234)),
        ] {
            assert_eq!(text.parse(), Ok(position));
        }
        let (before, Ok(Position::TimeMs(ms))) = (now_ms(), "15m".parse()) else { panic!("an age is a time") };
        assert!((before..=now_ms()).contains(&(ms + 900_000)));
        for text in ["", "+5", "2026-01-31T12:00:00", "1,000"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
