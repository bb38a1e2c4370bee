//! Repairs the damaged logs of a shard from the other replicas, one log at a time, and tries until it succeeds.
//!
//! *Invariants*: a repair changes neither the ISR nor the end of an open log, and removes no record that only this
//! replica has. A log that has failed to open is opened when its files are whole.
//! *Not here*: how a segment is repaired (`storage::log`), finding damage (`scrub`, and every reader), handing a
//! damaged leader's partition over (`replicas::damage`).
//!
//! ```text
//! claim the segments -> survey one -> write it anew, with excerpts of other replicas in its holes -> replace it
//! ```

mod attempt;
mod donor;
mod report;
mod serve;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use cluster::peer::Dialer;
use config::topic::loss;
use futures_lite::future::or;
use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId};
use runtime::Backoff;
use storage::log::Standing;

use super::assign::Assigner;
use super::context::Context;
use super::logs::Logs;
use super::replicas::Replicas;

/// The pauses after a failed attempt. Each attempt reads the damaged segments.
const BACKOFF: Backoff = Backoff::from_millis(250, 600_000);
/// How often a repair that waits checks whether it can go on, or must end.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Repairs {
    cx: Rc<Context>,
    dialer: Dialer,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    assigner: Rc<Assigner>,
}

/// What the attempts at one log have in common.
#[derive(Default)]
struct Case {
    /// How many attempts have failed since the circumstances last changed.
    failures: u32,
    /// When the next attempt is due; `None`: now.
    due: Option<Monotonic>,
    circumstances: Circumstances,
    /// The base offsets of the segments whose damage has been logged and counted.
    confirmed: BTreeSet<i64>,
    /// The last error that was logged.
    error: Option<String>,
}

/// What may let a repair succeed that has failed.
#[derive(Default, PartialEq, Eq)]
struct Circumstances {
    /// The other replicas, those most likely to have the records first, with the broker epochs of the live ones.
    others: Vec<(BrokerId, Option<BrokerEpoch>, Standing)>,
    accepted: Vec<Range<i64>>,
    suspects: Vec<i64>,
}

impl Repairs {
    pub(super) fn new(
        cx: Rc<Context>,
        dialer: Dialer,
        replicas: Rc<Replicas>,
        logs: Rc<Logs>,
        assigner: Rc<Assigner>,
    ) -> Repairs {
        Repairs { cx, dialer, replicas, logs, assigner }
    }

    /// Runs for as long as the shard lives.
    pub(super) async fn run(self: Rc<Self>) {
        let mut cases: BTreeMap<PartitionId, Case> = BTreeMap::new();
        while !self.cx.is_stopping() {
            let ids = self.replicas.damage.ids();
            cases.retain(|id, _| ids.binary_search(id).is_ok());
            for id in ids {
                self.attend_to(id, cases.entry(id).or_default()).await;
            }
            self.publish();
            match cases.is_empty() {
                true => self.replicas.damage.found.notified().await,
                false => or(self.replicas.damage.found.notified(), self.cx.rt.sleep(BACKOFF.after(0))).await,
            }
        }
    }

    /// Makes an attempt, if one is due.
    async fn attend_to(&self, id: PartitionId, case: &mut Case) {
        let circumstances = self.circumstances(id);
        if circumstances != case.circumstances {
            case.failures = 0;
            case.due = None;
            case.circumstances = circumstances;
        }
        if case.due.is_some_and(|due| self.cx.rt.now() < due) {
            return;
        }
        self.publish();
        self.attempt(id, case).await;
        if self.replicas.closed_by_damage(id).is_none() && self.logs.suspect_segments(id).is_empty() {
            *case = Case::default();
            return self.replicas.damage.forget(id).await;
        }
        case.due = Some(self.cx.rt.now().after(BACKOFF.after(case.failures)));
        case.failures += 1;
    }

    fn circumstances(&self, id: PartitionId) -> Circumstances {
        let image = self.cx.image();
        let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(id)) else {
            return Circumstances::default();
        };
        let live_as = |broker| image.brokers().get(&broker).filter(|it| !it.fenced).map(|it| it.epoch);
        // A log that does not open has no leader, without which the removal of a dead replica never completes.
        let is_given_up = |broker: &BrokerId| {
            let may_lead = partition.isr.contains(broker) || partition.elr.contains(broker);
            partition.removing.contains(broker) && live_as(*broker).is_none() && !may_lead
        };
        let others = partition.replicas.iter().filter(|broker| **broker != self.cx.me && !is_given_up(broker));
        let standing = |broker: BrokerId| match partition.leader {
            Some(leader) if leader == broker => Standing::Decisive,
            _ if partition.isr.contains(&broker) || partition.elr.contains(&broker) => Standing::InSync,
            _ => Standing::Stale,
        };
        let mut others: Vec<_> = others.map(|broker| (*broker, live_as(*broker), standing(*broker))).collect();
        others.sort_by_key(|(_, epoch, standing)| (epoch.is_none(), *standing));
        Circumstances {
            others,
            accepted: loss::accepted(&topic.configs, id.partition),
            suspects: self.logs.suspect_segments(id),
        }
    }

    /// Is the shard not stopping, and the log still here and not offline for good?
    fn is_here(&self, id: PartitionId) -> bool {
        let is_closed = !self.cx.is_stopping() && self.replicas.closed_by_damage(id).is_some();
        is_closed || self.logs.runs_with(id, |log| log.is_offline().is_none())
    }
}
