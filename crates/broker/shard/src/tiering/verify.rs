//! Downloads blocks only to check them, within the memory for uploads.

use std::ops::Range;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use storage::log::Block;
use tier::{Entry, Folder, Place, TierError, intact};

use super::Tiering;
use super::upload::PARTS_AT_ONCE;

/// A block is read so often before it counts as flawed, because the damage may have happened on the way.
const READS_MAX: usize = 3;

impl Tiering {
    /// Checks that the store has those of `offsets` that are in an upload.
    pub(super) async fn check_upload(
        &self,
        folder: &Folder,
        upload: &Entry,
        offsets: Range<i64>,
    ) -> Result<(), TierError> {
        if !self.cx.config.broker.remote_log_check_records {
            return folder.check_parts(&upload.name).await;
        }
        self.check_blocks(folder, &folder.blocks(&upload.name, offsets).await?).await
    }

    pub(super) async fn check_blocks(&self, folder: &Folder, places: &[Place]) -> Result<(), TierError> {
        self.flawed_blocks(folder, places).await?.pop().map_or(Ok(()), |(_, flaw)| Err(flaw))
    }

    /// The offsets of each block that is missing or damaged, and its flaw.
    pub(super) async fn flawed_blocks(
        &self,
        folder: &Folder,
        places: &[Place],
    ) -> Result<Vec<(Range<i64>, TierError)>, TierError> {
        stream::iter(self.runs(places))
            .map(|run| self.check_run(folder, run))
            .buffered(PARTS_AT_ONCE)
            .try_concat()
            .await
    }

    /// Divides blocks into runs that take one request each. Another broker may have written larger parts.
    pub(super) fn runs<'a>(&self, places: &'a [Place]) -> impl Iterator<Item = &'a [Place]> + use<'a> {
        let part_bytes = self.replicas.remote.part_bytes();
        places.chunk_by(|one, next| next.follows(one)).flat_map(move |part| {
            let largest = part.iter().map(Place::bytes).fold(1, usize::max);
            part.chunks((part_bytes / largest).max(1))
        })
    }

    async fn check_run(&self, folder: &Folder, run: &[Place]) -> Result<Vec<(Range<i64>, TierError)>, TierError> {
        let _memory = self.replicas.remote.upload_memory.acquire(run.iter().map(Place::bytes).sum()).await;
        let mut blocks = intact(folder.read_blocks(run).await)?.into_iter().flatten();
        let mut flawed = Vec::new();
        for place in run {
            if blocks.next().is_none_or(|block| block.is_err()) {
                match read_patiently(folder, place).await {
                    Err(flaw) if flaw.flawed_offset().is_some() => flawed.push((place.entry.offsets(), flaw)),
                    read => _ = read?,
                }
            }
            self.cx.rt.yield_if_needed().await;
        }
        Ok(flawed)
    }
}

pub(super) async fn read_patiently(folder: &Folder, place: &Place) -> Result<Block, TierError> {
    for _ in 1..READS_MAX {
        if let Some(block) = intact(folder.read_block(place).await)? {
            return Ok(block);
        }
    }
    folder.read_block(place).await
}
