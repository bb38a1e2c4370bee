//! Configs of topics and of running brokers, changed and described through the protocol.

use std::process::Command;

use harness::requests::ConfigResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::support::broker::{Broker, cli};
use crate::support::clients::run;
use crate::support::load::{LIMIT, create_topic};
use crate::support::shared;
use crate::support::wire::{APPEND, BROKER, DELETE, SET, SUBTRACT, TOPIC, Wire, batch};

/// The type of resource.
const GROUP: i8 = 32;
/// Error codes.
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_REQUEST: i16 = 42;
/// Sources of a config's value.
const DYNAMIC_BROKER: i8 = 2;
const DYNAMIC_DEFAULT: i8 = 3;
const DEFAULT: i8 = 5;

/// Returns a config from a DescribeConfigs response, and the sources of its values. `None`: the response does not
/// contain the config.
fn describe(bootstrap: &str, of: ConfigResource, name: &str) -> Option<(DescribeConfigsResourceResult, Vec<i8>)> {
    let config = Wire::connect(bootstrap).describe_configs(of, Some(&[name])).configs.pop()?;
    let sources = config.synonyms.iter().map(|synonym| synonym.source).collect();
    Some((config, sources))
}

#[test]
fn a_config_that_is_a_list_can_be_added_to_and_removed_from() {
    const LIST: &str = "leader.replication.throttled.replicas";
    let (bootstrap, topic) = shared::new_topic("list", 1, &[]);
    for (operation, value, expected) in
        [(APPEND, "0:1,1:1", "0:1,1:1"), (APPEND, "2:1", "0:1,1:1,2:1"), (SUBTRACT, "1:1", "0:1,2:1")]
    {
        assert_eq!(Wire::connect(&bootstrap).alter_config((TOPIC, &topic), operation, LIST, value), (0, String::new()));
        let (described, _) = describe(&bootstrap, (TOPIC, &topic), LIST).expect("described");
        assert_eq!(described.value.as_deref(), Some(expected));
    }
}

#[test]
fn settings_changed_at_runtime_apply_at_once_and_after_a_restart() {
    const SETTING: &str = "message.max.bytes";
    const ALL: (i8, &str) = (BROKER, "");
    const ONE: (i8, &str) = (BROKER, "1");
    let mut broker = Broker::start();
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    create_topic(&bootstrap, "own", 1, &[("max.message.bytes", "1000000")]);
    let produce = |topic: &str| Wire::connect(&bootstrap).produce(topic, 0, -1, batch(&[&[7; 1000]])).error_code;
    assert_eq!((produce("t"), describe(&bootstrap, ALL, SETTING)), (0, None));
    assert_eq!(Wire::connect(&bootstrap).alter_config(ALL, SET, SETTING, "500"), (0, String::new()));
    assert_eq!((produce("t"), produce("own")), (MESSAGE_TOO_LARGE, 0));
    broker.kill();
    broker.launch();
    assert_eq!((produce("t"), produce("own")), (MESSAGE_TOO_LARGE, 0));

    assert_eq!(Wire::connect(&bootstrap).alter_config(ONE, SET, SETTING, "5000"), (0, String::new()));
    assert_eq!(produce("t"), 0);
    for (resource, name) in [(ONE, SETTING), ((TOPIC, "t"), "max.message.bytes")] {
        let (described, sources) = describe(&bootstrap, resource, name).expect("described");
        assert_eq!((described.value.as_deref(), described.read_only), (Some("5000"), false));
        assert_eq!(sources, [DYNAMIC_BROKER, DYNAMIC_DEFAULT, DEFAULT]);
    }
    let (described, sources) = describe(&bootstrap, ALL, SETTING).expect("described");
    assert_eq!((described.value.as_deref(), &sources[..]), (Some("500"), &[DYNAMIC_DEFAULT][..]));

    for resource in [ONE, ALL] {
        assert_eq!(Wire::connect(&bootstrap).alter_config(resource, DELETE, SETTING, ""), (0, String::new()));
    }
    let (described, sources) = describe(&bootstrap, ONE, SETTING).expect("described");
    assert_eq!((described.value.as_deref(), &sources[..]), (Some("1048588"), &[DEFAULT][..]));
    let (code, why) = Wire::connect(&bootstrap).alter_config(ALL, SET, "num.partitions", "3");
    assert!(code == INVALID_REQUEST && why.contains("restart the broker"), "{code} {why}");

    // Scripts that tune Kafka's threads go on working, and read back what they have set.
    assert_eq!(Wire::connect(&bootstrap).alter_config(ALL, SET, "num.io.threads", "16"), (0, String::new()));
    let (described, _) = describe(&bootstrap, ONE, "num.io.threads").expect("described");
    assert_eq!(described.value.as_deref(), Some("16"));
    let ours = run(Command::new(cli()).args(["config", "set", "num.io.threads=8", "-b", &bootstrap]), b"", LIMIT);
    assert!(!ours.status.success() && ours.stderr.contains("does nothing here"), "{}", ours.stderr);
    let throttle = ["config", "get", "leader.replication.throttled.rate", "-b", &bootstrap];
    assert_eq!(run(Command::new(cli()).args(throttle), b"", LIMIT).stdout, "-\n");
    for resource in [TOPIC, GROUP] {
        assert_eq!(Wire::connect(&bootstrap).alter_config((resource, ""), SET, "retention.ms", "1").0, INVALID_REQUEST);
    }
    let unknown = broker.move_replica("no-such-topic", 0, &broker.data_dir());
    assert_eq!(unknown, kafka_protocol::ResponseError::UnknownTopicOrPartition.code());
    broker.stop(LIMIT);
}
