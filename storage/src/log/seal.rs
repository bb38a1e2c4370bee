//! Seals full segments: a sealed segment has index files and its exact size, and is never written again.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: a segment is sealed only when all of it is flushed and it has its own name; the recovery point never
//! passes a segment that is not sealed.
//! *Not here*: rolling (roll).

use std::rc::Rc;

use super::Log;
use super::aborts::{AbortFiles, LogAborts};
use super::file::{FileState, SegmentFile, segment_name};
use super::maintenance::StepError;
use super::scan::Scanner;
use super::segments::Segments;
use super::small;
use super::sparse::SparseIndex;

pub(super) struct Seal {
    file: Rc<SegmentFile>,
    bytes: u64,
    end_offset: i64,
    interval_bytes: u64,
    /// The segment's index, if all of it is in memory.
    index: Option<SparseIndex>,
    abort_files: AbortFiles,
}

impl Seal {
    /// Returns the segment's largest timestamp.
    pub(super) async fn execute(&self) -> Result<i64, StepError> {
        let file = self.file.open().await?;
        // The file is shortened first: if the disk is full, the index files may need the space that is allocated after
        // the last batch.
        if file.size().await? > self.bytes {
            file.set_size(self.bytes).await?;
        }
        let rebuilt = match &self.index {
            Some(_) => None,
            None => Some(self.rebuild().await?),
        };
        let index = self.index.as_ref().or(rebuilt.as_ref()).expect("one of the two is there");
        let base_offset = self.file.base_offset.get();
        let (offsets, times) = index.to_files(base_offset);
        let files = vec![
            (segment_name(base_offset, "index"), offsets.to_bytes()),
            (segment_name(base_offset, "timeindex"), times.to_bytes()),
        ];
        self.abort_files.write(&self.file.disk, &self.file.dir).await?;
        small::replace(&self.file.disk, &self.file.dir, files).await?;
        file.flush().await.map_err(StepError::Flush)?;
        self.file.close();
        Ok(index.newest().map_or(-1, |(timestamp, _)| timestamp))
    }

    /// Marks the segment as sealed, unless it has left the log meanwhile. `max_timestamp` is from [`Seal::execute`].
    pub(super) fn apply(&self, max_timestamp: i64, segments: &mut Segments, aborts: &mut LogAborts) {
        aborts.on_txnindexes_written();
        if let Some(segment) = segments.iter_mut().find(|segment| Rc::ptr_eq(&segment.file, &self.file)) {
            segment.has_files = true;
            segment.file.is_sealed.set(true);
            segment.index = None;
            segment.max_timestamp = Some(max_timestamp);
        }
    }

    /// Builds the index by reading the segment. It leaves out damaged batches, which reads will report.
    async fn rebuild(&self) -> Result<SparseIndex, StepError> {
        let mut index = SparseIndex::new(self.interval_bytes);
        let base_offset = self.file.base_offset.get();
        let mut scanner = Scanner::new(self.file.open().await?, self.bytes, 0, base_offset);
        while let Some(header) = scanner.next_intact(Some(self.end_offset)).await? {
            index.add(header.last_offset(), scanner.position - header.batch_bytes as u64, header.max_timestamp);
        }
        Ok(index)
    }
}

impl Log {
    /// Returns a step that seals the oldest unsealed segment, if it can be sealed now.
    pub(super) fn seal_due(&mut self) -> Option<Seal> {
        let index = self.segments.closed().position(|segment| !segment.has_files)?;
        let end_offset = self.segment_end_offset(index);
        if end_offset > self.flush.files_end_offset() || self.segments[index].file.place.get() != FileState::Named {
            return None;
        }
        let with_stale = self.aborts.txnindexes_to_write(index, &self.segments);
        if !self.segments.check_or_request_aborts(with_stale.clone(), &mut self.maintenance) {
            return None;
        }
        let segment = &self.segments[index];
        Some(Seal {
            file: Rc::clone(&segment.file),
            bytes: segment.bytes,
            end_offset,
            interval_bytes: self.config.index_interval_bytes,
            index: segment.index.clone(),
            abort_files: self.abort_files(with_stale),
        })
    }
}
