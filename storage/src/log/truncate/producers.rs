//! Sets producers and transactions back to the new end of a truncated log.
//!
//! *Why* from a snapshot and the log: a truncation does not only remove state. Without its marker a transaction is open
//! again, and its producer has its previous epoch and batches.

use super::{Ended, TruncatePlan};
use crate::disk::DiskError;
use crate::log::file::segment_name;
use crate::log::scan::Scanner;
use crate::log::sparse::SparseIndex;
use crate::producers::ProducerTable;

impl TruncatePlan {
    pub(super) async fn truncate_producers(&mut self, ended: &Ended) -> Result<(), DiskError> {
        let end_offset = ended.end_offset;
        self.rebuilds_producers |= !self.left.producers.truncate_to(end_offset);
        if !self.rebuilds_producers {
            return Ok(());
        }
        if self.config.injected.keep_transaction_closed.is_on() && self.left.producers.transactions_start().is_some() {
            self.left.aborts.remove(end_offset..i64::MAX);
            return Ok(());
        }
        let (mut table, from_offset) = self.snapshot_below(end_offset).await?;
        if from_offset < self.markers_complete_from {
            table.forget_open();
        }
        table.on_high_watermark(self.left.producers.high_watermark().min(end_offset));
        self.replay(&mut table, from_offset, ended).await?;
        self.restore_transactions(&mut table, end_offset);
        self.left.aborts.remove(end_offset..i64::MAX);
        self.left.producers = table;
        self.rebuilds_producers = false;
        Ok(())
    }

    /// The newest valid snapshot up to `end_offset` and its offset, or an empty table.
    async fn snapshot_below(&self, end_offset: i64) -> Result<(ProducerTable, i64), DiskError> {
        for offset in self.left.snapshots.iter().rev().copied().filter(|offset| *offset <= end_offset) {
            let bytes = self.disk.read_small(&self.dir.join(segment_name(offset, "snapshot"))).await?;
            if let Ok(table) = ProducerTable::decode(&self.disk, bytes).await {
                return Ok((table, offset));
            }
        }
        Ok((ProducerTable::default(), i64::MIN))
    }

    /// Adds the batches from `from_offset` to the new end.
    async fn replay(&self, table: &mut ProducerTable, from_offset: i64, ended: &Ended) -> Result<(), DiskError> {
        for (index, (file, bytes)) in self.kept.iter().enumerate() {
            let (base_offset, next) = (file.base_offset.get(), self.kept.get(index + 1));
            let end_offset = next.map_or(ended.end_offset, |(next, _)| next.base_offset.get());
            if index == 0 && from_offset < base_offset {
                table.note_gap(base_offset);
            }
            if end_offset <= from_offset || *bytes == 0 {
                continue;
            }
            let handle = file.open().await?;
            // An earlier attempt may have shortened the last file.
            let bytes = handle.size().await?.min(*bytes);
            let mut scanner = Scanner::new(handle, bytes, 0, base_offset);
            // A log with transactions is replayed at every truncation, so that must not take a whole segment.
            if from_offset > base_offset && table.transactions_start().is_some() {
                let stored = if next.is_some() { SparseIndex::read(file, bytes, 1).await? } else { None };
                let index = if next.is_some() { &stored } else { &ended.segment.index };
                scanner.skip_towards(from_offset, index.as_ref().and_then(|it| it.lookup(from_offset - 1))).await?;
            }
            let mut expected = base_offset.max(from_offset);
            while let Some(header) = scanner.next_intact(Some(end_offset)).await? {
                if header.base_offset > expected {
                    table.note_gap(header.base_offset);
                    table.forget_open();
                }
                if header.base_offset >= from_offset {
                    table.apply(&header, scanner.marker(&header).await?, self.now_ms);
                    expected = header.end_offset();
                }
            }
            if expected < end_offset {
                table.note_gap(end_offset);
                table.forget_open();
            }
            file.close();
        }
        Ok(())
    }

    /// Opens the transactions that the log knew to be open or aborted beyond `end_offset`. The replay has missed those
    /// that begin in deleted segments or before damage.
    fn restore_transactions(&self, table: &mut ProducerTable, end_offset: i64) {
        let Some(start_offset) = self.left.producers.transactions_start() else { return };
        table.note_transactions_from(start_offset.min(end_offset));
        let aborted = self.left.aborts.marked_in(end_offset..i64::MAX).map(|it| (it.producer_id, it.first_offset));
        for (id, first_offset) in aborted.chain(self.left.producers.open_since()) {
            if first_offset < end_offset {
                table.reopen(id, first_offset);
            }
        }
    }
}
