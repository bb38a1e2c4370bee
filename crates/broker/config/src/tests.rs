//! Sources of settings, their precedence, and what is refused.

use super::*;

fn machine() -> Machine {
    Machine::with_processors(2)
}

fn sources(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Sources {
    let flag = |name: &str| {
        if name.contains('.') { format!("--set {name}") } else { format!("--{name}") }
    };
    let given = |(name, text): &(&str, &str)| Given {
        name: (*name).into(),
        text: (*text).into(),
        origin: Origin::Flag(flag(name)),
    };
    Sources {
        mode: None,
        file: (!file.is_empty()).then(|| ("chronik.toml".into(), file.into())),
        variables: variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
        flags: flags.iter().map(given).collect(),
    }
}

fn load(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> Config {
    Config::load(&sources(file, variables, flags), &machine()).unwrap_or_else(|errors| panic!("{errors}"))
}

fn refused(file: &str, variables: &[(&str, &str)], flags: &[(&str, &str)]) -> String {
    Config::load(&sources(file, variables, flags), &machine()).expect_err("accepted").to_string()
}

#[test]
fn flags_win_over_environment_and_environment_over_file() {
    let file = "node-id = 1\nshards = 2\nkafka-port = 3\nnum.partitions = 4";
    let variables = [("CHRONIK_SHARDS", "20"), ("CHRONIK_KAFKA_PORT", "30"), ("CHRONIK_NUM_PARTITIONS", "40")];
    let config = load(file, &variables, &[("kafka-port", "300"), ("num.partitions", "400")]);
    assert_eq!(config.process.node_id.0, 1);
    assert_eq!(config.process.shards, 20);
    assert_eq!(config.process.kafka_bind().port(), 300);
    assert_eq!(config.broker.num_partitions, 400);
    assert_eq!(config.configured("num.partitions"), Some("400"));
    assert_eq!(config.configured("min.insync.replicas"), None);
    assert_eq!(load(file, &variables, &[]).broker.num_partitions, 40);
    assert_eq!(load(file, &[], &[]).broker.num_partitions, 4);
    assert_eq!(load("", &[], &[]).broker.num_partitions, 1);
}

#[test]
fn an_unknown_key_is_refused_with_its_line_and_a_suggestion() {
    assert_eq!(
        refused("node-id = 1\n\nkafka_prot = 9092\n", &[], &[]),
        "chronik.toml:3: there is no setting kafka_prot; did you mean kafka-port?"
    );
    assert_eq!(
        refused("[log]\nretention.sm = 1\n", &[], &[]),
        "chronik.toml:2: there is no setting log.retention.sm; did you mean log.retention.ms?"
    );
}

#[test]
fn an_unknown_variable_is_refused_with_a_suggestion() {
    assert_eq!(
        refused("", &[("CHRONIK_KAFKA_PROT", "1"), ("HOME", "x")], &[]),
        "environment CHRONIK_KAFKA_PROT: there is no such variable; did you mean CHRONIK_KAFKA_PORT?"
    );
    assert_eq!(
        refused("", &[("CHRONIK_CONIFG", "x")], &[]),
        "environment CHRONIK_CONIFG: there is no such variable; did you mean CHRONIK_CONFIG?"
    );
    assert_eq!(refused("", &[("CHRONIK_FOO", "x")], &[]), "environment CHRONIK_FOO: there is no such variable");
    load("", &[("CHRONIK_CONFIG", "/etc/chronik.toml"), ("CHRONIK_PROFILE", "x"), ("CHRONIK_TEST_KEEP", "1")], &[]);
}

#[test]
fn an_unknown_setting_in_a_flag_is_refused_with_a_suggestion() {
    assert_eq!(
        refused("", &[], &[("num.partition", "3")]),
        "flag --set num.partition: there is no setting num.partition; did you mean num.partitions?"
    );
}

#[test]
fn a_setting_without_effect_is_refused_in_every_layer() {
    let why =
        "ssl.protocol is a setting of Kafka's that does nothing here: TLS comes from rustls, which has no such option";
    assert_eq!(refused("ssl.protocol = \"TLSv1.3\"", &[], &[]), format!("chronik.toml:1: {why}"));
    assert_eq!(refused("", &[("CHRONIK_SSL_PROTOCOL", "x")], &[]), format!("environment CHRONIK_SSL_PROTOCOL: {why}"));
    assert_eq!(refused("", &[], &[("ssl.protocol", "x")]), format!("flag --set ssl.protocol: {why}"));
}

#[test]
fn harmless_settings_are_ignored_with_a_notice() {
    let config = load("num.io.threads = 8", &[("CHRONIK_LOG_PREALLOCATE", "true")], &[("log.cleaner.enable", "true")]);
    assert_eq!((config.notices().len(), &config.broker), (3, &Config::default().broker));
    assert!(config.print().starts_with("# NOTICE chronik.toml:1: num.io.threads is ignored: "));
}

#[test]
fn settings_that_protect_clients_or_records_are_never_ignored() {
    let beginnings = ["ssl.", "sasl.", "security.", "log.cleaner.enable", "controller.quorum.voters", "create.topic."];
    let names = broker::without_effect().map(|(name, _)| name);
    for name in names.filter(|name| beginnings.iter().any(|it| name.starts_with(it))).chain(["log.dir"]) {
        let less_protection = if name.contains(".allow.unverified.") { "true" } else { "false" };
        assert!(refused("", &[], &[(name, less_protection)]).contains("does nothing here"), "{name}");
    }
}

#[test]
fn kafkas_names_set_the_node_id_unless_they_contradict_it() {
    for file in ["node.id=2", "'broker.id' = 2", "node.id = 2\nbroker.id = 2\nnode-id = 2"] {
        assert_eq!(load(&load(file, &[], &[]).print(), &[], &[]).process.node_id.0, 2, "{file}");
    }
    assert_eq!(load("broker.id = 2", &[("CHRONIK_BROKER_ID", "3")], &[]).process.node_id.0, 3);
    assert_eq!(
        refused("node.id = 2", &[], &[("node-id", "3")]),
        "chronik.toml:1: node.id is 2, but flag --node-id sets the broker's id to 3; remove one of them"
    );
    assert!(refused("node.id = 2\nbroker.id = 3", &[], &[]).contains("remove one of them"));
    assert!(refused("broker.id = -1", &[], &[]).contains("at least 0"));
}

#[test]
fn an_invalid_value_is_refused() {
    assert_eq!(
        refused("num.partitions = 0", &[], &[]),
        "chronik.toml:1: Invalid value 0 for configuration num.partitions: Value must be at least 1"
    );
    let message = refused("", &[], &[("advertised-addr", "0.0.0.0")]);
    assert!(message.starts_with("flag --advertised-addr: Invalid value 0.0.0.0"), "{message}");
    assert!(refused("", &[], &[("kafka-port", "65536")]).contains("no more than 65535"));
}

#[test]
fn all_errors_are_reported_at_once() {
    let message = refused("a = 1\nb = 2\n", &[("CHRONIK_C", "3")], &[("shards", "0")]);
    assert_eq!(message.lines().count(), 4, "{message}");
}

#[test]
fn a_setting_given_twice_in_one_layer_is_refused() {
    assert_eq!(
        refused("\"log.roll.ms\" = 1\nlog.roll.ms = 2\n", &[], &[]),
        "chronik.toml:2: log.roll.ms is given twice, first by chronik.toml:1"
    );
    assert!(refused("", &[], &[("shards", "1"), ("shards", "1")]).contains("given twice"));
}

#[test]
fn a_conflict_is_reported_with_the_setting_and_its_line() {
    let message = refused("spin-us = 5", &[], &[]);
    assert_eq!(message, "chronik.toml:1: spin-us: only pinned executors spin; give --pin too");
}

#[test]
fn a_setting_that_is_refused_is_never_suggested() {
    let why = "log.cleaner.threads is a setting of Kafka's that does nothing here: each shard compacts its own logs, up to four shards at a time";
    let message = refused("", &[("CHRONIK_LOG_CLEANER_THREAD", "1")], &[("log.cleaner.thread", "1")]);
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines[0], format!("environment CHRONIK_LOG_CLEANER_THREAD: there is no such variable; {why}"));
    assert_eq!(lines[1], format!("flag --set log.cleaner.thread: there is no setting log.cleaner.thread; {why}"));
}

/// A client that tries to change such a setting is told to use the configuration file. So the broker must accept it
/// there.
#[test]
fn settings_that_cannot_change_dynamically_are_accepted_in_the_file() {
    let mut followed = 0;
    // Those of security work only together, and have their own tests.
    for name in broker::names().filter(|name| security::setting(name).is_none()) {
        let example = match name {
            "replica.selector.class" => broker::LEADER_SELECTOR,
            "remote.log.storage.system.enable" => "false",
            _ => "1",
        };
        let value = broker::setting(name).and_then(|setting| setting.default).unwrap_or(example);
        if running::check(name, value).is_err_and(|why| why.contains("set it in the configuration file")) {
            assert_eq!(load(&format!("{name} = \"{value}\""), &[], &[]).configured(name), Some(value));
            followed += 1;
        }
    }
    let changeable = BrokerConfig::TABLE.iter().filter(|setting| running::is_changeable(setting.name)).count();
    assert_eq!(followed, BrokerConfig::TABLE.len() - changeable);
    assert_eq!(running::check("log.cleaner.threads", "2"), Ok(()), "it is ignored there too");
}

#[test]
fn every_flag_and_setting_that_a_reason_names_is_there() {
    let reasons = broker::without_effect().map(|(_, why)| why);
    let mut named = 0;
    for why in reasons {
        for word in why.split([' ', ',', ';', '(', ')']) {
            if let Some(flag) = word.strip_prefix("--") {
                assert!(ProcessSettings::TABLE.iter().any(|setting| setting.name == flag), "{why}");
                named += 1;
            } else if word.contains('.') {
                assert!(broker::setting(word).is_some(), "{why}");
                named += 1;
            }
        }
    }
    assert!(named > 10, "{named}");
}

#[test]
fn following_the_advice_in_an_error_gives_a_valid_config() {
    let at = ("raft-addr", "0.0.0.0:9192");
    let far = ("advertised-addr", "kafka.example.com");
    for (given, advice, followed) in [
        (vec![("spin-us", "5")], "give --pin too", vec![("spin-us", "5"), ("pin", "true")]),
        (vec![("kafka-port", "62000")], "give --admin-port too", vec![("kafka-port", "62000"), ("admin-port", "1")]),
        (vec![("bind-addr", "localhost")], "give the address, 127.0.0.1", vec![("bind-addr", "127.0.0.1")]),
        (vec![("bind-addr", "[::]:9092")], "give the address alone, ::;", vec![("bind-addr", "::")]),
        (vec![("advertised-addr", "http://a:1")], "without a protocol", vec![("advertised-addr", "a:1")]),
        (vec![("advertised-addr", "0.0.0.0")], "--bind-addr says where", vec![far, ("bind-addr", "0.0.0.0")]),
        (vec![at], "or --bootstrap", vec![at, ("bootstrap", "true")]),
        (vec![("peers", "2@b:1")], "give one such as 0.0.0.0:9192", vec![at, ("peers", "2@b:1")]),
        (
            vec![("raft-addr", "9192")],
            "such as 0.0.0.0:9192 or [::]:9192",
            vec![("raft-addr", "[::]:9192"), ("peers", "2@b:1")],
        ),
    ] {
        let message = refused("", &[], &given);
        assert!(message.contains(advice), "{message}");
        load("", &[], &followed);
    }
}

#[test]
fn a_fixed_setting_accepts_only_its_fixed_value() {
    load("unclean.leader.election.enable = false\nlog.cleanup.policy = [\"delete\"]\n", &[], &[]);
    assert!(refused("unclean.leader.election.enable = true", &[], &[]).contains("in the running cluster"));
}

#[test]
fn every_variable_is_of_one_setting() {
    let variables: Vec<String> = names().map(setting::variable_of).collect();
    let is_shared = |variable: &&String| variables.iter().filter(|other| other == variable).count() > 1;
    let shared: Vec<&String> = variables.iter().filter(is_shared).collect();
    // Kafka's `node.id` means the same as our `node-id`.
    assert_eq!(shared, ["CHRONIK_NODE_ID", "CHRONIK_NODE_ID"]);
    assert_eq!(load("", &[("CHRONIK_NODE_ID", "7")], &[]).process.node_id.0, 7);
}

#[test]
fn printed_settings_match_the_expected_file() {
    let file = "# broker 3\nnode-id = 3\nlog.retention.ms = 5\n";
    let variables = [("CHRONIK_ADVERTISED_ADDR", "broker-3.example.com")];
    let printed = load(file, &variables, &[("kafka-port", "19092"), ("num.partitions", "6")]).print();
    assert_eq!(printed, include_str!("testdata/print-config.toml"), "\n{printed}");
}

#[test]
fn printed_settings_load_as_the_same_config() {
    let config = load("data-dir = 'a\"b\\c'\nlog.roll.ms = 7\npin = true\nspin-us = 9", &[], &[]);
    let again = load(&config.print(), &[], &[]);
    assert_eq!((&again.process, &again.broker), (&config.process, &config.broker));
}
