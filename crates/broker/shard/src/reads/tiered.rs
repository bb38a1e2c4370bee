//! Serves reads of tiered records that are no longer on the local disk, from the remote store.
//!
//! *Invariants*: a fetch never waits here. A failure is never "out of range", after which a consumer would skip the
//! records, and is never blamed on the local disk.

use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::{or, pending};
use futures_util::future::join_all;
use mesh::message::{FetchPart, Fetched, Isolation, Obstacle, Unread};
use metrics::PartitionMetrics;
use model::{LeaderEpoch, PartitionId};
use storage::log::{Block, FoundOffset, ReadError};
use tier::{Place, TierError};

use super::Reads;
use super::range::Limit;
use crate::remote::{Claim, EpochEndSearch, Need, WANTED_MAX, Wanted};
use crate::replicas::LocalReplica;

/// Several parts of an upload, because one connection to a store is far slower than a consumer.
const BLOCKS_AHEAD_MAX: usize = 32;
/// A download that finds no room for this long is given up, because its fetch may have been answered. One that still
/// waits asks again.
const ROOM_WAIT: Duration = Duration::from_millis(500);
/// Clients retry at once after an error, so a failure is not reported sooner than this.
const FAILURE_DELAY: Duration = Duration::from_millis(500);
/// How long a failure waits for the fetch that reports it.
const FAILURE_KEPT: Duration = Duration::from_secs(5);

/// The records of a partition that only the store has, as of one moment.
pub(super) struct History {
    reads: Reads,
    id: PartitionId,
    manifest: String,
    offsets: std::ops::Range<i64>,
    newest_ms: i64,
    metrics: Arc<PartitionMetrics>,
}

impl Reads {
    pub(super) fn history(&self, replica: &LocalReplica) -> Option<History> {
        let stored = replica.tier.as_ref()?.stored.as_ref()?;
        let offsets = Some(replica.start_offset()..replica.local_start_offset()).filter(|it| !it.is_empty())?;
        let (manifest, metrics) = (stored.manifest.clone(), replica.metrics.clone());
        let newest_ms = replica.tier.as_ref()?.newest_ms_below(offsets.end);
        Some(History { reads: self.clone(), id: replica.id, manifest, offsets, newest_ms, metrics })
    }

    /// Adds records to `empty` if their block has arrived, and otherwise has it downloaded.
    pub(super) fn read_tiered(
        &self,
        replica: &LocalReplica,
        (part, limit, isolation): (&FetchPart, Limit, Isolation),
        empty: Fetched,
    ) -> Result<Fetched, ReadError> {
        let (blocks, offset) = (&self.replicas.remote.blocks, part.offset);
        let Some((end_offset, Some(block))) = blocks.find(replica.id, offset) else {
            return self.want(replica, offset).map(|()| empty.stopped_by(Obstacle::Loading)).ok_or(ReadError::Offline);
        };
        if !limit.has_room() {
            return Ok(empty.stopped_by(Obstacle::NoRoom(Unread::OnDisk { bytes_max: usize::MAX })));
        }
        let bytes_max = part.bytes_max.min(limit.bytes);
        let done = block.read(offset..empty.end_offset(isolation), bytes_max, limit.first_batch_bytes);
        if !done.records.is_empty()
            && blocks.on_read((replica.id, end_offset), done.next_offset)
            && let Some(history) = self.history(replica)
        {
            // A consumer that only looks at a few records costs one more block.
            let count = if done.next_offset < end_offset { 1 } else { BLOCKS_AHEAD_MAX };
            self.cx.rt.spawn(history.read_ahead(end_offset, count.min(self.replicas.remote.blocks_per_reader())));
        }
        let aborted = (isolation == Isolation::ReadCommitted).then(|| block.aborted(offset..done.next_offset));
        let mut aborted = aborted.unwrap_or_default();
        aborted.sort_unstable_by_key(|aborted| aborted.first_offset);
        let obstacle = done.withheld_bytes.map(|bytes| Obstacle::BatchTooLarge { bytes });
        Ok(Fetched {
            records: done.records,
            next_offset: done.next_offset,
            obstacle,
            aborted,
            is_backlog: true,
            ..empty
        })
    }

