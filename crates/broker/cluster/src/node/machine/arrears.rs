//! Notices that this node hears the controller, but gets none of its newer entries, as when a link drops large packets.
//!
//! *Which core*: metadata. Pure.
//! *Why* it matters: the entries may depose this broker, which would go on serving its clients without them.
//! *Why* heartbeats carry the controller's commit index in `index`: raft caps their `commit` at what the receiver has,
//! and uses no `index` in them. Earlier builds send 0, and ignore it.

use std::time::Duration;

use model::Monotonic;
use raft::eraftpb::{Message, MessageType};

/// Longer than a new connection, or a slow flush, delays an entry.
const OUTDATED_AFTER: Duration = Duration::from_secs(2);

/// Since when this node has lacked committed entries, and the commit index at which it has stood meanwhile.
#[derive(Default)]
pub(super) struct Arrears(Option<(Monotonic, u64)>);

/// Tells the receivers of heartbeats how far the log is committed.
pub(super) fn stamp(messages: &mut [Message], committed: u64) {
    let heartbeats = messages.iter_mut().filter(|message| message.get_msg_type() == MessageType::MsgHeartbeat);
    heartbeats.for_each(|heartbeat| heartbeat.index = committed);
}

impl Arrears {
    pub(super) fn on_heartbeat(&mut self, committed_there: u64, committed: u64, now: Monotonic) {
        let since = self.since(committed).unwrap_or(now);
        self.0 = (committed_there > committed).then_some((since, committed));
    }

    pub(super) fn is_outdated(&self, committed: u64, now: Monotonic) -> bool {
        self.since(committed).is_some_and(|since| now.since(since) >= OUTDATED_AFTER)
    }

    fn since(&self, committed: u64) -> Option<Monotonic> {
        self.0.filter(|(_, stood_at)| *stood_at == committed).map(|(since, _)| since)
    }
}
