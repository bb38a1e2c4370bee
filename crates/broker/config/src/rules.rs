//! The settings and checks that the controller's decisions depend on.

use std::time::Duration;

use metadata::controller::balancer::{BalancerSettings, Mode};
use metadata::controller::{ElectionConfigs, Rules};

use crate::{Config, running, topic};

impl Config {
    pub fn balancer_settings(&self) -> BalancerSettings {
        let broker = &self.broker;
        BalancerSettings {
            mode: broker.balance_mode.as_deref().and_then(Mode::named),
            interval: Duration::from_millis(broker.balance_interval_ms),
            absence: u64::try_from(broker.balance_absence_ms).ok().map(Duration::from_millis),
            copies_per_broker: broker.balance_copies_per_broker,
            transactions_replication_factor: broker.transaction_state_log_replication_factor,
        }
    }

    /// The rules of a controller in a cluster of `voters`, on a broker with `memory_bytes`.
    pub fn rules(&self, voters: usize, memory_bytes: u64) -> Rules {
        let (broker, defaults) = (&self.broker, self.replication_defaults(voters));
        Rules {
            partitions_default: broker.num_partitions,
            replication_factor_default: defaults.replication_factor,
            min_insync_replicas_default: usize::try_from(defaults.min_insync_replicas).unwrap_or(1),
            changed: ElectionConfigs::default(),
            session: Duration::from_millis(broker.broker_session_timeout_ms),
            balance_interval: broker
                .auto_leader_rebalance_enable
                .then(|| Duration::from_secs(broker.leader_imbalance_check_interval_seconds)),
            balancer: self.balancer_settings(),
            memory_bytes,
            check_topic_config: topic::validate,
            check_topic_configs: topic::validate_together,
            check_broker_config: running::check,
            group_bounds: broker.group_bounds(),
            list_default: topic::list_default,
            injected: self.injected,
        }
    }
}
