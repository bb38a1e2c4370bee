//! The rules of membership that KIP-848 groups and share groups have in common: a member joins, stays and leaves by
//! heartbeats, and is removed when its session ends.
//!
//! *Invariants*: sessions are not in the log. A new coordinator begins them all anew.
//! *Not here*: records and assignments, which differ between the two kinds.

use std::sync::Arc;

use crate::{ConsumerBeat, Error, Now, Refusal, limits};

pub(crate) const JOIN_EPOCH: i32 = 0;
pub(crate) const LEAVE_EPOCH: i32 = -1;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Session {
    /// When the member last sent a heartbeat. `None` for a member that was only replayed from the log, because a replay
    /// has no clock.
    last_heartbeat_ms: Option<u64>,
}

impl Session {
    pub(crate) fn has_begun(self) -> bool {
        self.last_heartbeat_ms.is_some()
    }

    pub(crate) fn renew(&mut self, now: Now) {
        self.last_heartbeat_ms = Some(now.monotonic_ms);
    }

    pub(crate) fn expires_at_ms(self, timeout_ms: i32) -> Option<u64> {
        self.last_heartbeat_ms.map(|at| at.saturating_add_signed(timeout_ms.max(0).into()))
    }
}

/// A group's session timeout, which each heartbeat updates from the group's config. It is kept for the group and not
/// for each member, so that a change also applies to a dead member, which sends no more heartbeats.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SessionTimeout(Option<i32>);

impl SessionTimeout {
    /// Sets the timeout. Returns whether it has changed, in which case the group's next deadline has changed too.
    pub(crate) fn set(&mut self, timeout_ms: i32) -> bool {
        self.0.replace(timeout_ms) != Some(timeout_ms)
    }

    /// Returns the timeout, or `longest_ms` if no heartbeat has set one yet. The caller passes the longest timeout that
    /// the group's config could have.
    pub(crate) fn ms_or(self, longest_ms: i32) -> i32 {
        self.0.unwrap_or(longest_ms)
    }
}

/// The most members that a group may have, given the broker's `setting` for the maximum size.
pub(crate) fn members_max(setting: i32) -> usize {
    usize::try_from(setting).unwrap_or(0).min(limits::MEMBERS)
}

/// One validation of a heartbeat: whether it has failed, and the error message for the client in that case.
pub(crate) type HeartbeatCheck = (bool, &'static str);

pub(crate) fn check_lengths<'a>(mut texts: impl Iterator<Item = &'a str>) -> HeartbeatCheck {
    (texts.any(|text| text.len() > limits::TEXT_BYTES), "an id or a name is too long")
}

pub(crate) fn refuse_first_fault(checks: &[HeartbeatCheck]) -> Result<(), Refusal> {
    let fault = checks.iter().find(|(is_found, _)| *is_found);
    fault.map_or(Ok(()), |(_, fault)| Err(Refusal::new(Error::InvalidRequest, *fault)))
}

/// The response to a member that leaves.
pub(crate) fn leave_response(member_id: Arc<str>, member_epoch: i32) -> ConsumerBeat {
    ConsumerBeat { member_id, member_epoch, heartbeat_interval_ms: 0, assignment: None }
}
