//! The settings of a running broker: its startup settings, overridden by dynamic changes from clients (KIP-226).
//!
//! *Which core*: any. *Invariants*: clients can change only settings that every shard applies without a restart. A
//! stored value that is not valid, for instance from another version, is ignored.
//! *Not here*: where changes are kept (the metadata image); the settings that delete, which depend on the other
//! brokers too (`deleting`).

use metadata::image::Image;
use model::{BrokerId, ReplicationDefaults};

use super::Config;
use super::broker::{self, BrokerConfig};
use super::connections::CONNECTIONS_MIN;
use super::deleting::Disagreement;
use super::topic::Overrides;
use super::topic::describe::{Source, Synonym};
use super::value::Value;

const CONNECTION_LIMITS: [&str; 3] =
    ["max.connection.creation.rate", "max.connections.per.ip", "max.connections.per.ip.overrides"];

/// The settings of [`BrokerConfig`] that clients may change. Whatever uses one must read it through [`Running`].
const CHANGEABLE: &[&str] = &[
    "active.site",
    "balance.absence.ms",
    "balance.copies.per.broker",
    "balance.mode",
    "broker.demoted",
    "broker.draining",
    "compression.gzip.level",
    "compression.type",
    "compression.zstd.level",
    "delete.topic.undo.ms",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.dir.usage.max.percent",
    "log.dir.usage.policy",
    "log.index.interval.bytes",
    "log.local.retention.bytes",
    "log.local.retention.ms",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.ms",
    "log.roll.jitter.ms",
    "log.roll.ms",
    "log.scrub.bytes.per.second",
    "log.scrub.interval.ms",
    "log.segment.bytes",
    "max.connections",
    "message.max.bytes",
    "min.insync.replicas",
    "producer.id.expiration.ms",
    "remote.log.delete.delay.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "replica.catch.up.bytes.per.second.max",
    "replica.lag.slow.ms",
    "replica.placement",
    "unclean.leader.election.enable",
];

/// The limits on copying to a throttled replica, in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttles {
    /// For all that the leader's broker sends.
    pub leader: Option<u64>,
    /// For all that the follower's broker receives.
    pub follower: Option<u64>,
}

impl Throttles {
    pub fn between(image: &Image, leader: BrokerId, follower: BrokerId) -> Throttles {
        let rate = |broker, name| {
            let mut layers = [Some(broker), None].into_iter().filter_map(|owner| image.broker_configs(owner));
            layers.find_map(|configs| configs.get(name)?.trim().parse().ok().filter(|rate| *rate > 0))
        };
        Throttles {
            leader: rate(leader, "leader.replication.throttled.rate"),
            follower: rate(follower, "follower.replication.throttled.rate"),
        }
    }

    pub fn lowest(self) -> Option<u64> {
        self.leader.into_iter().chain(self.follower).min()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Running<'a> {
    pub started_with: &'a Config,
    /// What clients have changed for this broker; overrides `of_all`.
    pub of_broker: Option<&'a Overrides>,
    /// What clients have changed for all brokers.
    pub of_all: Option<&'a Overrides>,
    /// The cluster's values, which override those that this broker was started with.
    pub replication: ReplicationDefaults,
    /// The cluster, and this broker's id in it.
    pub cluster: Option<(&'a Image, BrokerId)>,
}

impl<'a> Running<'a> {
    /// The settings in force on the broker `me`.
    pub fn of(started_with: &'a Config, image: &'a Image, me: BrokerId) -> Running<'a> {
        let changes = |broker| image.broker_configs(broker).map(|configs| &**configs);
        let own = || started_with.replication_defaults(image.voters().len());
        let replication = image.replication_defaults().unwrap_or_else(own);
        let cluster = Some((image, me));
        Running { started_with, of_broker: changes(Some(me)), of_all: changes(None), replication, cluster }
    }
}

/// May clients change the setting while brokers run?
pub(crate) fn is_changeable(name: &str) -> bool {
    CHANGEABLE.contains(&name) || CONNECTION_LIMITS.contains(&name)
}

/// Checks a change by a client. The error is a sentence that says why it is refused, and what to do instead.
pub fn check(name: &str, value: &str) -> Result<(), String> {
    crate::topic::check_length(name, value)?;
    // Scripts that tune Kafka's threads and buffers must not fail, any more than a settings file with those names does.
    if broker::always_ignored().any(|(ignored, _)| ignored == name) {
        return Ok(());
    }
    match broker::check(name, value)? {
        _ if !is_changeable(name) => Err(format!(
            "{name} cannot be changed while the broker runs: set it in the configuration file, and restart the broker"
        )),
        Value::Int(count) if count < CONNECTIONS_MIN as i64 && name.starts_with("max.connection") => {
            Err(format!("{name} must be at least {CONNECTIONS_MIN}, or no client could change it again"))
        }
        _ => Ok(()),
    }
}

impl<'a> From<&'a Config> for Running<'a> {
    fn from(started_with: &'a Config) -> Running<'a> {
        let replication = started_with.broker.replication_defaults();
        Running { started_with, of_broker: None, of_all: None, replication, cluster: None }
    }
}

impl Running<'_> {
    /// The broker settings in force.
    pub fn broker(&self) -> BrokerConfig {
        let mut config = self.own();
        for Disagreement { name, in_force, .. } in self.disagreements() {
            if let Ok(value) = broker::check(name, &in_force)
                && !self.started_with.injected.own_retention_defaults.is_on()
            {
                config.assign(name, value);
            }
        }
        config
    }

