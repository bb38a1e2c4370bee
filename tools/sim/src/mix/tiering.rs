//! What [`Feature::Tiering`] adds to a mix that is otherwise complete.

use metadata::image::{DELETE_INHERITED, TIERED};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::topic::WEEK_MS;
use super::{Feature, Mix, SNAPSHOT_ENTRIES, TopicMix, pick};
use crate::nemesis::{StoreFault, Strike};
use crate::operator::Slip;
use crate::process::WITH_STORE;

/// When a topic is tiered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tiered {
    Never,
    Always,
    /// From some time during the faults. The topic's compaction ends then.
    Later,
    /// As `Later`. Then its uploads are paused, and tiering is switched off and on.
    ByTurns,
}

impl Mix {
    pub(super) fn draw_tiering(&mut self, dice: &mut SmallRng, import_dice: &mut SmallRng) {
        self.settings.push(WITH_STORE);
        self.set("remote.log.manager.task.interval.ms", pick(dice, &["200", "1000"]));
        self.set("remote.log.delete.delay.ms", pick(dice, &["2000", "4000"]));
        // Objects stay for at least this time, and the run waits until they are gone.
        self.set("delete.topic.undo.ms", if self.slips.contains(&Slip::DeletedTopic) { "20000" } else { "2000" });
        // A copy removes nothing in its first task intervals.
        let has_copy = self.slips.contains(&Slip::Rehearsal);
        if has_copy {
            self.set("remote.log.manager.task.interval.ms", "200");
        }
        for topic in [&mut self.records, &mut self.table, &mut self.payments] {
            topic.set(DELETE_INHERITED, &[has_copy]);
            topic.draw_tiering(dice);
            *topic = topic.clone().settle(&self.features);
        }
        self.imported.set(DELETE_INHERITED, &[has_copy]);
        self.imported.draw_tiering(import_dice);
        self.imported = self.imported.clone().settle(&self.features);
        if self.switches_tiering_off() {
            // The audit needs the entry of the metadata log that does it.
            self.settings.retain(|(name, _)| *name != SNAPSHOT_ENTRIES);
        }
        if !self.has(Feature::LoneFault) {
            let count = dice.random_range(1..=3);
            self.strikes.extend(StoreFault::ALL.sample(dice, count).copied().map(Strike::Store));
            self.allow_for_spoilt_objects();
        } else if dice.random() {
            self.strikes = vec![Strike::Store(pick(dice, &[StoreFault::Down, StoreFault::Frozen]))];
            // By then some records are only in the store.
            self.strike_pause_ms = 7_000;
        }
    }

    fn allow_for_spoilt_objects(&mut self) {
        use StoreFault::{SpoiltIndexes, SpoiltLists, SpoiltUploads};
        // The audit cannot tell which uploads a placeholder stands for.
        if self.strikes.contains(&Strike::Store(SpoiltLists)) {
            self.strikes.retain(|strike| *strike != Strike::Store(SpoiltIndexes));
        }
        let spoils = |it: &Strike| matches!(it, Strike::Store(SpoiltUploads | SpoiltIndexes | SpoiltLists));
        if self.strikes.iter().any(spoils) {
            self.set("remote.log.scrub.bytes.per.second", "30000000");
        }
    }

    /// The configs with which a short-lived topic uploads its few records.
    pub(crate) fn eager_tiering(&self) -> [(&'static str, &'static str); 2] {
        [(TIERED, "true"), ("segment.ms", "100")]
    }

    pub(crate) fn switches_tiering_off(&self) -> bool {
        self.topics().any(|topic| topic.tiered == Tiered::ByTurns)
    }

    pub(crate) fn breaks_only_the_store(&self) -> bool {
        self.has(Feature::LoneFault) && matches!(self.strikes[..], [Strike::Store(_)])
    }
}

impl TopicMix {
    fn draw_tiering(&mut self, dice: &mut SmallRng) {
        let usual = if self.is_compacted { Tiered::Never } else { Tiered::Always };
        // Switching tiering off deletes records, which a copy must have as long as its source does.
        let by_turns = if self.import.is_some() { usual } else { Tiered::ByTurns };
        self.tiered = pick(dice, &[usual, usual, Tiered::Later, by_turns]);
        if self.tiered == Tiered::Always {
            self.set(TIERED, &[true]);
        }
        // Only closed segments are uploaded.
        if !self.configs.contains_key("internal.segment.bytes") && self.configs["segment.ms"][0] == WEEK_MS.to_string()
        {
            self.draw(dice, "segment.ms", &[500, 3_000]);
        }
        // All are below the lowest total retention.
        self.draw(dice, "local.retention.ms", &[1_000, self.record_age_ms() + 1_500, -2]);
        self.draw(dice, "local.retention.bytes", &[1, 2 * self.sizes.segment_bytes(), -2]);
    }
}
