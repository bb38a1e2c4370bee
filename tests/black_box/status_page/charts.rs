//! The figures behind the charts.

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::batch;

/// How many samples ago broker 3 last got records, in the chart of another broker's page or of its own.
fn age_of_traffic(via: &Broker) -> Option<usize> {
    let page = via.admin_get("/?broker=3")?;
    let points = page.split_once(r#"<polyline class="series0" points=""#)?.1.split_once('"')?.0;
    points.split_whitespace().position(|point| !point.ends_with(",100.0"))
}

#[test]
fn the_past_of_a_broker_outlives_it_on_pages_that_nobody_had_open() {
    let mut cluster = Cluster::start();
    cluster[1].connect().create_topic_on("orders", &[3], &[]);
    cluster.produce(1, "orders", 0, -1, b"value");
    eventually(2 * LIMIT, "the record is in the past", || age_of_traffic(&cluster[3]).filter(|age| *age >= 3));
    cluster.kill(&[3]);
    assert!(age_of_traffic(&cluster[2]).is_some());
    cluster.launch(&[3]);
    eventually(LIMIT, "the broker has its past again", || age_of_traffic(&cluster[3]));
}

#[test]
fn the_stages_of_a_produce_add_up_to_its_time() {
    let broker = Broker::start();
    let mut wire = broker.connect();
    wire.create_topic_on("orders", &[1], &[]);
    assert_eq!(wire.produce("orders", 0, -1, batch(&[&vec![0; 500_000]])).error_code, 0);
    let metrics = broker.scrape();
    let stages =
        ["queue", "append", "acks"].map(|it| metrics[&format!("chronik_produce_stage_ms_sum{{stage=\"{it}\"}}")]);
    let total = metrics["chronik_produce_ms_sum"];
    assert!((stages.iter().sum::<f64>() - total).abs() < stages[1] / 2.0, "{stages:?} of {total} ms");
}
