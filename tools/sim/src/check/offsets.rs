//! Offsets have no gaps, and log start <= high watermark. Nothing at or above the high watermark is served. The high
//! watermark never falls while a broker process lives; a connection never outlives that process.

use anyhow::{Result, ensure};

/// The offsets of one partition, as one connection sees them.
#[derive(Default)]
pub(crate) struct FetchedOffsets {
    high_watermark: i64,
}

impl FetchedOffsets {
    /// A fetch was answered with these offsets.
    pub(crate) fn on_fetched(&mut self, partition: i32, log_start: i64, high_watermark: i64) -> Result<()> {
        let before = self.high_watermark;
        ensure!(
            high_watermark >= before,
            "partition {partition}: the high watermark fell from {before} to {high_watermark}"
        );
        ensure!(
            (0..=high_watermark).contains(&log_start),
            "partition {partition}: log start {log_start}, high watermark {high_watermark}"
        );
        self.high_watermark = high_watermark;
        Ok(())
    }

    /// A record was served; `due` is the offset that must come next.
    pub(crate) fn on_record(&self, partition: i32, offset: i64, due: i64) -> Result<()> {
        let high_watermark = self.high_watermark;
        ensure!(
            offset < high_watermark,
            "partition {partition}: offset {offset} is served, the high watermark is {high_watermark}"
        );
        ensure!(offset == due, "partition {partition}: offset {offset} follows where {due} is due");
        Ok(())
    }
}
