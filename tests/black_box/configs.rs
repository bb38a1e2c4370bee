//! Configs of topics and of running brokers, changed and described through the protocol.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::Compression;

use crate::support::broker::Broker;
use crate::support::load::{LIMIT, create_topic};
use crate::support::wire::{PRODUCE_VERSION, Wire, batch, produce_request};
use crate::support::{fresh_name, shared};

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// Error codes.
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_CONFIG: i16 = 40;
/// Sources of a config's value.
const DYNAMIC_BROKER: i8 = 2;
const DYNAMIC_DEFAULT: i8 = 3;
const DEFAULT: i8 = 5;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Changes one config. Returns the error code and the error message.
fn alter(bootstrap: &str, (kind, resource): (i8, &str), operation: i8, name: &str, value: &str) -> (i16, String) {
    let config =
        AlterableConfig::default().with_name(text(name)).with_config_operation(operation).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(resource))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = Wire::connect(bootstrap).ask(&request, 1).responses.remove(0);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

/// Returns a config from a DescribeConfigs response, and the sources of its values. `None`: the response does not
/// contain the config.
fn describe(
    bootstrap: &str,
    (kind, resource): (i8, &str),
    name: &str,
) -> Option<(DescribeConfigsResourceResult, Vec<i8>)> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(resource))
        .with_configuration_keys(Some(vec![text(name)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true);
    let config = Wire::connect(bootstrap).ask(&request, 4).results.remove(0).configs.pop()?;
    let sources = config.synonyms.iter().map(|synonym| synonym.source).collect();
    Some((config, sources))
}

#[test]
fn a_config_that_is_a_list_can_be_added_to_and_removed_from() {
    const LIST: &str = "leader.replication.throttled.replicas";
    let (bootstrap, topic) = (shared::bootstrap(), fresh_name("list"));
    create_topic(&bootstrap, &topic, 1, &[]);
    for (operation, value, expected) in
        [(APPEND, "0:1,1:1", "0:1,1:1"), (APPEND, "2:1", "0:1,1:1,2:1"), (SUBTRACT, "1:1", "0:1,2:1")]
    {
        assert_eq!(alter(&bootstrap, (TOPIC, &topic), operation, LIST, value), (0, String::new()));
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
    let produce = |topic: &str| {
        let request = produce_request(topic, 0, -1, batch(&[&[7; 1000]], Compression::None));
        let response = Wire::connect(&bootstrap).ask::<ProduceRequest>(&request, PRODUCE_VERSION);
        response.responses[0].partition_responses[0].error_code
    };
    assert_eq!((produce("t"), describe(&bootstrap, ALL, SETTING)), (0, None));
    assert_eq!(alter(&bootstrap, ALL, SET, SETTING, "500"), (0, String::new()));
    assert_eq!((produce("t"), produce("own")), (MESSAGE_TOO_LARGE, 0));
    broker.kill();
    broker.launch();
    assert_eq!((produce("t"), produce("own")), (MESSAGE_TOO_LARGE, 0));

    assert_eq!(alter(&bootstrap, ONE, SET, SETTING, "5000"), (0, String::new()));
    assert_eq!(produce("t"), 0);
    for (resource, name) in [(ONE, SETTING), ((TOPIC, "t"), "max.message.bytes")] {
        let (described, sources) = describe(&bootstrap, resource, name).expect("described");
        assert_eq!((described.value.as_deref(), described.read_only), (Some("5000"), false));
        assert_eq!(sources, [DYNAMIC_BROKER, DYNAMIC_DEFAULT, DEFAULT]);
    }
    let (described, sources) = describe(&bootstrap, ALL, SETTING).expect("described");
    assert_eq!((described.value.as_deref(), &sources[..]), (Some("500"), &[DYNAMIC_DEFAULT][..]));

    for resource in [ONE, ALL] {
        assert_eq!(alter(&bootstrap, resource, DELETE, SETTING, ""), (0, String::new()));
    }
    let (described, sources) = describe(&bootstrap, ONE, SETTING).expect("described");
    assert_eq!((described.value.as_deref(), &sources[..]), (Some("1048588"), &[DEFAULT][..]));
    let (code, why) = alter(&bootstrap, ALL, SET, "num.partitions", "3");
    assert!(code == INVALID_CONFIG && why.contains("restart the broker"), "{code} {why}");
    broker.stop(LIMIT);
}
