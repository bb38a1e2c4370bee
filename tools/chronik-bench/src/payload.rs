//! The values of records: generated or from a file, optionally starting with the record's identity.
//!
//! Invariants: a value depends only on the options and the record's identity, so that a reader can compute the expected
//!   value. Generated values do not repeat within a batch, where a codec would store them once.

mod file;
mod text;

use bytes::Buf;
pub(crate) use file::PayloadFile;

use crate::options::{Options, SizeRange};

/// Size of the encoded identity at the start of a value.
pub(crate) const IDENTITY_BYTES: usize = 28;
/// The batch size for which the generated text is sized, unless `--batch-bytes` is larger. Values are cut from that
/// text, which must be long enough that no value repeats within one batch.
const LARGE_BATCH_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Random id of the run that sent the record. Records of earlier runs have other ids.
    pub run: u32,
    /// The partition that the record was sent to. The benchmark numbers the partitions of all its topics consecutively.
    pub partition: u32,
    /// The ordered stream that the record was sent on: one producer, or one raw connection.
    pub lane: u32,
    /// The record's number within its lane and partition, from 0.
    pub sequence: u64,
    /// When the record was due to be sent, as a [`crate::clock`] timestamp.
    pub due_ns: u64,
}

impl Identity {
    /// Overwrites the first bytes of a value with this identity.
    ///
    /// # Panics
    /// If the value is shorter than [`IDENTITY_BYTES`]; the options refuse such sizes.
    pub(crate) fn write(&self, value: &mut [u8]) {
        value[0..4].copy_from_slice(&self.run.to_be_bytes());
        value[4..8].copy_from_slice(&self.partition.to_be_bytes());
        value[8..12].copy_from_slice(&self.lane.to_be_bytes());
        value[12..20].copy_from_slice(&self.sequence.to_be_bytes());
        value[20..28].copy_from_slice(&self.due_ns.to_be_bytes());
    }

    /// Reads the identity from a value; `None` if the value is too short.
    pub(crate) fn read(mut value: &[u8]) -> Option<Self> {
        (value.len() >= IDENTITY_BYTES).then(|| Self {
            run: value.get_u32(),
            partition: value.get_u32(),
            lane: value.get_u32(),
            sequence: value.get_u64(),
            due_ns: value.get_u64(),
        })
    }
}

pub(crate) struct Payloads {
    source: ValueSource,
    /// Whether each value begins with the record's [`Identity`].
    has_identity_prefix: bool,
    /// The number of distinct values, after which the values repeat. Set only for the raw client, which sends the same
    /// pre-encoded batches on every connection and to every partition.
    distinct_value_count: Option<u64>,
}

enum ValueSource {
    /// The values are cut from generated text: each value is a slice that lies after the previous value's slice.
    Generated {
        text: Vec<u8>,
        sizes: SizeRange,
    },
    File(PayloadFile),
}

impl Payloads {
    pub(crate) fn new(options: &Options, distinct_value_count: Option<u64>) -> Self {
        let generate = || {
            let sizes = options.message_size;
            // The text must be twice as long as a batch, so that no value repeats within the batch: each value uses up
            // `sizes.max` bytes of the text whatever its own size, and `sizes.max` is at most twice the mean size.
            let room = 2 * options.batch_bytes.unwrap_or(0).max(LARGE_BATCH_BYTES) + u64::from(sizes.max);
            let bytes = if options.produces() { room as usize } else { 0 };
            ValueSource::Generated { text: text::generate(options.seed, options.compressibility, bytes), sizes }
        };
        let source = options.payload_file.clone().map_or_else(generate, ValueSource::File);
        Self { source, has_identity_prefix: options.carries_identity(), distinct_value_count }
    }

    /// Returns the record value with this number. The caller may still overwrite its first bytes with the header
    /// (`Identity`) by which a consumer recognises the record.
    pub(crate) fn value_template(&self, number: u64) -> &[u8] {
        match &self.source {
            ValueSource::File(file) => file.value(number, self.has_identity_prefix),
            ValueSource::Generated { text, sizes } => {
                let room = sizes.max.max(1) as usize;
                let start = number as usize % (text.len() / room) * room;
                let length = u64::from(sizes.min) + fibonacci_hash(number) % u64::from(sizes.max - sizes.min + 1);
                &text[start..][..length as usize]
            }
        }
    }

    fn value_template_for(&self, identity: &Identity) -> &[u8] {
        let stream = u64::from(identity.lane) << 32 | u64::from(identity.partition);
        self.value_template(match self.distinct_value_count {
            Some(distinct_value_count) => identity.sequence % distinct_value_count,
            None => identity.sequence.wrapping_add(fibonacci_hash(stream)),
        })
    }

    /// Replaces the content of `value` with the record's whole value.
    pub(crate) fn fill(&self, identity: &Identity, value: &mut Vec<u8>) {
        value.clear();
        value.extend_from_slice(self.value_template_for(identity));
        if self.has_identity_prefix {
            identity.write(value);
        }
    }

    /// Whether a value is as it was sent: it has the right length, and the right bytes after its identity.
    pub(crate) fn is_intact(&self, identity: &Identity, value: &[u8]) -> bool {
        let template = self.value_template_for(identity);
        value.len() == template.len() && value[IDENTITY_BYTES..] == template[IDENTITY_BYTES..]
    }
}

/// Spreads neighbouring numbers over 32 bits (Fibonacci hashing).
fn fibonacci_hash(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

#[cfg(test)]
mod tests;
