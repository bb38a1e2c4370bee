//! Grants the windows of this shard's streams from leaders, as `streams::window_pool` decides.

use metadata::image::Image;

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

    /// The window for a leader of an older build, which knows no grants: an equal share of the pool's size. It is not
    /// taken from the pool, because it could not be taken back.
    pub(super) fn fixed_window_bytes(&self, image: &Image) -> u32 {
        let streams = self.streams.borrow().len().max(image.brokers().len() - 1);
        u32::try_from(self.cx.memory.replicas / streams.max(1)).unwrap_or(u32::MAX)
    }
}
