//! Decides what retention deletes of a tiered partition. It needs only the metadata and the leader's log, so it also
//! works while the store is down. Pure.
//!
//! *Invariants*: no byte counts twice. A segment that is partly uploaded counts only with that part, so an error keeps
//! records longer.

use metadata::image::Tier;
use storage::log::Outline;

/// The limits of total or of local retention, and the time at which they are applied.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
    pub now_ms: i64,
}

impl Limits {
    /// Whether retention deletes the oldest records, given their newest time and the bytes that follow them.
    pub fn drops(self, newest_ms: i64, later_bytes: u64) -> bool {
        self.ms.is_some_and(|max| self.now_ms.saturating_sub(newest_ms) > max)
            || self.bytes.is_some_and(|max| later_bytes >= max)
    }
}

/// The partition's start after retention. It moves only if all uploads expire; otherwise see [`needs_manifest`].
pub fn start_offset(tier: &Tier, log: &Outline, limits: Limits) -> i64 {
    if tier.stored.as_ref().is_some_and(|it| !limits.drops(it.newest_ms, log.bytes_from(tier.end_offset))) {
        return tier.start_offset;
    }
    let later = log.closed.iter().filter(|segment| segment.offsets.end > tier.end_offset);
    let dropped = later.take_while(|segment| limits.drops(segment.newest_ms, segment.later_bytes));
    dropped.last().map_or(tier.end_offset, |last| last.offsets.end)
}

/// Whether the manifest names deleted records, or retention drops its first upload.
pub fn needs_manifest(tier: &Tier, log: &Outline, limits: Limits) -> bool {
    tier.stored.as_ref().is_some_and(|stored| {
        let later_bytes = stored.bytes.saturating_sub(stored.first_bytes) + log.bytes_from(tier.end_offset);
        stored.start_offset < tier.start_offset || limits.drops(stored.first_ms, later_bytes)
    })
}

/// The end of the uploaded segments that local retention drops.
pub fn local_start_offset(tier: &Tier, log: &Outline, limits: Limits) -> i64 {
    let uploaded = log.closed.iter().take_while(|segment| segment.offsets.end <= tier.end_offset);
    // A timestamp in the future must not keep a segment on the disk.
    let dropped = uploaded.take_while(|it| limits.drops(it.newest_ms.min(it.seen_ms), it.later_bytes));
    dropped.map(|segment| segment.offsets.end).fold(tier.local_start_offset, i64::max)
}

/// No record below `offset` has a later timestamp.
pub fn evicted_ms(tier: &Tier, log: &Outline, offset: i64) -> i64 {
    let has_all =
        offset <= log.rest.0 && log.closed.first().is_some_and(|it| it.offsets.start <= tier.local_start_offset);
    let evicted = log.closed.iter().take_while(|segment| segment.offsets.start < offset);
    let earlier_ms = tier.newest_ms_below(if has_all { tier.local_start_offset } else { offset });
    evicted.map(|segment| segment.newest_ms).fold(earlier_ms, i64::max)
}
