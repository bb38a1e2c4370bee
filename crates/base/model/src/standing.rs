//! What the controller tells the operator about a broker that has failed lately.
//!
//! *Not here*: the rule (`metadata::controller::Standings`).

use std::time::Duration;

use crate::BrokerId;

/// How a broker has failed without a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It was fenced, or it restarted without a clean stop.
    Down,
    Disk,
    /// It reached the controller, but not its followers.
    CutOff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub broker: BrokerId,
    pub failures: u32,
    pub latest: Failure,
    /// For how long the broker gets no leaderships back; `None` if it may get them now, or is down.
    pub held_for: Option<Duration>,
}
