//! Counts how often the leaders and ISRs of a run's partitions change, from Metadata responses.
//!
//! Invariants: leader epochs only grow, so no change of a leader is missed. An ISR that changes and changes back between
//!   two readings is missed.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use kafka_protocol::messages::MetadataResponse;
use serde::{Deserialize, Serialize};

use super::brokers;
use crate::options::Options;
use crate::topic::{self, Topics};

const READING_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Readings of many partitions are rarer, so that they add no notable load.
const READING_INTERVAL_PER_PARTITION: Duration = Duration::from_millis(1);

/// The changes in all partitions of a run, from the start of its warm-up until its last response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Changes {
    pub leader_changes: u64,
    /// How often a replica has left or joined an ISR.
    pub isr_changes: u64,
}

/// Starts a thread that reads the partitions' metadata for as long as `pause` returns true, and then once more. The
/// thread reports the first count, and each that differs from the one before.
pub(super) fn watch(
    options: &Options,
    topics: &Topics,
    pause: impl Fn(Duration) -> bool + Send + 'static,
) -> Receiver<Changes> {
    let (report, counts) = channel();
    // A single replica has no other leader and no other ISR.
    if topics.replication_factor < 2 {
        return counts;
    }
    let (login, topics) = (options.login(), topics.clone());
    std::thread::spawn(move || {
        let interval = READING_INTERVAL_MIN.max(READING_INTERVAL_PER_PARTITION * topics.partitions());
        let mut addresses = topics.brokers.values().cycle();
        let mut connection = None;
        let mut read = || {
            let mut wire = connection.take().or_else(|| brokers::greet(addresses.next()?, &login).ok())?;
            let response = topic::metadata(&mut wire, &topics.names, false).ok()?;
            connection = Some(wire);
            Some(response)
        };
        let mut tally = Tally::default();
        let mut reported = None;
        let mut is_running = true;
        loop {
            if let Some(response) = (0..topics.brokers.len()).find_map(|_| read()) {
                tally.add(&topics, response);
                if reported.replace(tally.changes) != Some(tally.changes) {
                    let _too_late = report.send(tally.changes);
                }
            }
            if !is_running {
                break;
            }
            is_running = pause(interval);
        }
    });
    counts
}

#[derive(Default)]
struct Tally {
    /// The latest leader epoch and ISR, by the partition's number.
    known: BTreeMap<u32, (i32, Vec<i32>)>,
    changes: Changes,
}

impl Tally {
    fn add(&mut self, topics: &Topics, response: MetadataResponse) {
        for topic in response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            for partition in topic.partitions {
                if let Some(number) = topics.partition_number(name, partition.partition_index) {
                    self.add_partition(
                        number,
                        partition.leader_epoch,
                        partition.isr_nodes.iter().map(|id| id.0).collect(),
                    );
                }
            }
        }
    }

    fn add_partition(&mut self, number: u32, leader_epoch: i32, isr: Vec<i32>) {
        let (known_epoch, known_isr) = self.known.entry(number).or_insert_with(|| (leader_epoch, isr.clone()));
        // Another broker may answer with older metadata.
        if leader_epoch < *known_epoch {
            return;
        }
        let lacks = |one: &[i32], other: &[i32]| other.iter().filter(|id| !one.contains(id)).count() as u64;
        self.changes.leader_changes += u64::from(leader_epoch.abs_diff(*known_epoch));
        self.changes.isr_changes += lacks(&isr, known_isr) + lacks(known_isr, &isr);
        (*known_epoch, *known_isr) = (leader_epoch, isr);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(readings: &[(i32, &[i32])]) -> [u64; 2] {
        let mut tally = Tally::default();
        readings.iter().for_each(|(leader_epoch, isr)| tally.add_partition(0, *leader_epoch, isr.to_vec()));
        [tally.changes.leader_changes, tally.changes.isr_changes]
    }

    #[test]
    fn changes_count_although_the_run_ends_as_it_began() {
        assert_eq!(count(&[(4, &[1, 2, 3]), (4, &[1]), (4, &[1, 2, 3])]), [0, 4]);
        assert_eq!(count(&[(4, &[1, 2, 3]), (6, &[1, 2, 3])]), [2, 0]);
    }

    #[test]
    fn neither_another_order_nor_older_metadata_is_a_change() {
        assert_eq!(count(&[(4, &[1, 2, 3]), (4, &[3, 1, 2]), (3, &[1]), (4, &[1, 2, 3])]), [0, 0]);
    }
}
