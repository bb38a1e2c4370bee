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
use mesh::message::{ListOffsetsError, ListOffsetsPart, OffsetQuery, ShareError};
use metadata::controller::offsets_topic;
use model::share::{FirstOffset, LoadProgress, Loaded};
use queues::Queue;

use super::reset::Mark;
use super::share::{Share, ranges_bytes};
use super::store::{Writer, refusal};
use super::{ATTEMPT_MAX, BACKOFF, Queues};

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
                let mut queue = Queue::new(progress, config, injected);
                queue.truncate(self.common_end(share, &progress.lineage).await?);
                queue
            }
            None => {
                let first = self.first_offset(share, config.first_offset).await?;
                Queue::starting_at(first.min(share.state.borrow().start_max.unwrap_or(first)), config, injected)
            }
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

    async fn first_offset(&self, share: &Share, first: FirstOffset) -> Result<i64, ShareError> {
        let query = match first {
            FirstOffset::Earliest => OffsetQuery::Earliest,
            FirstOffset::Latest => OffsetQuery::Latest,
            FirstOffset::Age { ms } => OffsetQuery::AtOrAfter(self.cx.rt.wall_ms().saturating_sub(ms).max(0)),
        };
        // The end is found first, so that no record is skipped that arrives during a search without a result.
        let end = self.find_offset(share, OffsetQuery::Latest).await?;
        Ok(self.find_offset(share, query).await?.or(end).expect("a log has an end"))
    }

    async fn find_offset(&self, share: &Share, query: OffsetQuery) -> Result<Option<i64>, ShareError> {
        let (isolation, mut backoff) = (share.state.borrow().isolation(), BACKOFF);
        let part = ListOffsetsPart { partition: share.partition, query, isolation, current_leader_epoch: None };
        loop {
            match self.reads.list_offsets(vec![part]).await.remove(0) {
                Ok(found) => return Ok(found.map(|found| found.offset)),
                Err(ListOffsetsError::Fetch(error)) => return Err(error.into()),
                Err(ListOffsetsError::OffsetNotAvailable) => self.cx.rt.sleep(backoff.pause()).await,
            }
        }
    }
}
