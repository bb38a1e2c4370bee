//! The checker `one-history`: an entry of the metadata log that one broker knows to be committed is the same on every
//! broker and is on a majority of the disks; a term has one leader; and every new leader of a partition was in sync or
//! eligible before, was named by a leader that stepped down, or had all records at a failover. Two images with the same
//! version are the same, whether brokers use them or have them in snapshots.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use metadata::change::{Action, Reason};
use metadata::image::{Image, Partition, is_tiered};
use model::{BrokerId, PartitionId};

use super::balance;
use crate::replicas::{Committed, Entry};

/// For each partition, the survivors of a failover that had all its records.
pub(crate) type Electable = BTreeMap<PartitionId, BTreeSet<BrokerId>>;

/// The entries that any broker knew to be committed.
#[derive(Default)]
pub(crate) struct OneHistory {
    /// The images of all snapshots that any broker had, by version.
    snapshots: BTreeMap<u64, Image>,
    entries: BTreeMap<u64, Entry>,
    /// For each broker, the entries after its commit index. They may be committed without the broker knowing it yet.
    tails: BTreeMap<String, BTreeMap<u64, Entry>>,
    commits: BTreeMap<String, u64>,
    /// All entries that any broker had, by index and term.
    proposed: BTreeMap<(u64, u64), Entry>,
    /// For each version, the first broker that was seen with that image, and its bytes.
    seen: BTreeMap<u64, (String, Vec<u8>)>,
    /// Set by a failover, which may elect these replicas although they are out of sync.
    pub electable: Electable,
}

impl OneHistory {
    /// A broker uses this image, or has it in a snapshot.
    pub(crate) fn on_image(&mut self, broker: &str, image: &Image) -> Result<()> {
        let (version, bytes) = (image.version(), image.to_bytes());
        let (first, known) = self.seen.entry(version).or_insert_with(|| (broker.to_owned(), bytes.clone()));
        // Each member writes the first image itself.
        let is_same = *known == bytes || first == broker || version <= 1;
        ensure!(is_same, "{first} and {broker} have different metadata at index {version}");
        Ok(())
    }

    /// A broker knows these entries to be committed.
    pub(crate) fn on_committed(&mut self, broker: &str, Committed { image, entries, tail }: Committed) -> Result<()> {
        self.commits.insert(broker.to_owned(), entries.last_key_value().map_or(image.version(), |(index, _)| *index));
        for (index, entry) in entries.iter().chain(&tail) {
            let known = self.proposed.entry((*index, entry.term)).or_insert_with(|| entry.clone());
            ensure!(known == entry, "{broker}: term {} has two different entries {index}", entry.term);
        }
        self.on_image(broker, &image)?;
        self.snapshots.entry(image.version()).or_insert(image);
        for (index, entry) in entries {
            let known = self.entries.entry(index).or_insert_with(|| entry.clone());
            ensure!(
                *known == entry,
                "{broker}: entry {index} is of term {} here, of term {} elsewhere, both committed",
                entry.term,
                known.term
            );
        }
        self.tails.insert(broker.to_owned(), tail);
        Ok(())
    }

    /// Checks that the last committed entry is on a majority of the voters' disks, less `lost` ones.
    pub(crate) fn check_copies(&self, lost: usize) -> Result<()> {
        let Some((index, entry)) = self.entries.last_key_value() else { return Ok(()) };
        let mut voters = self.images().map(|image| Ok(image?.voters().len())).collect::<Result<Vec<_>>>()?;
        // The entry may have been committed together with the last change of the voters.
        voters.dedup();
        let copies_min = voters.iter().rev().take(2).min().map_or(0, |voters| voters / 2 + 1 - lost);
        let holds = |broker: &&String| self.commits[*broker] >= *index || self.tails[*broker].get(index) == Some(entry);
        let copies = self.tails.keys().filter(holds).count();
        ensure!(copies >= copies_min, "entry {index} is committed, but {copies} disks hold it");
        Ok(())
    }

    /// Returns the candidates for the current metadata. Each includes all entries known to be committed, and
    /// one broker's later entries. The result is empty if no broker has started. Fails if a new
    /// leader was neither in sync nor eligible before its election.
    pub(crate) fn replay(&self) -> Result<Vec<Image>> {
        let Some(image) = self.images().try_fold(None, |_, image| image.map(Some))? else { return Ok(Vec::new()) };
        let tails = self.tails.values().map(|tail| {
            // A broker's later entries may have been replaced on other brokers, and then may fail to apply.
            let newer = tail.range(image.version() + 1..);
            newer.fold(image.clone(), |image, (index, entry)| self.apply(&image, *index, entry).unwrap_or(image))
        });
        Ok(tails.collect())
    }

