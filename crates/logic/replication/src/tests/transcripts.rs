//! Transcript tests: `testdata/{leader,follower,trust}/*.txt` hold inputs (`> ...`) and, below each, its effects and the
//! resulting offsets.
//!
//! `UPDATE_TRANSCRIPTS=1 cargo test transcripts` writes the current behaviour to the files; review the diff before you
//! commit it.

mod follower;
mod leader;
mod trust;

use std::path::Path;

use ::transcripts::Input;
use model::LeaderEpoch;
use model::epochs::EpochCache;

use crate::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};

#[test]
fn leaders_match_the_transcripts() {
    check("leader", 10, leader::Stage::default);
}

#[test]
fn followers_match_the_transcripts() {
    check("follower", 4, follower::Stage::default);
}

#[test]
fn the_rules_of_trust_match_the_transcripts() {
    check("trust", 2, crate::trust::Proof::default);
}

trait Stage {
    /// Applies an input and describes its effects.
    fn perform(&mut self, input: &Input) -> String;
}

fn check<S: Stage>(kind: &str, count: usize, stage: impl Fn() -> S) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testdata").join(kind);
    ::transcripts::check(&folder, count, stage, |stage, input| stage.perform(&Input::new(input)));
}

/// Parses the words of an input.
trait ReplicaInput<'a> {
    fn word(&self, index: usize) -> &'a str;
    fn number(&self, index: usize) -> i64;
    fn value(&self, name: &str) -> Option<i64>;
    /// `start=` `high=` `flushed=` `end=`; the default of each is 0.
    fn offsets(&self) -> ReplicaOffsets;
    /// `epochs=0:0,3:10`: epoch 3 begins at offset 10.
    fn epochs(&self) -> EpochCache;
}

impl<'a> ReplicaInput<'a> for Input<'a> {
    fn word(&self, index: usize) -> &'a str {
        self.words[index]
    }

    fn number(&self, index: usize) -> i64 {
        self.words[index].parse().unwrap()
    }

    fn value(&self, name: &str) -> Option<i64> {
        self.text(name).map(|value| value.parse().unwrap())
    }

    fn offsets(&self) -> ReplicaOffsets {
        let at = |name| self.value(name).unwrap_or(0);
        let (start, high) = (LogStartOffset(at("start")), HighWatermark(at("high")));
        ReplicaOffsets::new(start, high, FlushedEndOffset(at("flushed")), LogEndOffset(at("end")))
    }

    fn epochs(&self) -> EpochCache {
        let entries = self.text("epochs").into_iter().flat_map(|list| list.split(','));
        EpochCache::new(entries.map(|entry| {
            let (epoch, start) = entry.split_once(':').unwrap();
            (LeaderEpoch(epoch.parse().unwrap()), start.parse().unwrap())
        }))
    }
}

fn offsets(offsets: &ReplicaOffsets) -> String {
    let (start, high) = (offsets.log_start().0, offsets.high_watermark().0);
    let (flushed, end) = (offsets.flushed_end().0, offsets.log_end().0);
    format!("= start {start} high {high} flushed {flushed} end {end}")
}
