//! Tells leaders up to which offset this shard's followers have deleted records. Followers delete records only after
//! their leaders have.
//!
//! *Invariants*: a leader is told of a deletion only after a checkpoint with the new log start is durable, so that no
//! restart brings the records back. One checkpoint serves all partitions that have deleted records meanwhile.

use std::rc::Rc;

use runtime::shortage;

use super::Followers;

impl Followers {
    /// Reports new log start offsets to the leaders, for as long as the shard lives.
    pub(crate) async fn send_log_starts(self: Rc<Self>) {
        loop {
            self.replicas.trimmed.filled().await;
            let ids = self.replicas.trimmed.take();
            // A log start may rise again while the checkpoint is written. Only the next checkpoint covers that.
            let starts = Vec::from_iter(ids.iter().filter_map(|id| {
                let start = self.replicas.table_mut().following(*id)?.follower.log_start()?;
                Some((*id, start))
            }));
            while self.logs.write_checkpoints_of(&ids).await.is_err() {
                self.cx.rt.sleep(shortage::NO_SPACE_RETRY).await;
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
