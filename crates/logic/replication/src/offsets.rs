//! A replica's four offsets, in ascending order: log start, high watermark, flushed end and log end.
//!
//! *Invariants*: the order is checked after every change, in release builds too. A violation is a programming error,
//! never bad input.

/// First offset of the log: reads below it are out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogStartOffset(pub i64);
/// First offset that consumers may not see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HighWatermark(pub i64);
/// First offset that is not known to be durable here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlushedEndOffset(pub i64);
/// Offset that the next record gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEndOffset(pub i64);

/// The offsets of a replica. They only grow, except when a follower truncates its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaOffsets {
    log_start: i64,
    high_watermark: i64,
    flushed_end: i64,
    log_end: i64,
}

impl ReplicaOffsets {
    /// The offsets as recovery found them. A checkpointed high watermark beyond the flushed end is lowered to it.
    pub fn new(
        start: LogStartOffset,
        high: HighWatermark,
        flushed: FlushedEndOffset,
        end: LogEndOffset,
    ) -> ReplicaOffsets {
        let offsets = ReplicaOffsets {
            log_start: start.0,
            high_watermark: high.0.clamp(start.0, flushed.0.max(start.0)),
            flushed_end: flushed.0,
            log_end: end.0,
        };
        offsets.check();
        offsets
    }

    pub fn log_start(&self) -> LogStartOffset {
        LogStartOffset(self.log_start)
    }

    pub fn high_watermark(&self) -> HighWatermark {
        HighWatermark(self.high_watermark)
    }

    pub fn flushed_end(&self) -> FlushedEndOffset {
        FlushedEndOffset(self.flushed_end)
    }

    pub fn log_end(&self) -> LogEndOffset {
        LogEndOffset(self.log_end)
    }

    pub(crate) fn append_to(&mut self, end: LogEndOffset) {
        assert!(end.0 >= self.log_end, "log end offset fell from {} to {}", self.log_end, end.0);
        self.log_end = end.0;
        self.check();
    }

    pub(crate) fn flush_to(&mut self, end: FlushedEndOffset) {
        assert!(end.0 >= self.flushed_end, "flushed end offset fell from {} to {}", self.flushed_end, end.0);
        self.flushed_end = end.0;
        self.check();
    }

    /// Raises the high watermark; a lower value changes nothing. Returns whether it moved.
    pub(crate) fn raise_high_watermark(&mut self, to: HighWatermark) -> bool {
        let moved = to.0 > self.high_watermark;
        if moved {
            self.high_watermark = to.0;
            self.check();
        }
        moved
    }

    /// Raises the log start offset, at most to the high watermark.
    pub(crate) fn trim_to(&mut self, to: LogStartOffset) {
        assert!(to.0 >= self.log_start, "log start offset fell from {} to {}", self.log_start, to.0);
        self.log_start = to.0;
        self.check();
    }

    /// A follower has durably truncated its log to `end`. The high watermark falls only if the leader never had the
    /// removed records, which can happen after an unclean election.
    pub fn truncate_to(&mut self, end: LogEndOffset) {
        assert!(end.0 <= self.log_end, "a cut to {} beyond the log's end {}", end.0, self.log_end);
        let ReplicaOffsets { log_start, high_watermark, .. } = *self;
        let end = end.0;
        *self = ReplicaOffsets {
            log_start: log_start.min(end),
            high_watermark: high_watermark.min(end),
            flushed_end: end,
            log_end: end,
        };
        self.check();
    }

    fn check(&self) {
        assert!(
            0 <= self.log_start
                && self.log_start <= self.high_watermark
                && self.high_watermark <= self.flushed_end
                && self.flushed_end <= self.log_end,
            "the offsets are out of order: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(start: i64, high: i64, flushed: i64, end: i64) -> ReplicaOffsets {
        ReplicaOffsets::new(LogStartOffset(start), HighWatermark(high), FlushedEndOffset(flushed), LogEndOffset(end))
    }

    #[test]
    fn a_checkpointed_high_watermark_beyond_the_flushed_end_is_lowered() {
        assert_eq!(offsets(0, 9, 5, 7).high_watermark(), HighWatermark(5));
        assert_eq!(offsets(3, 0, 5, 7).high_watermark(), HighWatermark(3));
    }

    /// A late, lower value must not hide records again.
    #[test]
    fn the_high_watermark_never_falls() {
        let mut l = offsets(0, 4, 8, 8);
        assert!(!l.raise_high_watermark(HighWatermark(2)));
        assert_eq!(l.high_watermark(), HighWatermark(4));
        assert!(l.raise_high_watermark(HighWatermark(8)));
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn the_high_watermark_cannot_pass_what_is_flushed() {
        offsets(0, 0, 3, 8).raise_high_watermark(HighWatermark(4));
    }

    #[test]
    fn a_truncation_lowers_all_offsets_above_it() {
        let mut l = offsets(1, 4, 6, 8);
        l.truncate_to(LogEndOffset(5));
        assert_eq!(l, offsets(1, 4, 5, 5));
        l.truncate_to(LogEndOffset(3));
        assert_eq!(l, offsets(1, 3, 3, 3));
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn a_trim_cannot_pass_the_high_watermark() {
        offsets(0, 2, 3, 8).trim_to(LogStartOffset(3));
    }
}
