//! Transactions that go on while brokers are changed: one producer commits and aborts without a pause, and another keeps
//! a transaction open from one step of the test to the next. An error of either fails the test.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use rdkafka::producer::{BaseProducer, Producer};

use super::{PARTITIONS, begin_in, producer_of, values};
use crate::support::background::Worker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;

pub(crate) const TOPIC: &str = "steady";

pub(crate) struct Steady {
    /// How many quick transactions have ended.
    ended: Arc<AtomicUsize>,
    quick: Worker<Vec<String>>,
    slow: Series,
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
        let (ended, mut series) = (Arc::new(AtomicUsize::new(0)), Series::begin(cluster, "quick"));
        let shared = Arc::clone(&ended);
        let quick = Worker::spawn(move |stop| {
            while !stop.is_requested() {
                thread::sleep(pause);
                series.next();
                shared.fetch_add(1, Relaxed);
            }
            series.finish()
        });
        Steady { ended, quick, slow: Series::begin(cluster, "slow") }
    }

    /// Ends the open transaction, begins the next, and waits for some quick ones.
    pub(crate) fn advance(&mut self) {
        self.slow.next();
        let goal = self.ended.load(Relaxed) + 6;
        eventually(4 * LIMIT, "transactions end", || {
            assert!(!self.quick.has_ended(), "the producer has failed");
            (self.ended.load(Relaxed) >= goal).then_some(())
        });
    }

    /// Checks that exactly the committed transactions are read, and returns their number.
    pub(crate) fn finish(mut self, cluster: &Cluster) -> usize {
        let mut committed = [self.quick.finish().expect("the producer gets no error"), self.slow.finish()].concat();
        committed.sort();
        let read = eventually(LIMIT, "all commits are read", || {
            Some(values(cluster, TOPIC, "read_committed")).filter(|read| read.len() >= committed.len())
        });
        assert_eq!(read, committed);
        committed.len() / PARTITIONS as usize
    }
}
