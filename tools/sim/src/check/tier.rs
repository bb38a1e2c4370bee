//! The checkers of tiered partitions.
//!
//! `tier-whole`: the store has every offset of the committed tier, and no replica that may lead begins above the local
//! start. The tier's start rises only by retention, DeleteRecords or switching off. No record leaves the disks
//! while the store lacks it.
//! `tier-equal`: the uploads have the records that clients were told of, and no object changes.
//! `tier-ends`: in the idle cluster, closed segments are uploaded, lost uploads are mended, local retention holds,
//! and unused objects go.
//! *Not here*: reading the objects, which finds those that are missing or overlap (`uploads`).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use metadata::controller::COPY_DISABLE;
use metadata::image::{Configs, Image, Tier, deletes_inherited, is_tiered};
use remote_store::sim::SimStore;

use super::history::History;
use crate::replicas::ReplicaLog;
use crate::uploads::Uploads;

/// For a topic whose retention deletes nothing within the run. Otherwise the checker `retention` applies.
pub(crate) fn check_start(history: &History, tier: &Tier) -> Result<()> {
    let (start, asked_end) = (tier.start_offset, history.deleted.asked_end());
    ensure!(start <= asked_end, "the tier starts at {start}, but only the records below {asked_end} may be deleted");
    Ok(())
}

/// Checks that no offset is missing between the store and a replica that may lead.
pub(crate) fn check_seam(history: &History, tier: &Tier, log: &ReplicaLog) -> Result<()> {
    let (first, local_start) = (log.segment_bases.first().copied().unwrap_or(0), tier.local_start_offset);
    let is_whole = tier.stored.is_none() || first <= local_start.max(history.deleted.asked_end());
    ensure!(is_whole, "the disk begins at {first}, but the committed local start is {local_start}");
    Ok(())
}

/// Checks that the store lacks no record below `end_offset`.
pub(crate) fn check_mended(uploads: &Uploads, end_offset: i64) -> Result<()> {
    let mut lacking = uploads.spoilt.clone();
    lacking.keep_within(uploads.tier.start_offset..end_offset);
    ensure!(
        lacking.is_empty(),
        "the store lacks {lacking:?}, with the local start at {}",
        uploads.tier.local_start_offset
    );
    Ok(())
}

/// A record with a key may have been compacted before its upload: the checker `newest-value` looks at those.
pub(crate) fn check_equal(history: &History, uploads: &Uploads) -> Result<()> {
    for (offset, told) in history.told().range(uploads.tier.start_offset..uploads.tier.end_offset) {
        let stored = uploads.log.records.get(offset);
        ensure!(
            stored.map_or(told.key.is_some(), |stored| stored == told),
            "clients were told of {told} at offset {offset}, but the store has {:?}",
            stored.map(ToString::to_string)
        );
    }
    Ok(())
}

/// Checks the idle leader. `now_ms` is `None` if the wall clock has jumped.
pub(crate) fn check_leader(configs: &Configs, tier: &Tier, log: &ReplicaLog, now_ms: Option<i64>) -> Result<()> {
    if !is_tiered(configs) || configs.get(COPY_DISABLE).is_some_and(|value| value == "true") {
        return Ok(());
    }
    let (end, closed_end) = (tier.end_offset.max(log.start_offset), log.active_base_offset);
    ensure!(end >= closed_end, "the closed segments from {end} to {closed_end} are not uploaded");
    let Some(&second) = log.segment_bases.get(1) else { return Ok(()) };
    let limit = |name: &str| configs.get(name)?.parse::<i64>().ok().filter(|limit| *limit >= 0);
    let later_bytes: i64 = log.batches_after(second).map(|batch| batch.bytes.len() as i64).sum();
    let newest_ms = log.records.range(..second).map(|(_, record)| record.timestamp_ms).max();
    // A segment with only a gap has no timestamps, and ages from when the broker wrote it.
    let has_records = log.records.range(log.segment_bases[0]..second).next().is_some();
    let age_ms = now_ms.zip(newest_ms).filter(|_| has_records).map_or(0, |(now_ms, newest_ms)| now_ms - newest_ms);
    for (name, value) in [("local.retention.bytes", later_bytes), ("local.retention.ms", age_ms)] {
        ensure!(limit(name).is_none_or(|limit| value <= limit), "the segment below {second} exceeds {name}");
    }
    Ok(())
}

