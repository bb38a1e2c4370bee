//! Transactions that go on while brokers are changed: one producer commits and aborts without a pause, and another keeps
//! a transaction open from one step of the test to the next. An error of either fails the test.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rdkafka::producer::{BaseProducer, Producer};

use super::{PARTITIONS, begin_in, producer_of, values};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;

pub(crate) const TOPIC: &str = "steady";

pub(crate) struct Steady {
    progress: Arc<Progress>,
    quick: JoinHandle<Vec<String>>,
    slow: Series,
}

#[derive(Default)]
struct Progress {
    ended: AtomicUsize,
    is_stopped: AtomicBool,
}

/// A producer that always has an open transaction, and aborts every third.
struct Series {
    id: &'static str,
    producer: BaseProducer,
    number: usize,
    committed: Vec<String>,
}

impl Series {
    fn begin(cluster: &Cluster, id: &'static str) -> Series {
        let series = Series { id, producer: producer_of(cluster, id), number: 0, committed: Vec::new() };
        begin_in(&series.producer, TOPIC, &series.value());
        series
    }

    fn value(&self) -> String {
        format!("{}-{}", self.id, self.number)
    }

    fn end(&mut self) {
        if self.number % 3 == 2 {
            self.producer.abort_transaction(LIMIT).expect("it aborts");
        } else {
            self.producer.commit_transaction(LIMIT).expect("it commits");
            self.committed.extend(vec![self.value(); PARTITIONS as usize]);
        }
    }

    fn next(&mut self) {
        self.end();
        self.number += 1;
        begin_in(&self.producer, TOPIC, &self.value());
    }

    fn finish(mut self) -> Vec<String> {
        self.end();
        self.committed
    }
}

impl Steady {
    pub(crate) fn start(cluster: &Cluster) -> Steady {
        assert_eq!(cluster.create_topic_with(1, TOPIC, PARTITIONS, 3), 0);
        Steady::start_in_existing_topic(cluster, Duration::ZERO)
    }

    /// Each quick transaction stays open for `pause`.
    pub(crate) fn start_in_existing_topic(cluster: &Cluster, pause: Duration) -> Steady {
        let (progress, mut series) = (Arc::new(Progress::default()), Series::begin(cluster, "quick"));
        let shared = progress.clone();
        let quick = thread::spawn(move || {
            while !shared.is_stopped.load(Relaxed) {
                thread::sleep(pause);
                series.next();
                shared.ended.fetch_add(1, Relaxed);
            }
            series.finish()
        });
        Steady { progress, quick, slow: Series::begin(cluster, "slow") }
    }

    /// Ends the open transaction, begins the next, and waits for some quick ones.
    pub(crate) fn advance(&mut self) {
        self.slow.next();
        let goal = self.progress.ended.load(Relaxed) + 6;
        eventually(4 * LIMIT, "transactions end", || {
            assert!(!self.quick.is_finished(), "the producer has failed");
            (self.progress.ended.load(Relaxed) >= goal).then_some(())
        });
    }

    /// Checks that exactly the committed transactions are read, and returns their number.
    pub(crate) fn finish(self, cluster: &Cluster) -> usize {
        self.progress.is_stopped.store(true, Relaxed);
        let mut committed = [self.quick.join().expect("the producer gets no error"), self.slow.finish()].concat();
        committed.sort();
        let read = eventually(LIMIT, "all commits are read", || {
            Some(values(cluster, TOPIC, "read_committed")).filter(|read| read.len() >= committed.len())
        });
        assert_eq!(read, committed);
        committed.len() / PARTITIONS as usize
    }
}
