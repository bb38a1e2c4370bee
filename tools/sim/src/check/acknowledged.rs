//! No acknowledged record is lost: once the faults stop, consumers read at each offset the value that was acknowledged
//! there, and two values are never acknowledged at one offset. A single broker flushes before it acknowledges, so with
//! one broker this also holds for acks=1.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::deleted::Deleted;
use super::one_value::{OneValue, shown};

/// Values by partition and offset.
#[derive(Default)]
pub(crate) struct Acknowledged(BTreeMap<(i32, i64), Vec<u8>>);

impl Acknowledged {
    /// These values are acknowledged, with offsets from `base_offset` on.
    pub(crate) fn on_acknowledged(&mut self, partition: i32, base_offset: i64, values: &[Vec<u8>]) -> Result<()> {
        ensure!(base_offset >= 0, "partition {partition}: acknowledged without an offset");
        for (offset, value) in (base_offset..).zip(values) {
            let known = self.0.entry((partition, offset)).or_insert_with(|| value.clone());
            let (known, value) = (shown(known), shown(value));
            ensure!(known == value, "partition {partition} offset {offset}: acknowledged for {known} and for {value}");
        }
        Ok(())
    }

    /// A partition's acknowledged values, by offset.
    pub(crate) fn of(&self, partition: i32) -> impl Iterator<Item = (i64, &Vec<u8>)> {
        self.0.range((partition, i64::MIN)..=(partition, i64::MAX)).map(|((_, offset), value)| (*offset, value))
    }

    /// A partition's highest acknowledged offset + 1.
    pub(crate) fn end(&self, partition: i32) -> i64 {
        self.0.range((partition, i64::MIN)..=(partition, i64::MAX)).next_back().map_or(0, |((_, last), _)| last + 1)
    }

    /// Checks that all acknowledged values were read, except those that may have been deleted before a consumer read
    /// them.
    pub(crate) fn check(&self, read: &OneValue, deleted: &Deleted) -> Result<()> {
        for (&(partition, offset), value) in &self.0 {
            let found = read.get(partition, offset);
            let may_be_gone = found.is_none() && offset < deleted.possible_end(partition);
            ensure!(
                found == Some(value) || may_be_gone,
                "partition {partition} offset {offset}: {} was acknowledged, {} is there",
                shown(value),
                found.map_or("nothing".into(), |found| shown(found))
            );
        }
        Ok(())
    }
}
