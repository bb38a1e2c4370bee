//! An idempotent producer writes no duplicate and leaves no gap: its values 0, 1, 2 and so on are in the partition in
//! this order, each once. Values may be missing only where records were deleted before a consumer read them.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::deleted::Deleted;
use super::one_value::{OneValue, shown};

/// Values of idempotent producers are named `i<producer>-<number>`.
pub(crate) fn check(read: &OneValue, deleted: &Deleted) -> Result<()> {
    // By partition and producer: the number that must come next, and whether numbers may be missing before it.
    let mut next: BTreeMap<(i32, String), (u64, bool)> = BTreeMap::new();
    for (&(partition, offset), value) in read.iter() {
        let name = shown(value);
        let Some((producer, number)) = name.split_once('-').filter(|_| name.starts_with('i')) else { continue };
        let deleted_end = deleted.possible_end(partition);
        let (due, may_miss) = next.entry((partition, producer.into())).or_insert((0, deleted_end > 0));
        let number: u64 = number.parse()?;
        ensure!(
            number == *due || (*may_miss && number > *due),
            "partition {partition} offset {offset}: {name} stands where {producer}-{due} is due"
        );
        (*due, *may_miss) = (number + 1, offset < deleted_end);
    }
    Ok(())
}
