//! Grants the windows of this shard's streams from leaders, as `streams::window_pool` decides.

use super::Followers;
use crate::streams::to_leader::StreamToLeaderKey;
use crate::streams::window_pool::WindowPool;

impl Followers {
    /// Changes the pool, and queues the grants that follow from that.
    pub(super) fn update_windows(&self, change: impl FnOnce(&mut WindowPool<StreamToLeaderKey>)) {
        let (pool, streams) = (&mut *self.windows.borrow_mut(), self.streams.borrow());
        change(pool);
        for (key, grant) in pool.take_grants(self.cx.rt.now()) {
            streams.iter().find(|stream| stream.key == key).expect("a connected stream is listed").queue_grant(grant);
        }
        self.cx.metrics.granted_windows.set_size(pool.held_bytes());
    }
}
