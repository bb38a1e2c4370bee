//! Deletes records as soon as they are read (DeleteRecords), repeatedly and through any fault, and checks that they
//! stay deleted.
//!
//! Invariants: a partition's log start offset never falls below a value that a broker has confirmed.
//! Not here: whether the other records are there (`pump`).

use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use rdkafka::Offset;

use super::background::Worker;
use super::eventually;
use super::load::{LIMIT, admin, admin_options, at_offset, try_offsets};

/// The pause between two rounds of deletions.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct Trimmer(Worker<Vec<i64>>);

/// Each request uses a new client: a librdkafka client that sends only such requests does not notice when leadership
/// returns to the preferred leaders.
struct Deletions {
    topic: String,
    bootstrap: String,
    /// Each partition's log start offset, as confirmed by a broker.
    begins: Vec<i64>,
}

impl Trimmer {
    /// Starts deleting the records below the offsets that `read` returns, one for each partition.
    pub(crate) fn start(bootstrap: &str, topic: &str, read: impl Fn() -> Vec<i64> + Send + 'static) -> Self {
        Self::start_with(bootstrap, topic, PAUSE, read)
    }

    /// As [`Self::start`], with another pause.
    pub(crate) fn start_with(
        bootstrap: &str,
        topic: &str,
        pause: Duration,
        read: impl Fn() -> Vec<i64> + Send + 'static,
    ) -> Self {
        let (bootstrap, topic) = (bootstrap.to_owned(), topic.to_owned());
        let mut deletions = Deletions { topic, bootstrap, begins: vec![0; read().len()] };
        Self(Worker::spawn(move |stop| {
            while !stop.is_requested() {
                for (partition, end) in read().into_iter().enumerate() {
                    deletions.assert_gone(partition);
                    deletions.try_delete(partition, end);
                }
                std::thread::sleep(pause);
            }
            // An earlier deletion may have succeeded although its response was lost. So the final deletion is retried
            // until it is confirmed.
            for (partition, end) in read().into_iter().enumerate() {
                eventually(LIMIT, "records are deleted", || deletions.try_delete(partition, end).then_some(()));
            }
            deletions.begins
        }))
    }

    /// Runs a final deletion and stops. Returns each partition's log start offset.
    pub(crate) fn finish(mut self) -> Vec<i64> {
        self.0.finish().expect("what was deleted stays so")
    }
}

impl Deletions {
    /// Deletes the records below `end`. Returns whether a broker confirmed that; while leaders change, it may fail.
    fn try_delete(&mut self, partition: usize, end: i64) -> bool {
        let index = i32::try_from(partition).expect("few");
        let offsets = at_offset(&self.topic, index, end);
        let admin = admin(&self.bootstrap);
        let Ok(answer) = block_on(admin.delete_records(&offsets, &admin_options())) else { return false };
        let answer = &answer.elements()[0];
        if answer.error().is_err() {
            return false;
        }
        assert_eq!(answer.offset(), Offset::Offset(end), "{}-{partition}", self.topic);
        self.begins[partition] = end;
        true
    }

    /// Asserts that deleted records stay deleted. This retries, because a former leader that does not know of its
    /// successor yet may answer with a lower offset for a moment.
    fn assert_gone(&self, partition: usize) {
        let (index, begin) = (i32::try_from(partition).expect("few"), self.begins[partition]);
        let deadline = Instant::now() + LIMIT * 2;
        loop {
            let found = try_offsets(&self.bootstrap, &self.topic, index);
            if found.as_ref().is_ok_and(|(found, _)| *found >= begin) {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "{}-{index}: {found:?}, though all below {begin} was deleted",
                self.topic
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
