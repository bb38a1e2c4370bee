//! Reads a snapshot or a segment as Kafka writes it: record batches, one at a time.
//!
//! ```text
//! key of a control record:     version i16 | type i16
//! value of a metadata record:  frame version (1) | type | version | fields | tagged fields
//! fields of type 11:           name | mechanism i8 | salt | stored key | server key | iterations i32
//! fields of type 22:           name | mechanism i8
//! ```
//! Numbers without a size are unsigned varints. A name or a byte string follows its length plus one. Both records have
//! had only version 0 since Kafka 3.5, the first release that writes them.

use std::io::Read;

use auth::credential::Credential;
use records::Records;
use records::batch::{self, BatchError, HEADER_BYTES};

use super::part::{Part, Record};
use super::{BATCH_BYTES_MAX, Error};

const FRAME_VERSION: u32 = 1;
const USER_SCRAM_CREDENTIAL: u32 = 11;
const REMOVE_USER_SCRAM_CREDENTIAL: u32 = 22;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
const SNAPSHOT_HEADER: u8 = 3;
const SNAPSHOT_FOOTER: u8 = 4;

pub(super) fn read(path: &str, mut file: impl Read) -> Result<Part, Error> {
    let (mut part, mut bytes, mut position) = (Part::new(path), Vec::new(), 0);
    while file.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut bytes)? > 0 {
        let stated = batch::stated_bytes(&bytes).unwrap_or(0).min(BATCH_BYTES_MAX);
        file.by_ref().take(stated.saturating_sub(HEADER_BYTES) as u64).read_to_end(&mut bytes)?;
        push_batch(&mut part, &bytes).map_err(|why| format!("at byte {position}: {why}"))?;
        position += bytes.len();
        bytes.clear();
    }
    Ok(part.finish()?)
}

fn push_batch(part: &mut Part, bytes: &[u8]) -> Result<(), String> {
    let header = batch::validate(bytes).map_err(|error| match error {
        BatchError::Truncated { .. } => format!("the file is cut off within a batch ({error}); copy it again"),
        _ => format!("the file is damaged, or is no snapshot or segment of Kafka: {error}"),
    })?;
    for record in Records::of(bytes, BATCH_BYTES_MAX).map_err(|error| error.to_string())?.iter() {
        let record = record.map_err(|error| error.to_string())?;
        let decoded = match (header.is_control(), record.key, record.value) {
            (true, Some([_, _, 0, SNAPSHOT_HEADER]), _) => Record::SnapshotHeader,
            (true, Some([_, _, 0, SNAPSHOT_FOOTER]), _) => Record::SnapshotFooter,
            (true, ..) => Record::Other,
            (false, None, Some(value)) => decode(Fields(value))?,
            (false, ..) => return Err(foreign()),
        };
        part.push(record.offset, record.timestamp, decoded)?;
    }
    Ok(())
}

fn foreign() -> String {
    "this is no record of KRaft's metadata; give the files in Kafka's folder __cluster_metadata-0".to_owned()
}

fn decode(mut fields: Fields) -> Result<Record, String> {
    let (Some(FRAME_VERSION), Some(kind), Some(version)) = (fields.varint(), fields.varint(), fields.varint()) else {
        return Err(foreign());
    };
    match kind {
        USER_SCRAM_CREDENTIAL | REMOVE_USER_SCRAM_CREDENTIAL if version > 0 => Err(unknown_version(version.into())),
        USER_SCRAM_CREDENTIAL | REMOVE_USER_SCRAM_CREDENTIAL => {
            let change = fields.change(kind == USER_SCRAM_CREDENTIAL);
            let (user, mechanism, credential) = change.ok_or("the record of a user is malformed")?;
            Record::change(user, mechanism, credential)
        }
        BEGIN_TRANSACTION => Ok(Record::Begin),
        END_TRANSACTION => Ok(Record::End),
        ABORT_TRANSACTION => Ok(Record::Abort),
        _ => Ok(Record::Other),
    }
}

pub(super) fn unknown_version(version: i64) -> String {
    format!("the record of a user has version {version}, but this build reads only version 0")
}

/// The size of the value in which Kafka stores a change.
pub(super) fn value_bytes(user: &str, credential: Option<&Credential>) -> usize {
    let with_length = |bytes: &[u8]| bytes.len() + (bytes.len() + 1).ilog2() as usize / 7 + 1;
    let keys = |it: &Credential| with_length(&it.salt) + with_length(&it.stored_key) + with_length(&it.server_key) + 4;
    // The frame has three bytes. The mechanism and the count of tagged fields have one each.
    5 + with_length(user.as_bytes()) + credential.map_or(0, keys)
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn change(&mut self, has_credential: bool) -> Option<(String, i8, Option<Credential>)> {
        let (user, mechanism) = (String::from_utf8(self.bytes()?).ok()?, i8::from_be_bytes(self.array()?));
        Some((user, mechanism, if has_credential { Some(self.credential()?) } else { None }))
    }

    fn credential(&mut self) -> Option<Credential> {
        let (salt, stored_key, server_key) = (self.bytes()?, self.bytes()?, self.bytes()?);
        let iterations = i32::from_be_bytes(self.array()?).try_into().unwrap_or(0);
        Some(Credential { salt, iterations, stored_key, server_key })
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let length = self.varint()?.checked_sub(1)?;
        Some(self.0.split_off(..length as usize)?.to_vec())
    }

    fn varint(&mut self) -> Option<u32> {
        let length = self.0.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
        Some(self.0.split_off(..length)?.iter().rev().fold(0, |value, byte| value << 7 | u32::from(byte & 0x7f)))
    }
}
