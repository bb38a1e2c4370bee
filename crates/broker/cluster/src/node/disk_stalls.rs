//! Watches whether the raft log waits for a disk that has stalled, by the same rule as the shards.
//!
//! *Which core*: metadata.

use std::time::Duration;

use storage::drive::{Progress, StallWatch};

use super::Node;
use crate::limits;

impl Node {
    /// From now on, the disk has not stalled while the shards' writes to it make this progress.
    pub fn share_drive(&self, progress: Progress) {
        self.stall.replace(StallWatch::new(progress));
    }

    pub(super) fn look_for_stall(&self) {
        self.stall.borrow_mut().look(self.rt.now(), self.writing_since.get());
    }

    /// Whether the raft log has waited for `time`, in which its drive has completed nothing.
    pub fn disk_stalls_for(&self, time: Duration) -> bool {
        self.look_for_stall();
        self.stall.borrow().stall() >= time
    }

    /// Resolves once the raft log has been blocked on the disk for so long that other brokers should take over
    /// leadership.
    pub(crate) async fn disk_has_stalled(&self) {
        while !self.disk_stalls_for(limits::DISK_TROUBLE_MAX) {
            self.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
        }
    }

    /// Transfers leadership to another voter, if this node is the leader and another voter is available whose disk
    /// works. Call this when this node's disk does not work.
    pub fn transfer_leadership(&self) {
        let now = self.rt.now();
        if self.machine.borrow().has_successor_with_sound_disk(now) {
            self.machine.borrow_mut().transfer_leadership("this broker's disk does not work", now);
            self.work.beat();
        }
    }
}
