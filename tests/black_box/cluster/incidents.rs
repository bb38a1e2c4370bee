//! The commands of docs/operate/monitoring.md, while a cluster loses one broker after the other.

use serde_json::json;

use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::manual::Manual;

const TROUBLE: Option<i32> = Some(3);

#[test]
fn the_subcommands_say_what_is_wrong_while_brokers_fail() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic_with(1, "orders", 3, 3), 0);
    cluster.produce(1, "orders", 0, -1, b"a record");
    let page = Manual::open(&cluster.bootstrap());
    assert!(page.run("Is the cluster healthy?").contains("is healthy"));
    assert_eq!(page.run("Which partitions?"), "no partition is in trouble\n");
    assert_eq!(page.run("What is being moved?"), "no replica is being moved\n");
    assert_eq!(page.run("Which brokers?").matches(" live").count(), 3);
    let broker = &page.json("broker list")["brokers"][1];
    assert_eq!((&broker["id"], &broker["replicas"]), (&json!(2), &json!(3)));
    assert!(broker["stored_bytes"].as_u64() > Some(0) && broker["free_bytes"].as_u64() > Some(0), "{broker}");

    assert_eq!(cluster.create_topic_with(1, "single", 3, 1), 0);
    cluster.kill(&[1]);
    eventually(LIMIT, "broker 1 is fenced", || (page.json("health")["fenced_brokers"] == json!([1])).then_some(()));
    let health = page.try_run("Is the cluster healthy?", 0);
    assert_eq!(health.status.code(), TROUBLE);
    for problem in
        ["1 partition without a leader", "3 partitions with a replica that is not", "Broker 1 (localhost) is down"]
    {
        assert!(health.stdout.contains(problem), "{}", health.stdout);
    }
    let down = "chronik_troubles{kind=\"broker-down\",severity=\"warning\"}";
    eventually(LIMIT, "the controller alone counts the broker", || {
        (cluster[2].metric(down)? + cluster[3].metric(down)? == 1.0).then_some(())
    });
    let partitions = page.try_run("Which partitions?", 0);
    let states: Vec<_> = partitions.stdout.lines().skip(1).filter_map(|line| line.split_whitespace().nth(1)).collect();
    assert_eq!(states, ["no-leader", "under-replicated", "under-replicated", "under-replicated"]);
    assert_eq!(partitions.status.code(), TROUBLE);
    assert_eq!(page.run("Which brokers?").matches(" fenced").count(), 1);

    cluster.kill(&[2]);
    eventually(LIMIT, "no controller is known", || page.json("health")["controller"].is_null().then_some(()));
    assert!(page.try_run("Is the cluster healthy?", 0).stdout.contains("no controller"));
    assert_eq!(page.run("Which brokers?").matches(" live").count(), 1);
    assert_eq!(page.json("partition list")["is_outdated"], true);
    let refused = page.shell("chronik balance plan -b $BROKERS");
    assert!(refused.stderr.contains("A lost majority"), "{}", refused.stderr);

    cluster.kill(&[3]);
    let failed = page.try_run("Is the cluster healthy?", 0);
    assert_eq!((failed.status.code(), failed.stdout.as_str()), (Some(1), ""));
    assert!(failed.stderr.contains("no broker answers"), "{}", failed.stderr);
}
