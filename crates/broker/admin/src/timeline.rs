//! The last hour of every broker's samples, and when each broker was last up. Pure; `collect` asks the other brokers.
//!
//! *Which core*: the admin thread.
//! *Invariants*: a known sample never changes, and a missing one is not a zero. Samples are matched by their age, because
//! the brokers' clocks may differ.
//! *Why* every broker keeps all of this: the page is usually opened just after a broker has failed or restarted.

pub(super) mod collect;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Instant;

use metadata::image::Image;
use model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::history::{INTERVAL, Sample};

pub(super) const LENGTH: usize = 1800;

/// The past of one broker.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Track {
    /// The newest first.
    samples: VecDeque<Option<Sample>>,
    /// The wall time at which the broker was last known to be up.
    up_at_ms: Option<i64>,
}

impl From<&[Sample]> for Track {
    fn from(samples: &[Sample]) -> Track {
        Track { samples: samples.iter().copied().map(Some).collect(), up_at_ms: None }
    }
}

/// Asks a broker for the newest samples that it has of itself, or of another broker.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Asked {
    broker: i32,
    length: usize,
}

/// The past of one broker or of all, for a chart.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// The newest first.
    pub(super) samples: Vec<Sample>,
    /// The ages at which the samples of a broker are missing.
    pub(super) gaps: Vec<(BrokerId, Range<usize>)>,
}

pub(super) struct Timeline {
    me: BrokerId,
    advanced: Instant,
    tracks: BTreeMap<BrokerId, Track>,
}

impl Timeline {
    pub(super) fn new(me: BrokerId, now: Instant) -> Timeline {
        Timeline { me, advanced: now, tracks: BTreeMap::new() }
    }

    /// Adds this broker's sample. It covers several intervals if the process has stood still.
    pub(super) fn advance(&mut self, own: Sample, now: Instant) {
        let steps = (now - std::mem::replace(&mut self.advanced, now)).div_duration_f64(INTERVAL).round() as usize;
        self.tracks.entry(self.me).or_default();
        for (broker, track) in &mut self.tracks {
            for _ in 0..steps.clamp(1, LENGTH) {
                track.samples.truncate(LENGTH - 1);
                track.samples.push_front((*broker == self.me).then_some(own));
            }
        }
    }

    /// Notes which brokers are up, and forgets a removed broker once its samples are too old.
    fn on_image(&mut self, image: &Image, wall_ms: i64) {
        self.tracks.retain(|id, track| image.brokers().contains_key(id) || track.samples.iter().any(Option::is_some));
        // Without a controller, nothing fences a dead broker.
        for broker in image.live_brokers().filter(|_| image.controller().is_some()) {
            self.tracks.entry(broker.id).or_default().up_at_ms = Some(wall_ms);
        }
    }

    pub(super) fn fill(&mut self, broker: BrokerId, told: Track) {
        let track = self.tracks.entry(broker).or_default();
        track.samples.resize(told.samples.len().clamp(track.samples.len(), LENGTH), None);
        track.samples.iter_mut().zip(told.samples).for_each(|(kept, told)| *kept = kept.or(told));
        track.up_at_ms = told.up_at_ms.or(track.up_at_ms);
    }

    pub(super) fn answer(&self, asked: &Asked, now: Instant) -> Track {
        let Some(track) = self.tracks.get(&BrokerId(asked.broker)) else { return Track::default() };
        // A process that has stood still may answer before it takes its next sample.
        let overdue = ((now - self.advanced).div_duration_f64(INTERVAL) as usize).saturating_sub(1);
        let samples = std::iter::repeat_n(None, overdue).chain(track.samples.iter().copied());
        Track { samples: samples.take(asked.length.min(LENGTH)).collect(), up_at_ms: track.up_at_ms }
    }

    pub(super) fn up_at_ms(&self) -> BTreeMap<BrokerId, i64> {
        self.tracks.iter().filter_map(|(broker, track)| Some((*broker, track.up_at_ms?))).collect()
    }

    pub(super) fn past(&self, only: Option<BrokerId>, length: usize) -> Past {
        let tracks = || self.tracks.iter().filter(|(broker, _)| only.is_none_or(|only| only == **broker));
        // The time before a broker's first sample is no gap.
        let known =
            |track: &Track| track.samples.iter().rposition(Option::is_some).map_or(0, |age| length.min(age + 1));
        let sum = |age| Sample::sum(tracks().filter_map(|(_, track)| track.samples.get(age)?.as_ref()));
        let mut gaps = Vec::new();
        for (broker, track) in tracks() {
            let missing = Vec::from_iter((0..known(track)).filter(|age| track.samples[*age].is_none()));
            gaps.extend(
                missing.chunk_by(|age, next| age + 1 == *next).map(|run| (*broker, run[0]..run[0] + run.len())),
            );
        }
        Past { samples: (0..tracks().map(|(_, track)| known(track)).max().unwrap_or(0)).map(sum).collect(), gaps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::image_of;

    const ONE: BrokerId = BrokerId(1);
    const TWO: BrokerId = BrokerId(2);

    fn advance(timeline: &mut Timeline, steps: u32, produced: f64) {
        timeline.advance(Sample { produced, ..Sample::default() }, timeline.advanced + INTERVAL * steps);
    }

    fn tell(from: &Timeline, to: &mut Timeline, of: BrokerId) {
        to.fill(of, from.answer(&Asked { broker: of.0, length: usize::MAX }, from.advanced));
    }

    fn produced(timeline: &Timeline) -> Vec<f64> {
        timeline.past(None, LENGTH).samples.iter().map(|sample| sample.produced).collect()
    }

    #[test]
    fn the_past_of_a_broker_stays_on_all_brokers_when_it_fails_and_restarts() {
        let [mut one, mut two, mut restarted] = [ONE, TWO, TWO].map(|me| Timeline::new(me, Instant::now()));
        advance(&mut one, 2, 1.0);
        advance(&mut two, 1, 10.0);
        tell(&two, &mut one, TWO);
        advance(&mut one, 3, 2.0);
        assert_eq!(produced(&one), [2.0, 2.0, 2.0, 11.0, 1.0]);

        advance(&mut restarted, 1, 40.0);
        tell(&restarted, &mut one, TWO);
        [ONE, TWO].into_iter().for_each(|of| tell(&one, &mut restarted, of));
        for timeline in [one, restarted] {
            assert_eq!(produced(&timeline), [42.0, 2.0, 2.0, 11.0, 1.0]);
            assert_eq!(timeline.past(None, LENGTH).gaps, [(TWO, 1..3)]);
        }
    }

    #[test]
    fn a_removed_broker_is_forgotten_and_only_a_controller_vouches_for_the_others() {
        let (mut timeline, image) = (Timeline::new(ONE, Instant::now()), image_of(&[1]));
        timeline.fill(BrokerId(9), Track::from(&vec![Sample::default(); 2 * LENGTH][..]));
        timeline.on_image(&image, 1000);
        assert_eq!(timeline.tracks[&BrokerId(9)].samples.len(), LENGTH);
        advance(&mut timeline, 1_000_000, 0.0);
        timeline.on_image(&image.with_controller(None), 2000);
        assert_eq!((timeline.tracks.len(), timeline.up_at_ms()[&TWO]), (3, 1000));
    }
}
