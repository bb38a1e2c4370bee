//! The table of settings, compared with that of Apache Kafka.

use std::collections::BTreeSet;

use super::*;

/// Settings that are not in Kafka's configuration file: it lacks them, or takes them only at run time or in
/// its authorizer.
const OURS: [&str; 36] = [
    "active.site",
    "admin.authentication",
    "allow.everyone.if.no.acl.found",
    "audit.log.file",
    "balance.absence.ms",
    "balance.copies.per.broker",
    "balance.interval.ms",
    "balance.mode",
    "broker.demoted",
    "broker.draining",
    "delete.topic.undo.ms",
    "follower.read.policy",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "log.dir.usage.max.percent",
    "log.dir.usage.policy",
    "log.scrub.bytes.per.second",
    "log.scrub.interval.ms",
    "log.segment.reuse.ms",
    "log.write.once.min.bytes",
    "metadata.log.max.entries.between.snapshots",
    "peer.ssl.allowed.names",
    "peer.tls",
    "record.validation.enable",
    "remote.log.check.records",
    "remote.log.delete.delay.ms",
    "remote.log.scrub.bytes.per.second",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "replica.catch.up.bytes.per.second.max",
    "replica.lag.max.messages",
    "replica.lag.slow.ms",
    "replica.placement",
    "sasl.kerberos.keytab",
    "sasl.users.file",
    "ssl.key.location",
    "super.users",
];

fn why_not(name: &str, text: &str) -> String {
    check(name, text).err().unwrap_or_else(|| panic!("{name}={text} was taken"))
}

#[test]
fn every_setting_of_kafka_is_known_once() {
    let kafka: BTreeSet<&str> = include_str!("testdata/kafka-4.4.0-names.txt").lines().collect();
    let ours: Vec<&str> = names().collect();
    let once: BTreeSet<&str> = ours.iter().copied().collect();
    assert_eq!(ours.len(), once.len());
    assert_eq!(kafka.difference(&once).collect::<Vec<_>>(), Vec::<&&str>::new(), "not known here");
    assert_eq!(once.difference(&kafka).copied().collect::<Vec<_>>(), OURS, "not Kafka's");
}

#[test]
fn every_refused_setting_says_why() {
    for (name, why) in without_effect() {
        assert!(why.split(' ').count() >= 4, "{name}: {why}");
        assert!(why_not(name, "1").ends_with(why));
    }
}

#[test]
fn a_setting_that_other_brokers_must_know_has_its_default_at_a_start() {
    for (name, other) in RUN_TIME_ONLY.into_iter().zip(["west", "true", "true", "9", "9", "compact", "east:3", "true"])
    {
        assert!(check_at_start(name, setting(name).unwrap().default.unwrap()).is_ok(), "{name}");
        assert!(check_at_start(name, other).is_err_and(|why| why.contains("in the running cluster")), "{name}");
        assert!(check(name, other).is_ok());
    }
}

#[test]
fn a_misspelt_setting_gets_a_suggestion() {
    assert_eq!(why_not("num.partition", "3"), "there is no setting num.partition; did you mean num.partitions?");
    assert_eq!(why_not("frobnicate", "3"), "there is no setting frobnicate");
}

#[test]
fn retention_goes_by_the_finest_unit_given() {
    let mut config = BrokerConfig::default();
    assert_eq!(config.retention_ms(), 604_800_000);
    config.log_retention_hours = i32::MAX;
    assert_eq!(config.retention_ms(), i64::from(i32::MAX) * 3_600_000);
    config.log_retention_hours = -1;
    assert_eq!(config.retention_ms(), -1);
    config.log_retention_minutes = Some(2);
    assert_eq!(config.retention_ms(), 120_000);
    config.log_retention_ms = Some(5);
    assert_eq!(config.retention_ms(), 5);
}

#[test]
fn rolling_goes_by_the_finest_unit_given() {
    let mut config = BrokerConfig::default();
    assert_eq!(config.roll_ms(), 604_800_000);
    config.log_roll_ms = Some(7);
    assert_eq!(config.roll_ms(), 7);
}

#[test]
fn defaults_match_kafka_except_for_the_listed_settings() {
    const OTHER_DEFAULTS: [&str; 14] = [
        "broker.heartbeat.interval.ms",
        "broker.session.timeout.ms",
        "leader.imbalance.check.interval.seconds",
        "log.cleaner.io.max.bytes.per.second",
        "metadata.log.max.record.bytes.between.snapshots",
        "offsets.topic.replication.factor",
        "remote.log.manager.task.interval.ms",
        "remote.log.storage.system.enable",
        "replica.lag.time.max.ms",
        "replica.socket.receive.buffer.bytes",
        "socket.receive.buffer.bytes",
        "socket.send.buffer.bytes",
        "transaction.state.log.min.isr",
        "transaction.state.log.replication.factor",
    ];
    let config = BrokerConfig::default();
    assert_eq!((config.num_partitions, config.message_max_bytes), (1, 1_048_588));
    assert_eq!(config.fetch_max_bytes, 55 << 20);
    assert_eq!(config.replica_lag_time_max_ms, 10_000);
    for setting in BrokerConfig::TABLE {
        let kafka = include_str!("testdata/kafka-4.4.0-defaults.txt")
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{}=", setting.name)));
        if !OTHER_DEFAULTS.contains(&setting.name) && !OURS.contains(&setting.name) {
            assert_eq!(setting.default, kafka.filter(|value| *value != "null"), "{}", setting.name);
        }
    }
}

#[test]
fn the_rate_of_connections_of_one_listener_is_refused_with_its_remedy() {
    assert!(why_not("listener.name.a.max.connection.creation.rate", "5").ends_with("for the whole broker"));
}
