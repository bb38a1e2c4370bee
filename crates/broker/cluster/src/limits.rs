//! The bounds of raft and of the connections between brokers, each with its reason.

use std::time::Duration;

use metadata::limits::PEER_BACKOFF_MAX;
use runtime::{Backoff, LogLimit};

pub const DISK_CHECK_INTERVAL: Duration = storage::drive::LOOK_INTERVAL;

/// After a stall of this length, heartbeats warn of it. If all disks pause together, the controller must know of each
/// before the first reaches [`DISK_TROUBLE_MAX`].
pub const DISK_WARNING_AFTER: Duration = Duration::from_secs(1);

/// How long a disk may stall or fail before this broker's leaderships are moved to other brokers.
pub const DISK_TROUBLE_MAX: Duration = Duration::from_secs(2);

/// The pauses before a peer is dialed again. The first is short so that this broker notices early when
/// the peer's process has ended: the peer's port then refuses connections.
pub(crate) const PEER_BACKOFF: Backoff = Backoff::from_millis(3, PEER_BACKOFF_MAX.as_millis() as u64);

/// Limits the log lines about peers: a broker dials many times a second, and from every shard.
pub const fn peer_lines() -> LogLimit {
    LogLimit::new(1, Duration::from_secs(300))
}

/// Maximum frame size during cluster bootstrap, bytes: enough for several hundred voters.
pub(crate) const BOOTSTRAP_FRAME_BYTES_MAX: usize = 64 << 10;

/// Maximum size of a metadata request or response between brokers, bytes.
pub(crate) const CONTROL_FRAME_BYTES_MAX: usize = 8 << 20;

/// Maximum number of metadata requests that one broker may have in flight to another.
pub(crate) const CONTROL_CALLS_MAX: usize = 1024;

/// Timeout of a metadata request between brokers. It also limits how long the sender then waits for the change to
/// be applied to its own metadata.
pub(crate) const CONTROL_WAIT_MAX: Duration = Duration::from_secs(10);

/// Maximum frame size in the metadata Raft group, bytes: enough for a message that contains only the largest command.
pub(crate) const RAFT_FRAME_BYTES_MAX: usize = 8 << 20;

/// Maximum number of Raft messages queued for one peer. Further messages are dropped, and Raft is notified.
pub(crate) const RAFT_QUEUE_MESSAGES_MAX: usize = 4096;

/// Maximum total size of the entries in the Raft messages queued for one peer. A larger message is accepted only if the
/// queue is empty.
pub(crate) const RAFT_QUEUE_BYTES_MAX: usize = 32 << 20;

/// Longest time for connecting and the handshake between two brokers; then the peer is dialed again.
pub(crate) const PEER_HELLO_MAX: Duration = Duration::from_secs(2);

/// How long an address of a host may be silent before the next one is tried too, as RFC 8305 recommends.
pub(crate) const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// Longest wait for a read index. It allows for the two round trips of a broker in a distant site.
pub const READ_INDEX_MAX: Duration = Duration::from_secs(1);
