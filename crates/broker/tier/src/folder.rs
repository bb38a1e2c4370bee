//! Reads and writes the objects of one tiered partition, which share a folder in the store.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use model::{TopicId, boxed};
use remote_store::{Cursor, Store, StoreError};
use storage::log::{Block, NewBlock};

use crate::list::Location;
use crate::{Entry, Kind, List, ListCache, Name, Place, TierError};

/// Maximum size of a list that is read. A broker writes far less: a list has a few thousand entries.
const LIST_BYTES_MAX: u64 = 16 << 20;
/// The same for a part, which one large batch can make much larger than usual.
const PART_BYTES_MAX: u64 = 128 << 20;

const MISSING: &str = "missing from this broker's store";
const DAMAGED: &str = "damaged";

#[derive(Clone)]
pub struct Folder {
    pub(crate) store: Store,
    pub(crate) topic: TopicId,
    pub(crate) partition: i32,
    pub(crate) path: Rc<str>,
    lists: ListCache,
}

/// Blocks that become one object of an upload.
pub struct Part {
    number: u32,
    pieces: Vec<Bytes>,
    bytes: usize,
    entries: Vec<Entry>,
}

impl Part {
    pub fn new(number: u32) -> Part {
        Part { number, pieces: Vec::new(), bytes: 0, entries: Vec::new() }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// `newest_ms` is the time from which the age of the block's segment counts.
    pub fn push(&mut self, block: NewBlock, newest_ms: i64) {
        let bytes: usize = block.pieces.iter().map(Bytes::len).sum();
        let crc = block.pieces.iter().fold(0, |crc, piece| crc32c::crc32c_append(crc, piece));
        self.entries.push(Entry {
            name: String::new(),
            start_offset: block.offsets.start,
            end_offset: block.offsets.end,
            bytes: block.batch_bytes as u64,
            max_timestamp: block.max_timestamp,
            newest_ms: newest_ms.max(block.max_timestamp),
            last_epoch: block.last_epoch.0,
            block: Some(Location { part: self.number, position: self.bytes as u32, bytes: bytes as u32, crc }),
        });
        self.pieces.extend(block.pieces);
        self.bytes += bytes;
    }
}

impl Folder {
    pub fn new(store: Store, lists: ListCache, topic: TopicId, partition: i32) -> Folder {
        Folder { store, lists, topic, partition, path: format!("{}/{partition}", topic.0).into() }
    }

    /// One page of the folder's names, and where the next begins. Names that no broker would write are left out.
    pub async fn names(&self, from: Option<Cursor>) -> Result<(Vec<Name>, Option<Cursor>), TierError> {
        let page = self.store.list_page(&self.path, "", from).await?;
        Ok((page.names.iter().filter_map(|name| Name::parse(name)).collect(), page.next))
    }

    /// Visits the names that begin with `prefix`. Without one, that takes a request for each thousand uploads.
    pub async fn scan(&self, prefix: &str, mut visit: impl FnMut(Name)) -> Result<(), TierError> {
        let mut from = None;
        loop {
            let page = self.store.list_page(&self.path, prefix, from).await?;
            page.names.iter().filter_map(|name| Name::parse(name)).for_each(&mut visit);
            from = page.next;
            if from.is_none() {
                return Ok(());
            }
        }
    }

    pub(crate) async fn names_ending_at(&self, offset: i64) -> Result<Vec<Name>, TierError> {
        let mut names = Vec::new();
        self.scan(&format!("{offset}-"), |name| names.push(name)).await.map(|()| names)
    }

    /// Checks that an upload has its index and all its parts, without downloading records.
    pub async fn check_parts(&self, upload: &str) -> Result<(), TierError> {
        let (index, folder) = (self.read_list(upload).await?, format!("{}/{upload}", self.path));
        let parts = self.parts(upload).await?;
        let mut needed = index.entries.iter().filter_map(|entry| Some((entry.block?.part, entry.end_offset)));
        needed.rfind(|(part, _)| !parts.contains(part)).map_or(Ok(()), |(part, end_offset)| {
            Err(TierError::Damaged { key: format!("{folder}/{part}"), flaw: MISSING, end_offset })
        })
    }

    /// The numbers of the parts that an upload has in the store.
    pub async fn parts(&self, upload: &str) -> Result<BTreeSet<u32>, TierError> {
        Ok(self.store.list(&format!("{}/{upload}", self.path)).await?.iter().filter_map(|it| it.parse().ok()).collect())
    }

