//! The settings and checks that the controller's decisions depend on.

use std::time::Duration;

use extensions::import;
use metadata::controller::balancer::{BalancerSettings, Mode};
use metadata::controller::{ElectionConfigs, Rules};
use metadata::image::{Configs, DELETE_INHERITED, PLACEMENT};
use model::level;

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
            asks_replicas: false,
            session: Duration::from_millis(broker.broker_session_timeout_ms),
            balance_interval: broker
                .auto_leader_rebalance_enable
                .then(|| Duration::from_secs(broker.leader_imbalance_check_interval_seconds)),
            balancer: self.balancer_settings(),
            memory_bytes,
            check_topic_config: topic::validate,
            check_topic_configs,
            check_broker_config: running::check,
            group_bounds: broker.group_bounds(),
            list_default: topic::list_default,
            injected: self.injected,
        }
    }
}

/// Checks whether a topic may have these configs at this metadata level. The error says why not.
fn check_topic_configs(configs: &Configs, metadata_level: u32) -> Result<(), String> {
    if metadata_level < level::COMPACTION && topic::is_compacted(configs) {
        return Err("cleanup.policy=compact is refused until every broker runs a build that compacts logs".to_owned());
    }
    let newer = [(topic::loss::NAME, level::REPAIR), (PLACEMENT, level::SITES), (DELETE_INHERITED, level::TIERING)];
    for (name, since) in newer.into_iter().chain(import::CONFIGS.map(|name| (name, level::IMPORTS))) {
        if metadata_level < since && configs.contains_key(name) {
            return Err(format!("{name} is refused until the upgrade of the cluster is complete"));
        }
    }
    topic::validate_together(configs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_topic_is_compacted_while_a_broker_would_delete_its_records() {
        let configs = |policy: &str| Configs::from([("cleanup.policy".to_owned(), policy.to_owned())]);
        for policy in ["compact", "compact,delete"] {
            let refused = check_topic_configs(&configs(policy), level::COMPACTION - 1);
            assert!(refused.is_err_and(|why| why.contains("every broker")), "{policy}");
            assert_eq!(check_topic_configs(&configs(policy), level::COMPACTION), Ok(()));
        }
        assert_eq!(check_topic_configs(&configs("delete"), level::FIRST), Ok(()));
    }

    #[test]
    fn no_topic_imports_while_a_broker_would_append_at_other_offsets() {
        let configs = Configs::from([(import::SOURCE.to_owned(), "cluster/topic".to_owned())]);
        assert!(check_topic_configs(&configs, level::IMPORTS - 1).is_err());
        assert_eq!(check_topic_configs(&configs, level::IMPORTS), Ok(()));
    }
}
