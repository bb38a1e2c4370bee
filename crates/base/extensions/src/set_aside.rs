//! The messages that list, restore and discard set-aside directories: logs that a broker keeps but no longer serves.
//!
//! DescribeLogDirs carries the list and AlterReplicaLogDirs the commands, so they need the same ACLs as those.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    pub broker: i32,
    pub name: String,
    pub path: String,
    pub cause: String,
    pub set_aside_ms: i64,
    /// The first and the last offset; `None`: they cannot be read.
    pub offsets: Option<(i64, i64)>,
    pub bytes: u64,
    /// Other replicas have its records, so the broker will remove it.
    pub spare: bool,
}

/// Each names a directory. The response has a `Result<(), String>`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AsideCommand {
    /// Make it the only partition of a new topic.
    Restore {
        name: String,
        topic: String,
    },
    Discard {
        name: String,
    },
}
