//! Paces the elections that concern thousands of partitions: the return to preferred leaders, and the hand-over of a broker
//! that is about to stop.
//!
//! *Which core*: metadata. Pure: the time is passed in.
//! *Invariants*: a round follows a full one as soon as all live brokers have applied that, and else after an interval. So the
//! brokers set the pace, and a partition is without a leader for one round at most.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{BrokerId, Monotonic};

use super::elections::{self, BALANCED_AT_ONCE_MAX, Heirs};
use super::{Rules, Standings, succession};
use crate::change::{Change, Reason};
use crate::image::Image;

/// The time between two rounds for brokers that shed their leaderships, unless the first was full.
const SHEDDING_INTERVAL: Duration = Duration::from_secs(2);
/// A broker has stopped by this time after it has last asked.
const SHEDDING_LASTS: Duration = Duration::from_secs(5);

pub struct ElectionRounds {
    last_round: Monotonic,
    /// The version of the metadata after which the next round is due at once.
    continues_at: Option<u64>,
    /// When each broker has last asked to shed its leaderships.
    shedding: BTreeMap<BrokerId, Monotonic>,
}

impl ElectionRounds {
    pub fn new(now: Monotonic) -> ElectionRounds {
        ElectionRounds { last_round: now, continues_at: None, shedding: BTreeMap::new() }
    }

    pub fn on_shedding(&mut self, broker: BrokerId, now: Monotonic) {
        if self.shedding.insert(broker, now).is_none() {
            self.continues_at.get_or_insert(0);
        }
    }

    /// The next round, if one is due. `known_everywhere` is the version that every live broker has applied.
    pub fn next(
        &mut self,
        image: &Image,
        (rules, standings): (&Rules, &Standings),
        known_everywhere: u64,
        now: Monotonic,
    ) -> Vec<Change> {
        self.shedding.retain(|broker, at| image.lives(*broker) && now.since(*at) < SHEDDING_LASTS);
        let interval = if self.shedding.is_empty() { rules.balance_interval } else { Some(SHEDDING_INTERVAL) };
        let continues = self.continues_at.is_some_and(|version| known_everywhere >= version);
        if !interval.is_some_and(|interval| continues || now.since(self.last_round) >= interval) {
            return Vec::new();
        }
        let (elected, reason) = if self.shedding.is_empty() {
            (elections::returning(image, &standings.held(image, now), rules), Reason::Balanced)
        } else {
            let (all, sheds) = ((image.topics(), &Heirs::new()), |broker| self.shedding.contains_key(&broker));
            (elections::reliefs(image, rules, all, sheds, BALANCED_AT_ONCE_MAX), Reason::Shed)
        };
        let is_full = elected.len() == BALANCED_AT_ONCE_MAX;
        let changes = succession::changes(elected, reason);
        (self.last_round, self.continues_at) = (now, is_full.then(|| image.version() + changes.len() as u64));
        changes
    }
}
