//! Finds the files that a path on the command line stands for.
//!
//! Why a directory with neither segments nor a `partition.metadata` is an error: the user most likely named the wrong
//!   directory. A partition that was never written to has no segment, but is still valid.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use storage::log::reuse;

/// Name of the file that holds the partition's topic id. The broker writes it before the first segment.
pub(crate) const METADATA_NAME: &str = "partition.metadata";
/// File name of the next segment, which the broker prepares before it knows the segment's base offset.
pub(crate) const PREPARED_NAME: &str = "prepared.log";
/// Number of digits of the offset in the file name of a segment, index or snapshot.
const NAME_DIGITS: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentFile {
    pub path: PathBuf,
    /// The segment's first offset, taken from its name; `None` for `prepared.log`.
    pub base_offset: Option<i64>,
}

/// The files of a partition, or a single segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    /// The segments by ascending offset, then `prepared.log`.
    pub segments: Vec<SegmentFile>,
    /// All other files in the directory, sorted by name.
    pub companions: Vec<PathBuf>,
}

impl Partition {
    /// Lists the files at `path`, which is a partition's directory or a segment.
    pub(crate) fn open(path: &Path) -> Result<Partition> {
        let metadata = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut partition = Partition { segments: Vec::new(), companions: Vec::new() };
        if !metadata.is_dir() {
            let segment = segment(path);
            let what = "is neither a directory nor a segment (00000000000000000000.log, or prepared.log)";
            partition.segments.push(segment.with_context(|| format!("{} {what}", path.display()))?);
            return Ok(partition);
        }
        for entry in fs::read_dir(path).with_context(|| format!("cannot list {}", path.display()))? {
            let found = entry.with_context(|| format!("cannot list {}", path.display()))?.path();
            match segment(&found) {
                Some(segment) => partition.segments.push(segment),
                None => partition.companions.push(found),
            }
        }
        if partition.segments.is_empty() && path.join("partitions").is_dir() {
            bail!("{} is a data directory; name partitions, such as {}/partitions/*", path.display(), path.display());
        }
        let is_partition = !partition.segments.is_empty() || path.join(METADATA_NAME).is_file();
        ensure!(is_partition, "{} is no partition: it holds no segment", path.display());
        partition.segments.sort_by_key(|segment| segment.base_offset.unwrap_or(i64::MAX));
        partition.companions.sort();
        Ok(partition)
    }
}

fn segment(path: &Path) -> Option<SegmentFile> {
    let name = path.file_name()?.to_str()?;
    let name = reuse::split_name(name).map_or(name, |(name, _)| name);
    let (is_prepared, base_offset) = (name == PREPARED_NAME, offset_in_name(Path::new(name), "log"));
    (is_prepared || base_offset.is_some()).then(|| SegmentFile { path: path.to_path_buf(), base_offset })
}

/// The offset that a file is named after; `None` if the name is not an offset with this extension.
pub(crate) fn offset_in_name(path: &Path, extension: &str) -> Option<i64> {
    if path.extension().is_none_or(|found| found != extension) {
        return None;
    }
    let stem = path.file_stem()?.to_str()?;
    let is_offset = stem.len() == NAME_DIGITS && stem.bytes().all(|byte| byte.is_ascii_digit());
    stem.parse().ok().filter(|_| is_offset)
}
