//! A topic's part of the mix: its clients, its records and its configs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::{Feature, ImportMix, Tiered, pick};

pub(super) const DAY_MS: i64 = 86_400_000;
/// The age of a new record, by its timestamp. So no timestamp is in the future when the clock is set back.
pub(crate) const RECORD_AGE_MS: i64 = DAY_MS;
/// Kafka's default for `retention.ms`.
pub(super) const WEEK_MS: i64 = 7 * DAY_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sizes {
    Small,
    Mixed,
    /// Each batch fills exactly one block: then an outdated batch that is still on the disk begins exactly where the
    /// next batch is expected, and a faulty recovery would accept it.
    Blocks,
}

impl Sizes {
    /// A small segment that has room for the largest batch.
    pub(super) fn segment_bytes(self) -> i64 {
        match self {
            Sizes::Small => 2_000,
            Sizes::Mixed => 170_000,
            Sizes::Blocks => 8_192,
        }
    }
}

#[derive(Clone)]
pub(crate) struct TopicMix {
    pub name: &'static str,
    /// Whether records have keys. The topic is then compacted, unless a config change has turned that off.
    pub is_compacted: bool,
    /// Whether it also has transactional producers. Its consumers then use read_committed.
    pub is_transactional: bool,
    /// If it is a copy. Its consumers then use read_committed, and its producers succeed only after the promotion.
    pub import: Option<ImportMix>,
    pub tiered: Tiered,
    pub partitions: i32,
    pub idempotent_producers: i32,
    /// Producers with acks=1, which never retry.
    pub plain_producers: i32,
    /// Each consumer reads all partitions.
    pub consumers: i32,
    /// The longest pause of a producer between two rounds.
    pub pause_ms_max: u64,
    /// How many batches a producer makes after the last fault.
    pub last_batches: u64,
    pub sizes: Sizes,
    /// A producer begins to delete its keys when it has this many.
    pub live_keys: usize,
    /// The most records that one DeleteRecords deletes.
    pub deleted_at_once_max: i64,
    /// The values that each config may get during the run. The topic is created with the first.
    pub configs: BTreeMap<&'static str, Vec<String>>,
}

