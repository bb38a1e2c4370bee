//! A tiered topic under load, for tests that change its brokers meanwhile.

use std::time::Duration;

use super::*;
use crate::support::pump::Pump;
use crate::support::store::{Store, await_reported};

const TOPIC: &str = "tiered";

pub(crate) struct Flow(Pump);

impl Flow {
    /// Options with which the brokers upload promptly, and also sweep and scrub the store during the test.
    pub(crate) fn options(store: &Store) -> Options {
        store.attach(Options::with(&[
            "remote.log.manager.task.interval.ms=200",
            "remote.log.delete.delay.ms=5000",
            "delete.topic.undo.ms=5000",
        ]))
    }

    pub(crate) fn start(cluster: &Cluster) -> Flow {
        await_reported(&cluster[1]);
        let configs = [&TIERED[..], &[("segment.ms", "1000"), ("min.insync.replicas", "2")]].concat();
        load::create_topic(&cluster.bootstrap(), TOPIC, PARTITIONS, &configs);
        let pump = Pump::start(&cluster.bootstrap(), TOPIC, PARTITIONS as usize, 1);
        pump.set_pause(Duration::from_millis(10));
        Flow(pump)
    }

    /// Waits until only the store has the records that were written so far, and reads the new ones from there.
    pub(crate) fn advance(&mut self, cluster: &Cluster) {
        self.0.advance_each(1);
        let ends = self.0.acknowledged_each();
        eventually(2 * LIMIT, "the records leave the disks", || {
            offsets(cluster, TOPIC, EARLIEST_LOCAL).iter().zip(&ends).all(|(start, end)| start >= end).then_some(())
        });
        self.0.audit();
    }

    /// Reads the whole history, and returns the number of its records.
    pub(crate) fn finish(self) -> i64 {
        self.0.finish().iter().sum()
    }
}
