//! Finds the block in the store that holds an offset, a timestamp or the end of a leader epoch.

use std::ops::Range;
use std::rc::Rc;

use model::LeaderEpoch;
use storage::log::{Block, FoundOffset};

use crate::{Entry, Folder, Kind, List, Location, TierError};

/// A block in an upload.
pub struct Place {
    pub upload: String,
    pub entry: Entry,
    /// The largest timestamp in all later blocks of the partition.
    later_timestamp: i64,
}

impl Place {
    pub fn new(upload: &str, block: &Entry) -> Place {
        Place { upload: upload.to_owned(), entry: block.clone(), later_timestamp: -1 }
    }

    /// The size of the block, with its aborted transactions.
    pub fn bytes(&self) -> usize {
        self.location().bytes as usize
    }

    /// Whether this block comes directly after `other`, in the same object.
    pub fn follows(&self, other: &Place) -> bool {
        (&self.upload, self.location().part, self.positions().start)
            == (&other.upload, other.location().part, other.positions().end)
    }

    pub(crate) fn location(&self) -> Location {
        self.entry.block.unwrap_or_default()
    }

    pub(crate) fn positions(&self) -> Range<u64> {
        let Location { position, bytes, .. } = self.location();
        u64::from(position)..u64::from(position) + u64::from(bytes)
    }
}

impl Folder {
    /// The upload that holds `offset`, or else the next one.
    pub async fn upload_at(&self, manifest: &str, offset: i64) -> Result<Entry, TierError> {
        let mut name = manifest.to_owned();
        loop {
            let list = self.read_list(&name).await?;
            match list.from(offset).first().ok_or(TierError::Lost(offset..offset + 1))? {
                entry if entry.kind() == Kind::Upload => return Ok(entry.clone()),
                entry => name.clone_from(&entry.name),
            }
        }
    }

    /// The blocks of an upload that have any of `offsets`.
    pub async fn blocks(&self, upload: &str, offsets: Range<i64>) -> Result<Vec<Place>, TierError> {
        let index = self.read_list(upload).await?;
        let entries = index.from(offsets.start).iter().take_while(|entry| entry.start_offset < offsets.end);
        Ok(entries.map(|entry| Place::new(upload, entry)).collect())
    }

    /// The block that holds `offset`, which is below `end_offset`.
    pub async fn locate(&self, manifest: &str, offset: i64, end_offset: i64) -> Result<Place, TierError> {
        match self.next_block(manifest, offset..i64::MAX, i64::MIN).await? {
            Some(place) if place.entry.start_offset <= offset => Ok(place),
            later => Err(TierError::Lost(offset..later.map_or(end_offset, |place| place.entry.start_offset))),
        }
    }

    /// The first block with any of `offsets` whose largest timestamp is at least `timestamp`.
    async fn next_block(
        &self,
        manifest: &str,
        mut offsets: Range<i64>,
        timestamp: i64,
    ) -> Result<Option<Place>, TierError> {
        let (mut name, mut later_timestamp) = (manifest.to_owned(), -1);
        loop {
            let list: Rc<List> = self.read_list(&name).await?;
            let mut entries = list.from(offsets.start).iter();
            let found = entries.find(|entry| entry.max_timestamp >= timestamp);
            later_timestamp = entries.map(|later| later.max_timestamp).fold(later_timestamp, i64::max);
            match found {
                Some(entry) if entry.start_offset >= offsets.end => return Ok(None),
                Some(entry) if entry.block.is_some() => {
                    return Ok(Some(Place { upload: name, entry: entry.clone(), later_timestamp }));
                }
                Some(entry) => name.clone_from(&entry.name),
                None if name == manifest => return Ok(None),
                // The timestamp that led to this list belongs to a deleted record. Search again after the list.
                None => {
                    offsets.start = list.entries.last().map_or(i64::MAX, |last| last.end_offset);
                    (name, later_timestamp) = (manifest.to_owned(), -1);
                }
            }
        }
    }

    /// The first record among `offsets` at or after `timestamp`. `load` gets a block, within the caller's budget.
    pub async fn first_since(
        &self,
        manifest: &str,
        mut offsets: Range<i64>,
        timestamp: i64,
        load: &impl AsyncFn(&Place) -> Result<Rc<Block>, TierError>,
    ) -> Result<Option<FoundOffset>, TierError> {
        while let Some(place) = self.next_block(manifest, offsets.clone(), timestamp).await? {
            match load(&place).await?.first_since(timestamp, offsets.start).await {
                Some(found) => return Ok(Some(found).filter(|found| found.offset < offsets.end)),
                None => offsets.start = place.entry.end_offset,
            }
        }
        Ok(None)
    }

    /// The largest leader epoch up to `epoch`, and the first of `offsets` with a later one, or else their end. If all
    /// leader epochs are later, `epoch` itself ends at the start.
    pub async fn epoch_end(
        &self,
        manifest: &str,
        offsets: Range<i64>,
        epoch: LeaderEpoch,
        load: &impl AsyncFn(&Place) -> Result<Rc<Block>, TierError>,
    ) -> Result<(LeaderEpoch, i64), TierError> {
        let (mut name, mut found) = (manifest.to_owned(), epoch);
        let place = loop {
            let list = self.read_list(&name).await?;
            let entries = list.from(offsets.start);
            let earlier = entries.iter().take_while(|entry| entry.last_epoch <= epoch.0);
            found = earlier.clone().last().map_or(found, |entry| LeaderEpoch(entry.last_epoch));
            match entries.get(earlier.count()).filter(|entry| entry.start_offset < offsets.end) {
                Some(entry) if entry.block.is_some() => {
                    break Place { upload: name, entry: entry.clone(), later_timestamp: -1 };
                }
                Some(entry) => name.clone_from(&entry.name),
                None => return Ok((found, offsets.end)),
            }
        };
        for (of_batch, base_offset) in load(&place).await?.leader_epochs() {
            if of_batch > epoch {
                return Ok((found, base_offset.max(place.entry.start_offset).clamp(offsets.start, offsets.end)));
            }
            found = of_batch;
        }
        Ok((found, place.entry.end_offset.min(offsets.end)))
    }

    /// The largest timestamp from `offset` on; -1 if there is none.
    pub async fn max_timestamp(
        &self,
        manifest: &str,
        offset: i64,
        load: &impl AsyncFn(&Place) -> Result<Rc<Block>, TierError>,
    ) -> Result<i64, TierError> {
        let Some(first) = self.next_block(manifest, offset..i64::MAX, i64::MIN).await? else { return Ok(-1) };
        // Only the first block can have deleted records.
        Ok(load(&first).await?.max_timestamp(offset).await.max(first.later_timestamp))
    }
}
