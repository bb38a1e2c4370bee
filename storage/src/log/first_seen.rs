//! Stores when each segment without record timestamps was first seen. Time-based retention derives the segment's age
//! from that time.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: a stored time is never replaced by a later one, so that a restart makes no segment younger; a
//! truncation removes the file, so that no segment inherits the age of another that began at the same offset.
//! *Why*: some clients (older sarama) leave a batch's largest timestamp at -1. Without this file their records would
//! never expire.
//! *Why* not the file's modification time: a copy of the data directory has new ones, and a simulated disk has none.
//!
//! ```text
//! segments-first-seen: "0\n" (the format), then for each such segment "<base offset> <ms since the Unix epoch>\n"
//! ```

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use super::maintenance::StepError;
use super::segment::Segment;
use super::segments::Segments;
use super::small;
use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};

pub(super) const FIRST_SEEN_NAME: &str = "segments-first-seen";
const FORMAT: &str = "0";
/// 2026-01-01. No segment can have been seen before this file format existed, so an earlier time comes from a wrong
/// clock, as on a board without a battery. If it were stored, all such segments would expire as soon as the clock is
/// right.
const SEEN_MS_MIN: i64 = 1_767_225_600_000;

/// Wall-clock times by base offset.
pub(super) type FirstSeen = BTreeMap<i64, i64>;

pub(super) struct NoteFirstSeen {
    disk: Disk,
    dir: Rc<Home>,
    times: FirstSeen,
}

impl NoteFirstSeen {
    /// Returns the maintenance step that stores, for each segment without timestamps, when the broker first saw it. The
    /// step is due if that time is not stored yet for a segment that has stopped growing. An active segment from an
    /// earlier process counts as such a segment, because it is rolled before the next append.
    pub(super) fn plan_if_due(
        segments: &Segments,
        stored: &FirstSeen,
        disk: &Disk,
        dir: &Rc<Home>,
    ) -> Option<NoteFirstSeen> {
        let has_no_timestamp = |segment: &&Segment| segment.bytes > 0 && segment.max_timestamp == Some(-1);
        let active_base_offset = segments.active().base_offset;
        let grows = |segment: &Segment| segment.in_use && segment.base_offset == active_base_offset;
        let without_timestamp = segments.iter().filter(has_no_timestamp).filter(|segment| !grows(segment));
        let times = without_timestamp.filter_map(|segment| Some((segment.base_offset, segment.newest_ms()?)));
        let times: FirstSeen = times.collect();
        let is_due = times.keys().any(|base_offset| !stored.contains_key(base_offset));
        // The log's first flush creates the directory.
        let is_due = is_due && dir.is_made();
        is_due.then(|| NoteFirstSeen { disk: disk.clone(), dir: Rc::clone(dir), times })
    }

    /// Notes in `stored` the first-seen times that this step has written to disk.
    pub(super) fn apply(self, stored: &mut FirstSeen) {
        *stored = self.times;
    }

    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let lines = self.times.iter().map(|(base_offset, seen_ms)| format!("{base_offset} {seen_ms}\n"));
        let text = format!("{FORMAT}\n{}", lines.collect::<String>());
        small::replace(&self.disk, &self.dir, vec![(FIRST_SEEN_NAME.to_owned(), text.into_bytes())]).await
    }
}

/// The stored times; empty if the file is missing or damaged: then the segments count as new.
pub(super) async fn read(disk: &Disk, dir: &Path) -> Result<FirstSeen, DiskError> {
    let Some(text) = small::read(disk, &dir.join(FIRST_SEEN_NAME)).await? else { return Ok(FirstSeen::new()) };
    let times = parse(&String::from_utf8_lossy(&text));
    if times.is_none() {
        tracing::warn!("{}/{FIRST_SEEN_NAME} is damaged: segments without timestamps are kept longer", dir.display());
    }
    Ok(times.unwrap_or_default())
}

fn parse(text: &str) -> Option<FirstSeen> {
    let lines = text.strip_prefix(FORMAT)?.strip_prefix('\n')?.lines();
    let parse_line = |line: &str| {
        let (base_offset, seen_ms) = line.split_once(' ')?;
        Some((base_offset.parse().ok()?, seen_ms.parse().ok()?))
    };
    lines.map(parse_line).collect()
}

impl Segment {
    /// The largest timestamp of the segment's records, or `seen_ms` if they have no timestamps. `None`: not known.
    pub(super) fn newest_ms(&self) -> Option<i64> {
        match self.max_timestamp? {
            -1 => Some(self.seen_ms).filter(|seen_ms| *seen_ms >= SEEN_MS_MIN),
            max_timestamp => Some(max_timestamp),
        }
    }
    /// The age of the segment's newest record. `None`: its timestamps are not read yet. Unlike [`Segment::newest_ms`],
    /// this trusts a wrong clock for as long as it stays wrong; once it is corrected, the age begins again.
    pub(super) fn newest_age_ms(&mut self, now_ms: i64) -> Option<i64> {
        if self.max_timestamp? == -1 && self.seen_ms < SEEN_MS_MIN && now_ms >= SEEN_MS_MIN {
            self.seen_ms = now_ms;
        }
        Some(now_ms.saturating_sub(self.newest_ms().unwrap_or(self.seen_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_gives_no_ages() {
        assert_eq!(parse("0\n0 17\n1200 18\n"), Some(FirstSeen::from([(0, 17), (1200, 18)])));
        assert_eq!(parse("0\n"), Some(FirstSeen::new()));
        for damaged in ["", "1\n0 17\n", "0\n0 17\n12", "0\n0 1x\n", "\0\0\0"] {
            assert_eq!(parse(damaged), None, "{damaged:?}");
        }
    }
}
