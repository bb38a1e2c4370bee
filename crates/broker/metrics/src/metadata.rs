//! Metrics of the metadata core. Their names are those that the product's dashboards use.
//!
//! *Which core*: written by the metadata executor alone.

use arc_swap::ArcSwap;
use model::standing::Standing;

use super::instrument::{ByNode, Counter, Gauge, LatencyMs};
use super::table::metric_set;

metric_set! {
    /// Counters of the metadata core. Only its executor writes them.
    #[repr(align(128))]
    pub struct MetadataMetrics {
        /// The time from the proposal of a metadata change on this node until it is committed.
        raft_commit_latency: LatencyMs = "chronik_raft_commit_latency_ms";
        /// Elections of a metadata leader that this node has seen since its start.
        raft_election_count: Counter = "chronik_raft_election_count";
        /// Partitions that each node leads.
        raft_leader_count: ByNode = "chronik_raft_leader_count";
        /// The value is 1 while this node is the active controller.
        raft_active_controller: Gauge = "chronik_raft_active_controller";
        /// The node that leads the metadata group. It is -1 while none is known here.
        raft_leader_id: Gauge = "chronik_raft_leader_id";
        /// The term of the metadata group.
        raft_term: Gauge = "chronik_raft_term";
        /// The last metadata entry that was applied here.
        raft_applied_index: Gauge = "chronik_raft_applied_index";
        /// Connected brokers whose metadata has another history than this broker's.
        metadata_conflicts: Gauge = "chronik_metadata_conflicts";
        /// The value is 1 for ten minutes after this broker has refused a clone of another one.
        duplicate_refused: Gauge = "chronik_duplicate_refused";
        /// How far this broker's clock is ahead of those of the other brokers, or behind them if negative. It is 0 up to
        /// ten seconds.
        clock_error: Gauge = "chronik_clock_error_seconds";
        /// The level of features that the metadata may use. It rises at the end of an upgrade, once every broker
        /// supports more.
        metadata_level: Gauge = "chronik_metadata_level";
        /// Moves that the balancer's latest plan will begin. Only the controller reports it.
        balancer_planned_moves: Gauge = "chronik_balancer_planned_moves";
        /// Moves that the balancer's latest plan only advises. Only the controller reports it.
        balancer_advised_moves: Gauge = "chronik_balancer_advised_moves";
        /// Replicas that cannot leave a draining or lost broker. Only the controller reports it.
        balancer_stuck_replicas: Gauge = "chronik_balancer_stuck_replicas";
        /// Topics of the cluster.
        topics: Gauge = "chronik_topics";
        /// Partitions of the cluster.
        partitions: Gauge = "chronik_partitions";
        /// Partitions of the cluster without a leader.
        offline_partitions: Gauge = "chronik_offline_partitions";
        /// Partitions of the cluster with a reassignment in progress.
        moving_partitions: Gauge = "chronik_moving_partitions";
        /// Times that a replica has left the in-sync replicas, also for a planned stop or a move. Only the controller
        /// reports it.
        isr_shrinks: Counter = "chronik_isr_shrinks_total";
        /// Times that a replica has joined the in-sync replicas. Only the controller reports it.
        isr_expands: Counter = "chronik_isr_expands_total";
        /// Elections of a leader that may lack acknowledged records. Only the controller reports it.
        unclean_elections: Counter = "chronik_unclean_elections_total";
        /// Brokers that are registered.
        brokers: Gauge = "chronik_brokers";
        /// Brokers that are neither fenced nor about to stop.
        brokers_live: Gauge = "chronik_brokers_live";
        /// How often each node has failed without a plan since it was last sound for ten minutes. Only the controller
        /// reports it.
        broker_failures: ByNode = "chronik_broker_failures";
    }
    also {
        /// The brokers that have failed lately, while this node is the controller.
        standings: ArcSwap<Vec<Standing>>;
    }
}
