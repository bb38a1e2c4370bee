//! Proves that the replicas of a partition use one store, before its first upload.
//!
//! *Why*: the same path may name a different directory on each machine. Each leader would then keep the only copy of
//! its uploads, and no other could read them.

use std::rc::Rc;

use futures_lite::future::or;
use model::{BrokerId, PartitionId};
use runtime::Backoff;
use tier::TierError;

use super::Tiering;
use super::job::Failure;
use crate::replicas::LocalReplica;

/// How many times a leader looks for the other brokers' objects. Those brokers learn of a new tier at about the same
/// time as the leader, so their objects may come a little later.
const LOOKS: u32 = 6;
const BETWEEN_LOOKS: Backoff = Backoff::from_millis(50, 1000);

impl Tiering {
    fn brokers_folder(&self) -> String {
        format!("brokers/{}", self.cx.image().cluster_id())
    }

    /// Writes this broker's object as soon as a leader may look for it.
    pub(super) async fn announce(self: Rc<Self>) {
        let Some(store) = &self.cx.store else { return };
        let is_awaited = |replica: &LocalReplica| {
            let mut empty = replica.tier.iter().filter(|tier| tier.stored.is_none());
            replica.log.config().is_tiered && empty.any(|tier| tier.end_offset < replica.role.offsets().log_end().0)
        };
        loop {
            or(self.replicas.remote.has_empty_tier.notified(), self.cx.rt.sleep(self.intervals(1))).await;
            if self.replicas.table().iter().any(is_awaited) {
                match store.put(&format!("{}/{}", self.brokers_folder(), self.cx.me.0), Vec::new()).await {
                    // Write the object again later, because an operator may mount another directory meanwhile.
                    Ok(()) => self.cx.rt.sleep(self.intervals(12)).await,
                    Err(error) => self.replicas.remote.warn(format_args!("cannot write to the store: {error}")),
                }
            }
        }
    }

    pub(super) async fn await_presence(&self, id: PartitionId, is_patient: bool) -> Result<(), Failure> {
        let (store, folder) = (self.cx.store.as_ref().ok_or(TierError::NoStore)?, self.brokers_folder());
        let is_absent = |broker: &BrokerId| *broker != self.cx.me && !self.present.borrow().contains(broker);
        let absent = || self.cx.image().partition(id)?.isr.iter().copied().find(is_absent);
        for look in (0..if is_patient { LOOKS } else { 1 }).take_while(|_| absent().is_some()) {
            self.cx.rt.sleep(BETWEEN_LOOKS.after(look)).await;
            let names = store.list(&folder).await.map_err(TierError::from)?;
            self.present.replace(names.iter().filter_map(|name| name.parse().ok()).map(BrokerId).collect());
        }
        absent().map_or(Ok(()), |broker| Err(Failure::Absent(broker)))
    }
}
