//! Assembles a leader's replication frame and its checksum. Large batches are borrowed from their logs, not copied.
//!
//! *Invariants*: every byte is covered by the frame's CRC or by a batch's own, which the follower checks before it
//! appends the batch.
//! *Why* borrowed, and not shared by a count of references: a follower that stalls would then keep buffers alive that
//! their logs have given back to the budget.

use std::borrow::Cow;

use bytes::Bytes;
use crc32c::crc32c_append;
use model::PartitionId;
use records::batch::{self, CRC_START};
use smallvec::SmallVec;

use super::{DataHead, Entries, Entry, EntryWriter, Message};

/// A batch of this size is left to its own CRC, so the number is part of the protocol. Fewer bytes are also cheaper to
/// copy than to send as a piece.
const LARGE_BYTES: usize = 2 << 10;

pub struct LeaderFrame<'a> {
    pub entries: &'a mut EntryWriter,
    /// Runs of whole batches, each with the position in `entries` at which it belongs.
    runs: SmallVec<(usize, Cow<'a, [u8]>), 4>,
    run_bytes: usize,
}

impl<'a> LeaderFrame<'a> {
    pub fn new(entries: &'a mut EntryWriter) -> LeaderFrame<'a> {
        LeaderFrame { entries, runs: SmallVec::new(), run_bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.entries.body().len() + self.run_bytes
    }

    /// Adds a data entry. Each run consists of whole batches.
    pub fn data(&mut self, partition: PartitionId, head: &DataHead, runs: &[Cow<'a, [u8]>]) {
        self.entries.data_head(partition, head, runs.iter().map(|run| run.len()).sum());
        for run in runs {
            if run.len() < LARGE_BYTES {
                self.entries.extend(run);
            } else {
                self.run_bytes += run.len();
                self.runs.push((self.entries.body().len(), run.clone()));
            }
        }
    }

    /// The body, in order.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        self.pairs().flatten()
    }

    pub fn checksum(&self) -> u32 {
        self.pairs().fold(0, |crc, [fields, run]| add_batches(crc32c_append(crc, fields), run))
    }

    /// Each run with the bytes before it. The last run is empty.
    fn pairs(&self) -> impl Iterator<Item = [&[u8]; 2]> {
        let (fields, mut start) = (self.entries.body(), 0);
        let runs = self.runs.iter().map(|(at, run)| (*at, &**run)).chain([(fields.len(), &[][..])]);
        runs.map(move |(at, run)| [&fields[std::mem::replace(&mut start, at)..at], run])
    }
}

/// The [`LeaderFrame::checksum`] of a received body, which may be damaged in any way.
pub fn checksum(body: &Bytes) -> u32 {
    let (mut entries, mut crc, mut start) = (Entries::of(body.clone()), 0, 0);
    while entries.bytes_left() >= LARGE_BYTES {
        if let Some(Ok(Entry { message: Message::Data(data), .. })) = entries.next()
            && data.records.len() >= LARGE_BYTES
        {
            let end = body.len() - entries.bytes_left();
            crc = add_batches(crc32c_append(crc, &body[start..end - data.records.len()]), &data.records);
            start = end;
        }
    }
    crc32c_append(crc, &body[start..])
}

/// Leaves out what the CRCs of large batches cover.
fn add_batches(mut crc: u32, batches: &[u8]) -> u32 {
    let (mut start, mut at) = (0, 0);
    while let Some(bytes) = batch::stated_bytes(&batches[at..]).filter(|bytes| at + bytes <= batches.len()) {
        if bytes >= LARGE_BYTES {
            crc = crc32c_append(crc, &batches[start..at + CRC_START]);
            start = at + bytes;
        }
        at += bytes;
    }
    crc32c_append(crc, &batches[start..])
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, TopicId};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use records::batch::{BatchBuilder, NewRecord};

    use super::*;

    /// Has an entry for each list of runs, and a batch for each size of a value.
    fn sent(entries: &[Vec<Vec<usize>>]) -> (Bytes, u32) {
        let id = PartitionId { topic_id: TopicId(uuid::Uuid::nil()), partition: 0 };
        let head = DataHead { leader_epoch: LeaderEpoch(1), session: 2, high_watermark: 3, log_start_offset: 0 };
        let batch = |bytes: &usize| BatchBuilder::new(0).with(NewRecord::value(&vec![7; *bytes])).build();
        let (mut fields, mut copied) = (EntryWriter::default(), EntryWriter::default());
        let mut frame = LeaderFrame::new(&mut fields);
        for runs in entries {
            let runs: Vec<Cow<[u8]>> = runs.iter().map(|sizes| sizes.iter().flat_map(batch).collect()).collect();
            frame.data(id, &head, &runs);
            copied.data(id, &head, &runs.concat());
        }
        let body = Vec::from_iter(frame.pieces()).concat();
        assert_eq!((&body[..], frame.bytes()), (copied.body(), body.len()));
        (body.into(), frame.checksum())
    }

    proptest! {
        #[test]
        fn both_ends_compute_the_same_checksum(entries in vec(vec(vec(prop_oneof![0..900_usize, 1970..1990_usize], 0..4), 0..3), 0..3)) {
            let (body, crc) = sent(&entries);
            prop_assert_eq!(checksum(&body), crc);
        }
    }

    #[test]
    fn a_flipped_bit_fails_the_frame_or_its_batch() {
        let (body, crc) = sent(&[vec![vec![10, 2_100], vec![10]], vec![vec![2_100]]]);
        let mut left_to_batches = 0;
        for at in 0..body.len() {
            let mut damaged = body.to_vec();
            damaged[at] ^= 1 << (at % 8);
            let damaged = Bytes::from(damaged);
            if checksum(&damaged) == crc {
                let is_refused = |entry: Entry| match entry.message {
                    Message::Data(data) => batch::batches(&data.records).any(|it| it.is_err()),
                    _ => false,
                };
                assert!(Entries::of(damaged).flatten().any(is_refused), "byte {at}");
                left_to_batches += 1;
            }
        }
        assert!(left_to_batches > 2 * 2_100);
    }
}
