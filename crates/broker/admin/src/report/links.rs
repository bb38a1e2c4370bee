//! Finds the links over which this broker's writes are delayed, and names the broker to look at. Pure.
//!
//! *Invariants*: a link counts as slow only while writes wait for it. A link to another site is compared with its own
//! best time, so distance is no trouble.
//! *Why* the round trip is that of the timeline's requests: TCP's own estimate includes delayed acknowledgements, and so
//! grows with a follower's slow disk.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use extensions::trouble::{Kind, Trouble};
use metrics::{LinkTotals, LinkVerdict};
use model::BrokerId;

use crate::page::units::millis;

/// Times are judged over this many samples, and losses over more, because they are rare.
const TIME_SAMPLES: usize = 5;
const LOSS_SAMPLES: usize = 15;
/// A round trip within a site takes far less, even between zones.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(10);
const LOSS_SHARE_MIN: f64 = 0.005;
const LOST_SEGMENTS_MIN: u64 = 8;
/// One sick peer is enough to name, and a report must not grow with the cluster.
const PEERS_NAMED_MAX: usize = 3;

/// One reading of the link to a running broker.
#[derive(Clone, Copy, Default)]
pub(crate) struct LinkSample {
    pub(crate) round_trip: Option<Duration>,
    pub(crate) totals: LinkTotals,
    pub(crate) is_to_other_site: bool,
}

#[derive(Default)]
pub(crate) struct LinkWatch(BTreeMap<BrokerId, Link>);

#[derive(Default)]
struct Link {
    /// The newest first.
    samples: VecDeque<LinkSample>,
    best_round_trip: Option<Duration>,
}

impl Link {
    /// The shortest of the recent times. Busy processors delay some requests, but a slow link delays all.
    fn round_trip(&self) -> Option<Duration> {
        let times = || self.samples.iter().take(TIME_SAMPLES).filter_map(|sample| sample.round_trip);
        times().min().filter(|_| times().count() > TIME_SAMPLES / 2)
    }

    /// The newest totals, and those of so many samples ago.
    fn totals(&self, samples: usize) -> [LinkTotals; 2] {
        [0, samples.min(self.samples.len() - 1)].map(|index| self.samples[index].totals)
    }

    /// How long writes have waited for the peer on average; `None` if none has.
    fn wait(&self) -> Option<Duration> {
        let [now, then] = self.totals(TIME_SAMPLES);
        (now.waits > then.waits).then(|| (now.waited - then.waited).div_f64((now.waits - then.waits) as f64))
    }

    fn is_in_use(&self) -> bool {
        self.wait().is_some() || self.samples[0].totals.is_stalled
    }

    /// What is wrong with the link, in words.
    fn fault(&self) -> Option<String> {
        if self.samples[0].totals.is_stalled {
            return Some("no records get through".to_owned());
        }
        let (wait, text) = (self.wait()?, |time: Duration| millis(time.as_secs_f64() * 1e3));
        let usual = self.best_round_trip.filter(|_| self.samples[0].is_to_other_site).unwrap_or_default();
        if let Some(time) =
            self.round_trip().filter(|time| *time >= SLOW_ROUND_TRIP + usual * 5 / 4 && wait >= *time / 2)
        {
            return Some(format!("a round trip takes {}, and writes wait {}", text(time), text(wait)));
        }
        let [now, then] = self.totals(LOSS_SAMPLES);
        let lost = now.retransmitted_segments - then.retransmitted_segments;
        let share = lost as f64 / (now.sent_segments - then.sent_segments).max(1) as f64;
        (lost >= LOST_SEGMENTS_MIN && share >= LOSS_SHARE_MIN)
            .then(|| format!("{:.1} % of the packets are lost, and writes wait {}", share * 100.0, text(wait)))
    }
}

