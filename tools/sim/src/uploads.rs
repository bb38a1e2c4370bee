//! Reads a partition's committed uploads directly from the store, bypassing the brokers and the store's faults.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metadata::image::{Image, Tier};
use model::PartitionId;
use remote_store::sim::{SimStore, Spoilt};
use tier::{Kind, List, Location, Name, Offsets};

use crate::replicas::ReplicaLog;

/// The default is that of a partition without a tier.
#[derive(Default)]
pub(crate) struct Uploads {
    pub tier: Tier,
    /// The uploaded batches. The first ones may be deleted.
    pub log: ReplicaLog,
    /// The objects that the tier refers to.
    pub keys: BTreeSet<String>,
    /// The uploads that the store has spoilt for good. `log` has what was written.
    pub spoilt: Offsets,
}

impl Uploads {
    /// Fails if an object is missing or damaged, or if the objects do not have each offset of the tier once.
    pub(crate) fn read(store: &SimStore, image: &Image, id: PartitionId) -> Result<Uploads> {
        let Some((topic, tier)) = image.topic(id.topic_id).zip(image.tier(id)) else { return Ok(Uploads::default()) };
        let mut uploads = Uploads { tier: Tier::clone(tier), ..Uploads::default() };
        uploads.log.begin_at(tier.start_offset);
        if let Some(stored) = &tier.stored {
            let folder = format!("{}/{}", topic.tier_folder().0, id.partition);
            uploads.add_list(store, &folder, &stored.manifest, stored.start_offset)?;
        }
        let ReplicaLog { start_offset: start, end_offset: end, .. } = uploads.log;
        ensure!(start <= tier.start_offset && end == tier.end_offset, "the store has {start} to {end} of {tier:?}");
        Ok(Uploads { log: uploads.log.with_table(), ..uploads })
    }

    fn add_list(&mut self, store: &SimStore, folder: &str, name: &str, start_offset: i64) -> Result<()> {
        let name = Name::parse(name).with_context(|| format!("{name} is not a name"))?;
        let is_upload = name.kind == Kind::Upload;
        let bytes = self.object(store, format!("{folder}/{name}{}", if is_upload { "/index" } else { "" }))?;
        let list = List::from_bytes(name, &bytes).with_context(|| format!("{name} is damaged"))?;
        // An upload stays whole, but a page may name uploads that are gone.
        for entry in list.entries.iter().filter(|entry| is_upload || entry.end_offset > start_offset) {
            let Some(Location { part, position, .. }) = entry.block else {
                self.add_list(store, folder, &entry.name, start_offset)?;
                continue;
            };
            let key = format!("{folder}/{name}/{part}");
            let mut block = self.object(store, key.clone())?.split_off(position as usize);
            let positions = position as usize..position as usize + entry.bytes as usize;
            let is_intact =
                || store.object(&key).is_some_and(|it| it.get(positions).is_some_and(|it| block.starts_with(it)));
            if matches!(store.spoilt(&key), Some((Spoilt::ForGood, _))) && !is_intact() {
                self.spoilt.insert(entry.offsets());
            }
            block.truncate(entry.bytes as usize);
            if self.log.batches.is_empty() {
                self.log.begin_at(records::batch::BatchHeader::parse(&block)?.base_offset);
            }
            let (rest, end) = (self.log.append(block)?, self.log.end_offset);
            ensure!(rest.is_empty() && end == entry.end_offset, "{name} does not continue at offset {end}");
        }
        Ok(())
    }

    fn object(&mut self, store: &SimStore, key: String) -> Result<Bytes> {
        let object = store
            .spoilt(&key)
            .map(|(_, written)| written)
            .or_else(|| store.object(&key))
            .with_context(|| format!("{key} is missing"))?;
        self.keys.insert(key);
        Ok(object)
    }

    /// What a replica can serve: the uploads below the tier's local start, and its own log from there.
    pub(crate) fn in_front_of(&self, local: ReplicaLog) -> Result<ReplicaLog> {
        let Tier { start_offset, local_start_offset: seam, .. } = self.tier;
        if start_offset == seam {
            return Ok(local);
        }
        let ReplicaLog { segment_bases, recorded_epochs, has_remains, batches, .. } = local;
        let mut log = ReplicaLog { segment_bases, recorded_epochs, has_remains, ..ReplicaLog::default() };
        let uploaded = self.log.batches.iter().filter(|batch| batch.end_offset <= seam);
        for batch in uploaded.chain(batches.iter().filter(|batch| batch.end_offset > seam)) {
            log.add_batch(batch.bytes.clone())?;
        }
        let (end_offset, active_base_offset) = (log.end_offset.max(seam), local.active_base_offset);
        Ok(ReplicaLog { start_offset, local_start_offset: seam, active_base_offset, end_offset, ..log }.with_table())
    }
}
