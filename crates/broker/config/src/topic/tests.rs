//! Compares the validation of topic configs with Kafka's, and checks the effective values.

use std::collections::BTreeSet;

use super::describe::{Described, Source};
use super::*;
use crate::process::Machine;
use crate::running::Running;
use crate::{Config, Sources};

/// Name, value, and `ok` or Kafka's error message, from `LogConfig.validate` of Kafka 4.4.0.
const VERDICTS: &str = include_str!("testdata/kafka-4.4.0-verdicts.tsv");

fn verdicts() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    VERDICTS.lines().map(|line| {
        let mut fields = line.split('\t');
        let mut next = || fields.next().expect("three fields");
        (next(), next(), next())
    })
}

/// Values that Kafka accepts and this broker refuses, in addition to the documented differences: Java's notations for
/// numbers, and sizes below one.
fn is_stricter_here(name: &str, value: &str) -> bool {
    let is_javas = ["NaN", "0.5d", "0x1p-1"].contains(&value);
    is_javas || (name == "internal.segment.bytes" && value.parse::<i64>().is_ok_and(|number| number < 1))
}

#[test]
fn every_config_judges_values_as_kafka_does() {
    for (name, value, kafka) in verdicts() {
        let ours = setting(name).expect(name).kind.parse(name, value);
        match kafka {
            "ok" if is_stricter_here(name, value) => assert!(ours.is_err(), "{name}={value:?}"),
            "ok" => assert!(ours.is_ok(), "{name}={value:?}: {ours:?}"),
            message => {
                let why = ours.expect_err(&format!("{name}={value:?} was taken"));
                // Kafka formats floating-point numbers differently in its messages.
                let is_the_same = why == message || name == "min.cleanable.dirty.ratio";
                assert!(is_the_same, "{why}\n{message}");
            }
        }
    }
}

#[test]
fn every_config_of_kafka_is_known_once() {
    let kafka: BTreeSet<&str> = verdicts().map(|(name, _, _)| name).collect();
    let ours: BTreeSet<&str> = TABLE.iter().map(|setting| setting.name).collect();
    let own = import::CONFIGS.into_iter().chain([loss::NAME, DELETE_INHERITED, PLACEMENT]);
    assert_eq!(&ours ^ &kafka, own.collect());
    assert_eq!(ours.len(), TABLE.len());
}

#[test]
fn the_values_that_choose_a_feature_are_accepted() {
    for (name, value) in [
        ("cleanup.policy", " delete "),
        ("cleanup.policy", ""),
        ("cleanup.policy", "compact"),
        ("cleanup.policy", "delete, compact"),
        ("message.timestamp.type", "LogAppendTime"),
        ("remote.storage.enable", "False"),
        ("compression.type", "uncompressed"),
    ] {
        assert_eq!(validate(name, value), Ok(()));
    }
}

#[test]
fn local_retention_is_capped_by_total_retention() {
    let broker = BrokerConfig { log_local_retention_ms: 50, log_retention_ms: Some(90), ..BrokerConfig::default() };
    for (config, local_ms, local_bytes) in [
        (("local.retention.ms", "0"), 0, None),
        (("local.retention.ms", "-2"), 90, None),
        (("local.retention.ms", "-1"), 90, None),
        (("retention.ms", "7"), 7, None),
        (("retention.bytes", "8"), 50, Some(8)),
        (("local.retention.bytes", "9"), 50, Some(9)),
        (("cleanup.policy", ""), 50, None),
        ((COPY_DISABLE, "true"), 90, None),
    ] {
        let copies = config.0 != COPY_DISABLE;
        let expected = Tiering { local_retention_ms: Some(local_ms), local_retention_bytes: local_bytes, copies };
        assert_eq!(effective(&overrides(&[(TIERED, " TRUE"), config]), &broker).tiering, Some(expected), "{config:?}");
    }
}

#[test]
fn a_default_policy_does_not_compact_a_tiered_topic() {
    let broker = BrokerConfig { log_cleanup_policy: vec!["compact".into()], ..BrokerConfig::default() };
    let config = effective(&overrides(&[(TIERED, "true")]), &broker);
    assert_eq!((config.tiering.is_some(), config.compaction, config.retention_ms), (true, None, None));
}

#[test]
fn a_misspelt_topic_config_gets_a_suggestion() {
    let message = validate("retention.sm", "1").expect_err("unknown");
    assert_eq!(message, "Unknown topic config name: retention.sm; did you mean retention.ms?");
}

