//! The broker settings that must be the same on all brokers of a cluster.
//!
//! *Why*: the controller keeps a replica eligible to lead because the leader commits nothing while fewer than
//! `min.insync.replicas` are in sync. With a lower minimum, the leader would commit records that this replica lacks.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationDefaults {
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `default.replication.factor`.
    pub replication_factor: i16,
    /// `offsets.topic.replication.factor`.
    pub offsets_replication_factor: i16,
}

impl ReplicationDefaults {
    /// The defaults of a cluster with this many voters. In a cluster of three or more, acknowledged records survive the
    /// loss of one broker.
    pub fn of_cluster(voters: usize) -> ReplicationDefaults {
        let (replicas, min_insync_replicas) = match voters {
            0 | 1 => (1, 1),
            2 => (2, 1),
            _ => (3, 2),
        };
        ReplicationDefaults { min_insync_replicas, replication_factor: replicas, offsets_replication_factor: replicas }
    }

    /// The higher, and so safer, value of each setting.
    pub fn highest(self, other: ReplicationDefaults) -> ReplicationDefaults {
        ReplicationDefaults {
            min_insync_replicas: self.min_insync_replicas.max(other.min_insync_replicas),
            replication_factor: self.replication_factor.max(other.replication_factor),
            offsets_replication_factor: self.offsets_replication_factor.max(other.offsets_replication_factor),
        }
    }

    /// The settings by name.
    pub fn named(self) -> [(&'static str, i32); 3] {
        [
            ("min.insync.replicas", self.min_insync_replicas),
            ("default.replication.factor", self.replication_factor.into()),
            ("offsets.topic.replication.factor", self.offsets_replication_factor.into()),
        ]
    }
}
