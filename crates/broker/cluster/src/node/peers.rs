//! The node's interface to the peer connections: raft messages in and out, and reports of failed connections.

use metadata::controller::Build;
use model::BrokerId;
use raft::SnapshotStatus;
use raft::eraftpb::Message;

use super::{DialedMember, Node};
use crate::peer::supported::Supported;

impl Node {
    /// Handles a message from a peer. There may be only one stream per peer, so that messages stay in order.
    pub fn receive(&self, message: Message) {
        self.machine.borrow_mut().on_message(message, self.rt.now());
        self.work.beat();
    }

    /// Reports that a peer is unreachable, and that the latest messages to it were lost.
    pub fn unreachable(&self, raft_id: u64) {
        self.machine.borrow_mut().on_unreachable(raft_id);
        self.work.beat();
    }

    /// Captures a member's current state. Call this before dialing, and pass the result to [`Node::refused`] if the
    /// connection is refused.
    pub(crate) fn member_to_dial(&self, raft_id: u64) -> DialedMember {
        self.machine.borrow().member_to_dial(raft_id, self.rt.now())
    }

    /// Reports that a member's port refused a connection, which means that the dialed incarnation has exited.
    pub fn refused(&self, dialed: &DialedMember) {
        self.machine.borrow_mut().on_refused(dialed, self.rt.now());
        self.work.beat();
    }

    /// Records the metadata level that a broker supports, and checks that it is high enough for the broker to take
    /// part.
    ///
    /// # Errors
    /// The broker's build does not support the current level. The error is a message to send to that broker.
    pub(crate) fn check_level(&self, broker: BrokerId, supports: &Supported) -> Result<(), String> {
        let (mut machine, level) = (self.machine.borrow_mut(), supports.metadata_level);
        let serves_old_levels = supports.serves_old_levels();
        machine.on_build(broker, Build { level, holds_upgrade: supports.holds_upgrade, serves_old_levels });
        match machine.image().level() {
            needed if level < needed => Err(format!(
                "the metadata is at level {needed}, broker {}'s build supports {level}: upgrade it",
                broker.0
            )),
            _ => Ok(()),
        }
    }

    /// Whether the other voters may be a majority. Those whose ports refuse connections do not run.
    pub fn others_may_elect(&self) -> bool {
        self.machine.borrow().others_may_elect(self.rt.now())
    }

    /// Whether the controller has newer metadata, which does not arrive here.
    pub fn is_outdated(&self) -> bool {
        self.machine.borrow().is_outdated(self.rt.now())
    }

    /// Records how much memory a broker has; `None`: its build does not say.
    pub(crate) fn on_memory(&self, broker: BrokerId, memory_bytes: Option<u64>) {
        self.machine.borrow_mut().on_memory(broker, memory_bytes.unwrap_or(u64::MAX));
    }

    /// A connection to a peer has succeeded.
    pub(crate) fn reached_peer(&self, raft_id: u64) {
        self.machine.borrow_mut().on_reached(raft_id);
    }

    /// Reports whether a snapshot was sent to a peer successfully.
    pub(crate) fn snapshot_sent(&self, raft_id: u64, status: SnapshotStatus) {
        self.machine.borrow_mut().on_snapshot_sent(raft_id, status);
        self.work.beat();
    }

    /// The next message to a peer; `None` when the node has stopped.
    pub(crate) async fn next_message(&self) -> Option<Message> {
        let taken = || match self.outbox.borrow_mut().pop_front() {
            None if self.stopping.get() => Some(None),
            None => None,
            message => Some(message),
        };
        self.state_changed.until(taken).await
    }
}
