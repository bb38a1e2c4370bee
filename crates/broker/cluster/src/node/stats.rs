//! The node's counters.
//!
//! *Which core*: updated on the metadata core; other cores read the shared counters.
//! *Not here*: names and descriptions of metrics (`metrics`).

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use metadata::image::{BrokerList, Delta, Image};
use metrics::MetadataMetrics;
use model::standing::Standing;

/// Counters since the start, and the node's current state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg(test)]
pub(crate) struct NodeStats {
    /// Number of committed changes that this node proposed.
    pub commit_count: u64,
    /// Number of writes to the raft log, each with one flush.
    pub flush_count: u64,
    pub record_count: u64,
    pub log_bytes: u64,
    pub snapshot_count: u64,
    pub election_count: u64,
    pub term: u64,
    pub committed_index: u64,
    pub applied_index: u64,
    pub is_controller: bool,
    pub waiting_requests: usize,
}

/// What has happened to partitions. Only the controller counts it, so that the cluster counts each event once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionEvents {
    isr_shrinks: usize,
    isr_expands: usize,
    unclean_elections: usize,
}

impl PartitionEvents {
    pub(super) fn count(&mut self, before: &Image, after: &Image, delta: &Delta) {
        let missing = |from: &BrokerList, of: &BrokerList| of.iter().filter(|broker| !from.contains(broker)).count();
        for (old, new) in delta.partitions.iter().filter_map(|id| before.partition(*id).zip(after.partition(*id))) {
            self.isr_shrinks += missing(&new.isr, &old.isr);
            self.isr_expands += missing(&old.isr, &new.isr);
            self.unclean_elections += usize::from(new.unclean_epoch != old.unclean_epoch);
        }
    }
}

pub(super) struct Stats {
    metrics: Arc<MetadataMetrics>,
    term: Cell<u64>,
    commit_count: Cell<u64>,
    pub(super) flush_count: Cell<u64>,
    pub(super) record_count: Cell<u64>,
    pub(super) log_bytes: Cell<u64>,
    pub(super) snapshot_count: Cell<u64>,
}

impl Stats {
    pub(super) fn new(metrics: Arc<MetadataMetrics>) -> Stats {
        Stats {
            metrics,
            term: Cell::new(0),
            commit_count: Cell::new(0),
            flush_count: Cell::new(0),
            record_count: Cell::new(0),
            log_bytes: Cell::new(0),
            snapshot_count: Cell::new(0),
        }
    }

    /// Records committed changes. `latencies` holds the time from request to commit for each change.
    pub(super) fn on_committed(&self, latencies: &[Duration]) {
        latencies.iter().for_each(|latency| self.metrics.raft_commit_latency.observe(*latency));
        add(&self.commit_count, latencies.len() as u64);
    }

    /// Records that `term` has a leader. Each new term counts as one election.
    pub(super) fn on_leader(&self, term: u64) {
        if self.term.replace(term) < term {
            self.metrics.raft_election_count.add(1);
            self.metrics.raft_term.set(signed(term));
        }
    }

    pub(super) fn on_events(&self, events: PartitionEvents) {
        self.metrics.isr_shrinks.add(events.isr_shrinks as u64);
        self.metrics.isr_expands.add(events.isr_expands as u64);
        self.metrics.unclean_elections.add(events.unclean_elections as u64);
    }

    pub(super) fn on_conflicts(&self, conflicts: usize, has_refused_duplicate: bool) {
        self.metrics.metadata_conflicts.set_size(conflicts);
        self.metrics.duplicate_refused.set(i64::from(has_refused_duplicate));
    }

    pub(super) fn on_standings(&self, standings: Vec<Standing>) {
        self.metrics.broker_failures.set(standings.iter().map(|it| (it.broker.0, it.failures.into())));
        if !standings.is_empty() || !self.metrics.standings.load().is_empty() {
            self.metrics.standings.store(Arc::new(standings));
        }
    }

    /// Takes the counts of the balancer's latest plan.
    pub(super) fn on_plan(&self, [moves, advised, stuck]: [usize; 3]) {
        self.metrics.balancer_planned_moves.set_size(moves);
        self.metrics.balancer_advised_moves.set_size(advised);
        self.metrics.balancer_stuck_replicas.set_size(stuck);
    }

    /// The image or the controller has changed.
    pub(super) fn on_image(&self, image: &Image, is_controller: bool) {
        self.metrics.raft_active_controller.set(i64::from(is_controller));
        self.metrics.raft_applied_index.set(signed(image.version()));
        self.metrics.metadata_level.set(image.level().into());
        self.metrics.topics.set_size(image.topic_count());
        self.metrics.partitions.set_size(image.partition_count());
        let led: usize = image.leader_counts().values().sum();
        self.metrics.offline_partitions.set_size(image.partition_count() - led);
        self.metrics.raft_leader_id.set(image.controller().map_or(-1, |controller| controller.0.into()));
        self.metrics.moving_partitions.set_size(image.moving().count());
        self.metrics.brokers.set_size(image.brokers().len());
        self.metrics.brokers_live.set_size(image.live_brokers().count());
        let leads = |id| image.leader_counts().get(id).map_or(0, |count| signed(*count as u64));
        self.metrics.raft_leader_count.set(image.brokers().keys().map(|id| (id.0, leads(id))));
    }

    #[cfg(test)]
    pub(super) fn read(&self, machine: &super::machine::Machine) -> NodeStats {
        let state = machine.raft_state();
        NodeStats {
            commit_count: self.commit_count.get(),
            flush_count: self.flush_count.get(),
            record_count: self.record_count.get(),
            log_bytes: self.log_bytes.get(),
            snapshot_count: self.snapshot_count.get(),
            election_count: state.elections,
            term: state.term,
            committed_index: state.committed_index,
            applied_index: state.applied_index,
            is_controller: state.is_controller,
            waiting_requests: state.waiting,
        }
    }
}

pub(super) fn add(counter: &Cell<u64>, more: u64) {
    counter.set(counter.get().saturating_add(more));
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
