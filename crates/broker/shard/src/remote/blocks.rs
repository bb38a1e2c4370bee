//! A shard's cache of the blocks of records that it has downloaded from the remote store, or is downloading.
//!
//! *Invariants*: a block has its memory before its download begins, and is downloaded once for all its readers. It
//! stays for a while until it is read: otherwise consumers could evict each other's blocks for ever. Read-aheads never
//! wait, and never evict a block that a consumer is still reading.
//!
//! Up to 32 following blocks are downloaded ahead, with one request for the neighbours in a part. The readers share
//! half of the cache for that.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use runtime::Rt;
use runtime::local::{Budget, Permit, Pulse};
use storage::log::Block;
use tier::TierError;

/// How long a block is safe from eviction: after its arrival, and again after its first read.
const GRACE: Duration = Duration::from_secs(3);
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Maximum number of blocks: each is charged at least the budget divided by this number.
const BLOCKS_MAX: usize = 2048;

/// A partition, and the end offset of a block.
type Key = (PartitionId, i64);

pub(crate) struct Blocks {
    rt: Rt,
    slots: RefCell<BTreeMap<Key, Slot>>,
    memory: Budget,
    /// Held by the download that is next to get memory.
    queue: Budget,
    changed: Pulse,
}

struct Slot {
    start_offset: i64,
    /// `None` during the download.
    block: Option<Rc<Block>>,
    progress: Progress,
    used_at: Monotonic,
    _memory: Permit,
}

/// How far a block has been read. Blocks are evicted in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Finished,
    Begun,
    Unread,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Now,
    Ahead,
}

/// The right to download a block. Dropping it lets another task try.
pub(crate) struct Claim<'a> {
    blocks: &'a Blocks,
    key: Key,
}

impl Blocks {
    pub(super) fn new(rt: Rt, bytes_max: usize) -> Blocks {
        let (slots, changed) = Default::default();
        Blocks { rt, slots, memory: Budget::new(bytes_max), queue: Budget::new(1), changed }
    }

    pub(super) fn bytes(&self) -> usize {
        self.memory.used()
    }

    /// The bytes that one reader may use: half of the memory, divided among the readers. Each run of adjacent
    /// unfinished blocks counts as one reader.
    pub(super) fn share(&self) -> usize {
        let (slots, mut previous) = (self.slots.borrow(), None);
        let unfinished = slots.iter().filter(|(_, slot)| slot.progress != Progress::Finished);
        let readers = unfinished.filter(|(key, slot)| previous.replace(**key) != Some((key.0, slot.start_offset)));
        self.memory.total() / 2 / readers.count().max(1)
    }

    /// The end offset of the block that holds `offset`, and the block if it has arrived.
    pub(crate) fn find(&self, id: PartitionId, offset: i64) -> Option<(i64, Option<Rc<Block>>)> {
        let slots = self.slots.borrow();
        let ((_, end_offset), slot) = slots.range((id, offset + 1)..=(id, i64::MAX)).next()?;
        (slot.start_offset <= offset).then(|| (*end_offset, slot.block.clone()))
    }

    /// Notes that a reader has got the block's records below `next_offset`. Returns whether this was the block's first
    /// read, or has reached its end.
    pub(crate) fn on_read(&self, key: Key, next_offset: i64) -> bool {
        let progress = if next_offset < key.1 { Progress::Begun } else { Progress::Finished };
        self.changed.beat();
        self.slots.borrow_mut().get_mut(&key).is_some_and(|slot| {
            let is_news = std::mem::replace(&mut slot.progress, progress) == Progress::Unread || next_offset >= key.1;
            if is_news {
                slot.used_at = self.rt.now();
            }
            is_news
        })
    }

    /// Returns the block. Runs `download` unless the block is cached, or another task downloads it.
    pub(crate) async fn get(
        &self,
        (id, offsets): (PartitionId, Range<i64>),
        bytes: usize,
        download: impl Future<Output = Result<Block, TierError>>,
    ) -> Result<Rc<Block>, TierError> {
        // A mended upload may divide its records differently, and its old blocks would hide the new one.
        self.slots.borrow_mut().retain(|&(of, end_offset), slot| {
            let overlaps = of == id && slot.start_offset < offsets.end && offsets.start < end_offset;
            !overlaps || slot.block.is_none() || (slot.start_offset..end_offset) == offsets
        });
        let mut turn = None;
        loop {
            match self.find(id, offsets.end - 1) {
                Some((_, Some(block))) => return Ok(block),
                Some((_, None)) => turn = None,
                None if turn.is_none() => {
                    turn = Some(self.queue.acquire(1).await);
                    continue;
                }
                None => {
                    if let Some(claim) = self.claim((id, offsets.clone()), bytes, Need::Now) {
                        drop(turn);
                        return Ok(claim.fill(download.await?));
                    }
                }
            }
            or(self.changed.next(), self.rt.sleep(ROOM_CHECK_INTERVAL)).await;
        }
    }

    /// Returns `None` if the block is claimed already, or if there is no room.
    pub(crate) fn claim(&self, block: (PartitionId, Range<i64>), bytes: usize, need: Need) -> Option<Claim<'_>> {
        let ((id, offsets), slots, now) = (block, &mut *self.slots.borrow_mut(), self.rt.now());
        let (key, total) = ((id, offsets.end), self.memory.total());
        // A fetch skips the blocks that compaction has emptied, so those must fit beside the largest block.
        let bytes = bytes.clamp(total / BLOCKS_MAX, total - total / 8);
        if slots.contains_key(&key) || need == Need::Ahead && self.queue.left() == 0 {
            return None;
        }
        let may_go = |slot: &Slot| match need {
            Need::Now => slot.progress == Progress::Finished || now.since(slot.used_at) >= GRACE,
            Need::Ahead => slot.progress == Progress::Finished,
        };
        // Read-aheads leave room for the consumers that wait.
        while self.memory.left() < bytes + if need == Need::Ahead { total / 4 } else { 0 } {
            let spare = slots.iter().filter(|(_, slot)| slot.block.is_some() && may_go(slot));
            let evicted = *spare.min_by_key(|(_, slot)| (slot.progress, slot.used_at))?.0;
            slots.remove(&evicted);
        }
        let (start_offset, _memory) = (offsets.start, self.memory.try_acquire(bytes)?);
        slots.insert(key, Slot { start_offset, block: None, progress: Progress::Unread, used_at: now, _memory });
        Some(Claim { blocks: self, key })
    }

    pub(crate) fn forget(&self, id: PartitionId) {
        self.slots.borrow_mut().retain(|(of, _), slot| *of != id || slot.block.is_none());
    }

    pub(crate) fn forget_idle(&self) {
        let now = self.rt.now();
        self.slots.borrow_mut().retain(|_, slot| slot.block.is_none() || now.since(slot.used_at) < IDLE_MAX);
    }
}

impl Claim<'_> {
    pub(crate) fn fill(self, block: Block) -> Rc<Block> {
        let slots = &mut *self.blocks.slots.borrow_mut();
        let slot = slots.get_mut(&self.key).expect("only its claim removes a slot without a block");
        slot.used_at = self.blocks.rt.now();
        slot.block.insert(Rc::new(block)).clone()
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let slots = &mut *self.blocks.slots.borrow_mut();
        if slots.get(&self.key).is_some_and(|slot| slot.block.is_none()) {
            slots.remove(&self.key);
        }
        self.blocks.changed.beat();
    }
}
