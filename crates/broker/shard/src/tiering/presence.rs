//! Writes an empty object with this broker's id to the store. By these objects, a leader sees before a partition's first
//! upload that all its replicas use one store (`access`).
//!
//! *Why*: the same path may name a different directory on each machine. Each leader would then keep the only copy of
//! its uploads, and no other could read them.

use std::rc::Rc;

use futures_lite::future::or;
use metadata::image::Image;

use super::Tiering;

/// Task intervals after which this broker writes its presence object to the store again. Writing it once is not enough,
/// because an operator may mount another directory at the store's path.
const INTERVALS_BETWEEN_PRESENCE_WRITES: u32 = 12;

/// The folder that has an object for each broker that has written to the store.
pub(super) fn folder(image: &Image) -> String {
    format!("brokers/{}", image.cluster_id())
}

impl Tiering {
    /// Writes an empty object with this broker's id to the store whenever a replica on this shard awaits its
    /// partition's first upload. By that object, the leader sees that this broker reaches the same store.
    pub(super) async fn announce(self: Rc<Self>) {
        let Some(store) = &self.cx.store else { return };
        loop {
            or(self.replicas.remote.has_empty_tier.notified(), self.cx.rt.sleep(self.intervals(1))).await;
            if self.replicas.awaits_first_upload() {
                let key = format!("{}/{}", folder(&self.cx.image()), self.cx.me.0);
                match store.put(&key, Vec::new()).await {
                    Ok(()) => self.cx.rt.sleep(self.intervals(INTERVALS_BETWEEN_PRESENCE_WRITES)).await,
                    Err(error) => self.replicas.remote.warn(format_args!("cannot write to the store: {error}")),
                }
            }
        }
    }
}
