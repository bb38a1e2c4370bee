//! The coordinator's settings, with Kafka's names for them.

use model::injected::InjectedFaults;

/// Settings of the coordinator. They stay the same until the partition is loaded again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`
    pub max_group_size: i32,
    /// `group.consumer.max.size`
    pub consumer_max_size: i32,
    /// `group.consumer.max.session.timeout.ms`. After a load it is the session timeout of a KIP-848 group, until a
    /// heartbeat brings the group's config.
    pub consumer_max_session_timeout_ms: i32,
    /// `group.share.max.size`
    pub share_max_size: i32,
    /// `group.share.max.session.timeout.ms`. After a load it is the session timeout of a share group, until a heartbeat
    /// brings the group's config.
    pub share_max_session_timeout_ms: i32,
    /// `offsets.retention.minutes`
    pub offsets_retention_minutes: i32,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    /// `offset.metadata.max.bytes`
    pub offset_metadata_max_bytes: i32,
    pub injected: InjectedFaults,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_group_size: i32::MAX,
            consumer_max_size: i32::MAX,
            consumer_max_session_timeout_ms: 60_000,
            share_max_size: 200,
            share_max_session_timeout_ms: 60_000,
            offsets_retention_minutes: 7 * 24 * 60,
            offsets_retention_check_interval_ms: 600_000,
            offset_metadata_max_bytes: 4_096,
            injected: InjectedFaults::default(),
        }
    }
}
