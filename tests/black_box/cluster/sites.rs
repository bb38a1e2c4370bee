//! Three brokers in each of two sites, 100 ms apart. The tests follow `docs/operate/sites.md`.
//!
//! `CHRONIK_CUT_SECONDS` is the length of the cut.

mod figures;
mod pair;
mod third;

use std::time::{Duration, Instant};

use harness::requests;
use kafka_protocol::ResponseError;

use self::pair::{EAST, Pair, WEST};
use crate::support::broker::Broker;
use crate::support::cluster::LIMIT;
use crate::support::commits::commit;
use crate::support::load::create_topic;
use crate::support::pump::{Pump, audit};
use crate::support::{eventually, number_from_environment};

const PAUSE: Duration = Duration::from_millis(10);
const LOSS: &str = "chronik_failover_loss_records";

/// A slow producer on the machine of a broker. It has the same view of the network.
fn pump(pair: &Pair, node: i32, topic: &str) -> Pump {
    let pump = pair.network.inside(node, || Pump::start(&pair.cluster[node].bootstrap(), topic, 2, 1));
    pump.set_pause(PAUSE);
    pump.advance_each(20);
    pump
}

#[test]
#[ignore = "needs network namespaces, TUN devices"]
fn both_sites_go_on_through_a_cut_and_a_planned_switch() {
    let mut pair = Pair::start();
    let page = pair.page();
    page.run("Place the topics");
    create_topic(&pair.cluster[1].bootstrap(), "orders", 2, &[]);
    let too_wide = requests::create_topic("wide", 1, -1, &[("replica.placement", "east:3,west:4:async")]);
    let refused = pair.cluster[1].connect().ask(&too_wide, 7).topics.remove(0);
    assert!(refused.error_message.is_some_and(|why| why.contains("it needs 4 broker(s) in west")));
    pair.await_home("orders", EAST);
    pair.await_home("visits", WEST);
    let (orders, visits) = (pump(&pair, 1, "orders"), pump(&pair, 4, "visits"));

    pair.cut();
    let (begun, seconds) = (Instant::now(), number_from_environment("CHRONIK_CUT_SECONDS").unwrap_or(10));
    while begun.elapsed().as_secs() < seconds.into() {
        orders.advance_each(20);
        visits.advance_each(20);
    }
    for site in [EAST, WEST] {
        assert!(pair.sum(site, LOSS) > 40.0 && pair.sum(site, "chronik_failover_loss_ms") > 5_000.0);
    }
    pair.network.heal();
    eventually(LIMIT, "west is back", || WEST.iter().all(|node| pair.cluster[*node].is_ready()).then_some(()));
    // A broker is ready as soon as it hears from a controller, but that controller may not list the broker yet.
    let all = EAST.len() + WEST.len();
    eventually(LIMIT, "east knows that", || (pair.cluster.metadata(1).brokers.len() == all).then_some(()));
    visits.advance_each(20);

    page.run("Switch as planned");
    pair.await_home("orders", WEST);
    pair.cluster.await_members(&WEST, &EAST);
    orders.advance_each(20);
    page.run("Switch back");
    pair.await_home("orders", EAST);
    pair.await_home("visits", WEST);
    pair.cluster.await_members(&EAST, &WEST);
    let ends = [("orders", orders.finish()), ("visits", visits.finish())];
    pair.finish_alike(&ends);
}

#[test]
#[ignore = "needs network namespaces, TUN devices"]
fn after_a_failover_each_log_is_a_prefix_and_groups_go_on() {
    let mut pair = Pair::start();
    pair.place_by_default("east:3,west:2:async");
    create_topic(&pair.cluster[1].bootstrap(), "orders", 2, &[]);
    let orders = pump(&pair, 1, "orders");
    // Commits and records travel separately, so a commit can be ahead of the records that reach west.
    let (behind, ahead) = (10, 1 << 40);
    for (group, offset) in [("behind", behind), ("ahead", ahead)] {
        pair.await_commit(1, &commit(group, "orders", 0..1, offset, ""));
    }
    let replicated = orders.acknowledged_each();
    orders.set_pause(Duration::from_secs(1));
    pair.await_replicated();
    orders.set_pause(PAUSE);
    pair.cut();
    orders.advance_each(100);
    let acknowledged = orders.finish();

    let page = pair.page().replacing("/var/lib/chronik", pair.cluster[4].data_dir().display());
    assert!(page.try_run("Fail over", 1).stderr.contains("east is not lost"));
    pair.cluster.kill(&EAST);
    // West stops first: the kernel would still deliver what the killed brokers have sent.
    WEST.iter().for_each(|node| _ = pair.cluster[*node].stop(LIMIT));
    pair.network.heal();
    page.run("Fail over");
    pair.cluster.launch(&WEST);
    let output = page.try_run("Fail over", 1);
    assert!(output.status.success(), "{}{}", output.stdout, output.stderr);

    let (west, words) = (pair.cluster[4].bootstrap(), Vec::from_iter(output.stdout.split_whitespace()));
    let printed = |partition| words.windows(2).find(|it| it[0] == format!("orders-{partition}"))?[1].parse().ok();
    let ends: Vec<i64> = (0..2).map(|partition| printed(partition).expect("the offset is printed")).collect();
    for (partition, index) in [(0, 0), (1, 1)] {
        assert!(
            (replicated[index]..acknowledged[index]).contains(&ends[index]),
            "{replicated:?} {acknowledged:?} {ends:?}"
        );
        audit(&west, "orders", partition, 0, ends[index]);
    }
    for (group, offset) in [("behind", behind), ("ahead", ends[0])] {
        assert_eq!(pair.coordinator(4, group).committed(group, "orders"), Ok(offset));
        pair.await_commit(4, &commit(group, "orders", 0..1, offset + 1, ""));
    }
    let orders = Pump::go_on(&west, "orders", &ends, 2);
    orders.set_pause(PAUSE);
    orders.advance_each(20);

    let in_west = format!(",4@{}:{}", pair.cluster[4].options.host.expect("a machine"), pair.cluster.raft_port(4));
    for node in EAST {
        pair.cluster[node].options.command.last_mut().expect("the peers").push_str(&in_west);
        std::fs::remove_dir_all(pair.cluster[node].data_dir()).expect("it has run");
        pair.cluster[node].options.arguments.retain(|argument| argument != "--bootstrap");
    }
    pair.cluster.launch(&EAST);
    pair.cluster.await_members(&WEST, &EAST);
    page.run("Switch back");
    pair.await_home("orders", EAST);
    let ends = [("orders", orders.finish())];
    pair.finish_alike(&ends);
}

#[test]
fn a_placement_needs_its_sites() {
    let broker = Broker::start();
    for (placement, why) in [("east:1", "no broker's broker.rack is east"), ("east:1:async", "cannot be async")] {
        let request = requests::create_topic("t", 1, -1, &[("replica.placement", placement)]);
        let refused = broker.connect().ask(&request, 7).topics.remove(0);
        assert_ne!(ResponseError::try_from_code(refused.error_code), None);
        assert!(refused.error_message.as_ref().is_some_and(|text| text.contains(why)), "{refused:?}");
    }
}
