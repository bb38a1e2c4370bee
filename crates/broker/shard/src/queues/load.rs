//! Loads a share-partition's progress from the coordinator, and checks for each new session that the group has not been
//! reset since.
//!
//! *Invariants*: a session gets records only after a load that began after it had joined. If the leader chooses the
//! group's start or truncates its progress, that is stored before the first delivery, because the next leader could
//! decide otherwise.
//! *Why* the check is also repeated regularly: a session can outlive a reset (`reset`). If the session gets no records,
//! nothing is written, so no refused write would reveal the reset.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use mesh::message::ShareError;
use metadata::controller::offsets_topic;
use model::share::{LoadProgress, Loaded, Progress};
use queues::Queue;

use super::reset::EndOffsets;
use super::share::{SharePartition, ranges_bytes};
use super::store::{ProgressWriter, refusal};
use super::{ATTEMPT_MAX, BACKOFF, Queues, epoch_history};

/// How often a share-partition asks the coordinator whether its group has been reset.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Queues {
    /// Loads the progress, and lets each new session fetch once the coordinator has confirmed that the progress is
    /// still valid. Returns only when the share-partition must end.
    pub(super) async fn load_and_admit_sessions(self: &Rc<Self>, share: &Rc<SharePartition>) -> Result<(), ShareError> {
        loop {
            let is_due =
                or(share.joined.notified().map(|()| false), self.cx.rt.sleep(CHECK_INTERVAL).map(|()| true)).await;
            let newcomer = share.state.borrow().line.newcomer();
            if newcomer.is_none() && !is_due && share.state.borrow().writer.is_some() {
                continue;
            }
            let ends = self.end_offsets(share)?;
            // The future is boxed, so that the share-partition's task stays small between loads.
            let loaded = Box::pin(self.load_progress(share)).await?;
            let state_epoch = share.state.borrow().writer.as_ref().map(ProgressWriter::state_epoch);
            match state_epoch {
                None => Box::pin(self.build_queue(share, loaded, ends)).await?,
                Some(state_epoch) if state_epoch == loaded.state_epoch => share.ends_before_reset_check.set(ends),
                Some(_) => {
                    self.on_fenced(share);
                    return Err(ShareError::Fenced);
                }
            }
            if let Some(newcomer) = newcomer {
                self.update(share, |state| state.line.admit(newcomer))?;
            }
        }
    }

    async fn load_progress(&self, share: &SharePartition) -> Result<Loaded, ShareError> {
        let SharePartition { partition, leader_epoch, .. } = share;
        let mut backoff = BACKOFF;
        loop {
            let call = LoadProgress {
                group_id: share.group_id.to_string(),
                partition: *partition,
                leader_epoch: *leader_epoch,
            };
            match self.calls.load_progress(call, self.cx.rt.now().after(ATTEMPT_MAX)).await.map_err(refusal) {
                Ok(loaded) => return Ok(loaded),
                Err(Some(refusal)) => return Err(refusal),
                Err(None) => self.cx.rt.sleep(backoff.pause()).await,
            }
        }
    }

    /// Builds the queue from the loaded progress, or chooses the group's start if there is none. Returns once any
    /// change to the progress is stored.
    async fn build_queue(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        loaded: Loaded,
        ends: EndOffsets,
    ) -> Result<(), ShareError> {
        let config = share.state.borrow().config;
        let injected = self.cx.config.injected.shares;
        let memory = self.take_memory(ranges_bytes(loaded.progress.as_ref().map_or(0, |it| it.unfinished.len())))?;
        let queue = match &loaded.progress {
            Some(progress) => {
                let mut queue = if self.can_complete_epoch_history(share, progress)? {
                    Queue::starting_at(progress.end_offset, config, injected)
                } else {
                    Queue::new(progress, config, injected)
                };
                queue.truncate(self.common_end_offset(share, &progress.lineage).await?);
                if queue.end_offset() < progress.end_offset {
                    tracing::warn!(
                        "{}: share group {:?} goes back from offset {} to {}, because the log may have other records \
                         there than those that the group has passed",
                        self.cx.name_of(share.partition),
                        share.group_id,
                        progress.end_offset,
                        queue.end_offset()
                    );
                }
                queue
            }
            None => Queue::starting_at(self.choose_start(share).await?, config, injected),
        };
        share.ends_before_reset_check.set(EndOffsets { delivered_end_offset: queue.end_offset(), ..ends });
        let coordinator =
            offsets_topic(&self.cx.image()).ok_or(ShareError::UnknownGroup)?.partition_for(&share.group_id);
        let change = queue.changes();
        let writer = ProgressWriter::new(coordinator, loaded.state_epoch);
        self.write_number.update(|number| number.max(loaded.number));
        // The update below charges the queue's memory to the share-partition, so the reservation ends.
        drop(memory);
        self.update(share, |state| {
            state.queue = Some(queue);
            state.writer = Some(writer);
            state.start_max = None;
        })?;
        share.stored(change).await
    }

    /// Whether this log can add earlier leader epochs to the progress's epoch history. The history has just one epoch
    /// if the group's offsets were reset while the partition's leader did not answer.
    fn can_complete_epoch_history(&self, share: &SharePartition, progress: &Progress) -> Result<bool, ShareError> {
        let replica = self.replicas.led(share.partition, None)?;
        let ([only], []) = (&progress.lineage[..], &progress.unfinished[..]) else { return Ok(false) };
        Ok(epoch_history::of(&replica, progress.end_offset).iter().any(|it| it.leader_epoch < only.leader_epoch))
    }
}
