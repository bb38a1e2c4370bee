//! Kafka's own tools manage users, ACLs and quotas.

use super::rig::{ACLS, SASL, Secured, password};
use crate::support::access::{LOGIN_FAILED, TOPIC_DENIED};
use crate::support::clients::run_tool;

const CONFIGS: &str = "ConfigCommand";

fn start() -> Secured {
    let broker = Secured::new(SASL).with(&ACLS).shards(1).started();
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let login = format!("sasl.jaas.config={module} required username=\"admin\" password=\"{}\";", password("admin"));
    broker
        .files
        .write("admin.properties", &format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n{login}"));
    broker
}

fn run(broker: &Secured, class: &str, arguments: &str) -> String {
    let properties = broker.files.path("admin.properties");
    run_tool(class, &broker.bootstrap(), &format!("--command-config {} {arguments}", properties.display()))
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_configs_manages_a_user_and_a_quota() {
    let broker = start();
    let configs =
        |arguments: &str| run(&broker, CONFIGS, &format!("--entity-type users --entity-name carol {arguments}"));
    configs("--alter --add-config SCRAM-SHA-256=[iterations=8192,password=pässword]");
    assert_eq!(broker.connect().try_login("carol", "pässword"), Some(0));
    configs("--alter --add-config producer_byte_rate=1024,consumer_byte_rate=2048");
    let described = configs("--describe");
    for expected in ["SCRAM-SHA-256=iterations=8192", "producer_byte_rate=1024", "consumer_byte_rate=2048"] {
        assert!(described.contains(expected), "{described}");
    }
    configs("--alter --delete-config SCRAM-SHA-256");
    assert_eq!(broker.connect().try_login("carol", "pässword"), Some(LOGIN_FAILED));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_acls_adds_lists_and_removes() {
    let broker = start();
    let acls = |arguments: &str| run(&broker, "AclCommand", arguments);
    let producer = "--allow-principal User:alice --producer --topic shop. --resource-pattern-type prefixed";
    let mut alice = broker.login("alice");
    acls(&format!("--add {producer}"));
    assert_eq!(alice.create_topic("shop.orders", 1, 1).error_code, 0);
    assert_eq!(alice.write_code("shop.orders"), 0);
    let listed = acls("--list --topic shop.orders --resource-pattern-type match");
    assert!(listed.contains("name=shop., patternType=PREFIXED"), "{listed}");
    assert!(listed.contains("principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW"), "{listed}");
    acls(&format!("--remove --force {producer}"));
    assert_eq!(alice.write_code("shop.orders"), TOPIC_DENIED);
}