#[test]
fn conflicting_topic_configs_are_refused() {
    let both = |min: &str, max: &str| {
        validate_together(&overrides(&[("min.compaction.lag.ms", min), ("max.compaction.lag.ms", max)]))
    };
    assert_eq!(both("5", "5"), Ok(()));
    let message = both("5", "4").expect_err("min above max");
    assert_eq!(message, "conflict topic config setting min.compaction.lag.ms (5) > max.compaction.lag.ms (4)");
    assert!(validate("segment.ms", "0").is_err());
}

#[test]
fn a_topic_without_overrides_has_the_brokers_defaults() {
    let config = TopicConfig::default();
    let kafkas = TopicConfig {
        is_importing: false,
        is_deleted: true,
        compaction: None,
        is_only_compacted: false,
        compression_type: None,
        index_interval_bytes: 4096,
        max_message_bytes: 1_048_588,
        message_timestamp_after_max_ms: 3_600_000,
        message_timestamp_before_max_ms: i64::MAX,
        is_log_append_time: false,
        producer_id_expiration_ms: 86_400_000,
        min_insync_replicas: 1,
        retention_bytes: None,
        retention_ms: Some(604_800_000),
        segment_bytes: 1 << 30,
        segment_ms: 604_800_000,
        segment_jitter_ms: 0,
        tiering: None,
        deletes_inherited: false,
    };
    assert_eq!(config, kafkas);
    let broker = BrokerConfig { log_retention_minutes: Some(1), log_retention_bytes: 7, ..BrokerConfig::default() };
    let config = effective(&Overrides::new(), &broker);
    assert_eq!((config.retention_ms, config.retention_bytes), (Some(60_000), Some(7)));
}

#[test]
fn topic_overrides_take_precedence_over_broker_settings() {
    let set = overrides(&[("retention.ms", "-1"), ("retention.bytes", " 0 "), ("segment.bytes", "1048576")]);
    let config = effective(&set, &BrokerConfig::default());
    assert_eq!((config.retention_ms, config.retention_bytes, config.segment_bytes), (None, Some(0), 1 << 20));
    let small = overrides(&[("internal.segment.bytes", "5"), ("segment.bytes", "1048576")]);
    assert_eq!(effective(&small, &BrokerConfig::default()).segment_bytes, 5);
}

#[test]
fn an_empty_cleanup_policy_keeps_everything() {
    let set = overrides(&[("cleanup.policy", ""), ("retention.ms", "1"), ("retention.bytes", "1")]);
    let config = effective(&set, &BrokerConfig::default());
    assert_eq!((config.retention_ms, config.retention_bytes), (None, None));
}

#[test]
fn a_compacted_topic_uses_its_overrides_before_the_broker_settings() {
    let broker = BrokerConfig { log_cleaner_min_compaction_lag_ms: 7, ..BrokerConfig::default() };
    let set = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "9000"), ("min.cleanable.dirty.ratio", "0.1")];
    let config = effective(&overrides(&set), &broker);
    let compaction =
        CompactionConfig { lag_min_ms: 7, lag_max_ms: 9_000, delete_retention_ms: 86_400_000, dirty_ratio_min: 0.1 };
    assert_eq!(
        (config.compaction, config.retention_ms),
        (Some(compaction), None),
        "and nothing is deleted for its age"
    );
    assert_eq!(config.segment_ms, 9_000, "the active segment is not compacted");
    let both = effective(&overrides(&[("cleanup.policy", "compact,delete"), ("retention.ms", "5")]), &broker);
    assert!(both.compaction.is_some() && both.retention_ms == Some(5));
}

#[test]
fn an_override_that_is_not_valid_does_not_count() {
    let set = overrides(&[("segment.ms", "0"), ("retention.ms", "x"), ("cleanup.policy", "compress"), ("new", "1")]);
    assert_eq!(effective(&set, &BrokerConfig::default()), TopicConfig::default());
}

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn config(variables: &[(&str, &str)]) -> Config {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let machine = Machine::with_processors(2);
    Config::load(&Sources { variables, ..Sources::default() }, &machine).expect("valid")
}

fn described(name: &str, set: &[(&str, &str)], variables: &[(&str, &str)]) -> (String, Source, Vec<String>) {
    let all = describe::topic(&overrides(set), &(&config(variables)).into());
    let found = all.into_iter().find(|described| described.name == name).expect("every config is described");
    let synonyms = found.synonyms.iter().map(|s| format!("{}={} {:?}", s.name, s.value, s.source)).collect();
    (found.value.expect("set"), found.source, synonyms)
}

