//! Derives the values that the broker works with from its settings.

use std::time::Duration;

use model::ReplicationDefaults;

use super::{BrokerConfig, LEADER_SELECTOR};
use crate::process::Derived;

/// Lower values are raised and not refused, because Kafka and earlier releases start with them.
const TIER_INTERVAL_MS_MIN: u64 = 10;

/// `follower.read.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPolicy {
    None,
    Unsafe,
    Safe,
}

impl BrokerConfig {
    /// Derives the settings that depend on the number of initial voters, unless they were given.
    pub(crate) fn derive(&mut self, voters: usize, is_given: impl Fn(&str) -> bool) -> Vec<Derived> {
        self.remote_log_manager_task_interval_ms = self.remote_log_manager_task_interval_ms.max(TIER_INTERVAL_MS_MIN);
        let ReplicationDefaults { min_insync_replicas: in_sync, replication_factor: replicas, .. } =
            ReplicationDefaults::of_cluster(voters);
        let mut derived = Vec::new();
        let mut derive = |name, value: i32| {
            derived.push(Derived { name, value: value.to_string(), from: format!("voters: {voters}") });
        };
        if voters < 3 && !is_given("offsets.topic.replication.factor") {
            self.offsets_topic_replication_factor = replicas;
            derive("offsets.topic.replication.factor", replicas.into());
        }
        if voters == 1 {
            return derived;
        }
        if !is_given("default.replication.factor") {
            self.default_replication_factor = replicas;
            derive("default.replication.factor", replicas.into());
        }
        if !is_given("min.insync.replicas") {
            self.min_insync_replicas = in_sync;
            derive("min.insync.replicas", in_sync);
        }
        derived
    }

    pub(crate) fn replication_defaults(&self) -> ReplicationDefaults {
        ReplicationDefaults {
            min_insync_replicas: self.min_insync_replicas,
            replication_factor: self.default_replication_factor,
            offsets_replication_factor: self.offsets_topic_replication_factor,
        }
    }

    /// The retention time in ms, from the first of `log.retention.ms`, `.minutes` and `.hours` that is set; -1: no
    /// limit.
    pub fn retention_ms(&self) -> i64 {
        let in_ms = |count: i32, unit_ms: i64| if count < 0 { -1 } else { i64::from(count) * unit_ms };
        self.log_retention_ms
            .or(self.log_retention_minutes.map(|minutes| in_ms(minutes, 60_000)))
            .unwrap_or(in_ms(self.log_retention_hours, 3_600_000))
    }

    /// How long an object stays in the store after its last use.
    pub fn remote_delete_delay_ms(&self) -> i64 {
        self.remote_log_delete_delay_ms.max(self.delete_topic_undo_ms)
    }

    /// The settings of the coordinators of consumer groups.
    pub fn groups(&self) -> groups::Settings {
        groups::Settings {
            min_session_timeout_ms: self.group_min_session_timeout_ms,
            max_session_timeout_ms: self.group_max_session_timeout_ms,
            initial_rebalance_delay_ms: self.group_initial_rebalance_delay_ms,
            max_group_size: self.group_max_size,
            consumer_max_size: self.group_consumer_max_size,
            consumer_max_session_timeout_ms: self.group_consumer_max_session_timeout_ms,
            share_max_size: self.group_share_max_size,
            share_max_session_timeout_ms: self.group_share_max_session_timeout_ms,
            offsets_retention_minutes: self.offsets_retention_minutes,
            offsets_retention_check_interval_ms: self.offsets_retention_check_interval_ms,
            offset_metadata_max_bytes: self.offset_metadata_max_bytes,
            ..groups::Settings::default()
        }
    }

    /// The settings of the coordinators of transactions.
    pub fn transactions(&self) -> transactions::Settings {
        transactions::Settings {
            max_timeout_ms: self.transaction_max_timeout_ms,
            id_expiration_ms: self.transactional_id_expiration_ms,
            ..transactions::Settings::default()
        }
    }

    /// The segment roll time in ms, from `log.roll.ms` if it is set, otherwise from `log.roll.hours`.
    pub(crate) fn roll_ms(&self) -> i64 {
        self.log_roll_ms.unwrap_or(i64::from(self.log_roll_hours) * 3_600_000)
    }

    /// The jitter of rolls in ms, from `log.roll.jitter.ms` if it is set, otherwise from `log.roll.jitter.hours`.
    pub(crate) fn roll_jitter_ms(&self) -> i64 {
        self.log_roll_jitter_ms.unwrap_or(i64::from(self.log_roll_jitter_hours) * 3_600_000)
    }

    pub fn read_policy(&self) -> ReadPolicy {
        match self.follower_read_policy.as_str() {
            _ if self.replica_selector_class.as_deref() == Some(LEADER_SELECTOR) => ReadPolicy::None,
            "safe" => ReadPolicy::Safe,
            "unsafe" => ReadPolicy::Unsafe,
            _ => ReadPolicy::None,
        }
    }

    /// `replica.lag.max.messages`; `None`: no limit.
    pub fn lag_records_max(&self) -> Option<i64> {
        (self.replica_lag_max_messages >= 0).then_some(self.replica_lag_max_messages)
    }

    /// `replica.lag.slow.ms`; `None`: slow followers stay in sync.
    pub fn lag_slow(&self) -> Option<Duration> {
        u64::try_from(self.replica_lag_slow_ms).ok().map(Duration::from_millis)
    }

    /// `queued.max.request.bytes`; `None`: the broker's own bound.
    pub fn queued_request_bytes_max(&self) -> Option<u64> {
        u64::try_from(self.queued_max_request_bytes).ok()
    }
}
