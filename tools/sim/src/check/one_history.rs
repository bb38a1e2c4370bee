//! The checker `one-history`: an entry of the metadata log that one broker knows to be committed is the same on every
//! broker and is on a majority of the disks; a term has one leader; and every new leader of a partition was in sync or
//! eligible before, or was named by a leader that stepped down.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use metadata::change::{Action, Reason};
use metadata::image::{Image, Partition};

use crate::replicas::{Committed, Entry};

/// The entries that any broker knew to be committed.
#[derive(Default)]
pub(crate) struct OneHistory {
    /// The oldest image that any broker had.
    oldest: Option<Image>,
    entries: BTreeMap<u64, Entry>,
    /// For each broker, the entries after its commit index. They may be committed without the broker knowing it yet.
    tails: BTreeMap<String, BTreeMap<u64, Entry>>,
    /// Each broker's commit index.
    commits: BTreeMap<String, u64>,
    /// All entries that any broker had, by index and term.
    proposed: BTreeMap<(u64, u64), Entry>,
}

impl OneHistory {
    /// A broker knows these entries to be committed.
    pub(crate) fn on_committed(&mut self, broker: &str, Committed { image, entries, tail }: Committed) -> Result<()> {
        self.commits.insert(broker.to_owned(), entries.last_key_value().map_or(image.version(), |(index, _)| *index));
        for (index, entry) in entries.iter().chain(&tail) {
            let known = self.proposed.entry((*index, entry.term)).or_insert_with(|| entry.clone());
            ensure!(known == entry, "{broker}: term {} has two different entries {index}", entry.term);
        }
        if self.oldest.as_ref().is_none_or(|oldest| image.version() < oldest.version()) {
            self.oldest = Some(image);
        }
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

    /// Checks that the last committed entry is on at least `copies_min` disks.
    pub(crate) fn check_copies(&self, copies_min: usize) -> Result<()> {
        let Some((index, entry)) = self.entries.last_key_value() else { return Ok(()) };
        let holds = |broker: &&String| self.commits[*broker] >= *index || self.tails[*broker].get(index) == Some(entry);
        let copies = self.tails.keys().filter(holds).count();
        ensure!(copies >= copies_min, "entry {index} is committed, but {copies} disks hold it");
        Ok(())
    }

    /// Returns the candidates for the current metadata. Each includes all entries known to be committed, and
    /// one broker's later entries. The result is empty if no broker has started. Fails if a new
    /// leader was neither in sync nor eligible before its election.
    pub(crate) fn replay(&self) -> Result<Vec<Image>> {
        let Some(mut image) = self.oldest.clone() else { return Ok(Vec::new()) };
        for (index, entry) in self.entries.range(image.version() + 1..) {
            ensure!(*index == image.version() + 1, "entry {} is known to nobody", image.version() + 1);
            image = apply(&image, *index, entry).with_context(|| format!("entry {index}"))?;
        }
        let tails = self.tails.values().map(|tail| {
            // A broker's later entries may have been replaced on other brokers, and then may fail to apply.
            let newer = tail.range(image.version() + 1..);
            newer.fold(image.clone(), |image, (index, entry)| apply(&image, *index, entry).unwrap_or(image))
        });
        Ok(tails.collect())
    }

    /// The first committed image for which `holds` is true.
    pub(crate) fn first_image(&self, holds: impl Fn(&Image) -> bool) -> Option<Image> {
        let oldest = self.oldest.clone()?;
        let entries = self.entries.range(oldest.version() + 1..);
        let mut images = entries.scan(oldest, |image, (index, entry)| {
            *image = apply(image, *index, entry).ok()?;
            Some(image.clone())
        });
        images.find(holds)
    }
}

/// Applies an entry to `image` and returns the new image.
fn apply(image: &Image, index: u64, entry: &Entry) -> Result<Image> {
    let Some(change) = &entry.change else { return Ok(image.skip(index)) };
    // Such a successor has the records of the leader that named it. The checkers of the logs verify that.
    let is_named = matches!(&change.action, Some(Action::ChangePartitions(it)) if it.reason() == Reason::SteppedDown);
    let (after, delta) = image.apply(index, change)?;
    for partition in &delta.partitions {
        if let (Some(before), Some(after)) = (image.partition(*partition), after.partition(*partition)) {
            check(before, after, is_named).with_context(|| format!("{partition:?}"))?;
        }
    }
    Ok(after)
}

fn check(before: &Partition, after: &Partition, is_named: bool) -> Result<()> {
    ensure!(after.leader_epoch >= before.leader_epoch, "the leader epoch fell");
    ensure!(after.partition_epoch >= before.partition_epoch, "the partition epoch fell");
    let Some(leader) = after.leader else { return Ok(()) };
    ensure!(after.isr.contains(&leader), "leader {leader:?} is not in the ISR {:?}", after.isr);
    if after.leader_epoch > before.leader_epoch || before.leader != after.leader {
        let was_in_sync = before.isr.contains(&leader) || before.elr.contains(&leader);
        ensure!(was_in_sync || is_named, "{leader:?} leads; {:?} were in sync, {:?} eligible", before.isr, before.elr);
        ensure!(after.leader_epoch > before.leader_epoch, "{leader:?} leads in an epoch of {:?}", before.leader);
    }
    Ok(())
}
