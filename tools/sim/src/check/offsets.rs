//! The checkers that examine the fetches of one connection.
//!
//! `offsets`: log start <= high watermark, and nothing at or above the high watermark is served. The high watermark
//! never falls while a broker process lives; a connection never outlives that process. Offsets rise, and only
//! compaction and imports leave gaps.
//! `reader-ends`: fetches below the high watermark bring the reader forward.

use anyhow::{Result, ensure};

/// How many fetches in a row may return nothing although there is more to read. One can, if its wait ends just as new
/// records arrive.
const FRUITLESS_MAX: u32 = 5;

/// The offsets of one partition, as one connection sees them.
#[derive(Default)]
pub(crate) struct FetchedOffsets {
    high_watermark: i64,
    fruitless: u32,
}

impl FetchedOffsets {
    /// A fetch was answered with these offsets.
    pub(crate) fn on_fetched(&mut self, log_start: i64, high_watermark: i64) -> Result<()> {
        let before = std::mem::replace(&mut self.high_watermark, high_watermark);
        ensure!(high_watermark >= before, "the high watermark fell from {before} to {high_watermark}");
        ensure!((0..=high_watermark).contains(&log_start), "log start {log_start}, high watermark {high_watermark}");
        Ok(())
    }

    /// A record was served; `due` is the offset after the previous one.
    pub(crate) fn on_record(&self, offset: i64, due: i64, has_gaps: bool) -> Result<()> {
        let high_watermark = self.high_watermark;
        ensure!(offset < high_watermark, "offset {offset} is served, the high watermark is {high_watermark}");
        ensure!(offset == due || has_gaps && offset > due, "offset {offset} follows where {due} is due");
        Ok(())
    }

    /// A fetch without an error has brought the reader from one offset to another.
    pub(crate) fn on_advanced(&mut self, from: i64, to: i64) -> Result<()> {
        self.fruitless = if from == to && to < self.high_watermark { self.fruitless + 1 } else { 0 };
        let FetchedOffsets { high_watermark, fruitless } = *self;
        ensure!(
            fruitless <= FRUITLESS_MAX,
            "{fruitless} fetches at offset {from} returned nothing, the high watermark is {high_watermark}"
        );
        Ok(())
    }
}

/// The checker `fresh-reads`: `acknowledged_end` is as of the moment before a `safe` fetch was sent.
pub(crate) fn check_fresh(high_watermark: i64, acknowledged_end: i64) -> Result<()> {
    ensure!(
        high_watermark >= acknowledged_end,
        "a read ends at {high_watermark}; all below {acknowledged_end} was acknowledged"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_is_stuck_below_the_high_watermark_is_detected() {
        let mut offsets = FetchedOffsets::default();
        offsets.on_fetched(0, 9).unwrap();
        assert!((0..100).all(|_| offsets.on_advanced(9, 9).is_ok()), "it is at the end");
        assert!((0..FRUITLESS_MAX).all(|_| offsets.on_advanced(4, 4).is_ok()));
        assert!(offsets.on_advanced(4, 4).is_err());
    }
}
