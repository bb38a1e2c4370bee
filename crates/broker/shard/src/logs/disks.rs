//! Acts on the state of the disks: retries what has failed for lack of space, has other brokers lead while a disk does
//! not work, frees space, and closes the logs of a directory that has failed.
//!
//! *Invariants*: the replicas of a failed directory stay offline until the broker restarts.
//! *Not here*: what counts as trouble or as a failure (`log_dir`), reporting offline replicas (`replicas::failures`).

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::join_all;
use mesh::message::OldestSegments;
use metadata::request::HandOverReplicas;
use model::PartitionId;
use storage::log::OldSegment;

use super::Logs;
use crate::log_dir::{LogDir, Trouble};

impl Logs {
    /// Checks the disks for as long as the shard lives. Each check retries the logs whose operations have failed, and so
    /// soon shows whether a disk works again.
    pub(crate) async fn watch_disks(self: Rc<Self>) {
        let mut has_failed = false;
        loop {
            self.cx.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let (mut stalls, mut fails) = (false, false);
            for dir in self.dirs.working() {
                if !self.cx.is_stopping() {
                    self.retry_postponed(dir);
                }
                match dir.check_disk() {
                    Some(Trouble::Stalls) => stalls = true,
                    Some(trouble) if dir.concerns_broker(trouble) => fails = true,
                    Some(_) => self.cx.rt.spawn(self.clone().hand_over(self.replicas_in(dir))),
                    None => {}
                }
            }
            if self.dirs.working().any(|dir| dir.is_at_limit()) {
                self.full_disk_remedies.ask_leaders_to_refuse();
            }
            self.cx.disk_status.on_checked(std::mem::replace(&mut has_failed, fails), fails);
            self.cx.disk_status.set_watches(self.cx.id, self.dirs.working().filter_map(|dir| dir.watch_for_stall()));
            self.cx.metrics.set_disk_trouble(stalls || fails);
        }
    }

    fn retry_postponed(self: &Rc<Self>, dir: &LogDir) {
        self.replicas.update(|table, effects| {
            for id in dir.take_postponed() {
                let Some(replica) = table.get_mut(id) else { continue };
                replica.mark_dirty();
                self.maintain_if_due(replica, effects);
            }
        });
    }

    /// The answers do not matter: the next check asks again, which also keeps the replicas out of the ISR.
    async fn hand_over(self: Rc<Self>, partitions: Vec<PartitionId>) {
        let (broker, Some(epoch)) = (self.cx.me, self.cx.broker_epoch()) else { return };
        let ask = |some: &[_]| self.cx.ask_controller(HandOverReplicas { broker, epoch, partitions: some.to_vec() });
        join_all(partitions.chunks(limits::FAILED_LOGS_PER_REPORT_MAX).map(ask)).await;
    }

    /// The oldest segments in these directories that may be deleted, as many as it takes to have `bytes`.
    pub(crate) async fn oldest_segments(self: &Rc<Self>, call: OldestSegments) -> Vec<(OldSegment, PartitionId)> {
        let dirs = call.directories.iter().filter_map(|id| self.dirs.get(*id));
        let mut all = Vec::new();
        for id in dirs.flat_map(|dir| self.replicas_in(dir)) {
            let mut found = self.full_disk_remedies.deletable_segments(id, call.bytes);
            if found.is_none() {
                self.maintain_at_once(id).await;
                found = self.full_disk_remedies.deletable_segments(id, call.bytes);
            }
            all.extend(found.into_iter().flatten().map(|segment| (segment, id)));
        }
        call.oldest_of(all)
    }

    /// Gives up the segments up to these, and removes those that the leaders have given up.
    pub(crate) async fn free_space(self: &Rc<Self>, lasts: BTreeMap<PartitionId, OldSegment>) {
        lasts.iter().for_each(|(id, last)| self.full_disk_remedies.make_room(*id, *last));
        for id in lasts.into_keys() {
            self.maintain_at_once(id).await;
        }
    }

    pub(crate) async fn close_when_failed(self: Rc<Self>, dir: Rc<LogDir>) {
        dir.until_failed().await;
        self.close_if_failed(&dir);
    }

    /// Returns whether the directory has failed.
    pub(super) fn close_if_failed(&self, dir: &LogDir) -> bool {
        let Err(error) = dir.works() else { return false };
        for id in self.replicas_in(dir) {
            self.replicas.on_not_opened(id, &error);
            self.replicas.remove(id);
        }
        true
    }

    pub(crate) fn replicas_in(&self, dir: &LogDir) -> Vec<PartitionId> {
        self.replicas.table().iter().filter(|replica| dir.holds(replica)).map(|replica| replica.id).collect()
    }
}
