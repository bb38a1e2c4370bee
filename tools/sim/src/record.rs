//! A record as the checkers compare it, whether a producer made it, a consumer read it or a disk holds it.

use std::borrow::Cow;
use std::fmt;

use anyhow::Result;
use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;
use records::batch::BatchHeader;
use records::compression::decompress;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub key: Option<Bytes>,
    /// The record's name, a space and padding. `None` is a tombstone.
    pub value: Option<Bytes>,
    pub timestamp_ms: i64,
}

impl Record {
    /// The name at the beginning of the value; `None` for a tombstone.
    pub(crate) fn name(&self) -> Option<&str> {
        std::str::from_utf8(self.value.as_ref()?.split(|byte| *byte == b' ').next()?).ok()
    }

    /// Decodes the records of one batch, with their offsets. Only the decompression is the broker's code. The broker's
    /// decoder of records is not used, because it could share an error with the broker's encoder.
    pub(crate) fn all_of(header: &BatchHeader, mut batch: Bytes) -> Result<Vec<(i64, Record)>> {
        if header.record_count == 0 {
            return Ok(Vec::new());
        }
        let codec = header.compression()?;
        let unpack = |packed: &mut Bytes, _| match decompress(codec, packed, usize::MAX)? {
            Cow::Borrowed(_) => Ok(packed.clone()),
            Cow::Owned(unpacked) => Ok(unpacked.into()),
        };
        let records = RecordBatchDecoder::decode_with_custom_compression(&mut batch, Some(unpack))?.records.into_iter();
        Ok(records.map(|it| (it.offset, Record { key: it.key, value: it.value, timestamp_ms: it.timestamp })).collect())
    }

    /// A record from `name`, `key=name`, or `key=` for a tombstone.
    #[cfg(test)]
    pub(crate) fn parse(text: &str) -> Record {
        let bytes = |text: &str| (!text.is_empty()).then(|| Bytes::from(text.to_owned()));
        let (key, value) = text.split_once('=').unwrap_or(("", text));
        Record { key: bytes(key), value: bytes(value), timestamp_ms: 0 }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name().unwrap_or("a tombstone"))?;
        self.key.as_ref().map_or(Ok(()), |key| write!(f, " of key {}", String::from_utf8_lossy(key)))
    }
}
