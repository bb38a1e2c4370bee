//! Each partition and offset has one value, which never changes: all consumers get the same value there.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

/// Values by partition and offset, as the first consumer saw them.
#[derive(Default)]
pub(crate) struct OneValue(BTreeMap<(i32, i64), Vec<u8>>);

impl OneValue {
    pub(crate) fn on_seen(&mut self, partition: i32, offset: i64, value: &[u8]) -> Result<()> {
        let known = self.0.entry((partition, offset)).or_insert_with(|| value.to_vec());
        let same = known == value;
        ensure!(same, "partition {partition} offset {offset}: first {}, then {}", shown(known), shown(value));
        Ok(())
    }

    /// A partition's values, by offset.
    pub(crate) fn of(&self, partition: i32) -> impl Iterator<Item = (i64, &Vec<u8>)> {
        self.0.range((partition, i64::MIN)..=(partition, i64::MAX)).map(|((_, offset), value)| (*offset, value))
    }

    /// A partition's highest seen offset + 1.
    pub(crate) fn end(&self, partition: i32) -> i64 {
        self.0.range((partition, i64::MIN)..=(partition, i64::MAX)).next_back().map_or(0, |((_, last), _)| last + 1)
    }

    pub(crate) fn get(&self, partition: i32, offset: i64) -> Option<&Vec<u8>> {
        self.0.get(&(partition, offset))
    }

    /// All values, by partition and offset.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&(i32, i64), &Vec<u8>)> {
        self.0.iter()
    }
}

/// The name at the beginning of a value, without the padding.
pub(crate) fn shown(value: &[u8]) -> String {
    String::from_utf8_lossy(value.split(|byte| *byte == b' ').next().unwrap_or_default()).into_owned()
}