impl LinkWatch {
    /// Takes a sample of each running broker, and forgets the others.
    pub(crate) fn add(&mut self, samples: BTreeMap<BrokerId, LinkSample>) {
        self.0.retain(|peer, _| samples.contains_key(peer));
        for (peer, sample) in samples {
            let link = self.0.entry(peer).or_default();
            link.samples.push_front(sample);
            link.samples.truncate(LOSS_SAMPLES + 1);
            link.best_round_trip = link.best_round_trip.into_iter().chain(link.round_trip()).min();
        }
    }

    pub(crate) fn verdicts(&self) -> BTreeMap<BrokerId, LinkVerdict> {
        let verdict =
            |link: &Link| LinkVerdict { round_trip: link.round_trip(), delays_writes: link.fault().is_some() };
        self.0.iter().map(|(peer, link)| (*peer, verdict(link))).collect()
    }

    /// If all of several links are bad, the fault is probably at this end.
    pub(crate) fn troubles(&self, BrokerId(me): BrokerId) -> Vec<Trouble> {
        let faults = Vec::from_iter(self.0.iter().filter_map(|(peer, link)| Some((peer.0, link.fault()?))));
        let links_in_use = self.0.values().filter(|link| link.is_in_use()).count();
        let sentences = match &faults[..] {
            [(_, fault), _, ..] if faults.len() == links_in_use => {
                vec![format!("The network of broker {me} delays its writes to each of its followers: {fault}")]
            }
            _ => Vec::from_iter(faults.iter().take(PEERS_NAMED_MAX).map(|(peer, fault)| {
                format!("The network to broker {peer} delays the writes that broker {me} leads: {fault}")
            })),
        };
        sentences.into_iter().map(|what| Kind::NetworkSlow.found(what)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link for some time: its round trip and the wait for it in ms, and how many of 1,000 segments it loses.
    type Figures = (u64, u64, u64);

    const SOUND: Figures = (1, 2, 0);

    /// What broker 1 says about brokers 2 and 3, after 30 s of each period.
    fn said(is_to_other_site: bool, periods: &[[Figures; 2]]) -> String {
        let (mut watch, mut totals) = (LinkWatch::default(), [LinkTotals::default(); 2]);
        for period in periods.iter().flat_map(|period| [period; LOSS_SAMPLES]) {
            let samples = (2..).zip(period).zip(&mut totals).map(|((peer, (round_trip, wait, lost)), totals)| {
                totals.waits += u64::from(*wait > 0);
                totals.waited += Duration::from_millis(*wait);
                totals.sent_segments += 1000;
                totals.retransmitted_segments += lost;
                let round_trip = Some(Duration::from_millis(*round_trip));
                (BrokerId(peer), LinkSample { round_trip, totals: *totals, is_to_other_site })
            });
            watch.add(samples.collect());
        }
        Vec::from_iter(watch.troubles(BrokerId(1)).into_iter().map(|it| it.what)).join("\n")
    }

    #[test]
    fn a_slow_or_lossy_link_names_the_peer_and_all_of_them_name_this_broker() {
        assert!(said(false, &[[SOUND, (50, 54, 0)]]).starts_with("The network to broker 3 delays"));
        assert!(said(false, &[[(1, 9, 20), SOUND]]).contains("broker 2 delays the writes that broker 1 leads: 2.0 %"));
        assert!(said(false, &[[(50, 54, 0); 2]]).starts_with("The network of broker 1 delays"));
        assert_eq!(said(false, &[[SOUND, (50, 54, 20)], [SOUND; 2]]), "", "the fault is over");
    }

    #[test]
    fn a_slow_disk_an_unused_link_and_distance_are_no_trouble_of_the_network() {
        assert_eq!(said(false, &[[(1, 80, 1), (50, 0, 0)]]), "");
        assert_eq!(said(true, &[[SOUND, (100, 104, 0)], [SOUND, (120, 124, 0)]]), "");
        assert!(said(true, &[[SOUND, (100, 104, 0)], [SOUND, (150, 154, 0)]]).contains("broker 3"));
    }
}
