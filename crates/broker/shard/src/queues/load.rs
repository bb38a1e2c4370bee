//! Loads a share's progress from the coordinator, and checks for each new session that it has not been reset since.
//!
//! *Invariants*: a session gets records only after a load that began after it had joined. A start that the leader has
//! chosen and a truncation are stored before the first delivery: the next leader could decide otherwise.
//! *Why* it also checks now and then: a session can outlive a reset (`reset`). If it gets no records, no refused write
//! would show that.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use mesh::message::ShareError;
use metadata::controller::offsets_topic;
use model::share::{LoadProgress, Loaded, Progress};
use queues::Queue;

use super::reset::Mark;
use super::share::{Share, ranges_bytes};
use super::store::{Writer, refusal};
use super::{ATTEMPT_MAX, BACKOFF, Queues, lineage};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Queues {
    /// Returns only when the share must end.
    pub(super) async fn admit_sessions(self: &Rc<Self>, share: &Rc<Share>) -> Result<(), ShareError> {
        loop {
            let is_due =
                or(share.joined.notified().map(|()| false), self.cx.rt.sleep(CHECK_INTERVAL).map(|()| true)).await;
            let newcomer = share.state.borrow().line.newcomer();
            if newcomer.is_none() && !is_due && share.state.borrow().writer.is_some() {
                continue;
            }
            let mark = self.mark(share)?;
            // Boxed to keep the task of a loaded share small.
            let loaded = Box::pin(self.load(share)).await?;
            let state_epoch = share.state.borrow().writer.as_ref().map(Writer::state_epoch);
            match state_epoch {
                None => Box::pin(self.begin(share, loaded, mark)).await?,
                Some(state_epoch) if state_epoch == loaded.state_epoch => share.confirmed.set(mark),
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

    async fn load(&self, share: &Share) -> Result<Loaded, ShareError> {
        let (Share { partition, leader_epoch, .. }, mut backoff) = (share, BACKOFF);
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

    async fn begin(self: &Rc<Self>, share: &Rc<Share>, loaded: Loaded, mark: Mark) -> Result<(), ShareError> {
        let (config, injected) = (share.state.borrow().config, self.cx.config.injected.shares);
        let memory = self.take_memory(ranges_bytes(loaded.progress.as_ref().map_or(0, |it| it.unfinished.len())))?;
        let queue = match &loaded.progress {
            Some(progress) => {
                let mut queue = if self.can_complete(share, progress)? {
                    Queue::starting_at(progress.end_offset, config, injected)
                } else {
                    Queue::new(progress, config, injected)
                };
                queue.truncate(self.common_end(share, &progress.lineage).await?);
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
        share.confirmed.set(Mark { delivered_end_offset: queue.end_offset(), ..mark });
        let coordinator =
            offsets_topic(&self.cx.image()).ok_or(ShareError::UnknownGroup)?.partition_for(&share.group_id);
        let (change, writer) = (queue.changes(), Writer::new(coordinator, loaded.state_epoch));
        self.write_number.update(|number| number.max(loaded.number));
        // From here on the share is charged.
        drop(memory);
        self.update(share, |state| (state.queue, state.writer, state.start_max) = (Some(queue), Some(writer), None))?;
        share.stored(change).await
    }

    /// Whether the progress is that of a reset for which no leader has answered, and this log can add to its lineage.
    fn can_complete(&self, share: &Share, progress: &Progress) -> Result<bool, ShareError> {
        let replica = self.replicas.led(share.partition, None)?;
        let ([only], []) = (&progress.lineage[..], &progress.unfinished[..]) else { return Ok(false) };
        Ok(lineage::of(&replica, progress.end_offset).iter().any(|it| it.leader_epoch < only.leader_epoch))
    }
}
