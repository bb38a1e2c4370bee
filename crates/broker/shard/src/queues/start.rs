//! Finds where a group begins in a log.
//!
//! The coordinator asks before it assigns a new partition, and for a reset. The answer needs no share, so a full budget
//! does not delay it. A share chooses the start only if it loads an undecided one, as under `earliest`.

use futures_lite::future::or;
use futures_util::FutureExt;
use mesh::message::{Isolation, ListOffsetsError, ListOffsetsPart, OffsetQuery, ShareError};
use model::share::{FindStarts, FirstOffset, Progress, Start, StartQuery, Starts};
use model::{Monotonic, PartitionId};

use super::share::Share;
use super::{BACKOFF, Queues, lineage};
use crate::calls::STARTS_WAIT;

impl Queues {
    pub(crate) async fn find_starts(&self, FindStarts(parts): FindStarts) -> Starts {
        let until = self.cx.rt.now().after(STARTS_WAIT / 2);
        let mut starts = Starts::new();
        for (id, query) in parts {
            starts.extend(self.find_start(id, query, until).await.map(|start| (id, start)));
            self.cx.rt.yield_if_needed().await;
        }
        starts
    }

    /// `until` limits a search by time, which may need the remote store.
    async fn find_start(&self, id: PartitionId, query: StartQuery, until: Monotonic) -> Option<Start> {
        let leader_epoch = self.replicas.led(id, None).ok()?.role.leader_epoch();
        let offset = match query {
            StartQuery::Reset { offset } => offset,
            StartQuery::First { first_offset: first @ FirstOffset::Age { .. }, reads_committed } => {
                let late = self.cx.rt.sleep_until(until).map(|()| None);
                let search = self.first_offset(id, first, reads_committed).map(Some);
                let Some(found) = or(late, search).await else { return Some(Start::Deferred) };
                found.ok()?
            }
            StartQuery::First { first_offset, reads_committed } => {
                self.first_offset(id, first_offset, reads_committed).await.ok()?
            }
        };
        let replica = self.replicas.led(id, Some(leader_epoch)).ok()?;
        Some(Start::Found(Progress { lineage: lineage::of(&replica, offset), ..Progress::starting_at(offset) }))
    }

    pub(super) async fn choose_start(&self, share: &Share) -> Result<i64, ShareError> {
        let config = share.state.borrow().config;
        let mut backoff = BACKOFF;
        loop {
            match self.first_offset(share.partition, config.first_offset, config.reads_committed).await {
                Ok(first) => return Ok(first.min(share.state.borrow().start_max.unwrap_or(first))),
                Err(ListOffsetsError::Fetch(error)) => return Err(error.into()),
                Err(ListOffsetsError::OffsetNotAvailable) => self.cx.rt.sleep(backoff.pause()).await,
            }
        }
    }

    async fn first_offset(
        &self,
        partition: PartitionId,
        first: FirstOffset,
        reads_committed: bool,
    ) -> Result<i64, ListOffsetsError> {
        let isolation = if reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let find = async |query| {
            let part = ListOffsetsPart { partition, query, isolation, current_leader_epoch: None };
            self.reads.list_offsets(vec![part]).await.remove(0)
        };
        // The end is found first, so that no record is skipped that arrives during a search without a result.
        let end = find(OffsetQuery::Latest).await?.expect("a log has an end");
        let query = match first {
            FirstOffset::Latest => return Ok(end.offset),
            FirstOffset::Earliest => OffsetQuery::Earliest,
            FirstOffset::Age { ms } => OffsetQuery::AtOrAfter(self.cx.rt.wall_ms().saturating_sub(ms).max(0)),
        };
        Ok(find(query).await?.unwrap_or(end).offset)
    }
}
