//! The rules of membership that KIP-848 groups and share groups have in common: a member joins, stays and leaves by
//! heartbeats, and is removed when its session ends.
//!
//! *Invariants*: sessions are not in the log. A new coordinator begins them all anew.
//! *Not here*: records and assignments, which differ between the two kinds.

use std::sync::Arc;

use crate::{ConsumerBeat, Error, Now, Refusal, limits};

/// The member epoch with which a member joins.
pub(crate) const JOINS: i32 = 0;
/// The member epoch with which a member leaves.
pub(crate) const LEAVES: i32 = -1;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Session {
    /// `None` after the replay of a new member, because a replay has no clock.
    renewed_at: Option<u64>,
}

impl Session {
    pub(crate) fn has_begun(self) -> bool {
        self.renewed_at.is_some()
    }

    pub(crate) fn renew(&mut self, now: Now) {
        self.renewed_at = Some(now.monotonic_ms);
    }

    pub(crate) fn ends_at(self, timeout_ms: i32) -> Option<u64> {
        self.renewed_at.map(|at| at.saturating_add_signed(timeout_ms.max(0).into()))
    }
}

/// From the config that came with a group's last heartbeat. It applies to the running sessions of all members, because a
/// dead member brings no config.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SessionTimeout(Option<i32>);

impl SessionTimeout {
    /// Returns whether the timeout has changed, and with it the group's next deadline.
    pub(crate) fn set(&mut self, timeout_ms: i32) -> bool {
        self.0.replace(timeout_ms) != Some(timeout_ms)
    }

    /// Until the first heartbeat, a group has the longest timeout that its config could name.
    pub(crate) fn ms(self, longest_ms: i32) -> i32 {
        self.0.unwrap_or(longest_ms)
    }
}

/// The most members of a group under this setting.
pub(crate) fn size_max(setting: i32) -> usize {
    usize::try_from(setting).unwrap_or(0).min(limits::MEMBERS)
}

/// Whether a heartbeat has a certain fault, and what its sender is then told.
pub(crate) type Check = (bool, &'static str);

pub(crate) fn check_lengths<'a>(mut texts: impl Iterator<Item = &'a str>) -> Check {
    (texts.any(|text| text.len() > limits::TEXT_BYTES), "an id or a name is too long")
}

pub(crate) fn refuse_first_fault(checks: &[Check]) -> Result<(), Refusal> {
    let fault = checks.iter().find(|(is_found, _)| *is_found);
    fault.map_or(Ok(()), |(_, fault)| Err(Refusal::new(Error::InvalidRequest, *fault)))
}

/// The response to a member that leaves.
pub(crate) fn left(member_id: Arc<str>, member_epoch: i32) -> ConsumerBeat {
    ConsumerBeat { member_id, member_epoch, heartbeat_interval_ms: 0, assignment: None }
}
