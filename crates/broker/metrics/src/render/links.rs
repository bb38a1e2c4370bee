//! Renders the links to other brokers.

use std::collections::BTreeMap;

use model::BrokerId;

use super::Page;
use crate::Metrics;
use crate::links::{LinkVerdict, OF_LINKS};

pub(super) fn render(page: &mut Page, metrics: &Metrics, verdicts: &BTreeMap<BrokerId, LinkVerdict>) {
    let label = |peer: &BrokerId| format!("peer=\"{}\"", peer.0);
    OF_LINKS.iter().for_each(|metric| _ = page.family(metric));
    for (peer, LinkVerdict { round_trip, delays_writes }) in verdicts {
        round_trip.inspect(|time| page.sample(&OF_LINKS[0], &label(peer), time.as_secs_f64()));
        page.sample(&OF_LINKS[1], &label(peer), u8::from(*delays_writes));
    }
    for (peer, it) in &metrics.link_totals() {
        let [waits, sent, retransmitted] = [it.waits, it.sent_segments, it.retransmitted_segments].map(|it| it as f64);
        let values = [waits, it.waited.as_secs_f64(), sent, retransmitted, it.is_stalled.into()];
        OF_LINKS[2..].iter().zip(values).for_each(|(metric, value)| page.sample(metric, &label(peer), value));
    }
}
