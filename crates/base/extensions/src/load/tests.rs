//! Tests of the arithmetic on brokers' answers.

use std::time::Duration;

use serde_json::{from_value, json};

use super::*;

#[test]
fn a_quantile_covers_only_the_time_between_two_readings() {
    let earlier = Times { count: 50, sum_ns: 200_000_000, counts_by_upper_bound_us: [(4096, 50)].into() };
    let later = json!({"count": 150, "sum_ns": 210_000_000, "buckets": {"96": 99, "512": 1, "4096": 50}});
    let between = from_value::<Times>(later).unwrap().since(&earlier);
    assert_eq!(between.mean(), Some(Duration::from_micros(100)));
    assert_eq!(between.quantile(0.99), Some(Duration::from_micros(96)));
    assert_eq!(between.quantile(1.0), Some(Duration::from_micros(512)));
    assert_eq!(earlier.since(&earlier).quantile(0.99), None);
}

#[test]
fn a_client_is_ranked_by_its_sum_over_the_brokers() {
    let broker = |local: &str, throttled: f64| {
        let everywhere = json!({"client_id": "everywhere", "address": "::1", "produced_bytes": 2});
        let local = json!({"client_id": local, "address": "::1", "consumed_bytes": 3, "throttled_seconds": throttled});
        from_value::<Busiest>(json!({"clients": [local, everywhere]})).unwrap()
    };
    let first = |order| Busiest::sum([broker("a", 0.0), broker("b", 0.5)]).select(Selection { order, rows: 1 });
    assert_eq!(first(Order::Bytes).clients[0].client.client_id.as_deref(), Some("everywhere"));
    assert_eq!(first(Order::Bytes).other_clients.consumed_bytes, 6.0);
    assert_eq!(first(Order::Throttled).clients[0].client.client_id.as_deref(), Some("b"));
}
