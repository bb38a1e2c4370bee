//! Fills the timeline: asks each running broker for its newest samples. After a start, it also asks one of them for the
//! past of the rest, which includes this broker. The times of the answers are also the round trips of the links.
//!
//! *Which core*: the admin thread. *Invariants*: a round ends within an interval, so it never delays the next sample.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use metadata::image::Image;
use model::BrokerId;
use runtime::Rt;

use super::{Asked, LENGTH, Track};
use crate::history::INTERVAL;
use crate::report::links::LinkSample;
use crate::report::{Question, Report};
use crate::{ANSWER_MAX, Shared, lock, now};

#[derive(Default)]
pub(crate) struct Collector {
    heard: BTreeMap<BrokerId, Heard>,
    /// The brokers whose past another broker has told.
    recalled: BTreeSet<BrokerId>,
}

struct Heard {
    at: Instant,
    up_seconds: u64,
    round_trip: Duration,
}

impl Collector {
    pub(crate) async fn round(&mut self, shared: &Shared) {
        let Some(image) = shared.image() else { return };
        lock(&shared.timeline).on_image(&image, Rt::Ring.wall_ms());
        self.heard.retain(|broker, _| image.brokers().contains_key(broker));
        let (me, begun) = (shared.config.process.node_id, now());
        let others = image.brokers().values().filter(|broker| broker.id != me && !broker.fenced);
        let mut questions = Vec::from_iter(others.map(|it| (it.id, it.id, self.due(it.id, begun))));
        if let Some(witness) = self.longest_running(begun) {
            let unknown =
                image.brokers().keys().filter(|it| !self.heard.contains_key(it) && !self.recalled.contains(it));
            questions.extend(unknown.map(|of| (witness, *of, LENGTH)));
        }
        let answers =
            join_all(questions.iter().map(|&(broker, of, length)| fetch(shared, broker, of, length, begun))).await;
        for ((broker, of, _), heard) in questions.into_iter().zip(answers) {
            match heard {
                Some(heard) if broker == of => _ = self.heard.insert(broker, heard),
                Some(_) => _ = self.recalled.insert(of),
                None => {}
            }
        }
        self.sample_links(shared, &image, begun);
    }

    fn sample_links(&self, shared: &Shared, image: &Image, begun: Instant) {
        let (me, totals) = (shared.config.process.node_id, shared.metrics.link_totals());
        let samples = image.live_brokers().filter(|broker| broker.id != me).map(|peer| {
            let heard = self.heard.get(&peer.id).filter(|heard| heard.at == begun);
            let sample = LinkSample {
                round_trip: heard.map(|heard| heard.round_trip),
                totals: totals.get(&peer.id).copied().unwrap_or_default(),
                is_to_other_site: peer.site() != image.site(me),
            };
            (peer.id, sample)
        });
        lock(&shared.reporter).links.add(samples.collect());
    }

    /// How many samples to ask the broker for.
    fn due(&self, broker: BrokerId, now: Instant) -> usize {
        self.heard.get(&broker).map_or(LENGTH, |heard| (now - heard.at).div_duration_f64(INTERVAL).round() as usize + 1)
    }

    fn longest_running(&self, now: Instant) -> Option<BrokerId> {
        let answering = self.heard.iter().filter(|(_, heard)| now - heard.at < 2 * INTERVAL);
        Some(answering.map(|(broker, heard)| (heard.up_seconds, *broker)).max()?.1)
    }
}

async fn fetch(shared: &Shared, broker: BrokerId, of: BrokerId, length: usize, at: Instant) -> Option<Heard> {
    let question = Question { track: Some(Asked { broker: of.0, length }), ..Question::default() };
    let asked = now();
    let Report { track, up_seconds, .. } = shared.ask(broker, &question, ANSWER_MAX).await.ok()?;
    let round_trip = now() - asked;
    let track = match broker == of {
        true => Track { up_at_ms: Some(Rt::Ring.wall_ms()), ..track? },
        false => track?,
    };
    lock(&shared.timeline).fill(of, track);
    Some(Heard { at, up_seconds, round_trip })
}
