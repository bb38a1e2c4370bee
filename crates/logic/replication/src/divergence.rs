//! Finds where a follower's log diverges from its leader's: by leader epochs alone, never by the high watermark
//! (KIP-101, KIP-279, KIP-595).
//!
//! *Which core*: the leader answers on its shard, the follower truncates on its own.
//! *Invariants*: each round ends in agreement, or truncates the follower's log or removes its last epoch. So the number
//! of rounds is bounded.
//! *Why* not by the high watermark: a follower learns it late. Truncating to it after a restart can lose acknowledged
//! records, or leave two logs that differ.

use model::LeaderEpoch;
use model::epochs::EpochCache;
use model::replication::{SessionAnswer, SessionRequest};

/// Returns the first offset that a follower needs if it has no records in the leader's range `log_start..log_end`.
/// Returns `None` if it has some, in which case the leader can continue from the follower's log end. The leader sends
/// the whole batch that contains the returned offset, so the follower's log may begin earlier.
pub(crate) fn first_needed(log_start: i64, log_end: i64, request: &SessionRequest) -> Option<i64> {
    let has_none = request.last_epoch.is_none() || request.end_offset < log_start;
    has_none.then(|| if request.end_offset > log_end { log_start } else { request.end_offset.max(log_start) })
}

/// The leader's answer to a session request. Its log is `log_start..log_end`, with the leader epochs in `epochs`,
/// including the current one. `begin_offset` is the base offset of the batch that contains [`first_needed`].
pub(crate) fn answer(
    epochs: &EpochCache,
    (log_start, log_end): (i64, i64),
    begin_offset: i64,
    request: &SessionRequest,
) -> SessionAnswer {
    let Some(last_epoch) = request.last_epoch.filter(|_| request.end_offset >= log_start) else {
        let is_ready = request.last_epoch.is_none() && request.end_offset == begin_offset;
        return if is_ready { SessionAnswer::Agreed } else { SessionAnswer::BeginAt(begin_offset) };
    };
    let known = epochs.end_offset_for(last_epoch, log_end);
    let (leader_epoch, end_offset) = known.expect("a leadership is in the epochs before it begins");
    if leader_epoch == last_epoch && request.end_offset <= end_offset {
        SessionAnswer::Agreed
    } else {
        SessionAnswer::Diverging { leader_epoch, end_offset }
    }
}

/// The offset to which a follower truncates its log, when `leader_epoch` ends at `end_offset` in the leader's log. The
/// follower's log has `epochs` and ends at `log_end`.
pub(crate) fn common_end(epochs: &EpochCache, log_end: i64, leader_epoch: LeaderEpoch, end_offset: i64) -> i64 {
    match epochs.end_offset_for(leader_epoch, log_end) {
        Some((own_epoch, own_end)) if own_epoch == leader_epoch => own_end.min(end_offset),
        // This log does not have the leader's epoch: truncate to the end of the newest older epoch, and ask the leader
        // again.
        Some((_, own_end)) => own_end,
        None => log_end,
    }
}
