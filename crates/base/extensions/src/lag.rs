//! The one rule for the lag of a group, and what a coordinator tells `chronik group` about it. The commands, the
//! status page and the metrics all gather [`Facts`], and show the [`Lag`] that follows from them.
//!
//! *Invariants*: a lag is never negative, and what is unknown is never 0. Times are in ms since the Unix epoch.
//! *Not here*: what only a coordinator can know, because it takes watching (`admin::lag`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An [`Arrival`] that spans more than this needs the record's timestamp.
const PRECISION_MS: i64 = 10_000;
/// How much of a log is read in one search for the [`Next`] record.
pub const SEARCH_BYTES: usize = 64 << 10;

/// The offsets of a partition, from its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    pub start: i64,
    /// The last stable offset. `None`: the log is not known to have transactions.
    pub stable: Option<i64>,
    /// The high watermark.
    pub end: i64,
    /// A running total of the bytes that consumers have fetched from the partition. `None` if it is unknown, as when
    /// followers serve consumers too.
    pub sent_bytes: Option<u64>,
}

impl Ends {
    pub fn stable_end(self) -> i64 {
        self.stable.unwrap_or(self.end)
    }
}

/// The result of a search in a log: `from..offset` has nothing that a `read_committed` consumer would get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    pub from: i64,
    pub offset: i64,
    /// Otherwise the search has only stopped at `offset`.
    pub is_record: bool,
    pub timestamp_ms: Option<i64>,
}

/// What a search needs of a batch's header.
pub struct Batch {
    pub end_offset: i64,
    /// The producer id, if the batch belongs to a transaction.
    pub transaction: Option<i64>,
    pub is_marker: bool,
    pub is_empty: bool,
    pub timestamp_ms: i64,
}

impl Next {
    /// `aborted` has the producer id and first offset of each aborted transaction among the batches.
    pub fn search(from: i64, batches: impl Iterator<Item = Batch>, mut aborted: Vec<(i64, i64)>) -> Next {
        let mut offset = from;
        for batch in batches {
            let covers = |(id, first): &(i64, i64)| batch.transaction == Some(*id) && *first < batch.end_offset;
            if batch.is_marker {
                aborted.retain(|it| !covers(it));
            } else if !batch.is_empty && !aborted.iter().any(covers) {
                let timestamp_ms = Some(batch.timestamp_ms).filter(|ms| *ms >= 0);
                return Next { from, offset, is_record: true, timestamp_ms };
            }
            offset = batch.end_offset;
        }
        Next { from, offset, is_record: false, timestamp_ms: None }
    }
}

/// A record has become readable between these two times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The record arrived after this time. It is 0 if the record was already there when the coordinator first looked.
    pub after_ms: i64,
    pub by_ms: i64,
}

impl Arrival {
    pub fn is_precise(self) -> bool {
        self.by_ms - self.after_ms <= PRECISION_MS
    }
}

/// What is known of one group in one partition. The commit must be read before the ends, or it may seem beyond them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// Of a share group, the start offset.
    pub committed: Option<i64>,
    /// How many of the log's offsets a share group has not finished. It finishes them in any order.
    pub unfinished: Option<i64>,
    pub ends: Option<Ends>,
    /// It may be outdated.
    pub next: Option<Next>,
    /// Of the record at [`Facts::first_unread`].
    pub arrival: Option<Arrival>,
}

impl Facts {
    fn position(&self, ends: Ends) -> i64 {
        self.committed.unwrap_or(0).max(ends.start).min(ends.end)
    }

    /// The search, if it applies to the group's present position.
    fn found(&self) -> Option<Next> {
        let ends = self.ends?;
        self.next.filter(|it| (it.from..=it.offset).contains(&self.position(ends)) && it.offset <= ends.end)
    }

    pub fn first_unread(&self) -> Option<i64> {
        Some(self.found().map_or(self.position(self.ends?), |it| it.offset))
    }

    /// Whether a record is known to wait that every consumer could read.
    pub fn has_record(&self) -> bool {
        self.found().is_some_and(|it| it.is_record)
    }

    /// Where a search would tell more.
    pub fn search_offset(&self) -> Option<i64> {
        let stable_end = self.ends?.stable_end();
        self.first_unread().filter(|offset| *offset < stable_end && !self.has_record())
    }

    pub fn on_searched(&mut self, next: Next) {
        self.next = Some(Next { from: self.found().map_or(next.from, |earlier| earlier.from), ..next });
    }

