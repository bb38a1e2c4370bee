//! The result of a tail's last large read, for the other consumers that the same batches have woken.
//!
//! *Invariants*: it keeps no records alive. An offset of a tail never changes its batch: a truncation makes a new tail.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;

/// Fewer bytes are cheaper to copy than to share.
const BYTES_MIN: usize = 16 << 10;

#[derive(Default)]
pub(super) struct LastRead {
    offsets: Range<i64>,
    records: Weak<Vec<u8>>,
}

struct Records(Arc<Vec<u8>>);

impl AsRef<[u8]> for Records {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl LastRead {
    /// The records and their end offset, if a read with these limits would return the same.
    pub(super) fn get(&self, offsets: &Range<i64>, bytes_max: usize, at_least_one: bool) -> Option<(Bytes, i64)> {
        if offsets.start != self.offsets.start || offsets.end < self.offsets.end {
            return None;
        }
        let records = self.records.upgrade()?;
        let is_same = match records.len() <= bytes_max {
            true => offsets.end == self.offsets.end,
            false => at_least_one && super::batch_bytes(&records) == records.len(),
        };
        is_same.then(|| (Bytes::from_owner(Records(records)), self.offsets.end))
    }

    pub(super) fn share(&mut self, offsets: Range<i64>, records: Vec<u8>) -> Bytes {
        if records.len() < BYTES_MIN {
            return records.into();
        }
        let records = Arc::new(records);
        *self = LastRead { offsets, records: Arc::downgrade(&records) };
        Bytes::from_owner(Records(records))
    }
}
