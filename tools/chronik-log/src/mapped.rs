//! Read-only access to a file's bytes.
//!
//! Why a mapping: only the parts of a large segment that are used are read, and the page cache holds them. If the file
//! is truncated while it is mapped, the process dies; the help therefore says to use copies, or a stopped broker.

use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result};
use memmap2::{Advice, Mmap};

/// A file that is mapped for reading; `None` if it is empty.
pub(crate) struct Mapped(Option<Mmap>);

impl Mapped {
    pub(crate) fn open(path: &Path) -> Result<Mapped> {
        let what = || format!("cannot read {}", path.display());
        let file = File::open(path).with_context(what)?;
        // An empty file cannot be mapped.
        if file.metadata().with_context(what)?.len() == 0 {
            return Ok(Mapped(None));
        }
        // SAFETY: the mapping is read-only, and its bytes are used only as plain bytes. If another process changes the
        // file meanwhile, the report mixes old and new content.
        let mapped = unsafe { Mmap::map(&file) }.with_context(what)?;
        // The advice is only a hint, so its failure does not matter.
        let _unheard = mapped.advise(Advice::Sequential);
        Ok(Mapped(Some(mapped)))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}
