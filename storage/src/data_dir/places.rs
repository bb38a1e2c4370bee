//! `replica-directories`: which data directory holds each replica of a broker that has several. The file is in the
//! directory with the metadata, so it outlives the others.
//!
//! *Which core*: metadata.
//! *Invariants*: the file is replaced atomically; any corruption causes the whole file to be rejected.
//! *Not here*: choosing directories, and what follows when one is gone (the server).
//! *Why* a file: a partition's directory is created with its first record, so a missing one proves nothing.
//!
//! ```text
//! "CHRDIRS1" | directories | crc32c u32 of everything before; all big-endian
//! directory: id, 16 bytes | length u32 | path | count u32 | count times: topic id, 16 bytes | partition i32
//! ```

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use model::{PartitionId, TopicId};
use uuid::Uuid;

use super::DataDir;
use crate::disk::{Disk, DiskError, DiskErrorReason};

pub const FILE_NAME: &str = "replica-directories";
/// Name of the format; the last character is its version.
const MAGIC: &[u8; 8] = b"CHRDIRS1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// The id of each replica's directory.
    pub replicas: BTreeMap<PartitionId, Uuid>,
    /// Where each directory was last seen. Only directories with replicas are stored.
    pub paths: BTreeMap<Uuid, PathBuf>,
}

impl Places {
    /// Returns `None` if the broker has never had more than one directory.
    pub async fn load(disk: &Disk, data_dir: &Path) -> Result<Option<Places>, DiskError> {
        let path = data_dir.join(FILE_NAME);
        let bytes = match disk.read_small(&path).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => return Ok(None),
            read => read?,
        };
        let reason = "it is damaged. If all data directories are intact, remove it: the broker then searches them";
        let damaged = || DiskError { operation: "read", path, reason: DiskErrorReason::Io(reason.to_owned()) };
        Places::decode(&bytes).map(Some).ok_or_else(damaged)
    }

    /// Leaves out the replicas of `dir` itself: they cannot be lost without the file.
    pub async fn save(&self, dir: &DataDir) -> Result<(), DiskError> {
        dir.disk.replace_small(&dir.path.join(FILE_NAME), &self.encode(dir.identity.directory_id)).await
    }

    fn encode(&self, left_out: Uuid) -> Vec<u8> {
        let mut by_directory: BTreeMap<Uuid, Vec<PartitionId>> = BTreeMap::new();
        self.replicas.iter().for_each(|(id, directory)| by_directory.entry(*directory).or_default().push(*id));
        by_directory.remove(&left_out);
        let mut bytes = MAGIC.to_vec();
        for (directory, replicas) in by_directory {
            let path = self.paths.get(&directory).map_or(&[][..], |path| path.as_os_str().as_bytes());
            bytes.put_u128(directory.as_u128());
            bytes.put_u32(path.len() as u32);
            bytes.put_slice(path);
            bytes.put_u32(replicas.len() as u32);
            for id in replicas {
                bytes.put_u128(id.topic_id.0.as_u128());
                bytes.put_i32(id.partition);
            }
        }
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Places> {
        let (checked, crc) = bytes.split_last_chunk::<4>()?;
        let mut rest = checked.strip_prefix(MAGIC).filter(|_| crc32c::crc32c(checked).to_be_bytes() == *crc)?;
        let mut places = Places::default();
        while !rest.is_empty() {
            let (directory, length) = (Uuid::from_u128(rest.try_get_u128().ok()?), rest.try_get_u32().ok()?);
            places.paths.insert(directory, OsStr::from_bytes(rest.split_off(..length as usize)?).into());
            for _ in 0..rest.try_get_u32().ok()? {
                let topic_id = TopicId(Uuid::from_u128(rest.try_get_u128().ok()?));
                places.replicas.insert(PartitionId { topic_id, partition: rest.try_get_i32().ok()? }, directory);
            }
        }
        Some(places)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read_back_and_any_damage_is_noticed() {
        let id = |partition| PartitionId { topic_id: TopicId(Uuid::from_u128(7)), partition };
        let [one, two] = [1, 2].map(Uuid::from_u128);
        let places = Places {
            replicas: [(id(0), one), (id(1), two), (id(2), one)].into(),
            paths: [(one, "/one".into()), (two, "/two".into())].into(),
        };
        let bytes = places.encode(Uuid::nil());
        assert_eq!(bytes.len(), 8 + 2 * 28 + 3 * 20 + 4);
        assert_eq!(Places::decode(&bytes), Some(places));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!((Places::decode(&damaged), Places::decode(&bytes[..at])), (None, None), "byte {at}");
        }
    }
}
