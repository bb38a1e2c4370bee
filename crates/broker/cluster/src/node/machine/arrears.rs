//! Notices that this node hears the controller, but gets none of its newer entries, as when a link drops large packets.
//!
//! *Which core*: metadata. Pure.
//! *Why* it matters: the entries may depose this broker, which would go on serving its clients without them.
//! *Why* heartbeats carry the controller's commit index in `index`: raft caps their `commit` at what the receiver has,
//! and uses no `index` in them.

use std::time::Duration;

use model::Monotonic;
use raft::eraftpb::{Message, MessageType};

/// Longer than a new connection, or a slow flush, delays an entry.
const OUTDATED_AFTER: Duration = Duration::from_secs(2);
/// Longer than such a link takes to connect again. After that, nothing says that there still is a controller.
const EVIDENCE_LASTS: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Arrears(Option<Lack>);

/// This node has lacked committed entries between two heartbeats, and has stood at one commit index meanwhile.
#[derive(Clone, Copy)]
struct Lack {
    first_heard: Monotonic,
    last_heard: Monotonic,
    stood_at: u64,
}

/// Tells the receivers of heartbeats how far the log is committed.
pub(super) fn stamp(messages: &mut [Message], committed: u64) {
    let heartbeats = messages.iter_mut().filter(|message| message.get_msg_type() == MessageType::MsgHeartbeat);
    heartbeats.for_each(|heartbeat| heartbeat.index = committed);
}

impl Arrears {
    pub(super) fn on_heartbeat(&mut self, committed_there: u64, committed: u64, now: Monotonic) {
        let first_heard = self.lack(committed, now).map_or(now, |lack| lack.first_heard);
        self.0 = (committed_there > committed).then_some(Lack { first_heard, last_heard: now, stood_at: committed });
    }

    pub(super) fn is_outdated(&self, committed: u64, now: Monotonic) -> bool {
        self.lack(committed, now).is_some_and(|lack| now.since(lack.first_heard) >= OUTDATED_AFTER)
    }

    fn lack(&self, committed: u64, now: Monotonic) -> Option<Lack> {
        self.0.filter(|lack| lack.stood_at == committed && now.since(lack.last_heard) < EVIDENCE_LASTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_outdated_until_it_advances_or_hears_no_controller() {
        let (mut arrears, at) = (Arrears::default(), |seconds| Monotonic(0).after(Duration::from_secs(seconds)));
        [0, 3].into_iter().for_each(|seconds| arrears.on_heartbeat(9, 5, at(seconds)));
        assert_eq!([1, 3, 12, 13].map(|seconds| arrears.is_outdated(5, at(seconds))), [false, true, true, false]);
        assert!(!arrears.is_outdated(6, at(3)));
    }
}
