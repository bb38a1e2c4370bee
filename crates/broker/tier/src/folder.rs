//! Reads and writes the objects of one tiered partition, which share a folder in the store.

use std::rc::Rc;

use bytes::Bytes;
use model::{TopicId, boxed};
use remote_store::Store;
use storage::log::{Block, NewBlock};

use crate::list::Location;
use crate::{Entry, Kind, List, ListCache, Name, Place, TierError};

/// Maximum size of a list that is read. A broker writes far less: a list has a few thousand entries.
const LIST_BYTES_MAX: u64 = 16 << 20;

pub(crate) const MISSING: &str = "missing from this broker's store";
const DAMAGED: &str = "damaged";

#[derive(Clone)]
pub struct Folder {
    pub(crate) store: Store,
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
        Folder { store, lists, path: format!("{}/{partition}", topic.0).into() }
    }

    /// The names of the folder's objects, in ascending order. Names that no broker would write are ignored.
    pub async fn names(&self) -> Result<Vec<Name>, TierError> {
        let mut names = Vec::from_iter(self.store.list(&self.path).await?.iter().filter_map(|name| Name::parse(name)));
        names.sort_unstable();
        Ok(names)
    }

    fn list_key(&self, name: Name) -> String {
        format!("{}/{name}{}", self.path, if name.kind == Kind::Upload { "/index" } else { "" })
    }

    pub(crate) fn flawed(&self, name: Name, flaw: &'static str) -> TierError {
        match (name.kind, self.list_key(name)) {
            (Kind::Upload, key) => TierError::Damaged { key, flaw, end_offset: name.end_offset },
            (Kind::Manifest | Kind::Page, key) => TierError::Unlisted { key, flaw },
        }
    }

    /// Reads a manifest, a page, or the index of an upload.
    #[boxed(?Send)]
    pub async fn read_list(&self, name: &str) -> Result<Rc<List>, TierError> {
        let name = Name::parse(name).ok_or_else(|| TierError::Unlisted { key: name.to_owned(), flaw: DAMAGED })?;
        let key = self.list_key(name);
        if let Some(list) = self.lists.get(&key) {
            return Ok(list);
        }
        let list = match self.store.get(&key, LIST_BYTES_MAX).await {
            Err(error) if error.is_not_found() => return Err(self.flawed(name, MISSING)),
            bytes => Rc::new(List::from_bytes(name, &bytes?).ok_or_else(|| self.flawed(name, DAMAGED))?),
        };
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
        let pieces = read.map_err(|error| if error.is_not_found() { flawed(first, MISSING) } else { error.into() })?;
        Ok(places.iter().zip(pieces).map(move |(place, piece)| {
            let intact = Some(piece).filter(|piece| crc32c::crc32c(piece) == place.location().crc);
            intact.and_then(Block::from_bytes).ok_or_else(|| flawed(place, DAMAGED))
        }))
    }

    /// Returns the part's entries for the index of `upload`.
    pub async fn write_part(&self, upload: Name, part: Part) -> Result<Vec<Entry>, TierError> {
        self.store.put(&format!("{}/{upload}/{}", self.path, part.number), part.pieces).await?;
        Ok(part.entries)
    }
}
