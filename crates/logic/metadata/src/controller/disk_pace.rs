//! What heartbeats and their replies say about disks. With that, the controller tells the stall of one disk from a pause
//! that the brokers share.
//!
//! *Which core*: metadata. Pure.
//! *Not here*: how long a warning counts (`standing`), and what follows from it (`hand_over`).

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskPace {
    #[default]
    Quick,
    /// The disk completes writes, but they take so long that the broker's leaders may hear nothing for seconds.
    Slow,
    /// The disk has completed nothing since the controller asked for a probe.
    Unproven,
    /// The disk has stalled. The broker asks for a hand-over only if that lasts.
    Stalled,
}

impl DiskPace {
    /// Whether the broker may be no better off than one that asks for a hand-over.
    pub(super) fn warns(self) -> bool {
        matches!(self, DiskPace::Unproven | DiskPace::Stalled)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskAdvice {
    /// Another broker's disk has just stalled. This broker must write to its disks, because an idle disk shows no pause.
    pub must_probe: bool,
    /// No other broker has a sound disk, so none takes over from this one.
    pub is_stall_shared: bool,
}
