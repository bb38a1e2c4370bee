//! The coordinator's settings, with Kafka's names for them.

use model::injected::InjectedFaults;

/// Settings of the coordinator. They stay the same until the partition is loaded again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// The first epoch of a new transactional id. Only tests raise it.
    pub first_epoch: i16,
    pub injected: InjectedFaults,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            max_timeout_ms: 900_000,
            id_expiration_ms: 7 * 24 * 3_600_000,
            first_epoch: 0,
            injected: InjectedFaults::default(),
        }
    }
}
