//! The notices for operators that the coordinator of groups returns, beside responses and writes.

use std::fmt;
use std::sync::Arc;

use crate::{Budget, Response};

pub type Effect = model::coordinator::Effect<Response, Notice>;
pub type Effects = model::coordinator::Effects<Response, Notice>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Removal(Removal),
    /// A request was refused: the responses have no field for the reason.
    OverBudget {
        group_id: Arc<str>,
        budget: Budget,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub group_id: Arc<str>,
    pub missed: Missed,
    /// Never empty.
    pub member_ids: Vec<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missed {
    /// No heartbeat arrived within the session timeout.
    Heartbeat,
    /// A new member's join was not answered for so long that its client has probably given up.
    FirstJoin,
    /// No JoinGroup arrived within the rebalance timeout.
    Join,
    /// No SyncGroup arrived within the rebalance timeout.
    Sync,
    /// A member of a KIP-848 group did not give up partitions within its rebalance timeout.
    Revocation,
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Missed::Heartbeat => "session timed out",
            Missed::FirstJoin => "waited too long for their first rebalance",
            Missed::Join => "did not rejoin in time",
            Missed::Sync => "did not sync in time",
            Missed::Revocation => "did not give up their partitions in time",
        })
    }
}

pub(crate) trait Notices {
    fn report(&mut self, group_id: &Arc<str>, missed: Missed, member_ids: Vec<Arc<str>>);
    fn over_budget(&mut self, group_id: &str, budget: Budget);
}

impl Notices for Effects {
    fn report(&mut self, group_id: &Arc<str>, missed: Missed, member_ids: Vec<Arc<str>>) {
        if !member_ids.is_empty() {
            self.act(Notice::Removal(Removal { group_id: group_id.clone(), missed, member_ids }));
        }
    }

    fn over_budget(&mut self, group_id: &str, budget: Budget) {
        self.act(Notice::OverBudget { group_id: group_id.into(), budget });
    }
}
