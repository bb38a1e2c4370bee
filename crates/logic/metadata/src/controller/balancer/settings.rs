//! The balancer's settings: those that the controller was started with, and what clients have changed for all brokers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::image::Image;

pub const MODE: &str = "balance.mode";
pub(in crate::controller) const ABSENCE: &str = "balance.absence.ms";
pub(in crate::controller) const COPIES: &str = "balance.copies.per.broker";

/// Drains and changes of placements go on in every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    Off,
    /// Plans moves, and begins none.
    Advise,
    On,
}

impl Mode {
    pub const NAMES: &[&str] = &["off", "advise", "on"];

    pub fn named(name: &str) -> Option<Mode> {
        [Mode::Off, Mode::Advise, Mode::On].into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        Mode::NAMES[self as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalancerSettings {
    /// `None`: it depends on the build that created the cluster.
    pub mode: Option<Mode>,
    /// The time between two plans, unless brokers or settings change.
    pub interval: Duration,
    /// How long a broker may be down before its replicas are rebuilt elsewhere; `None`: for ever.
    pub absence: Option<Duration>,
    /// No move begins to a broker that is copying this many replicas.
    pub copies_per_broker: usize,
    /// `None`: the topic of transactions has as many replicas as that of offsets.
    pub transactions_replication_factor: Option<i16>,
}

impl BalancerSettings {
    /// For a controller that does nothing unasked.
    pub const OFF: BalancerSettings = BalancerSettings {
        mode: Some(Mode::Off),
        interval: Duration::MAX,
        absence: None,
        copies_per_broker: 1,
        transactions_replication_factor: None,
    };

    /// Whether replicas may move although no operator has asked for it.
    pub fn is_on(self, image: &Image) -> bool {
        self.under(image).mode == Some(Mode::On)
    }

    /// Whether a move by hand keeps the balancer from the moves that its mode allows.
    pub fn is_paused(self, image: &Image) -> bool {
        image.is_assigned_by_hand() && image.brokers().len() > 1 && self.is_on(image)
    }

    /// The settings in force.
    pub(in crate::controller) fn under(self, image: &Image) -> BalancerSettings {
        let changed = |name| Some(image.broker_configs(None)?.get(name)?.trim());
        let default = if image.was_created_with_balancer() { Mode::On } else { Mode::Advise };
        let absence_ms = changed(ABSENCE).and_then(|ms| ms.parse::<i64>().ok());
        BalancerSettings {
            mode: Some(changed(MODE).and_then(Mode::named).or(self.mode).unwrap_or(default)),
            absence: absence_ms.map_or(self.absence, |ms| u64::try_from(ms).ok().map(Duration::from_millis)),
            copies_per_broker: changed(COPIES).and_then(|count| count.parse().ok()).unwrap_or(self.copies_per_broker),
            ..self
        }
    }
}