impl TopicMix {
    pub(super) fn plain(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> TopicMix {
        let mut topic = TopicMix {
            name: "records",
            is_compacted: false,
            is_transactional: false,
            import: None,
            tiered: Tiered::Never,
            partitions: pick(dice, &[2, 3]),
            idempotent_producers: 3,
            plain_producers: 1,
            consumers: 2,
            pause_ms_max: if features.contains(&Feature::Cluster) { 500 } else { 200 },
            last_batches: 10,
            sizes: pick(dice, &[Sizes::Small, Sizes::Small, Sizes::Mixed, Sizes::Blocks]),
            live_keys: 0,
            deleted_at_once_max: i64::MAX,
            configs: BTreeMap::new(),
        };
        // The topic gets some large batches, because a leader cuts only those into parts for share consumers.
        if features.contains(&Feature::Queues) && features.contains(&Feature::Compression) {
            topic.sizes = Sizes::Mixed;
        }
        topic.draw_segments(dice, features, &[500, 3_000, WEEK_MS, WEEK_MS, WEEK_MS, WEEK_MS]);
        topic.settle(features)
    }

    pub(super) fn compacted(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> TopicMix {
        let mut topic = TopicMix {
            name: "table",
            is_compacted: true,
            is_transactional: false,
            import: None,
            tiered: Tiered::Never,
            partitions: pick(dice, &[1, 1, 2]),
            idempotent_producers: 2,
            plain_producers: 0,
            consumers: 1,
            pause_ms_max: pick(dice, &[150, 500]),
            last_batches: 10,
            sizes: pick(dice, &[Sizes::Small, Sizes::Small, Sizes::Small, Sizes::Mixed]),
            live_keys: pick(dice, &[10, 10, 100]),
            deleted_at_once_max: pick(dice, &[10, i64::MAX]),
            configs: BTreeMap::new(),
        };
        // The active segment is never compacted, so segments must end by size or by age.
        let is_tiny = features.contains(&Feature::TinySegments);
        topic.draw_segments(dice, features, if is_tiny { &[400, WEEK_MS, WEEK_MS] } else { &[400, 2_000] });
        let deletes = features.contains(&Feature::Retention) || features.contains(&Feature::DeleteRecords);
        match deletes || dice.random_ratio(1, 4) {
            true => topic.set("cleanup.policy", &["compact,delete", "compact,delete", "compact", "delete"]),
            false => topic.set("cleanup.policy", &["compact"]),
        }
        topic.draw(dice, "min.cleanable.dirty.ratio", &[0.0, 0.01, 0.5]);
        topic.draw(dice, "delete.retention.ms", &[0, 500, 2_000, DAY_MS]);
        topic.draw(dice, "min.compaction.lag.ms", &[0, 0, 0, 1_000]);
        topic.draw(dice, "max.compaction.lag.ms", &[1_000, 5_000, i64::MAX, i64::MAX]);
        topic.settle(features)
    }

    /// Half of these topics are compacted, if the mix has compaction.
    pub(super) fn transactional(dice: &mut SmallRng, features: &BTreeSet<Feature>) -> TopicMix {
        let is_compacted = features.contains(&Feature::Compaction) && dice.random();
        let like = if is_compacted { TopicMix::compacted(dice, features) } else { TopicMix::plain(dice, features) };
        let mut topic = TopicMix {
            name: "payments",
            is_transactional: true,
            partitions: 2,
            idempotent_producers: 1,
            plain_producers: 0,
            consumers: 1,
            pause_ms_max: pick(dice, &[200, 600]),
            sizes: Sizes::Small,
            ..like
        };
        topic.draw_segments(dice, features, if is_compacted { &[400, 2_000] } else { &[500, 3_000, WEEK_MS] });
        // The wall clock may be set back.
        topic.set("message.timestamp.after.max.ms", &[i64::MAX]);
        topic.settle(features)
    }

    /// The age of a new record, by its timestamp. Markers have the broker's time, so the records between them do too.
    pub(crate) fn record_age_ms(&self) -> i64 {
        if self.is_transactional { 0 } else { RECORD_AGE_MS }
    }

    pub(crate) fn is_read_committed(&self) -> bool {
        self.is_transactional || self.import.is_some()
    }

    /// Whether an offset may have no record.
    pub(crate) fn has_gaps(&self) -> bool {
        self.is_compacted || self.import.is_some()
    }

    pub(super) fn draw_segments(&mut self, dice: &mut SmallRng, features: &BTreeSet<Feature>, ages_ms: &[i64]) {
        let bytes = self.sizes.segment_bytes();
        if features.contains(&Feature::TinySegments) {
            self.draw(dice, "internal.segment.bytes", &[bytes, 2 * bytes, 4 * bytes]);
        }
        self.draw(dice, "segment.ms", ages_ms);
        self.draw(dice, "index.interval.bytes", &[100, 4_096]);
        if features.contains(&Feature::Retention) {
            let age_ms = self.record_age_ms();
            self.draw(dice, "retention.ms", &[age_ms + 2_000, age_ms + 8_000, WEEK_MS]);
            self.configs.remove("retention.bytes");
            if dice.random() {
                self.draw(dice, "retention.bytes", &[4 * bytes, 16 * bytes, -1]);
            }
        }
    }

    /// Lets a config have these values, in a random order.
    pub(super) fn draw(&mut self, dice: &mut SmallRng, name: &'static str, values: &[impl ToString + Clone]) {
        let mut values = values.to_vec();
        values.shuffle(dice);
        self.set(name, &values);
    }

    /// Lets a config have these values, beginning with the first.
    pub(crate) fn set(&mut self, name: &'static str, values: &[impl ToString]) {
        self.configs.insert(name, values.iter().map(ToString::to_string).collect());
    }

    /// Keeps only the first value of each config, unless configs change.
    pub(super) fn settle(mut self, features: &BTreeSet<Feature>) -> TopicMix {
        if !features.contains(&Feature::ConfigChanges) {
            self.configs.values_mut().for_each(|values| values.truncate(1));
        }
        self
    }

    /// The age below which retention never deletes a record; `None` if it may delete by size.
    pub(crate) fn retention_ms_min(&self) -> Option<i64> {
        let numbers = |name| self.configs.get(name).into_iter().flatten().filter_map(|value| value.parse::<i64>().ok());
        numbers("retention.bytes").all(|bytes| bytes < 0).then(|| numbers("retention.ms").min().unwrap_or(WEEK_MS))
    }
}

impl fmt::Display for TopicMix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TopicMix { name, partitions, idempotent_producers, plain_producers, pause_ms_max, sizes, .. } = self;
        write!(f, "topic {name}: {partitions} partitions, {idempotent_producers}+{plain_producers} producers, ")?;
        write!(f, "pauses up to {pause_ms_max} ms, {sizes:?}, tiered: {:?},", self.tiered)?;
        self.import.iter().try_for_each(|import| write!(f, " {import:?}"))?;
        self.configs.iter().try_for_each(|(name, values)| write!(f, " {name}={}", values.join("|")))
    }
}
