//! Metrics of the process as a whole, and its health.
//!
//! *Which core*: only the metadata core, which accepts them, writes the metrics of connections; any thread may set the health; the admin thread
//! reads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use super::instrument::{Counter, Gauge};
use super::reasons::{ByRefusalReason, RefusalReason};
use super::table::metric_set;

metric_set! {
    /// The connections of the process, which the metadata core counts, and what the admin thread derives.
    #[repr(align(128))]
    pub struct ProcessMetrics {
        /// Connections accepted.
        connections_accepted: Counter = "chronik_connections_accepted_total";
        /// Connections refused because of a configured limit, or because descriptors or memory would not suffice.
        connections_refused: Counter = "chronik_connections_refused_total";
        /// Connections refused, by `reason`.
        refusals: ByRefusalReason = "chronik_connection_refusals_total";
        /// Failures to accept, such as too many open files.
        accept_errors: Counter = "chronik_connections_accept_errors_total";
        /// Open connections that other brokers have made to this one, without and with TLS.
        peer_connections_plain: Gauge = "chronik_peer_connections{security=\"plain\"}";
        /// Open connections that other brokers have made to this one, without and with TLS.
        peer_connections_tls: Gauge = "chronik_peer_connections{security=\"tls\"}";
        /// The bytes that the drives have written for 100 bytes of record batches that the broker has stored, in the last
        /// five minutes. The value is 0 below 100 kB of batches a second, or if the file systems have no block devices.
        write_amplification: Gauge = "chronik_write_amplification_percent";
    }
    also {
        /// The broker's state, for health checks.
        health: Health;
    }
}

impl ProcessMetrics {
    pub fn connection_accepted(&self) {
        self.connections_accepted.add(1);
    }

    pub fn connection_refused(&self, reason: RefusalReason) {
        self.refusals.of(reason).add(1);
        self.connections_refused.add(1);
    }

    pub fn accept_failed(&self) {
        self.accept_errors.add(1);
    }

    pub fn peer_connections(&self, is_tls: bool) -> &Gauge {
        if is_tls { &self.peer_connections_tls } else { &self.peer_connections_plain }
    }

    pub fn set_state(&self, state: State) {
        self.health.set(state);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Recovering logs, waiting for a controller, opening partitions.
    Starting,
    /// Serving clients, but not yet in sync in every partition that it follows.
    CatchingUp,
    /// Serving clients, and has caught up on all partitions since startup. Another broker may be restarted now.
    Ready,
    /// Finishing requests in flight.
    Stopping,
}

/// The broker's state, and the cluster that it belongs to.
#[derive(Debug, Default)]
pub struct Health {
    state: AtomicU8,
    cluster_id: OnceLock<String>,
}

impl Health {
    pub fn state(&self) -> State {
        match self.state.load(Ordering::Acquire) {
            0 => State::Starting,
            1 => State::CatchingUp,
            2 => State::Ready,
            _ => State::Stopping,
        }
    }

    pub fn set(&self, state: State) {
        self.state.store(state as u8, Ordering::Release);
    }

    /// The cluster's id; `None` until the data directory was read.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }

    /// Sets the cluster's id. Later calls have no effect.
    pub fn set_cluster_id(&self, id: impl Into<String>) {
        // This fails only if the id is already set, in which case the first value is kept.
        let _ = self.cluster_id.set(id.into());
    }
}
