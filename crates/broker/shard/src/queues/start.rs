//! Finds the offset at which a share group begins in a log.
//!
//! The group's coordinator asks before it assigns a new partition, and for a reset. The answer needs no
//! share-partition, so a full memory budget does not delay it. A share-partition chooses the start itself only if the
//! coordinator has stored none, as under `earliest`.
//! A search by time may need the remote store. A search that outlasts its call goes on, and a later heartbeat gets the
//! answer.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared};
use mesh::message::{ListOffsetsError, ListOffsetsPart, OffsetQuery, ShareError};
use model::share::{FindStarts, FirstOffset, Progress, Start, StartQuery, Starts};
use model::{Monotonic, PartitionId};

use super::share::{SharePartition, isolation};
use super::{BACKOFF, Queues, epoch_history};
use crate::calls::SHARE_STARTS_WAIT;

const SLOW_SEARCHES_MAX: usize = 64;
/// How long the result of a [`SlowStartSearch`] is kept. The share group's coordinator asks for it again at the next
/// heartbeat of a member.
const FOUND_START_KEPT_FOR: Duration = Duration::from_secs(60);

type StartSearch = Shared<LocalBoxFuture<'static, Option<Start>>>;

/// A search by time for a group's start that goes on after its call has timed out.
pub(super) struct SlowStartSearch {
    partition_and_query: (PartitionId, StartQuery),
    search: StartSearch,
}

impl Queues {
    /// Finds where a share group starts in each of the partitions. A partition is left out if this shard does not lead
    /// it, or cannot tell yet.
    pub(crate) async fn find_share_starts(self: &Rc<Self>, FindStarts(parts): FindStarts) -> Starts {
        let until = self.cx.rt.now().after(SHARE_STARTS_WAIT / 2);
        let mut starts = Starts::new();
        for (id, query) in parts {
            let start = match query {
                StartQuery::First { first_offset: FirstOffset::Age { .. }, .. } => {
                    self.search_start_by_time(id, query, until).await
                }
                StartQuery::First { .. } | StartQuery::Reset { .. } => self.clone().find_start(id, query).await,
            };
            starts.extend(start.map(|start| (id, start)));
            self.cx.rt.yield_if_needed().await;
        }
        starts
    }

    /// Finds a start by time, or joins the running search for it. Returns `None` if there is no answer by `until`.
    async fn search_start_by_time(
        self: &Rc<Self>,
        id: PartitionId,
        query: StartQuery,
        until: Monotonic,
    ) -> Option<Start> {
        let partition_and_query = (id, query);
        let begun = self
            .slow_start_searches
            .borrow()
            .iter()
            .find(|it| it.partition_and_query == partition_and_query)
            .map(|it| it.search.clone());
        let search = begun.unwrap_or_else(|| self.clone().find_start(id, query).boxed_local().shared());
        let answer = or(search.clone().map(Some), self.cx.rt.sleep_until(until).map(|()| None)).await;
        let mut slow = self.slow_start_searches.borrow_mut();
        if answer.is_some() {
            slow.retain(|it| it.partition_and_query != partition_and_query);
        } else if slow.len() < SLOW_SEARCHES_MAX && slow.iter().all(|it| it.partition_and_query != partition_and_query)
        {
            slow.push(SlowStartSearch { partition_and_query, search: search.clone() });
            drop(slow);
            self.cx.rt.spawn(self.clone().finish_slow_search(search));
        }
        answer?
    }

    /// Completes a slow search, and keeps its answer for a later call.
    async fn finish_slow_search(self: Rc<Self>, search: StartSearch) {
        if search.clone().await.is_some() {
            self.cx.rt.sleep(FOUND_START_KEPT_FOR).await;
        }
        self.slow_start_searches.borrow_mut().retain(|it| !it.search.ptr_eq(&search));
    }

    async fn find_start(self: Rc<Self>, id: PartitionId, query: StartQuery) -> Option<Start> {
        let leader_epoch = self.replicas.led(id, None).ok()?.role.leader_epoch();
        let offset = match query {
            StartQuery::Reset { offset } => offset,
            StartQuery::First { first_offset, reads_committed } => {
                self.resolve_first_offset(id, first_offset, reads_committed).await.ok()?
            }
        };
        let replica = self.replicas.led(id, Some(leader_epoch)).ok()?;
        Some(Start::Found(Progress { lineage: epoch_history::of(&replica, offset), ..Progress::starting_at(offset) }))
    }

    /// Chooses the start of a group for which the coordinator has stored none, by the group's config.
    pub(super) async fn choose_start(&self, share: &SharePartition) -> Result<i64, ShareError> {
        let read_config = || self.cx.config.broker.share_config(self.cx.image().group_configs(&share.group_id));
        let mut backoff = BACKOFF;
        // Any start but `earliest` skips records, so first make sure that this shard has the group's current config.
        while read_config().first_offset != FirstOffset::Earliest && !self.cx.await_current_metadata().await {
            self.cx.rt.sleep(backoff.pause()).await;
        }
        let config = read_config();
        loop {
            match self.resolve_first_offset(share.partition, config.first_offset, config.reads_committed).await {
                Ok(first) => return Ok(first.min(share.state.borrow().start_max.unwrap_or(first))),
                Err(ListOffsetsError::Fetch(error)) => return Err(error.into()),
                Err(ListOffsetsError::OffsetNotAvailable) => self.cx.rt.sleep(backoff.pause()).await,
            }
        }
    }

    async fn resolve_first_offset(
        &self,
        partition: PartitionId,
        first: FirstOffset,
        reads_committed: bool,
    ) -> Result<i64, ListOffsetsError> {
        let isolation = isolation(reads_committed);
        let find = async |query| {
            let part = ListOffsetsPart { partition, query, isolation, current_leader_epoch: None };
            self.reads.list_offsets(vec![part]).await.remove(0)
        };
        // The log's end is the fallback if no record is new enough. It is looked up before the search by time, so that
        // the group does not skip records that are appended during the search.
        let end = find(OffsetQuery::Latest).await?.expect("a log has an end");
        let query = match first {
            FirstOffset::Latest => return Ok(end.offset),
            FirstOffset::Earliest => OffsetQuery::Earliest,
            FirstOffset::Age { ms } => OffsetQuery::AtOrAfter(self.cx.wall_ms().saturating_sub(ms).max(0)),
        };
        Ok(find(query).await?.unwrap_or(end).offset)
    }
}
