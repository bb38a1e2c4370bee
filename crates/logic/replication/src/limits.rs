//! The time limits of leaders, each with its reason.

use std::time::Duration;

/// Pause after a failed ISR change before the next proposal. Metadata that explains the failure is probably on its
/// way.
pub(crate) const ISR_PROPOSAL_RETRY: Duration = Duration::from_millis(100);

/// A follower that is behind and has flushed nothing for longer than this is not proposed for the ISR. Every write
/// with acks=-1 waits for the follower as soon as it is proposed, even if the controller refuses the proposal.
pub(crate) const REPLICA_STANDS_STILL: Duration = Duration::from_secs(1);

/// A follower that is about to join the ISR must get closer to the log end in this time. If it does not, writes with
/// acks=-1 wait for it.
pub(crate) const REPLICA_GAINS_WITHIN: Duration = Duration::from_millis(500);

/// Time for which an in-sync follower may take to open its partitions with a new leader. It must first learn of the
/// election, and may have to truncate its log. A follower that cannot reach the leader would otherwise delay all
/// acks=-1 produces for `replica.lag.time.max.ms`.
pub(crate) const REPLICA_OPEN: Duration = Duration::from_millis(2_500);

/// Time for which an in-sync follower may take to reopen its partitions after its stream has broken.
pub(crate) const REPLICA_REOPEN: Duration = Duration::from_millis(500);

/// Further time in which such a follower must flush a record, if it lacks any.
pub(crate) const REPLICA_FLUSH: Duration = Duration::from_secs(2);

/// An asynchronous replica that lags by no more than this has caught up: its move may end, or it may become synchronous.
pub(crate) const COPIED_LAG_MAX: Duration = Duration::from_secs(1);

/// How far producers with acks=0 and acks=1 may get ahead of the working followers that the minimum needs. Consumers
/// and producers with acks=-1 wait behind all that these followers lack.
pub(crate) const UNREPLICATED_LEAD_MAX: Duration = Duration::from_secs(1);
