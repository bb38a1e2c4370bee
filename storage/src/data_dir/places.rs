//! `replica-directories`: which data directory holds each replica of a broker that has several. The file is in the
//! directory with the metadata, so it outlives the others.
//!
//! *Which core*: metadata.
//! *Invariants*: the file is replaced atomically; any corruption causes the whole file to be rejected. Its supplement,
//! `replica-directories.added`, has only new replicas: if both files have a record, that of the main file is newer.
//! *Not here*: choosing directories, and what follows when one is gone (the server).
//! *Why* a file: a partition's directory is created with its first record, so a missing one proves nothing.
//!
//! ```text
//! "CHRDIRS1" | directories | crc32c u32 of everything before; all big-endian
//! directory: id, 16 bytes | length u32 | path | count u32 | count times: topic id, 16 bytes | partition i32
//! ```

mod records;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use model::{PartitionId, TopicId};
use uuid::Uuid;

use super::{DataDir, supplement};
use crate::disk::{Disk, DiskError, DiskErrorReason};
pub use records::Records;

pub const FILE_NAME: &str = "replica-directories";
const SUPPLEMENT_NAME: &str = "replica-directories.added";
/// Name of the format; the last character is its version.
const MAGIC: &[u8; 8] = b"CHRDIRS1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// The id of each replica's directory.
    pub replicas: Records,
    /// Where each directory was last seen. Only directories with replicas are stored.
    pub paths: BTreeMap<Uuid, PathBuf>,
}

impl Places {
    /// Returns `None` if the broker has never had more than one directory.
    pub async fn load(disk: &Disk, data_dir: &Path) -> Result<Option<Places>, DiskError> {
        let Some(main) = Places::read(disk, data_dir.join(FILE_NAME)).await? else { return Ok(None) };
        let mut places = Places::read(disk, data_dir.join(SUPPLEMENT_NAME)).await?.unwrap_or_default();
        places.replicas.all_mut().extend(main.replicas.iter());
        places.paths.extend(main.paths);
        Ok(Some(places))
    }

    async fn read(disk: &Disk, path: PathBuf) -> Result<Option<Places>, DiskError> {
        let bytes = match disk.read_small(&path).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => return Ok(None),
            read => read?,
        };
        let reason = "it is damaged. If all data directories are intact, remove it: the broker then searches them";
        let damaged = || DiskError { operation: "read", path, reason: DiskErrorReason::Io(reason.to_owned()) };
        Places::decode(&bytes).map(Some).ok_or_else(damaged)
    }

    /// Whether the next save writes only a supplement, which earlier releases ignore. [`Records::all_mut`] prevents that.
    pub fn is_supplemented(&self) -> bool {
        let records = &self.replicas;
        records.written.is_some_and(|written| supplement::is_cheaper(records.added.len(), written, records.count()))
    }

    /// Leaves out the replicas of `dir` itself: they cannot be lost without the file. If there is no space, the files are
    /// unchanged.
    pub async fn save(&mut self, dir: &DataDir) -> Result<(), DiskError> {
        let (disk, own, supplement) = (&dir.disk, dir.identity.directory_id, dir.path.join(SUPPLEMENT_NAME));
        if self.is_supplemented() {
            disk.replace_small(&supplement, &self.encode(self.replicas.added.iter(), own)).await?;
            self.replicas.written = self.replicas.written.map(|written| written + self.replicas.added.len());
            return Ok(());
        }
        self.replicas.all_mut();
        let has_supplement = disk.exists(&supplement).await?;
        disk.replace_small(&dir.path.join(FILE_NAME), &self.encode(self.replicas.iter(), own)).await?;
        if has_supplement {
            // The main file has changed, so the caller must not go on as after a shortage.
            let failed = |error: DiskError| DiskError { reason: DiskErrorReason::Io(error.to_string()), ..error };
            supplement::remove(disk, &supplement).await.map_err(failed)?;
        }
        self.replicas.written = Some(0);
        Ok(())
    }

    fn encode<'a>(&self, replicas: impl Iterator<Item = (&'a PartitionId, &'a Uuid)>, left_out: Uuid) -> Vec<u8> {
        let mut by_directory: BTreeMap<Uuid, Vec<PartitionId>> = BTreeMap::new();
        replicas.for_each(|(id, directory)| by_directory.entry(*directory).or_default().push(*id));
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
    use crate::data_dir::identity::Identity;
    use crate::disk::{SimDisk, SimDiskOptions, sim_block_on};

    fn id(partition: i32) -> PartitionId {
        PartitionId { topic_id: TopicId(Uuid::from_u128(7)), partition }
    }

    #[test]
    fn a_new_replica_does_not_rewrite_the_records_of_the_others() {
        let (sim, path) = (SimDisk::new(1, SimDiskOptions::default()), Path::new("/data"));
        let (disk, [own, one, two]) = (Disk::Sim(sim.clone()), [1, 2, 3].map(Uuid::from_u128));
        let file = |name| sim.file_bytes(&path.join(name));
        let stored = async || Places::load(&disk, path).await.unwrap().unwrap().replicas;
        sim_block_on(&sim, async {
            let identity = Identity { cluster_id: None, node_id: 1, directory_id: own };
            let (dir, mut places) = (DataDir::open(&disk, path, &identity).await.unwrap(), Places::default());
            (0..1000).for_each(|partition| places.replicas.insert(id(partition), one));
            places.save(&dir).await.unwrap();
            let main = file(FILE_NAME);
            for partition in 1000..1003 {
                places.replicas.insert(id(partition), one);
                places.save(&dir).await.unwrap();
            }
            let added = file(SUPPLEMENT_NAME).unwrap();
            assert!(file(FILE_NAME) == main && added.len() < 100);
            assert!(stored().await.iter().eq(places.replicas.iter()));

            places.replicas.insert(id(1000), own);
            places.replicas.insert(id(1001), two);
            places.save(&dir).await.unwrap();
            assert_eq!(stored().await.get(&id(1000)), None);
            sim.set_file_bytes(&path.join(SUPPLEMENT_NAME), &added);
            assert_eq!(stored().await.get(&id(1001)), Some(&two), "a crash may leave the supplement behind");
        });
    }

    #[test]
    fn places_are_read_back_and_any_damage_is_noticed() {
        let [one, two] = [1, 2].map(Uuid::from_u128);
        let mut places = Places { paths: [(one, "/one".into()), (two, "/two".into())].into(), ..Places::default() };
        (0..).zip([one, two, one]).for_each(|(partition, directory)| places.replicas.insert(id(partition), directory));
        let bytes = places.encode(places.replicas.iter(), Uuid::nil());
        assert_eq!(bytes.len(), 8 + 2 * 28 + 3 * 20 + 4);
        assert_eq!(Places::decode(&bytes), Some(places));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!((Places::decode(&damaged), Places::decode(&bytes[..at])), (None, None), "byte {at}");
        }
    }
}
