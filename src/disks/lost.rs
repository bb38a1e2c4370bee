//! Gives new, empty logs to replicas that are offline because their data directory is gone, once an operator has given
//! their records up.
//!
//! *Invariants*: as at a start, a replica gets a new directory only when it is in neither the ISR nor the ELR. It is
//! offline meanwhile, so it cannot return to them.
//! *Not here*: the operator's consent, which is an unclean election (`metadata::controller`).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, ReplaceLost};
use metadata::image::{Image, Partition, ShardMap};
use model::{PartitionId, ShardId};
use storage::data_dir::places::Places;

use super::Directories;

impl Directories {
    /// The replicas that are offline because their directories were replaced or given up.
    pub(crate) fn lost(&self, image: &Image) -> BTreeSet<PartitionId> {
        let me = self.setup.config.process.node_id;
        let lost = self.missing_logs().into_iter().filter(|log| log.is_lost).map(|log| log.partition);
        lost.filter(|id| image.partition(*id).is_some_and(|it| it.offline.contains(&me))).collect()
    }

    /// Runs until no lost replica is left.
    pub(crate) async fn replace_lost(self: Rc<Self>, mesh: Mesh) {
        let me = self.setup.config.process.node_id;
        let may_lead = |it: &Partition| it.isr.contains(&me) || it.elr.contains(&me);
        while !self.setup.stop.is_raised() {
            let image = self.node.image();
            let lost = self.lost(&image);
            if lost.is_empty() {
                return;
            }
            let given_up = Vec::from_iter(lost.into_iter().filter(|id| !image.partition(*id).is_some_and(may_lead)));
            match given_up.is_empty() {
                true => self.node.reached(image.version() + 1).await,
                false => self.begin_empty(&mesh, &image, given_up).await,
            }
            self.world.rt.sleep(limits::METADATA_RETRY).await;
        }
    }

    async fn begin_empty(&self, mesh: &Mesh, image: &Image, mut ids: Vec<PartitionId>) {
        // A shard with older metadata might let the empty log lead.
        self.node.reached(image.version()).await;
        {
            let mut placed = self.placing.lock().await;
            ids.retain(|id| self.is_missing(*id));
            let mut places = Places::clone(&self.places.borrow());
            self.spread(&mut placed, &mut places, image, &ids, self.room());
            if self.save(&mut placed, &mut places).await.is_err() {
                return;
            }
            self.places.replace(Arc::new(places));
        }
        tracing::warn!("{} replicas whose data directories are gone were given up: they begin anew, empty", ids.len());
        let map = ShardMap::local(image, self.setup.config.process.node_id, self.setup.shards);
        let mut by_shard = BTreeMap::<ShardId, Vec<PartitionId>>::new();
        ids.into_iter().for_each(|id| by_shard.entry(map.shard_of(id, image.partition(id))).or_default().push(id));
        // All calls are sent at once: a shard that an election asked before its call would report a failed log.
        let places = self.places.borrow().clone();
        let call = |(shard, ids)| mesh.call(Core::Shard(shard), ReplaceLost(ids, places.clone()));
        join_all(by_shard.into_iter().map(call)).await;
    }
}
