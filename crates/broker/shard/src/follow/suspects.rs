//! Tracks leaders that have probably just failed, because a replication stream from them has broken.
//!
//! *Which core*: the followers' shard.
//! *Invariants*: a leader is suspected for at most [`limits::LEADER_SUSPECTED_MAX`]. The suspicion ends earlier
//! when its stream is connected again.
//! *Not here*: the election of the next leader (the controller).
//! *Why*: a client whose leader fails asks another broker for the new leader at once. If the response still names the
//! failed one, librdkafka asks again only after a second, although the next leader is elected within some tens of ms.

use futures_lite::future::or;
use metadata::image::Image;
use model::BrokerId;

use super::Followers;

impl Followers {
    /// Waits until `concerned` is false for every suspected leader, or no leader is suspected any more.
    pub async fn await_successors(&self, concerned: impl Fn(&Image, BrokerId) -> bool) {
        loop {
            let (now, image) = (self.cx.rt.now(), self.cx.image());
            let until = {
                let streams = self.streams.borrow();
                let suspects =
                    streams.iter().filter_map(|stream| Some((stream.key.leader, stream.suspected_until.get()?)));
                let open = suspects.filter(|(leader, until)| *until > now && concerned(&image, *leader));
                open.map(|(_, until)| until).max()
            };
            let Some(until) = until else { return };
            or(self.cx.view.changed.next(), self.cx.rt.sleep(until.since(now))).await;
        }
    }
}
