//! What [`Feature::Import`] adds to a mix: a topic that is a copy, its source, and the habits of its copiers.

use std::collections::BTreeSet;

use extensions::import::SOURCE;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::topic::DAY_MS;
use super::{Feature, Sizes, TopicMix, pick};

/// The value of [`SOURCE`].
pub(crate) const SOURCE_NAME: &str = "kafka/imported";

#[derive(Clone, Copy, Debug)]
pub(crate) struct ImportMix {
    pub first_offset: i64,
    /// The source's `delete.retention.ms`, if it compacts the topic.
    pub delete_retention_ms: Option<i64>,
    pub moves_start: bool,
    /// Whether a new leader of the source lacks the last batches, once.
    pub loses_tail: bool,
    /// The source's producers stop at this time, or when the clients must finish.
    pub source_ms: u64,
    /// How many copiers each partition has.
    pub copiers: usize,
    /// The longest time that a killed copier stays down.
    pub down_ms_max: u64,
}

impl TopicMix {
    /// Half of these topics are compacted, if the mix has compaction.
    pub(super) fn imported(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> TopicMix {
        let is_compacted = features.contains(&Feature::Compaction) && dice.random();
        let like = if is_compacted { TopicMix::compacted(dice, features) } else { TopicMix::plain(dice, features) };
        let import = ImportMix {
            first_offset: pick(dice, &[0, 0, 1_000, (1 << 32) + 5, (1 << 35) + 5]),
            delete_retention_ms: is_compacted.then(|| pick(dice, &[3_000, 10_000, DAY_MS, DAY_MS])),
            moves_start: dice.random(),
            // Compaction on either side may remove the batch by which a copier would notice the loss.
            loses_tail: !is_compacted && dice.random_ratio(1, 5),
            source_ms: dice.random_range(6_000..25_000),
            copiers: pick(dice, &[1, 1, 2]),
            down_ms_max: pick(dice, &[200, 2_000, 5_000]),
        };
        let partitions = pick(dice, &[1, 1, 2]);
        let mut topic = TopicMix {
            name: "imported",
            import: Some(import),
            partitions,
            idempotent_producers: partitions,
            plain_producers: 0,
            consumers: 1,
            pause_ms_max: 500,
            sizes: Sizes::Small,
            ..like
        };
        topic.draw_segments(dice, features, &[2_000, 5_000]);
        topic.set(SOURCE, &[SOURCE_NAME]);
        topic.settle(features)
    }
}
