//! Appends records to the log: one write and one flush for all waiting records.
//!
//! *Which core*: metadata; one task owns the file.
//! *Invariants*: after any error other than a shortage, nothing is written any more.
//! *Not here*: the content of the records, when a new file begins.

use std::path::{Path, PathBuf};

use storage::append_file::{AppendFile, ZEROS_BYTES};
use storage::disk::{Disk, DiskError, File};
use storage::staged_file::StagedFile;

use super::RECORD_BYTES_MAX;
use super::record::{LogRecord, RECORD_ALIGN, RecordHeader, record_bytes};
use super::scan::LogEnd;

/// The log file, open for appending.
pub struct Wal {
    file: AppendFile,
    /// Set until a new log has replaced the old one.
    staged: Option<StagedFile>,
    next_number: u64,
    next_write: u64,
}

pub(crate) fn log_path(dir: &Path) -> PathBuf {
    dir.join("raft.log")
}

/// The path of the next log, before it is renamed.
pub(crate) fn new_log_path(dir: &Path) -> PathBuf {
    dir.join("raft.log.new")
}

impl Wal {
    /// Writes a new log with one record, durably, under the name of [`new_log_path`]; [`Wal::replace_old_log`] replaces
    /// the old log with it. An existing file of that name is removed first: it was never in use as the log.
    pub(super) async fn create(disk: &Disk, dir: &Path, first: &LogRecord) -> Result<Wal, DiskError> {
        assert!(first.start.is_some(), "the first record of a log must name its owner");
        let staged = StagedFile::under(disk, &log_path(dir), new_log_path(dir));
        let head = encode(&[first.to_payload()], 0, 1);
        let file = AppendFile::create(staged.create().await?, &head, ZEROS_BYTES).await?;
        disk.sync_dir(dir).await?;
        Ok(Wal { file, staged: Some(staged), next_number: 1, next_write: 2 })
    }

    /// Replaces the old log with this one. After an error, a restart may find either log. After a shortage
    /// ([`DiskError::is_shortage`]), call it again.
    pub(crate) async fn replace_old_log(&mut self) -> Result<(), DiskError> {
        if let Some(staged) = &mut self.staged {
            staged.commit().await?;
            self.file.reopened(staged.open().await?);
            self.staged = None;
        }
        Ok(())
    }

    /// Reopens a scanned log for appending. Zeroes everything after the last record, and flushes the file.
    pub(super) async fn resume(handle: File, end: LogEnd) -> Result<Wal, DiskError> {
        let file = AppendFile::resume(handle.clone(), end.position, end.file_bytes).await?;
        if end.leftover {
            file.erase_to(end.file_bytes).await?;
        }
        handle.flush().await?;
        let mut wal = Wal { file, staged: None, next_number: end.record_count, next_write: end.write + 1 };
        if !end.write_ended {
            // The intact records of a torn write stay. This empty record ends that write, so that later records do not
            // count as part of it.
            wal.next_write = end.write;
            wal.reserve(record_bytes(0)).await?;
            wal.append(&[Vec::new()]).await?;
        }
        Ok(wal)
    }

    /// Total size of the records, in bytes.
    pub fn bytes(&self) -> u64 {
        self.file.end()
    }

    /// Reserves space for `bytes` more bytes. If the disk is full, nothing changes and the caller may retry.
    pub async fn reserve(&mut self, bytes: u64) -> Result<(), DiskError> {
        self.file.reserve(bytes).await
    }

    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.file.has_room(bytes)
    }

    /// Appends records with one write and flushes it. The caller has reserved the space. After an error the content of
    /// the file is unknown, and nothing may be appended any more.
    pub async fn append(&mut self, payloads: &[Vec<u8>]) -> Result<(), DiskError> {
        assert!(!payloads.is_empty());
        self.file.append(&encode(payloads, self.next_number, self.next_write)).await?;
        self.next_number += payloads.len() as u64;
        self.next_write += 1;
        Ok(())
    }
}

/// Encodes the records of one write, each with its header and padding.
fn encode(payloads: &[Vec<u8>], first_number: u64, write: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (index, payload) in payloads.iter().enumerate() {
        assert!(payload.len() <= RECORD_BYTES_MAX);
        let is_last = index + 1 == payloads.len();
        bytes.extend(RecordHeader::of(payload, first_number + index as u64, write, is_last).to_bytes());
        bytes.extend(payload);
        bytes.resize(bytes.len().next_multiple_of(RECORD_ALIGN), 0);
    }
    bytes
}
