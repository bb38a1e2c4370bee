//! The regular check of every log: applies retention, rolls old segments, forgets expired producers, and removes the
//! directories of deleted topics.
//!
//! *Invariants*: a check does not count towards the concurrency limit for flush-triggered maintenance, so that busy
//! logs, or logs without space, do not keep others from deleting. It works on a few logs at a time, so that a start
//! with thousands of logs causes no burst.
//! *Why* the first check comes soon: a broker that is restarted every few minutes must delete records, too.

use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use storage::destroy::DeleteReason;

use super::Housekeeping;
use super::notices::{Notices, Sum};

/// Delay between startup and the first check, as in Kafka. It is also the check interval while a log lacks a resource,
/// and the longest time for which a deleted topic's directories stay. A disk that is short of space waits for neither.
const FIRST_CHECK: Duration = Duration::from_secs(30);
/// The minimum interval between two checks, regardless of the configuration, because each check visits every log.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// The number of logs that are checked at the same time.
const LOGS_AT_ONCE: usize = 4;
/// The number of logs that are checked before yielding to other tasks.
const LOGS_PER_TURN: usize = 64;

/// A topic, and why its records were deleted.
type DeletedOf = (Arc<str>, DeleteReason);

impl Housekeeping {
    /// Runs for as long as the shard lives.
    pub(super) async fn apply_retention(&self) {
        let interval =
            Duration::from_millis(self.cx.config.broker.log_retention_check_interval_ms).max(CHECK_INTERVAL_MIN);
        let pause = interval.min(FIRST_CHECK);
        let mut notices = Notices::default();
        let mut next_check = self.cx.rt.now().after(pause);
        loop {
            or(self.cx.rt.sleep(pause), self.shortage.notified()).await;
            let wall_ms = self.cx.expiry_ms();
            self.remove_destroyed().await;
            if self.cx.rt.now() < next_check && !self.logs.has_resource_shortage() {
                continue;
            }
            next_check = self.cx.rt.now().after(interval);
            self.check_all(wall_ms).await;
            self.log_deleted(&mut notices);
        }
    }

    /// Removes the directories of deleted topics and moved replicas. In each data directory, one shard does so for all.
    async fn remove_destroyed(&self) {
        let mine = self.logs.dirs.all().iter().skip(self.cx.id.0).step_by(self.cx.shards);
        for dir in mine.filter(|dir| dir.failure().is_none()) {
            if let Err(error) = dir.remove_destroyed().await {
                tracing::warn!("cannot remove the directories of deleted topics and moved replicas yet: {error}");
            }
        }
    }

    async fn check_all(&self, wall_ms: i64) {
        let ids = self.logs.open_ids();
        for some in ids.chunks(LOGS_PER_TURN) {
            let checks = stream::iter(some).map(|id| self.logs.apply_retention(*id, wall_ms));
            checks.buffer_unordered(LOGS_AT_ONCE).collect::<Vec<()>>().await;
            self.cx.rt.yield_now().await;
        }
    }

    /// Logs what was deleted, and why.
    fn log_deleted(&self, notices: &mut Notices<DeletedOf>) {
        self.logs.take_deletion_counts(|topic, reason, deleted| {
            notices.count((topic.clone(), reason), Sum { records: deleted.records, bytes: deleted.bytes });
        });
        for ((topic, reason), Sum { records, bytes }) in notices.take_due(self.cx.rt.now()) {
            tracing::info!("deleted {records} records ({bytes} bytes) of topic {topic}: {reason}");
        }
    }
}
