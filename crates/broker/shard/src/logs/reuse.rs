//! Decides whether the logs of a directory may keep deleted segments for reuse, and has them give up those that may not stay.
//!
//! *Invariants*: a disk that fills gets that space back before replicas leave it, producers are refused or records deleted.
//! *Not here*: the files (`storage::log::reuse`), when a disk is too full (the server's `disks::room`).

use std::rc::Rc;

use super::Logs;
use crate::log_dir::LogDir;

impl Logs {
    /// Allows the reuse of segments while the disk has room.
    pub(crate) async fn watch_reuse(self: Rc<Self>, dir: Rc<LogDir>) {
        loop {
            self.cx.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            if !dir.reuse.is_wanted.take() {
                continue;
            }
            if self.cx.is_stopping() {
                return;
            }
            dir.reuse.is_allowed.set(!dir.is_filling_up.get());
            self.replicas.update(|table, effects| {
                for replica in table.iter_mut().filter(|it| dir.holds(it) && it.log.has_deleted_bytes()) {
                    dir.reuse.is_wanted.set(true);
                    self.maintain_if_due(replica, effects);
                }
            });
        }
    }
}
