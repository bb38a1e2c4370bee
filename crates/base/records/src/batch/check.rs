//! Checks the records of a producer's batch, as Kafka's `LogValidator` does: their format, number, offsets, timestamps
//! and keys.
//!
//! *Which core*: any. The check goes in short steps, and the caller decides when to pause.
//! *Invariants*: every Kafka client can read a batch that passes, unless [`Checked::must_be_recompressed`] is set or
//! the batch exceeds a size limit of that client.

use super::{
    BatchHeader, DECOMPRESSED_BYTES_MAX, HEADER_BYTES, Produced, ProducedError, ProducedLimits, validate_but_crc,
};
use crate::compression::{Decoder, Stream};
use crate::{Outline, Skim};

/// Most refused records that an error lists.
const REFUSED_LISTED_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The header to store with the batch. Its max timestamp matches the records.
    pub header: BatchHeader,
    /// The batch cannot be stored as it is. A check finds that for gzip with several members, which Kafka accepts, but
    /// of which librdkafka reads only the first.
    pub must_be_recompressed: bool,
    /// The size of the batch without compression.
    pub uncompressed_bytes: usize,
}

pub struct RecordCheck<'a> {
    stream: Stream<'a>,
    skim: Skim,
    findings: Findings<'a>,
    /// The size of the header and of the pieces so far.
    uncompressed_bytes: usize,
}

/// What the well-formed records so far have shown.
struct Findings<'a> {
    batch: Produced<'a>,
    newest: i64,
    /// Indexes of the records that break a rule of the topic.
    refused: Vec<i32>,
    first_refused_timestamp: Option<i64>,
}

impl<'a> RecordCheck<'a> {
    /// The check refuses compressed records that exceed `decompressed_bytes_max`.
    pub fn new(
        batch: Produced<'a>,
        decoder: &'a mut Decoder,
        mut decompressed_bytes_max: usize,
    ) -> Result<Self, ProducedError> {
        // Compaction would not see the keys of a larger batch.
        if batch.limits.needs_keys {
            decompressed_bytes_max = decompressed_bytes_max.min(DECOMPRESSED_BYTES_MAX);
        }
        Ok(RecordCheck {
            stream: Stream::new(decoder, batch.compression(), &batch.bytes[HEADER_BYTES..], decompressed_bytes_max)?,
            skim: Skim::new(batch.header.record_count),
            findings: Findings::new(batch),
            uncompressed_bytes: HEADER_BYTES,
        })
    }

    /// Checks the next piece of the records. `None`: more steps are needed.
    pub fn step(&mut self) -> Result<Option<Checked>, ProducedError> {
        if let Some(piece) = self.stream.next_piece()? {
            self.uncompressed_bytes += piece.len();
            self.findings.feed(&mut self.skim, piece)?;
            return Ok(None);
        }
        self.skim.finish().map_err(ProducedError::Records)?;
        let header = self.findings.verdict()?;
        let must_be_recompressed = self.stream.has_several_gzip_members();
        Ok(Some(Checked { header, must_be_recompressed, uncompressed_bytes: self.uncompressed_bytes }))
    }

    /// Takes all steps without a pause.
    #[inline]
    pub fn finish(mut self) -> Result<Checked, ProducedError> {
        loop {
            if let Some(checked) = self.step()? {
                return Ok(checked);
            }
        }
    }
}

/// Returns the header to store if a batch is quick to check, and passes all checks but that of its CRC, which a log makes
/// while it copies the batch. Any other batch needs the whole check, so that damage is not reported as a producer's mistake.
pub fn accept_but_crc(bytes: &[u8], limits: &ProducedLimits) -> Option<BatchHeader> {
    let batch = Produced::validated_by(validate_but_crc, bytes, limits).ok().filter(Produced::is_quick_to_check)?;
    batch.check_quickly().ok().map(|checked| checked.header)
}

impl Produced<'_> {
    /// The whole check of a batch that [is quick to check](Produced::is_quick_to_check).
    pub fn check_quickly(self) -> Result<Checked, ProducedError> {
        assert!(self.is_quick_to_check());
        let (mut skim, mut findings) = (Skim::new(self.header.record_count), Findings::new(self));
        findings.feed(&mut skim, &self.bytes[HEADER_BYTES..])?;
        skim.finish().map_err(ProducedError::Records)?;
        Ok(Checked { header: findings.verdict()?, must_be_recompressed: false, uncompressed_bytes: self.bytes.len() })
    }
}

impl<'a> Findings<'a> {
    fn new(batch: Produced<'a>) -> Self {
        Findings { batch, newest: i64::MIN, refused: Vec::new(), first_refused_timestamp: None }
    }

    fn feed(&mut self, skim: &mut Skim, piece: &[u8]) -> Result<(), ProducedError> {
        skim.feed(piece, |record| self.add(record)).map_err(ProducedError::Records)
    }

    #[inline(always)]
    fn add(&mut self, record: Outline) {
        let timestamp = self.batch.header.base_timestamp.wrapping_add(record.timestamp_delta);
        self.newest = self.newest.max(timestamp);
        if self.batch.limits.needs_keys && !record.has_key {
            self.refuse(record);
        } else if !self.batch.limits.allows(timestamp) {
            self.first_refused_timestamp.get_or_insert(timestamp);
            self.refuse(record);
        }
    }

    #[cold]
    fn refuse(&mut self, record: Outline) {
        if self.refused.len() < REFUSED_LISTED_MAX {
            self.refused.push(record.offset_delta);
        }
    }

    /// As in Kafka, a refused timestamp decides the error even if other records have no key.
    fn verdict(&mut self) -> Result<BatchHeader, ProducedError> {
        let refused = std::mem::take(&mut self.refused);
        match self.first_refused_timestamp {
            Some(timestamp) => Err(self.batch.limits.refusal_of(timestamp, refused)),
            None if refused.is_empty() => self.batch.header_to_store(self.newest),
            None => Err(ProducedError::NoKey(refused)),
        }
    }
}
