//! Read-only access to a file's bytes.
//!
//! Why a mapping: only the parts of a large segment that are used are read, and the page cache holds them. If the file
//! is truncated while it is mapped, the process dies; the help therefore says to use copies, or a stopped broker.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result};
use memmap2::{Advice, Mmap, MmapOptions};
use storage::log::reuse;

use crate::journalled;
use crate::partition::SegmentFile;

#[derive(Default)]
pub(crate) struct Mapped {
    /// `None` if the file is empty.
    map: Option<Mmap>,
    /// Its size, without the deleted records at the end of a reused segment.
    bytes: usize,
}

impl Mapped {
    pub(crate) fn open(path: &Path) -> Result<Mapped> {
        let what = || format!("cannot read {}", path.display());
        let file = File::open(path).with_context(what)?;
        // An empty file cannot be mapped.
        if file.metadata().with_context(what)?.len() == 0 {
            return Ok(Mapped::default());
        }
        // SAFETY: the mapping is private, and its bytes are used only as plain bytes. If another process changes the
        // file meanwhile, the report mixes old and new content.
        let mapped = unsafe { MmapOptions::new().map_copy_read_only(&file) }.with_context(what)?;
        // The advice is only a hint, so its failure does not matter.
        let _unheard = mapped.advise(Advice::Sequential);
        let bytes = match path.file_name().and_then(|name| reuse::split_name(name.to_str()?)) {
            Some((_, id)) => reuse::proven_part(&mapped, id, end_tables(path)?).with_context(what)?.len(),
            None => mapped.len(),
        };
        Ok(Mapped { map: Some(mapped), bytes })
    }

    /// The segment as a starting broker would find it. The journals' bytes change only this process's pages.
    pub(crate) fn of_segment(segment: &SegmentFile) -> Result<Mapped> {
        let Mapped { map, mut bytes } = Mapped::open(&segment.path)?;
        let size = map.as_deref().map_or(0, <[u8]>::len);
        let pieces = journalled::pieces(segment, size)?;
        let Some(end) = pieces.iter().map(|(position, piece)| position.saturating_add(piece.len())).max() else {
            return Ok(Mapped { map, bytes });
        };
        let mut patched = match map {
            Some(map) if end <= size => map.make_mut()?,
            // A power cut can lose the growth of a file.
            shorter => {
                let mut longer = MmapOptions::new().len(end).map_anon()?;
                longer[..size].copy_from_slice(shorter.as_deref().unwrap_or_default());
                longer
            }
        };
        for (position, piece) in pieces {
            patched[position..][..piece.len()].copy_from_slice(&piece);
        }
        bytes = bytes.max(end);
        Ok(Mapped { map: Some(patched.make_read_only()?), bytes })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.map.as_deref().unwrap_or_default()[..self.bytes]
    }
}

/// The readable tables of end marks in the data directory of `segment`.
fn end_tables(segment: &Path) -> Result<impl Iterator<Item = Vec<u8>>> {
    let dir = reuse::tables_of(&segment.canonicalize()?.with_file_name(""));
    Ok(fs::read_dir(dir).into_iter().flatten().filter_map(|entry| fs::read(entry.ok()?.path()).ok()))
}