    /// As [`Running::broker`], without the cost of comparing with the other brokers. Not for the settings that delete.
    pub fn own(&self) -> BrokerConfig {
        let mut config = self.started_with.broker.clone();
        config.min_insync_replicas = self.replication.min_insync_replicas;
        config.default_replication_factor = self.replication.replication_factor;
        config.offsets_topic_replication_factor = self.replication.offsets_replication_factor;
        let changed = self.of_broker.into_iter().chain(self.of_all).flat_map(|layer| layer.keys());
        for name in changed.filter(|name| CHANGEABLE.contains(&name.as_str())) {
            if let Some((_, value)) = self.changes(name).next()
                && let Ok(value) = broker::check(name, &value)
            {
                config.assign(name, value);
            }
        }
        config
    }

    /// The values that clients have set, highest precedence first.
    pub(super) fn changes(&self, name: &str) -> impl Iterator<Item = (Source, String)> {
        let layers = [(Source::DynamicBroker, self.of_broker), (Source::DynamicDefaultBroker, self.of_all)];
        layers.into_iter().filter_map(move |(source, layer)| {
            let value = layer?.get(name)?;
            check(name, value).ok().map(|()| (source, value.trim().to_owned()))
        })
    }

    /// All values of a setting, highest precedence first: another broker's safer one, set by clients, configured at
    /// startup, default.
    pub(super) fn values(&self, name: &'static str) -> Vec<Synonym> {
        let Some(setting) = broker::setting(name) else { return Vec::new() };
        let own = self.started_with.broker.replication_defaults().named();
        let of_cluster = self.replication.named().into_iter().find(|named| named.0 == name && !own.contains(named));
        let configured = of_cluster.map(|(_, value)| value.to_string());
        let configured = configured.or_else(|| self.started_with.configured(name).map(str::to_owned));
        let configured = configured.map(|value| (Source::StaticBroker, value));
        let default = setting.default.map(|value| (Source::Default, value.to_owned()));
        let safer = self.safer_than_own(name).map(|value| (Source::StaticBroker, value));
        let all = safer.into_iter().chain(self.changes(name)).chain(configured).chain(default);
        all.map(|(source, value)| Synonym { name, value, source }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn per_broker_configs_override_cluster_wide_configs_and_the_file() {
        let config = Config::default();
        let (own, all) =
            (changed(&[("log.retention.ms", "5")]), changed(&[("log.retention.ms", "6"), ("log.roll.ms", " 7 ")]));
        let running = Running { of_broker: Some(&own), of_all: Some(&all), ..Running::from(&config) };
        assert_eq!((running.broker().retention_ms(), running.broker().roll_ms()), (5, 7));
        let values: Vec<_> = running.values("log.retention.ms").into_iter().map(|it| (it.value, it.source)).collect();
        let expected = [("5", Source::DynamicBroker), ("6", Source::DynamicDefaultBroker)];
        assert_eq!(values, expected.map(|(value, source)| (value.to_owned(), source)));
        assert_eq!(Running::from(&config).broker(), config.broker);
    }

    #[test]
    fn invalid_dynamic_configs_are_refused_and_ignored() {
        let config = Config::default();
        let all = changed(&[("num.partitions", "7"), ("log.segment.bytes", "1"), ("new", "1")]);
        assert_eq!(Running { of_all: Some(&all), ..Running::from(&config) }.broker(), config.broker);
        for (name, value, why) in [
            ("num.partitions", "7", "restart the broker"),
            ("log.segment.bytes", "1", "at least 1048576"),
            ("max.connections", "0", "at least 4"),
            ("max.connections.per.ip", "1", "at least 4"),
            ("max.connections.per.ip.overrides", "host:1", "IP:COUNT"),
            ("node.id", "2", "cannot be changed"),
            ("ssl.provider", "9", "does nothing here"),
        ] {
            let said = check(name, value).expect_err(name);
            assert!(said.contains(why), "{said}");
        }
        for name in CHANGEABLE {
            let other = if *name == "balance.mode" { "on" } else { "9" };
            assert_eq!(check(name, broker::setting(name).and_then(|it| it.default).unwrap_or(other)), Ok(()), "{name}");
        }
    }
}