    /// Returns `None` if the consumer must get an error.
    fn want(&self, replica: &LocalReplica, offset: i64) -> Option<()> {
        let wanted = &mut *self.replicas.remote.wanted.borrow_mut();
        let has_room = wanted.len() < WANTED_MAX;
        match wanted.entry((replica.id, offset)) {
            Entry::Occupied(known) if *known.get() == Wanted::Loading => Some(()),
            Entry::Occupied(failed) => {
                failed.remove();
                None
            }
            Entry::Vacant(_) if !has_room => Some(()),
            Entry::Vacant(new) => {
                self.cx.rt.spawn(self.history(replica)?.supply(offset));
                new.insert(Wanted::Loading);
                Some(())
            }
        }
    }
}

impl History {
    /// Gets the block that holds `offset`, and wakes the fetches.
    async fn supply(self, offset: i64) {
        let (Reads { cx, replicas, .. }, key) = (&self.reads, (self.id, offset));
        let (wanted, reported_at) = (&replicas.remote.wanted, cx.rt.now().after(FAILURE_DELAY));
        let supplied = async {
            let place = self.locate(offset).await?;
            let without_room = async {
                cx.rt.sleep(ROOM_WAIT).await;
                if replicas.remote.blocks.find(self.id, offset).is_some() { pending().await } else { Ok(()) }
            };
            or(async { self.load(&place).await.map(drop) }, without_room).await
        };
        if self.reported(Box::pin(supplied).await).is_some() {
            wanted.borrow_mut().remove(&key);
            return replicas.wake_watches(self.id);
        }
        cx.rt.sleep_until(reported_at).await;
        wanted.borrow_mut().insert(key, Wanted::Failed);
        replicas.wake_watches(self.id);
        cx.rt.sleep(FAILURE_KEPT).await;
        wanted.borrow_mut().extract_if(key..=key, |_, state| *state == Wanted::Failed).for_each(drop);
    }

