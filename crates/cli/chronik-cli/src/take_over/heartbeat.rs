//! Tells the leaders of the copies that a copier works on them, also while Kafka has no new records.
//!
//! *Invariants*: a heartbeat is an import without offsets, so it changes nothing. A partition gets none while it is
//! stopped, or while Kafka does not answer for it: its leader then reports a stalled copy.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::Scope;
use std::time::Duration;

use bytes::Bytes;
use extensions::import::Span;
use kafka_client::cluster::{Cluster, Each, Partition, keys};

use super::requests::{self, TopicIds};
use super::workers::Workers;

const INTERVAL: Duration = Duration::from_secs(5);
const PARTITIONS_PER_REQUEST: usize = 500;

/// Sends heartbeats until the result is dropped.
pub(super) fn start<'a>(scope: &'a Scope<'a, '_>, mut here: Cluster, workers: &'a Workers) -> Sender<()> {
    let (running, ended) = mpsc::channel();
    scope.spawn(move || {
        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            send(&mut here, workers);
        }
    });
    running
}

fn send(here: &mut Cluster, workers: &Workers) {
    let (mut imports, mut ids) = (Each::new(), TopicIds::new());
    for (id, topic) in &workers.state().topics {
        let working =
            (0..).zip(&topic.partitions).filter(|(_, it)| it.lag.is_some() && !it.is_stopped() && !it.is_refused);
        imports.extend(working.map(|(index, _)| (Partition::new(&topic.name, index), (Span(0..0), Bytes::new()))));
        ids.insert(topic.name.clone(), *id);
    }
    here.forget_topic_ids();
    let import = requests::import(&imports, &ids, here.timeout_ms());
    // Each leader gets its requests on a thread of its own, so a silent one costs a single timeout.
    let sent = here.ask_leaders_once(&keys(&imports), &mut Each::new(), &|leader, partitions| {
        let mut answers = Each::new();
        for partitions in partitions.chunks(PARTITIONS_PER_REQUEST) {
            answers.extend(import(leader, partitions)?);
        }
        Ok(answers)
    });
    if sent.is_err() {
        // The workers meet the same failure, and report it.
        here.any.move_on();
    }
}