#[test]
fn a_described_value_says_where_it_comes_from() {
    let nothing = described("retention.ms", &[], &[]);
    let by_default = vec!["log.retention.hours=168 Default".to_owned()];
    assert_eq!(nothing, ("604800000".into(), Source::Default, by_default));

    let by_the_operator = described("retention.ms", &[], &[("CHRONIK_LOG_RETENTION_HOURS", "1")]);
    assert_eq!((by_the_operator.0.as_str(), by_the_operator.1), ("3600000", Source::StaticBroker));

    let on_the_topic = described("retention.ms", &[("retention.ms", "5")], &[("CHRONIK_LOG_RETENTION_HOURS", "1")]);
    assert_eq!((on_the_topic.0.as_str(), on_the_topic.1), ("5", Source::DynamicTopic));
    assert_eq!(
        on_the_topic.2,
        ["retention.ms=5 DynamicTopic", "log.retention.hours=1 StaticBroker", "log.retention.hours=168 Default"]
    );
    assert_eq!(described("flush.ms", &[], &[]).2, ["log.flush.interval.ms=9223372036854775807 Default"]);
}

#[test]
fn all_configs_except_internal_ones_are_described() {
    let names: Vec<&str> = describe::topic(&Overrides::new(), &(&config(&[])).into()).iter().map(|d| d.name).collect();
    assert_eq!(names.len(), TABLE.len() - 2 - import::CONFIGS.len());
    assert!(!names.contains(&"internal.segment.bytes") && !names.contains(&loss::NAME));
}

#[test]
fn a_brokers_addresses_and_directory_are_described_by_kafkas_names() {
    let flags = [
        ("CHRONIK_ADVERTISED_ADDR", "kafka1:19092"),
        ("CHRONIK_BIND_ADDR", "::"),
        ("CHRONIK_DATA_DIR", "/var/lib/chronik"),
    ];
    let broker = describe::broker(&(&config(&flags)).into());
    for (name, value) in [
        ("advertised.listeners", "PLAINTEXT://kafka1:19092"),
        ("listeners", "PLAINTEXT://[::]:9092"),
        ("log.dirs", "/var/lib/chronik"),
        ("node.id", "1"),
    ] {
        let found = broker.iter().find(|described| described.name == name).expect("it is described");
        assert_eq!((found.value.as_deref(), found.source), (Some(value), Source::StaticBroker));
        assert!(found.read_only);
    }
}

/// With these settings, the broker derives a replication factor of 3 and a minimum of 2 in-sync replicas.
const CLUSTER: [(&str, &str); 2] =
    [("CHRONIK_RAFT_ADDR", "0.0.0.0:9192"), ("CHRONIK_PEERS", "2@localhost:9193,3@localhost:9194")];

#[test]
fn a_value_derived_from_the_broker_count_is_described_with_its_default() {
    let both = ["min.insync.replicas=2 StaticBroker", "min.insync.replicas=1 Default"];
    let (value, source, synonyms) = described("min.insync.replicas", &[], &CLUSTER);
    assert_eq!((value.as_str(), source), ("2", Source::StaticBroker));
    assert_eq!(synonyms, both);
    let broker = describe::broker(&(&config(&CLUSTER)).into());
    for (name, value) in [("min.insync.replicas", "2"), ("default.replication.factor", "3")] {
        let found = broker.iter().find(|described| described.name == name).expect("it acts");
        assert_eq!((found.value.as_deref(), found.source), (Some(value), Source::StaticBroker));
    }
}

