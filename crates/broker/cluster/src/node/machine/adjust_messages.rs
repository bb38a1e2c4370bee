//! Adjusts and checks raft's incoming messages, so that raft stays safe when a voter's data directory was restored from
//! an older copy. Raft assumes that a voter keeps the entries that it has acknowledged: the leader never sends them
//! again, and its heartbeats commit them unseen.
//!
//! *Which core*: metadata.
//! *Invariants*: a follower commits only entries that it knows to be the leader's; the leader sends again what a
//! follower has lost; a node never follows a leader whose log contradicts the entries that the node knows as committed.
//! *Not here*: which messages are withheld from raft altogether (`restore`); the restored logs of partitions
//! (`replication::probation`).

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Machine;

impl Machine {
    /// Prepares a peer's message for raft's `step`, in case this node or the peer has lost entries in a restore. It may
    /// change the message, or the leader's record of the sender's progress.
    ///
    /// # Errors
    /// The leader has lost committed entries. The message must be dropped, and the node must stop.
    pub(super) fn adjust_for_lost_entries(&mut self, message: &mut Message) -> Result<(), String> {
        if message.term < self.raw.raft.term {
            return Ok(());
        }
        match message.get_msg_type() {
            MessageType::MsgHeartbeat => self.verify_commit(message),
            MessageType::MsgAppendResponse if message.reject => self.forget_progress(message),
            MessageType::MsgAppend => return self.check_committed(message),
            _ => {}
        }
        Ok(())
    }

    /// Turns a heartbeat into an empty append if it commits an entry that this log may not have. Raft rejects that
    /// append, and so tells the leader where the log ends.
    fn verify_commit(&self, heartbeat: &mut Message) {
        let log = &self.raw.raft.raft_log;
        if heartbeat.commit > log.committed && !log.match_term(heartbeat.commit, heartbeat.term) {
            heartbeat.set_msg_type(MessageType::MsgAppend);
            heartbeat.index = heartbeat.commit;
            heartbeat.log_term = heartbeat.term;
        }
    }

    /// Forgets what a follower has acknowledged if it now rejects one of those entries. Raft would take the rejection
    /// for a late one, and ignore it.
    fn forget_progress(&mut self, rejection: &Message) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader
            && raft.term == rejection.term
            && let Some(progress) = raft.mut_prs().get_mut(rejection.from)
            && rejection.index <= progress.matched
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = rejection.index + 1;
        }
    }

    /// Fails if the leader's append contradicts an entry that this node knows as committed.
    fn check_committed(&self, append: &Message) -> Result<(), String> {
        let log = &self.raw.raft.raft_log;
        let entries = append.entries.iter().map(|entry| (entry.index, entry.term));
        let sent = std::iter::once((append.index, append.log_term)).chain(entries);
        let mut committed = sent.take_while(|(index, _)| *index <= log.committed);
        // The term of an entry that a snapshot has replaced is 0, or an error.
        match committed.find(|(index, term)| log.term(*index).is_ok_and(|ours| ours != 0 && ours != *term)) {
            None => Ok(()),
            Some((index, _)) => Err(format!(
                "the controller lacks entry {index}, which was committed: it was elected with the vote of a broker \
                 that was restored from an older copy. This broker keeps its records; see docs/operate/rare-cases.md#metadata-after-a-restore"
            )),
        }
    }
}
