//! Decides whether the logs of a directory may keep deleted segments for reuse, and has them give up those that may not stay.
//!
//! *Invariants*: a disk that comes near its limit gets that space back before producers are refused or records deleted.
//! *Not here*: the files (`storage::log::reuse`).

use std::rc::Rc;

use model::level;
use storage::disk::Space;

use super::Logs;
use crate::log_dir::LogDir;

/// Reuse ends this far below `log.dir.usage.max.percent`, or below a full disk.
const MARGIN_PERCENT: u64 = 10;

impl Logs {
    /// Allows the reuse of segments while the disk has room.
    pub(crate) async fn watch_reuse(self: Rc<Self>, dir: Rc<LogDir>) {
        loop {
            self.cx.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            if !dir.reuse.is_wanted.take() {
                continue;
            }
            let space = dir.space().await;
            if self.cx.is_stopping() {
                return;
            }
            let image = self.cx.image();
            let limit = self.cx.running(&image).broker().log_dir_usage_max_percent;
            let has_room = space.is_some_and(|space| has_room(space, limit));
            dir.reuse.is_allowed.set(has_room && image.level() >= level::REUSE);
            self.replicas.update(|table, effects| {
                for replica in table.iter_mut().filter(|it| dir.holds(it) && it.log.has_deleted_bytes()) {
                    dir.reuse.is_wanted.set(true);
                    self.maintain_if_due(replica, effects);
                }
            });
        }
    }
}

/// A negative `limit_percent` means none.
fn has_room(Space { total_bytes, free_bytes }: Space, limit_percent: i32) -> bool {
    let percent = u64::try_from(limit_percent).unwrap_or(100).saturating_sub(MARGIN_PERCENT);
    total_bytes.saturating_sub(free_bytes) < total_bytes / 100 * percent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuse_ends_ten_points_below_the_limit() {
        let first_without =
            |limit| (0..).find(|used| !has_room(Space { total_bytes: 100, free_bytes: 100 - used }, limit));
        assert_eq!([-1, 80, 10].map(first_without), [90, 70, 0].map(Some));
    }
}
