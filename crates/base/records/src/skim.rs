//! Checks a producer's records as they arrive in pieces, without keeping any of their bytes.
//!
//! *Invariants*: wherever the pieces are cut, the same records are accepted as by [`RecordIter`](super::RecordIter).
//! Offset deltas must be 0, 1, 2 and so on, unless the batch is compacted.

use smallvec::SmallVec;

use super::varint::{take_length, take_varint, take_varlong};
use super::{Fields, RecordsError, take_header_count};

/// Size of the longest varint.
const NUMBER_BYTES_MAX: usize = 10;

/// What a topic's rules need to know about a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outline {
    pub offset_delta: i32,
    pub timestamp_delta: i64,
    pub has_key: bool,
}

pub(crate) struct Skim {
    record_count: i32,
    is_compacted: bool,
    /// Index and position of the next record that is not complete.
    index: i32,
    position: usize,
    fed_bytes: usize,
    split: Option<SplitRecord>,
}

impl Skim {
    pub(crate) fn new(record_count: i32) -> Self {
        Skim { record_count, is_compacted: false, index: 0, position: 0, fed_bytes: 0, split: None }
    }

    /// Leaves the check of the offset deltas to the caller.
    pub(crate) fn of_compacted(record_count: i32) -> Self {
        Skim { is_compacted: true, ..Skim::new(record_count) }
    }

    /// Calls `visit` for each record that ends within `piece`.
    pub(crate) fn feed(&mut self, mut piece: &[u8], mut visit: impl FnMut(Outline)) -> Result<(), RecordsError> {
        self.fed_bytes += piece.len();
        while !piece.is_empty() {
            if let Some(record) = self.take(&mut piece).map_err(|reason| self.malformed(reason))? {
                if record.offset_delta != self.index && !self.is_compacted {
                    return Err(self.malformed("its offset delta is not its index"));
                }
                visit(record);
                self.index += 1;
                self.position = self.fed_bytes - piece.len();
            }
        }
        Ok(())
    }

    /// Checks that the pieces had all records.
    pub(crate) fn finish(&self) -> Result<(), RecordsError> {
        if self.index == self.record_count { Ok(()) } else { Err(self.malformed("it is cut or missing")) }
    }

    /// Takes a record, or the part of it that `piece` has.
    #[inline(always)]
    fn take(&mut self, piece: &mut &[u8]) -> Result<Option<Outline>, &'static str> {
        if self.index == self.record_count {
            return Err("bytes follow the last record");
        }
        if self.split.is_none()
            && let Some(body) = take_whole(piece)
        {
            let Fields { offset_delta, timestamp_delta, key, .. } = Fields::of(body)?;
            return Ok(Some(Outline { offset_delta, timestamp_delta, has_key: key.is_some() }));
        }
        let record = self.split.get_or_insert_default().feed(piece)?;
        if record.is_some() {
            self.split = None;
        }
        Ok(record)
    }

    fn malformed(&self, reason: &'static str) -> RecordsError {
        RecordsError::Malformed { index: self.index, position: self.position, reason }
    }
}

/// Takes the next record without its length, if `piece` has all of it.
#[inline(always)]
fn take_whole<'a>(piece: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut rest = *piece;
    let length = take_length(&mut rest).ok()??;
    let body = rest.split_off(..length)?;
    *piece = rest;
    Some(body)
}

/// A record that lies in several pieces. It is a sequence of numbers with bytes to skip between them.
#[derive(Default)]
struct SplitRecord {
    /// Bytes to skip before `next`.
    skip_bytes: usize,
    next: Number,
    /// The first bytes of `next`.
    digits: SmallVec<u8, NUMBER_BYTES_MAX>,
    /// Bytes of the record that belong to no field so far.
    left_bytes: usize,
    headers_left: usize,
    outline: Outline,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Number {
    #[default]
    Length,
    TimestampDelta,
    OffsetDelta,
    KeyLength,
    ValueLength,
    HeaderCount,
    HeaderNameLength,
    HeaderValueLength,
    None,
}

impl SplitRecord {
    /// Consumes `piece` up to the record's end. Returns the record if that end was reached.
    fn feed(&mut self, piece: &mut &[u8]) -> Result<Option<Outline>, &'static str> {
        loop {
            let skipped = self.skip_bytes.min(piece.len());
            *piece = &piece[skipped..];
            self.skip_bytes -= skipped;
            if self.skip_bytes == 0 && self.next == Number::None {
                return if self.left_bytes == 0 { Ok(Some(self.outline)) } else { Err("longer than its fields") };
            }
            let Some(&digit) = piece.split_off_first() else { return Ok(None) };
            self.digits.push(digit);
            if digit < 0x80 || self.digits.len() == NUMBER_BYTES_MAX {
                let digits = std::mem::take(&mut self.digits);
                self.on_number(&digits)?;
            }
        }
    }

    fn on_number(&mut self, mut digits: &[u8]) -> Result<(), &'static str> {
        let mut number_bytes = digits.len();
        let digits = &mut digits;
        (self.skip_bytes, self.next) = match self.next {
            Number::Length => {
                self.left_bytes = take_length(digits)?.ok_or("a negative length")?;
                // The length does not count itself. One byte of attributes follows it.
                number_bytes = 0;
                (1, Number::TimestampDelta)
            }
            Number::TimestampDelta => {
                self.outline.timestamp_delta = take_varlong(digits)?;
                (0, Number::OffsetDelta)
            }
            Number::OffsetDelta => {
                self.outline.offset_delta = take_varint(digits)?;
                (0, Number::KeyLength)
            }
            Number::KeyLength => {
                let length = take_length(digits)?;
                self.outline.has_key = length.is_some();
                (length.unwrap_or(0), Number::ValueLength)
            }
            Number::ValueLength => (take_length(digits)?.unwrap_or(0), Number::HeaderCount),
            Number::HeaderCount => {
                self.headers_left = take_header_count(digits)?;
                (0, self.next_header())
            }
            Number::HeaderNameLength => {
                (take_length(digits)?.ok_or("a header without a name")?, Number::HeaderValueLength)
            }
            Number::HeaderValueLength => {
                self.headers_left -= 1;
                (take_length(digits)?.unwrap_or(0), self.next_header())
            }
            Number::None => unreachable!("`feed` returns after the last field"),
        };
        let left_bytes = self.left_bytes.checked_sub(number_bytes + self.skip_bytes);
        self.left_bytes = left_bytes.ok_or("a field is longer than its record")?;
        Ok(())
    }

    fn next_header(&self) -> Number {
        if self.headers_left == 0 { Number::None } else { Number::HeaderNameLength }
    }
}
