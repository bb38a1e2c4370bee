//! Summarizes the sizes and ages of a log's segments, for decisions that are made outside the log, such as tiering.

use std::ops::Range;

use super::Log;

#[derive(Clone, Debug, Default)]
pub struct Outline {
    /// The oldest segments that have records, take no more, and whose ages are known.
    pub closed: Vec<ClosedSegment>,
    /// Whether more would be listed after [`Log::date_segments`].
    pub lacks_ages: bool,
    /// The base offset of the segment after those, and its size with all later ones.
    pub rest: (i64, u64),
}

#[derive(Clone, Debug)]
pub struct ClosedSegment {
    pub offsets: Range<i64>,
    pub bytes: u64,
    /// The size of all later segments.
    pub later_bytes: u64,
    /// The time from which its age counts.
    pub newest_ms: i64,
    /// No record was appended to it after this time.
    pub seen_ms: i64,
}

impl Outline {
    /// At most the size of the records from `offset` on: a segment that begins earlier does not count.
    pub fn bytes_from(&self, offset: i64) -> u64 {
        let mut each = self.closed.iter().map(|it| (it.offsets.start, it.bytes + it.later_bytes)).chain([self.rest]);
        each.find(|(base_offset, _)| *base_offset >= offset).map_or(0, |(_, bytes)| bytes)
    }
}

impl Log {
    /// Lists only segments below `high_watermark`. `now_ms` stands in for an age that the log cannot tell.
    pub fn outline(&self, high_watermark: i64, now_ms: i64) -> Outline {
        let mut later_bytes = self.segments.iter().map(|segment| segment.bytes).sum();
        let mut outline = Outline { rest: (self.segments[0].base_offset, later_bytes), ..Outline::default() };
        let pairs = self.segments.iter().zip(self.segments.iter().skip(1));
        for (segment, next) in pairs.take_while(|(_, next)| next.base_offset <= high_watermark) {
            later_bytes -= segment.bytes;
            if next.base_offset > self.log_start_offset {
                if segment.max_timestamp.is_none() {
                    return Outline { lacks_ages: true, ..outline };
                }
                outline.closed.push(ClosedSegment {
                    offsets: segment.base_offset..next.base_offset,
                    bytes: segment.bytes,
                    later_bytes,
                    newest_ms: segment.newest_ms().unwrap_or(now_ms),
                    seen_ms: segment.seen_ms,
                });
            }
            outline.rest = (next.base_offset, later_bytes);
        }
        outline
    }
}
