//! Faults of the store. Several kinds may be active together.

use std::time::Duration;

use rand::RngExt;
use remote_store::sim::Spoilt;

use super::{Mend, Nemesis};
use crate::mix::Feature;
use crate::world::{MS, SECOND, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreFault {
    Slow,
    /// Requests fail at once.
    Down,
    /// Requests fail at their time limit.
    Frozen,
    Flaky,
    /// Some changes take effect, and then fail.
    LostAnswers,
    /// Some changes fail, and take effect later, even after the deletion delay.
    LateWrites,
    /// Some reads return a wrong bit.
    DamagedReads,
    /// Some uploads are missing or damaged as soon as they are written, and for good.
    SpoiltUploads,
    /// Some parts and indexes of any age are missing or damaged, until they are put back.
    SpoiltIndexes,
    /// The same for all objects but the indexes.
    SpoiltLists,
}

impl StoreFault {
    pub(crate) const ALL: [StoreFault; 10] = [
        Self::Slow,
        Self::Down,
        Self::Frozen,
        Self::Flaky,
        Self::LostAnswers,
        Self::LateWrites,
        Self::DamagedReads,
        Self::SpoiltUploads,
        Self::SpoiltIndexes,
        Self::SpoiltLists,
    ];

    pub(super) fn end(self, world: &World) {
        world.log("nemesis", format_args!("heals the store: {self:?}"));
        self.set(world, 0);
    }

    fn set(self, world: &World, percent: u64) {
        let mut faults = world.store.faults();
        match self {
            Self::Slow => faults.slow_by = Duration::from_millis(20 * percent),
            Self::Down => faults.is_down = percent > 0,
            Self::Frozen => faults.is_frozen = percent > 0,
            Self::Flaky => faults.failed_percent = percent,
            Self::LostAnswers => faults.lost_answer_percent = percent,
            Self::LateWrites => (faults.late_percent, faults.late_by) = (percent, Duration::from_secs(8)),
            Self::DamagedReads => faults.damaged_read_percent = percent,
            Self::SpoiltUploads => faults.spoilt_percent = percent,
            Self::SpoiltIndexes | Self::SpoiltLists => world.store.put_back(),
        }
        world.store.set_faults(faults);
    }
}

impl Nemesis {
    pub(super) fn break_store(&mut self, world: &mut World, fault: StoreFault) {
        // A lone fault lasts for longer than a partition may be unavailable.
        let is_lone = self.mix.has(Feature::LoneFault);
        let time_ns = if is_lone { 15 * SECOND } else { world.dice.random_range(MS..=4 * SECOND) };
        let percent = world.dice.random_range(5..=60);
        world.log("nemesis", format_args!("breaks the store: {fault:?}, {percent} %"));
        fault.set(world, percent);
        let is_at_risk = |key: &String| match fault {
            StoreFault::SpoiltIndexes => key.contains(".upload/"),
            StoreFault::SpoiltLists => !key.starts_with("brokers/") && !key.ends_with("/index"),
            _ => false,
        };
        for key in world.store.objects().into_keys().filter(is_at_risk) {
            if world.dice.random_ratio(percent as u32, 100) {
                world.store.spoil(&key, Spoilt::ForNow, world.dice.random());
            }
        }
        self.mends.push((world.now_ns() + time_ns, Mend::HealStore(fault)));
    }
}
