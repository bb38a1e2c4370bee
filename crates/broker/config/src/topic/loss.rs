//! The topic config with which an operator gives up records that no replica has any more.
//!
//! *Why* a config: Kafka's admin API can set it, and it reaches replicas that are down at the time. It removes no
//! intact record.
//!
//! DescribeConfigs hides it, so that no tool copies it to another topic.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use super::Overrides;

pub const NAME: &str = "accepted.loss";

/// An element of the config's list: `PARTITION:FIRST-LAST`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostOffsets {
    pub partition: i32,
    pub offsets: Range<i64>,
}

/// The offsets of a partition whose loss is accepted.
pub fn accepted(overrides: &Overrides, partition: i32) -> Vec<Range<i64>> {
    let words = overrides.get(NAME).into_iter().flat_map(|list| list.split(','));
    let all = words.filter_map(|word| word.trim().parse::<LostOffsets>().ok());
    all.filter(|lost| lost.partition == partition).map(|lost| lost.offsets).collect()
}

/// Reads `FIRST-LAST`, which includes both.
pub fn parse_offsets(text: &str) -> Result<Range<i64>, String> {
    let parsed = || {
        let (first, last) = text.split_once('-')?;
        Some(first.parse::<i64>().ok()?..last.parse::<i64>().ok()?.checked_add(1)?)
    };
    parsed().filter(|offsets| !offsets.is_empty()).ok_or_else(|| "offsets must be FIRST-LAST, as in 100-199".to_owned())
}

/// Writes `FIRST-LAST`.
pub fn show_offsets(offsets: &Range<i64>) -> String {
    format!("{}-{}", offsets.start, offsets.end - 1)
}

impl FromStr for LostOffsets {
    type Err = String;

    fn from_str(text: &str) -> Result<LostOffsets, String> {
        let split = text.split_once(':').and_then(|(partition, offsets)| Some((partition.parse().ok()?, offsets)));
        let (partition, offsets) = split.filter(|(index, _)| *index >= 0).ok_or("each must be PARTITION:FIRST-LAST")?;
        Ok(LostOffsets { partition, offsets: parse_offsets(offsets)? })
    }
}

impl fmt::Display for LostOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, show_offsets(&self.offsets))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic::validate;

    #[test]
    fn a_range_includes_its_last_offset_and_belongs_to_one_partition() {
        let overrides = Overrides::from([(NAME.to_owned(), "0:5-5, 1:0-9,0:7-8".to_owned())]);
        assert_eq!(accepted(&overrides, 0), [5..6, 7..9]);
        assert_eq!(LostOffsets { partition: 1, offsets: 0..10 }.to_string(), "1:0-9");
    }

    #[test]
    fn anything_but_ranges_is_refused() {
        for value in ["5-6", "0:5", "0:6-5", "0:-1-5", "-1:0-5", "0:0-9223372036854775807", "0:1-2,"] {
            assert!(validate(NAME, value).is_err(), "{value}");
        }
    }
}