/// Checks any idle replica.
pub(crate) fn check_evicted(tier: &Tier, log: &ReplicaLog) -> Result<()> {
    let Some(end) = log.segment_bases.get(1).filter(|end| **end <= tier.local_start_offset) else { return Ok(()) };
    bail!("the segment below {end} is on the disk, but the local start is {}", tier.local_start_offset)
}

/// The objects that were in the store before their topics were purged. Later ones do not count: the simulated deletion
/// delay is so short that a late write or an isolated broker can outlast it. Each has the number of its changes.
#[derive(Default)]
pub(crate) struct Objects(BTreeMap<String, (Bytes, u32)>);

impl Objects {
    /// Fails if an object has changed.
    pub(crate) fn note(&mut self, store: &SimStore, image: &Image) -> Result<()> {
        let folders = Vec::from_iter(image.topics().map(|topic| topic.tier_folder().0.to_string()));
        for (key, bytes) in store.objects() {
            if folders.iter().any(|folder| key.starts_with(folder)) && store.spoilt(&key).is_none() {
                let before = self.0.insert(key.clone(), (bytes.clone(), store.changes(&key)));
                ensure!(before.is_none_or(|(before, _)| before == bytes), "{key} has changed");
            }
        }
        Ok(())
    }

    /// Checks that only those are left that a topic refers to.
    pub(crate) fn check_swept(&self, store: &SimStore, image: &Image) -> Result<()> {
        let mut used = BTreeSet::new();
        for (id, _) in image.listed_topics().flat_map(|topic| image.tiers_of(topic.id)) {
            used.extend(Uploads::read(store, image, id)?.keys);
        }
        let manifests = image.tiers().filter_map(|(_, tier)| Some(format!(".{}.head", tier.stored.as_ref()?.manifest)));
        let heads = Vec::from_iter(manifests);
        let is_used = |key: &String| used.contains(key) || heads.iter().any(|head| key.ends_with(head));
        let is_adopted = |key: &String| {
            let mut adopting = image.listed_topics().filter(|topic| deletes_inherited(&topic.configs));
            image.history().lineage() == 0 || adopting.any(|topic| key.starts_with(&topic.tier_folder().0.to_string()))
        };
        // An object may have been put back, or written once more, after its topic was purged.
        let is_there = |key: &String| {
            store.object(key).is_some() && store.spoilt(key).is_none() && store.changes(key) == self.0[key].1
        };
        let mut left = self.0.keys().filter(|key| is_there(key) && !is_used(key) && is_adopted(key));
        let Some(first) = left.next() else { return Ok(()) };
        bail!("nothing refers to {first}, and to {} more objects", left.count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_without_a_reason_and_a_wrong_upload_are_detected() {
        let (mut history, tier) =
            (History::of(&["a", "b"]), Tier { start_offset: 1, end_offset: 2, ..Tier::default() });
        assert!(check_start(&history, &tier).is_err());
        history.deleted.on_asked(1);
        assert!(check_start(&history, &tier).is_ok());
        let uploads =
            |records: &[&str]| Uploads { tier: tier.clone(), log: ReplicaLog::of(records), ..Uploads::default() };
        assert!(check_equal(&history, &uploads(&["x", "b"])).is_ok());
        assert!(check_equal(&history, &uploads(&["a", "x"])).is_err());
        assert!(check_equal(&history, &uploads(&["a"])).is_err());
    }

    #[test]
    fn a_leader_that_stops_uploading_or_evicting_is_detected() {
        let log = ReplicaLog { segment_bases: vec![0, 1], active_base_offset: 1, ..ReplicaLog::of(&["a", "bb"]) };
        let passes = |end_offset, name: &str, value: &str| {
            let configs = [("remote.storage.enable", "true"), (name, value)].map(|(name, it)| (name.into(), it.into()));
            check_leader(&configs.into(), &Tier { end_offset, ..Tier::default() }, &log, Some(2)).is_ok()
        };
        for name in ["local.retention.bytes", "local.retention.ms"] {
            assert_eq!([passes(1, name, "2"), passes(0, name, "2"), passes(1, name, "1")], [true, false, false]);
        }
        assert!(check_evicted(&Tier { local_start_offset: 1, ..Tier::default() }, &log).is_err());
    }
}