    /// For each time that a partition's tiering was switched off, its local start just before. Changes that may yet be
    /// committed count too.
    pub(crate) fn switched_off(&self) -> Vec<(PartitionId, i64)> {
        let committed = Vec::from_iter(self.images().map_while(Result::ok));
        let tails = self.tails.values().map(|tail| {
            let next = |it: &Image| tail.get(&(it.version() + 1))?.applied_to(it, it.version() + 1);
            Vec::from_iter(std::iter::successors(committed.last().cloned(), next))
        });
        let tails = Vec::from_iter(tails);
        let tiers = |image: &Image, id: &PartitionId| image.topic(id.topic_id).map(|it| is_tiered(&it.configs));
        let steps = tails.iter().chain([&committed]).flat_map(|images| images.iter().zip(images.iter().skip(1)));
        let ended = steps.flat_map(|(before, after)| {
            before.tiers().filter(move |(id, _)| (tiers(before, id), tiers(after, id)) == (Some(true), Some(false)))
        });
        ended.map(|(id, tier)| (id, tier.local_start_offset)).collect()
    }

    /// The first committed image for which `holds` is true.
    pub(crate) fn first_image(&self, holds: impl Fn(&Image) -> bool) -> Option<Image> {
        self.images().map_while(Result::ok).find(holds)
    }

    /// The committed images, in order. Entries that a snapshot has replaced before any audit saw them are skipped.
    fn images(&self) -> impl Iterator<Item = Result<Image>> {
        std::iter::successors(self.snapshots.values().next().cloned().map(Ok), |image: &Result<Image>| {
            let image = image.as_ref().ok()?;
            let index = image.version() + 1;
            match self.entries.get(&index) {
                Some(entry) => Some(self.apply(image, index, entry).with_context(|| format!("entry {index}"))),
                None => self.snapshots.range(index..).next().map(|(_, later)| Ok(later.clone())),
            }
        })
    }

    /// Applies an entry to `image` and returns the new image.
    fn apply(&self, image: &Image, index: u64, entry: &Entry) -> Result<Image> {
        let Some(change) = &entry.change else { return Ok(image.skip(index)) };
        let has = |reason| matches!(&change.action, Some(Action::ChangePartitions(it)) if it.reason() == reason);
        // Such a successor has the records of the leader that named it. The checkers of the logs verify that.
        let is_named = has(Reason::SteppedDown);
        let (after, delta) = image.apply(index, change)?;
        for id in &delta.partitions {
            let Some(changed) = after.partition(*id) else { continue };
            balance::check_added(image, image.partition(*id), changed).with_context(|| format!("{id:?}"))?;
            if let Some(before) = image.partition(*id) {
                if has(Reason::Planned)
                    && image.topic(id.topic_id).is_some_and(|it| image.placement(&it.configs).is_none())
                {
                    balance::check_sites(image, before, changed).with_context(|| format!("{id:?}"))?;
                }
                check(before, changed, is_named || self.is_electable(*id, changed))
                    .with_context(|| format!("{id:?}"))?;
            }
        }
        Ok(after)
    }

    fn is_electable(&self, id: PartitionId, partition: &Partition) -> bool {
        self.electable.get(&id).zip(partition.leader).is_some_and(|(electable, leader)| electable.contains(&leader))
    }
}

fn check(before: &Partition, after: &Partition, is_excused: bool) -> Result<()> {
    ensure!(after.leader_epoch >= before.leader_epoch, "the leader epoch fell");
    ensure!(after.partition_epoch >= before.partition_epoch, "the partition epoch fell");
    let Some(leader) = after.leader else { return Ok(()) };
    ensure!(after.isr.contains(&leader), "leader {leader:?} is not in the ISR {:?}", after.isr);
    if after.leader_epoch > before.leader_epoch || before.leader != after.leader {
        let was_in_sync = before.isr.contains(&leader) || before.elr.contains(&leader);
        ensure!(
            was_in_sync || is_excused,
            "{leader:?} leads; {:?} were in sync, {:?} eligible",
            before.isr,
            before.elr
        );
        ensure!(after.leader_epoch > before.leader_epoch, "{leader:?} leads in an epoch of {:?}", before.leader);
    }
    Ok(())
}
