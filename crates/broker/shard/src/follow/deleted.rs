//! Tells leaders up to which offset this shard's followers have deleted records. Followers delete records only after
//! their leaders have.
//!
//! *Invariants*: a leader is told of a deletion only after a checkpoint with the new log start is durable, so that no
//! restart brings the records back. One checkpoint serves all partitions that have deleted records meanwhile.
//! *Why* a task for each directory: replicas join the ISR only with these reports, so a full disk must not delay those
//! of another.

use std::rc::Rc;

use runtime::shortage;

use super::Followers;
use crate::log_dir::LogDir;

impl Followers {
    /// Reports the new log start offsets in one directory to the leaders, for as long as the shard lives.
    pub(crate) async fn send_log_starts(self: Rc<Self>, dir: Rc<LogDir>) {
        loop {
            dir.trimmed.filled().await;
            let mut ids = dir.trimmed.take();
            // A log start may rise again while the checkpoint is written. Only the next checkpoint covers that.
            let starts = Vec::from_iter(ids.iter().filter_map(|id| {
                let start = self.replicas.table_mut().following(*id)?.follower.log_start()?;
                Some((*id, start))
            }));
            if self.logs.write_checkpoints_of(&ids).await.is_err() {
                // Each partition is queued once, however long the disk stays full.
                ids.sort_unstable();
                ids.dedup();
                ids.into_iter().for_each(|id| dir.trimmed.push(id));
                self.cx.rt.sleep(shortage::NO_SPACE_RETRY).await;
                continue;
            }
            let table = &mut *self.replicas.table_mut();
            for (id, start) in starts {
                if let Some(stream) = table.following(id).and_then(|following| following.stream.as_ref()) {
                    stream.queue_log_start(id, start);
                }
            }
        }
    }
}
