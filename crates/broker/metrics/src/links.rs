//! What a shard's leaders know of their links to other brokers, and the figures of a whole broker.
//!
//! *Which core*: the shard writes. The admin thread reads, and so does the metadata core for its heartbeats.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use model::BrokerId;

use super::Metrics;
use super::instrument::{Counter, Gauge, LatencyMs, Type};
use super::table::Metric;

/// The most followers for which a shard keeps figures. Further brokers get none.
const LINKS_MAX: usize = 256;

/// The replication from one shard to one other broker.
#[derive(Default)]
pub struct Link {
    /// The time from an append until that broker has flushed it.
    pub lag: LatencyMs,
    pub sent_segments: Counter,
    pub retransmitted_segments: Counter,
    /// The value is 1 while nothing gets through.
    pub stalled: Gauge,
}

pub struct Links([OnceLock<Box<(BrokerId, Link)>>; LINKS_MAX]);

impl Default for Links {
    fn default() -> Links {
        Links([const { OnceLock::new() }; LINKS_MAX])
    }
}

impl Links {
    /// Returns the link to `broker`, and creates it if necessary; `None` if all slots are taken. Only the shard's thread
    /// may call this. The search begins at the slot of the broker's id, so it usually ends there.
    pub fn to(&self, broker: BrokerId) -> Option<&Link> {
        (0..LINKS_MAX).find_map(|step| {
            let slot = &self.0[(broker.0.cast_unsigned() as usize + step) % LINKS_MAX];
            let (owner, link) = &**slot.get_or_init(|| Box::new((broker, Link::default())));
            (*owner == broker).then_some(link)
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = &(BrokerId, Link)> {
        self.0.iter().filter_map(|slot| Some(&**slot.get()?))
    }
}

/// The sums of all shards' links to one broker, since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinkTotals {
    pub waits: u64,
    pub waited: Duration,
    pub sent_segments: u64,
    pub retransmitted_segments: u64,
    /// Whether the link of any shard has stalled.
    pub is_stalled: bool,
}

impl Metrics {
    pub fn link_totals(&self) -> BTreeMap<BrokerId, LinkTotals> {
        let mut all = BTreeMap::<BrokerId, LinkTotals>::new();
        for (broker, link) in self.shards.iter().flat_map(|shard| shard.links.iter()) {
            let (totals, (waits, waited_ns)) = (all.entry(*broker).or_default(), link.lag.count_and_sum());
            totals.waits += waits;
            totals.waited += Duration::from_nanos(waited_ns);
            totals.sent_segments += link.sent_segments.get();
            totals.retransmitted_segments += link.retransmitted_segments.get();
            totals.is_stalled |= link.stalled.get() > 0;
        }
        all
    }
}

/// What the admin thread has found out about a link.
#[derive(Clone, Copy, Debug)]
pub struct LinkVerdict {
    pub round_trip: Option<Duration>,
    pub delays_writes: bool,
}

/// The first two come from a [`LinkVerdict`], and the others from [`LinkTotals`].
pub(super) const OF_LINKS: [Metric; 7] = [
    Metric {
        name: "chronik_link_round_trip_seconds",
        kind: Type::Gauge,
        help: "The shortest time in which the peer has answered a small request in the last ten seconds.",
    },
    Metric {
        name: "chronik_link_delays_writes",
        kind: Type::Gauge,
        help: "The value is 1 while the link is slow, loses packets or has stalled.",
    },
    Metric {
        name: "chronik_link_waits_total",
        kind: Type::Counter,
        help: "Appends for which this broker has measured the time until the peer had flushed them.",
    },
    Metric { name: "chronik_link_wait_seconds_total", kind: Type::Counter, help: "The sum of those times." },
    Metric {
        name: "chronik_link_sent_segments_total",
        kind: Type::Counter,
        help: "TCP segments that this broker's leaders have sent to the peer.",
    },
    Metric {
        name: "chronik_link_retransmitted_segments_total",
        kind: Type::Counter,
        help: "Those segments that were lost, and sent again.",
    },
    Metric {
        name: "chronik_link_stalled",
        kind: Type::Gauge,
        help: "The value is 1 while the replication to the peer has stood still for at least two seconds.",
    },
];
