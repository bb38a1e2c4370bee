//! How far the scrubber of a shard has got in a directory. The file is only a hint: without it, a new pass begins.
//!
//! ```text
//! scrub-<shard>: "0\n" (the format), "<begun ms> <ended ms>\n", and during a pass "<topic id> <partition> <offset>\n"
//! ```

use std::fmt;
use std::time::Duration;

use model::{PartitionId, TopicId};

/// Times are wall-clock ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// When the newest pass began; 0: there was none.
    pub(super) begun_ms: i64,
    /// When the last complete pass ended, or when the scrubber first ran.
    pub(super) ended_ms: i64,
    /// The log and the offset with which the pass goes on; `None`: it is complete.
    pub(super) next: Option<(PartitionId, i64)>,
}

impl Position {
    pub(super) fn first(now_ms: i64) -> Position {
        Position { begun_ms: 0, ended_ms: now_ms, next: None }
    }

    /// The time since the newest pass began; none if the clock was set back.
    pub(super) fn since_begun(&self, now_ms: i64) -> Duration {
        Duration::from_millis(u64::try_from(now_ms.saturating_sub(self.begun_ms)).unwrap_or(0))
    }

    pub(super) fn parse(text: &[u8]) -> Option<Position> {
        let words: Vec<&str> = str::from_utf8(text).ok()?.strip_prefix("0\n")?.split_whitespace().collect();
        let next = match *words.get(2..)? {
            [] => None,
            [topic_id, partition, offset] => {
                let id = PartitionId { topic_id: TopicId(topic_id.parse().ok()?), partition: partition.parse().ok()? };
                Some((id, offset.parse().ok()?))
            }
            _ => return None,
        };
        Some(Position { begun_ms: words[0].parse().ok()?, ended_ms: words[1].parse().ok()?, next })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "0\n{} {}", self.begun_ms, self.ended_ms)?;
        self.next.iter().try_for_each(|(id, offset)| writeln!(f, "{} {} {offset}", id.topic_id.0, id.partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_as_it_was_written_and_a_damaged_one_is_ignored() {
        let id = PartitionId { topic_id: TopicId(uuid::Uuid::from_u128(7)), partition: 3 };
        for next in [None, Some((id, 42))] {
            let position = Position { begun_ms: 5, ended_ms: 4, next };
            assert_eq!(Position::parse(position.to_string().as_bytes()), Some(position));
        }
        for text in ["", "0\n5", "1\n5 4\n", "0\n5 4\nx 3 42\n"] {
            assert_eq!(Position::parse(text.as_bytes()), None, "{text:?}");
        }
    }
}
