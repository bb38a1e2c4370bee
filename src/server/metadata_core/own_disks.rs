//! Judges this broker's disks for its heartbeats, from what the raft log, the shards and their watchdog have measured.
//!
//! *Which core*: metadata.
//! *Why* a shard makes the probes: a hung device can block the thread that writes to it, and the heartbeats must go on.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::node::Node;
use mesh::Mesh;
use mesh::disk_status::DiskStatus;
use mesh::message::{Core, ProbeDisks};
use metadata::controller::{DiskAdvice, DiskPace};
use model::ShardId;
use runtime::Rt;
use storage::drive::StallWatch;

use super::BlockedShards;
use crate::server::Setup;

pub(super) struct OwnDisks {
    rt: Rt,
    node: Rc<Node>,
    mesh: Mesh,
    blocked: BlockedShards,
    status: Arc<DiskStatus>,
    is_probing: Rc<Cell<bool>>,
}

impl OwnDisks {
    pub(super) fn new(rt: &Rt, setup: &Setup, node: &Rc<Node>, mesh: &Mesh, blocked: &BlockedShards) -> OwnDisks {
        OwnDisks {
            rt: rt.clone(),
            node: node.clone(),
            mesh: mesh.clone(),
            blocked: blocked.clone(),
            status: setup.disk_status.clone(),
            is_probing: Rc::default(),
        }
    }

    fn any_stalls_for(&self, time: Duration) -> bool {
        self.node.disk_stalls_for(time) || self.blocked.any_for(time) || self.status.longest(StallWatch::stall) >= time
    }

    /// Whether other brokers should lead.
    pub(super) fn have_trouble(&self) -> bool {
        self.any_stalls_for(limits::DISK_TROUBLE_MAX) || self.status.fails()
    }

    /// The pace for the next heartbeat. Once a stall is over, the controller's advice on it is void.
    pub(super) fn pace(&self) -> DiskPace {
        if self.any_stalls_for(limits::DISK_WARNING_AFTER) {
            return DiskPace::Stalled;
        }
        self.status.set_others_better_off(false);
        if self.is_probing.get() {
            DiskPace::Unproven
        } else if self.status.longest(StallWatch::oldest_age) >= limits::DISK_WARNING_AFTER {
            DiskPace::Slow
        } else {
            DiskPace::Quick
        }
    }

    /// Follows the controller's reply to a heartbeat that has reported `pace`.
    pub(super) fn on_advice(&self, pace: DiskPace, advice: DiskAdvice) {
        self.status.set_others_better_off(pace == DiskPace::Stalled && !advice.is_stall_shared);
        if advice.must_probe && !self.is_probing.replace(true) {
            let (probe, is_probing) = (self.mesh.call(Core::Shard(ShardId(0)), ProbeDisks), self.is_probing.clone());
            self.rt.spawn(async move {
                let _ = probe.await;
                is_probing.set(false);
            });
        }
    }
}
