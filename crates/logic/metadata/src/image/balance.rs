//! The balancer's inputs in the metadata, such as draining brokers and assignments by hand.
//!
//! *Which core*: any. Pure.
//! *Not here*: what the balancer makes of it (`controller::balancer`).

use model::BrokerId;

use super::Image;

/// The config of a single broker that asks for its replicas to be moved away.
pub const DRAINING: &str = "broker.draining";
/// A feature whose level is the newest metadata level of the build that created the cluster.
pub(super) const CREATED_FEATURE: &str = "chronik.created";

impl Image {
    /// Whether the broker is being emptied. It gets no new replicas.
    pub fn is_draining(&self, broker: BrokerId) -> bool {
        self.broker_configs(Some(broker)).and_then(|configs| configs.get(DRAINING)).is_some_and(|value| is_true(value))
    }

    /// Whether an operator has assigned replicas since the last broker was added, and since the balancer's mode was set.
    pub fn is_assigned_by_hand(&self) -> bool {
        self.is_assigned_by_hand
    }

    /// The newest metadata level of the build that created the cluster; 0 if that was below level 6.
    pub fn created_level(&self) -> u32 {
        self.features.get(CREATED_FEATURE).map_or(0, |level| level.unsigned_abs().into())
    }
}

/// Values are stored as the client wrote them.
pub(crate) fn is_true(value: &str) -> bool {
    value.trim_matches(|c| c <= ' ').eq_ignore_ascii_case("true")
}