    /// Finds the blocks of a part without the upload's index, up to the first damaged one.
    pub async fn blocks_in_part(&self, upload: &Entry, number: u32) -> Result<Vec<Place>, TierError> {
        let (key, mut part) = (format!("{}/{}/{number}", self.path, upload.name), Part::new(number));
        let mut bytes = match self.store.get(&key, PART_BYTES_MAX).await {
            Err(error) if flaw_of(&error).is_some() => return Ok(Vec::new()),
            bytes => bytes?,
        };
        while let Some(mut block) = NewBlock::split_from(&mut bytes).await {
            block.offsets.start = block.offsets.start.max(upload.start_offset);
            part.push(block, upload.newest_ms);
        }
        Ok(part.entries.iter().map(|block| Place::new(&upload.name, block)).collect())
    }

    fn list_key(&self, name: Name) -> String {
        format!("{}/{name}{}", self.path, if name.kind == Kind::Upload { "/index" } else { "" })
    }

    fn flawed(&self, name: Name, flaw: &'static str) -> TierError {
        match (name.kind, self.list_key(name)) {
            (Kind::Upload, key) => TierError::Damaged { key, flaw, end_offset: name.end_offset },
            (Kind::Manifest | Kind::Volume | Kind::Page, key) => {
                TierError::Unlisted { key, flaw, end_offset: name.end_offset }
            }
        }
    }

    /// Reads a manifest, a volume, a page, or the index of an upload.
    #[boxed(?Send)]
    pub async fn read_list(&self, name: &str) -> Result<Rc<List>, TierError> {
        let name = Name::parse(name).ok_or_else(|| StoreError::InvalidKey(name.to_owned()))?;
        let key = self.list_key(name);
        if let Some(list) = self.lists.get(&key) {
            return Ok(list);
        }
        let read = self.store.get(&key, LIST_BYTES_MAX).await;
        let bytes = read.map_err(|error| flaw_of(&error).map_or(error.into(), |flaw| self.flawed(name, flaw)))?;
        let list = Rc::new(List::from_bytes(name, &bytes).ok_or_else(|| self.flawed(name, DAMAGED))?);
        self.lists.insert(key.into(), list.clone());
        Ok(list)
    }

    /// Returns the entry that refers to the list.
    pub async fn write_list(&self, name: Name, list: &List) -> Result<Entry, TierError> {
        self.store.put(&self.list_key(name), list.to_pieces()).await?;
        Ok(Entry::over(name.to_string(), &list.entries))
    }

    pub async fn read_block(&self, place: &Place) -> Result<Block, TierError> {
        self.read_blocks(std::slice::from_ref(place)).await?.next().expect("there is a block for each place")
    }

    /// Downloads blocks with one request. Each place must [follow](Place::follows) the one before it. A block is checked
    /// when the caller takes it.
    pub async fn read_blocks<'a>(
        &self,
        places: &'a [Place],
    ) -> Result<impl Iterator<Item = Result<Block, TierError>> + use<'a>, TierError> {
        let first = &places[0];
        let key = format!("{}/{}/{}", self.path, first.upload, first.location().part);
        let ends = places.iter().map(|place| place.positions().end);
        let read = self.store.get_pieces(&key, [first.positions().start].into_iter().chain(ends).collect()).await;
        let flawed = move |place: &Place, flaw| TierError::Damaged {
            key: key.clone(),
            flaw,
            end_offset: place.entry.end_offset,
        };
        let pieces = read.map_err(|error| flaw_of(&error).map_or(error.into(), |flaw| flawed(first, flaw)))?;
        Ok(places.iter().zip(pieces).map(move |(place, piece)| {
            let intact = Some(piece).filter(|piece| crc32c::crc32c(piece) == place.location().crc);
            intact.and_then(Block::from_bytes).ok_or_else(|| flawed(place, DAMAGED))
        }))
    }

    /// Returns the part's entries for the index of `upload`.
    pub async fn write_part(&self, upload: Name, part: &Part) -> Result<Vec<Entry>, TierError> {
        self.store.put(&format!("{}/{upload}/{}", self.path, part.number), part.pieces.clone()).await?;
        Ok(part.entries.clone())
    }
}

/// What an error proves about its object. Most prove nothing.
fn flaw_of(error: &StoreError) -> Option<&'static str> {
    match error {
        StoreError::NotFound(_) => Some(MISSING),
        StoreError::TooLarge { .. } | StoreError::TooShort(_) => Some(DAMAGED),
        _ => None,
    }
}
