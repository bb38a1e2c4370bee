//! Tests that `chronik top` and the status page name the clients that cause the load, and the brokers whose figures are
//! missing.

use extensions::LOAD_TAG;
use extensions::load::Answer;
use harness::requests;
use serde_json::Value;

use super::pipes::{broker, run, says};
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::{FETCH_VERSION, Wire, batch, fetch_request};

fn top(broker: &Broker, flags: &str, exit_code: i32) -> Value {
    serde_json::from_str(&says(broker, &format!("top {flags}"), "", exit_code, "")).expect("it is JSON")
}

fn load(broker: &Broker) -> Answer {
    let question = r#"{"counters": true, "busiest": {}}"#;
    let request = requests::describe_cluster_extension(LOAD_TAG, question);
    serde_json::from_slice(&broker.connect().ask(&request, 1).unknown_tagged_fields[&LOAD_TAG]).expect("it is valid")
}

/// Waits until `chronik top` shows exactly `amount` for the client `id`, as its rate `figure` times the length of the
/// measured period.
fn await_amount(broker: &Broker, id: &str, figure: &str, amount: f64) {
    eventually(LIMIT, &format!("{id} has {amount} {figure}"), || {
        let top = load(broker).busiest.map(|_| top(broker, "--json", 0))?;
        let client = top["clients"].as_array()?.iter().find(|client| client["client_id"] == id)?;
        ((client[figure].as_f64()? * top["seconds"].as_f64()?).round() == amount).then_some(())
    });
}

#[test]
fn clients_that_have_left_are_counted_and_their_names_stay_text() {
    const ID: &str = "<script>\x1b[2J";
    let broker = broker();
    run(&broker, "group seek q --share -t t --to start --yes", "");
    for _ in 0..3 {
        assert_eq!(Wire::connect_as(&broker.bootstrap(), ID).produce("t", 0, -1, batch(&[b"a", b"b"])).error_code, 0);
    }
    let long_id = "x".repeat(32_000).leak();
    Wire::connect_as(&broker.bootstrap(), long_id).ask(&fetch_request("t", [0], 0, 1 << 20), FETCH_VERSION);
    await_amount(&broker, ID, "produced_records", 6.0);
    await_amount(&broker, &("x".repeat(200) + "…"), "consumed_records", 6.0);
    assert!(run(&broker, "top", "").contains(r"<script>\u{1b}[2J"));
    let page = broker.admin_get("/?view=top").expect("it answers");
    assert!(page.contains("&lt;script&gt;") && page.contains("?topic=t") && !page.contains(">User<"), "{page}");
    run(&broker, "consume t -g q --share -n 6", "");
    await_amount(&broker, "chronik", "consumed_records", 6.0);
}

#[test]
fn a_long_pause_counts_while_it_passes() {
    let broker = broker();
    run(&broker, "quota set producer_byte_rate=1kB --client-id greedy", "");
    let mut greedy = Wire::connect_as(&broker.bootstrap(), "greedy");
    greedy.produce("t", 0, 1, batch(&[&vec![0; 500_000]]));
    eventually(LIMIT, "it has paused", || load(&broker).counters?.throttled_ns_by_client_id.remove("greedy"));
    let first = &top(&broker, "--json --sort throttled -n 1", 0)["clients"][0];
    let paused = first["throttled_seconds"].as_f64().unwrap();
    assert!(first["client_id"] == "greedy" && paused > 0.0 && paused < 2.0, "{first}");
}

#[test]
fn a_broker_that_is_down_is_named_and_its_leader_counts_what_it_lacks() {
    let mut cluster = Cluster::start();
    cluster[1].connect().create_topic_on("t", &[1, 2, 3], &[]);
    eventually(LIMIT, "both followers are measured", || {
        cluster.produce(1, "t", 0, -1, b"value");
        let followers = load(&cluster[1]).counters?.followers;
        (followers.get(&2)?.lag.count > 0 && followers.get(&3)?.lag.count > 0).then_some(())
    });
    assert!(cluster[3].stop(LIMIT).success());
    cluster.produce(1, "t", 0, -1, b"value");
    let counters = load(&cluster[1]).counters.unwrap();
    assert!(counters.followers[&3].lacking_records > 0 && counters.under_replicated_partitions == 1, "{counters:?}");
    assert!(counters.shards.iter().any(|shard| shard.flushing_ns > 0 && shard.working_ns > 0), "{counters:?}");
    eventually(LIMIT, "the others have figures", || load(&cluster[1]).busiest.and(load(&cluster[2]).busiest));
    let top = top(&cluster[1], "--json", 3);
    assert!(top["brokers"] == Value::from([1, 2]) && top["missing"][0]["broker"] == 3, "{top}");
    says(&cluster[1], "top --broker 3", "", 1, "no figures of broker 3");
}
