//! A compacted topic of one partition whose segments a test can lay out: each timestamp gets a segment of its own.

use std::path::Path;

use crate::support::broker::{Broker, Options};
use crate::support::clients::kcat;
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, produce};

/// The timestamps of a test's records count from here, in steps that are longer than `segment.ms`.
const FIRST_MS: i64 = 1_700_000_000_000;
const STEP_MS: i64 = 2 * 3_600_000;
const CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "100"),
    ("segment.bytes", "1048576"),
    ("segment.ms", "3600000"),
];

/// A broker with one shard that looks for work every 100 ms.
pub(super) fn options(settings: &[&str]) -> Options {
    Options::with(&[&["log.cleaner.backoff.ms=100"], settings].concat()).shards(1)
}

pub(super) struct Topic {
    pub(super) bootstrap: String,
    pub(super) name: &'static str,
    time_steps: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) offset: i64,
    pub(super) key: String,
    pub(super) is_tombstone: bool,
}

impl Topic {
    /// `configs` replace the defaults of these tests.
    pub(super) fn create(bootstrap: &str, name: &'static str, configs: &[(&str, &str)]) -> Topic {
        let defaults = CONFIGS.iter().filter(|(name, _)| configs.iter().all(|(given, _)| given != name));
        create_topic(bootstrap, name, 1, &defaults.chain(configs).copied().collect::<Vec<_>>());
        Topic { bootstrap: bootstrap.to_owned(), name, time_steps: 0 }
    }

    /// A record with a value of this size, or a tombstone.
    pub(super) fn record(&self, key: &str, value_bytes: Option<usize>) -> Record {
        let (value, timestamp_ms) = (value_bytes.map(|bytes| vec![b'v'; bytes]), FIRST_MS + self.time_steps * STEP_MS);
        Record { key: Some(key.into()), value, timestamp_ms: Some(timestamp_ms), ..Record::default() }
    }
    /// Later records get a later timestamp.
    pub(super) fn advance_time(&mut self) {
        self.time_steps += 1;
    }
    /// Writes each record in a batch of its own. Returns the last offset.
    pub(super) fn write(&self, records: &[Record]) -> i64 {
        let settings = [("compression.type", "none"), ("batch.num.messages", "1"), ("enable.idempotence", "true")];
        *produce(&self.bootstrap, self.name, 0, &settings, records).last().expect("there is a record")
    }
    /// Writes records with a new timestamp, so that they begin a segment. Returns the last offset.
    pub(super) fn write_segment(&mut self, records: &[(&str, Option<usize>)]) -> i64 {
        self.advance_time();
        self.write(&records.iter().map(|(key, bytes)| self.record(key, *bytes)).collect::<Vec<_>>())
    }

    /// Reads from the beginning. Panics if the consumer does not reach the end.
    pub(super) fn read(&self) -> Vec<Read> {
        let arguments = ["-b", &self.bootstrap, "-C", "-t", self.name, "-p0", "-obeginning", "-eq", "-f%o %k %S\n"];
        let parse = |line: &str| {
            let [offset, key, bytes] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("kcat printed {line}") };
            Read { offset: offset.parse().expect("an offset"), key: key.to_owned(), is_tombstone: bytes == "-1" }
        };
        kcat(&[&arguments[..], &["-Xfetch.wait.max.ms=20"]].concat(), b"").lines().map(parse).collect()
    }
    /// For each record of this key, whether it is a tombstone.
    pub(super) fn records_of(&self, key: &str) -> Vec<bool> {
        self.read().iter().filter(|record| record.key == key).map(|record| record.is_tombstone).collect()
    }

    /// Writes another key until each of these brokers has compacted everything that the topic had.
    pub(super) fn compact_on(&mut self, brokers: &[&Broker]) {
        let offset = self.write_segment(&[("other", Some(1))]);
        for broker in brokers {
            let dir = broker.partition_dir(self.name, 0);
            eventually(2 * LIMIT, "the log is compacted", || {
                let is_compacted = compacted_to(&dir) >= offset;
                // A log does not roll while its earlier segments wait to be sealed.
                if !is_compacted && segments(&dir).last().is_some_and(|base_offset| *base_offset < offset) {
                    self.write_segment(&[("other", Some(1))]);
                }
                is_compacted.then_some(())
            });
        }
    }
}

pub(super) fn compacted_to(dir: &Path) -> i64 {
    let text = std::fs::read_to_string(dir.join("compacted-to")).unwrap_or_default();
    text.lines().nth(1).map_or(0, |offset| offset.parse().expect("an offset"))
}

fn names(dir: &Path) -> impl Iterator<Item = String> {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    files.map(|file| file.file_name().to_string_lossy().into_owned())
}

/// The base offsets of a partition's segments, ascending.
pub(super) fn segments(dir: &Path) -> Vec<i64> {
    let mut offsets: Vec<i64> = names(dir).filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect();
    offsets.sort_unstable();
    offsets
}

/// Waits until a compaction writes a new segment of this partition, or has done so.
pub(super) fn await_rewrite(dir: &Path) {
    let is_output = |name: String| name.contains(".log") && name.ends_with(".tmp");
    eventually(2 * LIMIT, "a compaction writes", || (names(dir).any(is_output) || compacted_to(dir) > 0).then_some(()));
}
