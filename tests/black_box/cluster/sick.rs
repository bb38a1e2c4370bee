//! What an operator sees of the links between brokers, and does about a sick broker.

use std::process::Command;

use serde_json::json;

use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::manual::Manual;

#[test]
fn a_broker_is_demoted_and_promoted_and_its_links_are_measured() {
    let mut cluster = Cluster::with(&["leader.imbalance.check.interval.seconds=1"]);
    assert_eq!(cluster.create_topic_with(1, "orders", 3, 3), 0);
    let page = Manual::open(&cluster.bootstrap());
    let leaders_of_3 = || page.json("broker list")["brokers"][2]["leaders"].clone();
    eventually(LIMIT, "broker 3 leads", || (leaders_of_3() == json!(1)).then_some(()));

    assert_eq!(page.shell("chronik broker demote 3 -b $BROKERS").stdout, "broker 3 is demoted, and leads nothing\n");
    eventually(LIMIT, "all brokers know that", || (leaders_of_3() == json!(0)).then_some(()));
    assert!(page.shell("chronik health -b $BROKERS").stdout.contains("note: Broker 3 is demoted"));
    assert_eq!(page.json("broker list")["brokers"][2]["demoted"], true);
    assert!(!page.shell("chronik broker demote 9 -b $BROKERS").status.success());
    assert_eq!(page.shell("chronik broker promote 3 -b $BROKERS").stdout, "broker 3 is no longer demoted\n");
    eventually(LIMIT, "broker 3 leads again", || (leaders_of_3() == json!(1)).then_some(()));

    eventually(LIMIT, "the link from broker 3 to broker 1 is measured", || {
        (0..3).for_each(|partition| cluster.produce(1, "orders", partition, -1, b"a record"));
        let value = |name: &str| cluster[3].metric(&format!("chronik_link_{name}{{peer=\"1\"}}"));
        let moved = ["round_trip_seconds", "waits_total", "wait_seconds_total", "sent_segments_total"];
        moved.into_iter().all(|name| value(name) > Some(0.0)).then_some(())
    });

    cluster.kill(&[3]);
    let failures = |node: i32| cluster[node].metric("chronik_broker_failures{node_id=\"3\"}");
    eventually(LIMIT, "the controller counts the failure", || failures(1).or(failures(2)).filter(|it| *it >= 1.0));
}

#[test]
fn the_connections_of_clients_have_keepalive() {
    let broker = crate::support::broker::Broker::start();
    let _connection = broker.connect();
    let port = broker.bootstrap().rsplit_once(':').expect("it has a port").1.to_owned();
    eventually(LIMIT, "the broker's socket has a keepalive timer", || {
        let sockets = Command::new("ss").args(["-Htno", &format!("sport = :{port}")]).output().expect("ss runs");
        String::from_utf8_lossy(&sockets.stdout).contains("keepalive").then_some(())
    });
}