#[test]
fn described_values_are_the_effective_values() {
    let hours =
        [("CHRONIK_LOG_RETENTION_HOURS", "1"), ("CHRONIK_LOG_ROLL_HOURS", "2"), ("CHRONIK_LOG_ROLL_JITTER_HOURS", "1")];
    let bytes = [("CHRONIK_MESSAGE_MAX_BYTES", "5"), ("CHRONIK_LOG_RETENTION_BYTES", "6")];
    let on_the_topic =
        [("min.insync.replicas", "3"), ("segment.ms", "7"), ("segment.jitter.ms", "3"), ("retention.ms", "-1")];
    let not_valid = [("min.insync.replicas", "0"), ("segment.ms", "soon"), ("cleanup.policy", "compress")];
    for variables in [&[][..], &CLUSTER, &hours, &bytes] {
        for set in [&[][..], &on_the_topic, &not_valid] {
            let acts = effective(&overrides(set), &config(variables).broker);
            for (name, value) in [
                ("index.interval.bytes", acts.index_interval_bytes.to_string()),
                ("max.message.bytes", acts.max_message_bytes.to_string()),
                ("message.timestamp.after.max.ms", acts.message_timestamp_after_max_ms.to_string()),
                ("message.timestamp.before.max.ms", acts.message_timestamp_before_max_ms.to_string()),
                ("min.insync.replicas", acts.min_insync_replicas.to_string()),
                ("retention.bytes", acts.retention_bytes.map_or("-1".into(), |bytes| bytes.to_string())),
                ("retention.ms", acts.retention_ms.unwrap_or(-1).to_string()),
                ("segment.bytes", acts.segment_bytes.to_string()),
                ("segment.jitter.ms", acts.segment_jitter_ms.to_string()),
                ("segment.ms", acts.segment_ms.to_string()),
                ("cleanup.policy", "delete".into()),
            ] {
                assert_eq!(described(name, set, variables).0, value, "{name}, {variables:?}, {set:?}");
            }
        }
    }
}

#[test]
fn every_config_that_is_described_as_a_list_can_be_added_to() {
    for described in describe::topic(&Overrides::new(), &(&config(&[])).into()) {
        let is_list = described.config_type == ConfigType::List;
        assert_eq!(list_default(described.name), described.value.as_deref().filter(|_| is_list), "{}", described.name);
    }
    assert_eq!(list_default("leader.replication.throttled.replicas"), Some(""));
}

#[test]
fn dynamic_broker_configs_are_described_and_take_effect() {
    let config = config(&[("CHRONIK_LOG_RETENTION_HOURS", "1")]);
    let (own, all) =
        (overrides(&[("log.retention.ms", "5")]), overrides(&[("log.retention.ms", "6"), ("log.roll.ms", "7")]));
    let running = Running { of_broker: Some(&own), of_all: Some(&all), ..Running::from(&config) };
    let acts = effective(&Overrides::new(), &running.broker());
    assert_eq!((acts.retention_ms, acts.segment_ms), (Some(5), 7));
    let find = |all: Vec<Described>, name| all.into_iter().find(|described| described.name == name).expect("described");
    let of_topic = find(describe::topic(&Overrides::new(), &running), "retention.ms");
    assert_eq!((of_topic.value.as_deref(), of_topic.source), (Some("5"), Source::DynamicBroker));
    let sources: Vec<Source> = of_topic.synonyms.iter().map(|synonym| synonym.source).collect();
    let expected = [Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker, Source::Default];
    assert_eq!(sources, expected);
    let of_broker = find(describe::broker(&running), "log.roll.ms");
    assert_eq!((of_broker.source, of_broker.read_only), (Source::DynamicDefaultBroker, false));
    assert!(find(describe::broker(&running), "num.partitions").read_only);
    assert!(
        describe::broker(&running).iter().all(|it| it.name != "leader.replication.throttled.rate"),
        "it is not set"
    );
    let of_all: Vec<_> = describe::all_brokers(&running).into_iter().map(|it| (it.name, it.value)).collect();
    assert_eq!(of_all, [("log.retention.ms", Some("6".into())), ("log.roll.ms", Some("7".into()))]);
}

#[test]
fn only_lists_of_replicas_may_be_long() {
    for check in [validate, crate::running::check] {
        assert!(check("min.insync.replicas", &format!("{:2000}", 1)).is_err_and(|why| why.contains("at most 1024")));
    }
    assert_eq!(validate("leader.replication.throttled.replicas", &["0:1"; 2_000].join(",")), Ok(()));
}

#[test]
fn an_importing_topic_has_only_local_retention() {
    let set = [(import::SOURCE, "cluster/topic"), (TIERED, "true"), ("retention.ms", "5"), ("retention.bytes", "7")];
    let config = effective(&overrides(&set), &BrokerConfig::default());
    assert_eq!((config.is_deleted, config.retention_ms, config.retention_bytes), (false, None, None));
    assert_eq!(config.tiering.map(|it| (it.local_retention_ms, it.local_retention_bytes)), Some((Some(5), Some(7))));
}

#[test]
fn a_limit_of_a_record_that_would_not_be_enforced_is_refused() {
    assert!(validate(RECORD_LIMIT, " 1048576").unwrap_err().contains("a whole batch may have 256 MiB"));
    assert_eq!(["268435456", "2147483639"].map(|bytes| validate(RECORD_LIMIT, bytes)), [Ok(()), Ok(())]);
}