    pub fn lag(&self, now_ms: i64) -> Lag {
        let Some((ends, first)) = self.ends.zip(self.first_unread()) else {
            return Lag { note: Some(Note::NoLeader), ..Lag::default() };
        };
        let note = match self.committed {
            Some(offset) if offset > ends.end => Some(Note::BeyondEnd),
            Some(offset) if offset < ends.start => Some(Note::BeforeStart),
            _ if (ends.stable_end()..ends.end).contains(&first) => Some(Note::OpenTransaction),
            None => Some(Note::NoCommit),
            Some(_) => None,
        };
        let records = (ends.end - self.position(ends)).min(self.unfinished.unwrap_or(i64::MAX));
        if first == ends.end || records == 0 {
            return Lag { records: Some(0), seconds: Some(Amount::ZERO), note, ..Lag::default() };
        }
        let since = |ms: i64, is_exact| Amount { value: (now_ms - ms).max(0) / 1000, is_exact };
        let timestamp_ms = self.found().and_then(|it| it.timestamp_ms);
        let seconds = match (timestamp_ms, self.arrival) {
            // Producers choose the timestamps, so what the coordinator has seen overrules them.
            (Some(ms), Some(arrival)) => Some(since(ms.max(arrival.after_ms).min(arrival.by_ms), true)),
            (Some(ms), None) => Some(since(ms, true)),
            (None, arrival) => arrival.map(|it| since(it.by_ms, it.is_precise())),
        };
        let is_by_timestamp = timestamp_ms.is_some() && self.arrival.is_none_or(|it| it.after_ms == 0);
        Lag { records: Some(records), seconds, is_by_timestamp, note }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// It counts offsets, as Kafka's tools do, but is 0 if none of them has a record for the group.
    pub records: Option<i64>,
    /// For how long the oldest of those records has waited.
    pub seconds: Option<Amount>,
    /// Whether `seconds` comes only from the producer's timestamp in the record, because no broker saw the record
    /// arrive.
    #[serde(default)]
    pub is_by_timestamp: bool,
    pub note: Option<Note>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub value: i64,
    /// Otherwise the value is a lower bound.
    pub is_exact: bool,
}

impl Amount {
    const ZERO: Amount = Amount { value: 0, is_exact: true };

    pub fn exact(self) -> Option<i64> {
        self.is_exact.then_some(self.value)
    }

    /// `None` if nothing is known.
    pub fn text(self, show: impl Fn(u64) -> String) -> Option<String> {
        let shown = show(self.value.unsigned_abs());
        if self.is_exact { Some(shown) } else { (self.value > 0).then(|| format!("at least {shown}")) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Note {
    Stalled,
    NoLeader,
    NoCommit,
    BeyondEnd,
    BeforeStart,
    OpenTransaction,
}

impl Note {
    pub fn text(self) -> &'static str {
        match self {
            Note::Stalled => "stalled",
            Note::NoLeader => "no leader answers",
            Note::NoCommit => "no commit yet",
            Note::BeyondEnd => "commit beyond the end",
            Note::BeforeStart => "unread offsets deleted",
            Note::OpenTransaction => "open transaction",
        }
    }
}

/// The lag over several partitions. By default it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Total {
    pub records: Amount,
    /// Of the partition that is furthest behind.
    pub seconds: Amount,
    pub stalled: usize,
}

impl FromIterator<Lag> for Total {
    fn from_iter<T: IntoIterator<Item = Lag>>(lags: T) -> Total {
        let mut lags = lags.into_iter().peekable();
        let zero = Amount { value: 0, is_exact: lags.peek().is_some() };
        let mut total = Total { records: zero, seconds: zero, stalled: 0 };
        for lag in lags {
            let seconds = lag.seconds.unwrap_or_default();
            total.records.value = total.records.value.saturating_add(lag.records.unwrap_or(0));
            total.records.is_exact &= lag.records.is_some();
            total.seconds.value = total.seconds.value.max(seconds.value);
            total.seconds.is_exact &= seconds.is_exact;
            total.stalled += usize::from(lag.note == Some(Note::Stalled));
        }
        total
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Question {
    /// Asks for one group with its partitions, instead of all that the broker coordinates.
    pub group: Option<String>,
}

/// By the group's id. Its size is bounded, so it may lack groups and partitions.
pub type Answer = BTreeMap<String, Watched>;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Watched {
    pub members: usize,
    pub total: Total,
    /// By how many records a minute the lag grows.
    pub trend: Option<i64>,
    pub partitions: Vec<WatchedPartition>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct WatchedPartition {
    pub topic: String,
    pub index: i32,
    pub committed: Option<i64>,
    pub commit_age_seconds: Option<u64>,
    pub next: Option<Next>,
    pub lag: Lag,
}
