//! The broker's log: its levels change at run time, and it explains ignored settings and clients that are too old.

use harness::requests::{self, ConfigResource};

use crate::support::broker::{Broker, Options};
use crate::support::clients::run_tool;
use crate::support::wire::{APPEND, BROKER_LOGGER, DELETE, SET};

const LOGGERS: ConfigResource = (BROKER_LOGGER, "1");
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;

/// Sends a header that makes the broker log a line at INFO, and close the connection.
fn send_unserved(broker: &Broker, key: u8, version: u8) {
    let mut wire = broker.connect();
    wire.send_raw(&[0, 0, 0, 10, 0, key, 0, version, 0, 0, 0, 1, 0, 0]).expect("it is connected");
    assert!(wire.is_closed());
}

#[test]
fn a_log_level_applies_at_once_and_until_the_restart() {
    let mut broker = Broker::start();
    let mut wire = broker.connect();
    for (version, operation, logger, level) in [
        (101, SET, "root", "FATAL"),
        (102, SET, "chronik::connection", "INFO"),
        (103, DELETE, "chronik.connection", ""),
        (104, DELETE, "root", ""),
    ] {
        assert_eq!(wire.alter_config(LOGGERS, operation, logger, level), (0, String::new()));
        send_unserved(&broker, 3, version);
    }
    broker.await_logged("version 104");
    assert_eq!([101, 102, 103].map(|it| broker.log().contains(&format!("version {it}"))), [false, true, false]);
    broker.await_logged("has set the log level of root to off");

    assert_eq!(wire.alter_config(LOGGERS, SET, "root", "DEBUG").0, 0);
    assert_eq!(wire.config(LOGGERS, "storage"), "DEBUG");
    broker.kill();
    broker.launch();
    assert_eq!(broker.connect().config(LOGGERS, "storage"), "INFO");
}

#[test]
fn a_refused_or_only_validated_log_level_changes_nothing() {
    let broker = Broker::start();
    let mut wire = broker.connect();
    let valid = || requests::alter_config(LOGGERS, SET, "root", Some("WARN"));
    for (operation, logger, level, code) in [
        (SET, "kafka.server", "WARN", INVALID_CONFIG),
        (SET, "storage", "LOUD", INVALID_CONFIG),
        (APPEND, "storage", "WARN", INVALID_REQUEST),
        (SET, "root", "ERROR", INVALID_REQUEST),
    ] {
        let mut request = valid();
        let mut wrong = requests::alter_config(LOGGERS, operation, logger, Some(level));
        request.resources[0].configs.append(&mut wrong.resources[0].configs);
        assert_eq!(wire.ask(&request, 1).responses[0].error_code, code, "{logger}={level}");
    }
    for other in [(BROKER_LOGGER, ""), (BROKER_LOGGER, "2")] {
        assert_eq!(wire.alter_config(other, SET, "root", "WARN").0, INVALID_REQUEST);
        assert_eq!(wire.describe_configs(other, None).error_code, INVALID_REQUEST);
    }
    let twice = valid().with_resources([valid().resources, valid().resources].concat());
    assert_eq!(wire.ask(&twice, 1).responses[0].error_code, INVALID_REQUEST);
    assert_eq!(wire.ask(&valid().with_validate_only(true), 1).responses[0].error_code, 0);
    assert_eq!(wire.config(LOGGERS, "root"), "INFO");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_configs_changes_and_describes_log_levels() {
    let broker = Broker::start();
    let run = |it: &str| run_tool("ConfigCommand", &broker.bootstrap(), &format!("--broker-logger 1 {it}"));
    run("--alter --add-config root=WARN,chronik.shard=DEBUG,storage=TRACE");
    run("--alter --delete-config storage");
    let described = run("--describe");
    assert!(described.contains("chronik.shard=DEBUG") && described.contains("storage=WARN"), "{described}");
}

#[test]
fn the_log_explains_ignored_settings_and_unserved_requests() {
    let broker = Broker::start_with(Options::with(&["num.io.threads=8", "broker.id=1"]));
    broker.await_logged("num.io.threads is ignored: work runs on one executor per core");
    for (key, version, line) in [
        (19, 1, "CreateTopics version 1, but Chronik serves versions 2 to 7: upgrade the client"),
        (19, 99, "CreateTopics version 99, but Chronik serves versions 2 to 7: let the client"),
        (38, 1, "CreateDelegationToken (API key 38), which Chronik does not serve"),
        (250, 0, "the unknown API key 250"),
    ] {
        send_unserved(&broker, key, version);
        broker.await_logged(line);
    }
}