    /// Has up to `count` blocks from `offset` on downloaded. Ignores failures: the consumer that needs a block tries again.
    ///
    /// A request costs a store as much as a block does. So this waits until a quarter of the blocks are missing, and
    /// asks for neighbours together.
    async fn read_ahead(self, mut offset: i64, count: usize) {
        let (remote, mut runs) = (&self.reads.replicas.remote, Vec::<(Vec<Place>, Vec<Claim<'_>>)>::new());
        for missing in (1..=count).rev() {
            if let Some((end_offset, _)) = remote.blocks.find(self.id, offset) {
                offset = end_offset;
                continue;
            }
            if offset >= self.offsets.end || remote.searches.left() == 0 {
                break;
            }
            let Ok(place) = self.locate(offset).await else { break };
            let run = runs.last_mut().filter(|(places, _)| places.last().is_some_and(|last| place.follows(last)));
            if run.is_none() && missing < count / 4 {
                break;
            }
            offset = place.entry.end_offset;
            let block = (self.id, place.entry.start_offset..offset);
            let Some(claim) = remote.blocks.claim(block, place.bytes(), Need::Ahead) else { break };
            match run {
                Some(run) => run.extend([(place, claim)]),
                None => runs.push((vec![place], vec![claim])),
            }
        }
        let fill = async |(places, claims): (Vec<Place>, Vec<Claim<'_>>)| {
            for (block, claim) in self.download(&places).await?.zip(claims) {
                claim.fill(block?);
                self.reads.cx.rt.yield_if_needed().await;
            }
            Ok::<_, TierError>(())
        };
        join_all(runs.into_iter().map(&fill)).await;
    }

    async fn locate(&self, offset: i64) -> Result<Place, TierError> {
        let remote = &self.reads.replicas.remote;
        let _slot = remote.searches.acquire(1).await;
        Box::pin(remote.folder(self.id)?.locate(&self.manifest, offset, self.offsets.end)).await
    }

    async fn load(&self, place: &Place) -> Result<Rc<Block>, TierError> {
        let block = (self.id, place.entry.start_offset..place.entry.end_offset);
        let download = async {
            let block = self.download(std::slice::from_ref(place)).await?.next().expect("there is one for each place");
            block.inspect(|_| self.metrics.tier.read_error.clear_if(|_| true))
        };
        self.reads.replicas.remote.blocks.get(block, place.bytes(), download).await
    }

    async fn download(&self, places: &[Place]) -> Result<impl Iterator<Item = Result<Block, TierError>>, TierError> {
        let remote = &self.reads.replicas.remote;
        remote.download_rate.admit(&self.reads.cx, places.iter().map(Place::bytes).sum()).await;
        let blocks = Box::pin(remote.folder(self.id)?.read_blocks(places)).await?;
        self.metrics.tier.downloaded.add(places.iter().map(|place| place.entry.bytes).sum());
        Ok(blocks)
    }

    /// The first record at or after `timestamp`. With `is_newest`, only one with the largest timestamp counts. Returns
    /// `None` if the store has failed.
    pub(super) async fn search(&self, mut timestamp: i64, is_newest: bool) -> Option<Option<FoundOffset>> {
        if timestamp > self.newest_ms {
            return Some(None);
        }
        let remote = &self.reads.replicas.remote;
        let _slot = remote.searches.acquire(1).await;
        let load = async |place: &Place| self.load_once(place).await;
        let search = async {
            let folder = remote.folder(self.id)?;
            if is_newest {
                timestamp = timestamp.max(folder.max_timestamp(&self.manifest, self.offsets.start, &load).await?);
            }
            folder.first_since(&self.manifest, self.offsets.clone(), timestamp, &load).await
        };
        self.reported(Box::pin(search).await)
    }

    /// See [`tier::Folder::epoch_end`]. Returns `None` if the store has failed.
    pub(super) async fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, i64)> {
        let remote = &self.reads.replicas.remote;
        let _slot = remote.searches.acquire(1).await;
        let load = async |place: &Place| self.load_once(place).await;
        let search =
            async { remote.folder(self.id)?.epoch_end(&self.manifest, self.offsets.clone(), epoch, &load).await };
        self.reported(Box::pin(search).await)
    }

    /// Returns where a leader epoch ends in the store, if a search has found that. Otherwise starts the search, whose
    /// end wakes the partition's fetches.
    pub(super) fn poll_epoch_end(self, epoch: LeaderEpoch) -> EpochEndSearch {
        self.reads.replicas.remote.epoch_end_searches.poll((self.id, epoch)).unwrap_or_else(|| {
            let rt = self.reads.cx.rt.clone();
            rt.spawn(self.search_epoch_end(epoch));
            EpochEndSearch::Pending
        })
    }

    /// Searches the store for the end of a leader epoch, keeps the result for the waiting fetches, and wakes them.
    async fn search_epoch_end(self, epoch: LeaderEpoch) {
        let Reads { cx, replicas, .. } = &self.reads;
        let reported_at = cx.rt.now().after(FAILURE_DELAY);
        let found = self.epoch_end(epoch).await;
        if found.is_none() {
            cx.rt.sleep_until(reported_at).await;
        }
        replicas.remote.epoch_end_searches.finish((self.id, epoch), found);
        replicas.wake_watches(self.id);
    }

    /// Loads a block that the cache need not keep for a consumer.
    async fn load_once(&self, place: &Place) -> Result<Rc<Block>, TierError> {
        let key = (self.id, place.entry.end_offset);
        self.load(place).await.inspect(|_| _ = self.reads.replicas.remote.blocks.on_read(key, key.1))
    }

    fn reported<T>(&self, outcome: Result<T, TierError>) -> Option<T> {
        let Reads { cx, replicas, .. } = &self.reads;
        let report = |error| {
            replicas.on_tier_error(self.id, &error);
            let text = format!("cannot read: {error}");
            replicas.remote.report(&self.metrics, &text);
            self.metrics.tier.read_error.set(text.into(), cx.rt.now());
        };
        outcome.map_err(report).ok()
    }
}
