//! The status page, in a browser that keeps it open while things happen to the cluster.

mod browser;
mod charts;
mod groups;
mod tabs;

use harness::broker::ADMIN_OFFSET;
use harness::requests;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::commits::commit;
use crate::support::pump::Pump;
use crate::support::wire::{Wire, batch};
use crate::support::{eventually, heartbeats, temporary_folder};
use browser::Browser;

const MARKUP: &str = "<img src=x onerror=\"document.title='hit'\"><script>alert(1)</script>&amp;";

fn url(broker: &Broker) -> String {
    format!("http://127.0.0.1:{}/", broker.port() + ADMIN_OFFSET)
}

fn await_healthy(browser: &Browser, summary: &str) {
    browser.await_text("body:has(#silence[hidden]) #troubles summary", &["Healthy", summary]);
}

/// Commits an offset for partition 0, and returns the group's coordinator.
fn commit_offset(cluster: &Cluster, group: &str, topic: &str, offset: i64) -> i32 {
    let find = requests::find_group_coordinator(group);
    eventually(LIMIT, "the offset is committed", || {
        let node = Some(cluster[1].connect().ask(&find, 3)).filter(|found| found.error_code == 0)?.node_id.0;
        (cluster[node].connect().commit(&commit(group, topic, 0..1, offset, "")) == 0).then_some(node)
    })
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_open_page_follows_the_whole_cluster_into_trouble() {
    let mut cluster = Cluster::with(&["offsets.topic.num.partitions=3", "log.retention.ms=-1"]);
    let (browser, bootstrap) = (Browser::start(), cluster.bootstrap());
    browser.open(&url(&cluster[1]));
    await_healthy(&browser, "3 brokers, 0 topics");
    browser.act_on("#tabs [href$=brokers]", "click", "");
    for broker in ["1\t", "2\t", "3\t"] {
        browser.await_text("#brokers tr", &[broker, "live", &format!("{} (", program::version::NUMBER)]);
    }
    assert_eq!(browser.texts("#disks tbody tr").len(), 3);
    assert_eq!(browser.texts("#brokers td b").iter().filter(|role| *role == "controller").count(), 1);
    browser.act_on("#tabs a", "click", "");

    assert_eq!(cluster.create_topic(1, "quiet"), 0);
    (0..7).for_each(|_| cluster.produce(1, "quiet", 0, -1, b"value"));
    commit_offset(&cluster, MARKUP, "quiet", 2);
    browser.await_text("#groups tr", &[MARKUP, "\tquiet\t0\t5\t"]);
    assert!(browser.texts("main img, main script").is_empty());

    assert_eq!(cluster.create_topic(1, "busy"), 0);
    let pump = Pump::start(&bootstrap, "busy", 3, 1);
    eventually(LIMIT, "the charts show the load", || {
        let values = browser.texts("figcaption b");
        (values[0] != "0 B/s" && values[4] != "0 ms").then_some(())
    });
    eventually(LIMIT, "the topic shows it", || {
        let produced = browser.texts("#topics tbody tr:first-child td:nth-child(6)");
        (!["–", "0 B/s"].contains(&produced[0].as_str())).then_some(())
    });
    pump.finish();

    cluster.kill(&[3]);
    browser
        .await_text("#troubles", &["Broker 3 (localhost) is down", "9 partitions with a replica that is not in sync"]);
    browser.await_text("#brokers tr", &["3\tdown since ", " UTC"]);
    browser.await_text("figcaption", &["broker 3 missing"]);
    browser.await_text("#partitions tr", &["quiet-0", "under-replicated", "\t7\t"]);
    let count = |name: &str| [1, 2].iter().map(|node| cluster[*node].metric(name).expect("a metric")).sum::<f64>();
    assert_eq!((count("chronik_isr_shrinks_total"), count("chronik_unclean_elections_total")), (9.0, 0.0));
    assert_eq!(browser.complaints(), serde_json::json!([]));

    cluster.kill(&[2]);
    browser.await_text("#troubles p:first-of-type", &["Broker 1 knows no controller"]);
    cluster.kill(&[1]);
    browser.await_text("#silence:not([hidden])", &["has not answered"]);
    cluster.launch(&[1, 2, 3]);
    await_healthy(&browser, "3 brokers");
}

#[test]
fn a_move_and_a_failed_disk_of_another_broker_are_shown() {
    let (mut cluster, disks) = (Cluster::new(3, &Options::default()), temporary_folder("disks-"));
    let (first, second) = (cluster[2].data_dir(), disks.path().join("second"));
    cluster[2].set_log_dirs(&[&first, &second]);
    cluster.launch(&[1, 2, 3]);
    let page = |cluster: &Cluster, parts: &[&str]| {
        let shows = || cluster[1].admin_get("/").filter(|page| parts.iter().all(|part| page.contains(part)));
        eventually(LIMIT, &format!("the page shows {parts:?}"), shows);
    };
    cluster[1].connect().create_topic_on("moved", &[1], &[]);
    cluster.produce(1, "moved", 0, -1, b"value");
    assert!(cluster[3].stop(LIMIT).success());
    cluster.reassign(1, "moved", 0, &[3]);
    page(&cluster, &["Broker 3 (localhost) was stopped", "id=\"moves\"", "moved-0"]);
    assert_eq!(cluster[1].metric("chronik_moving_partitions"), Some(1.0));

    std::fs::rename(&second, disks.path().join("gone")).expect("it exists");
    page(&cluster, &["second on broker 2 has failed"]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn ten_thousand_partitions_make_a_small_page_that_can_be_searched() {
    // The records of `batch` are years old, and this test may outlast the first check of the retention.
    let broker = Broker::start_with(Options::with(&["log.retention.ms=-1"]));
    assert_eq!(broker.connect().create_topic("wide", 9_900, 1).error_code, 0);
    (0..100).for_each(|number| assert_eq!(broker.connect().create_topic(&format!("t{number:02}"), 1, 1).error_code, 0));
    assert_eq!(broker.connect().produce("wide", 50, -1, batch(&[b"a", b"b", b"c"])).error_code, 0);
    for path in
        ["/", "/?view=topics", "/?broker=1", "/?topic=wide", "/?topic=%3Cb%3E&page=99999999999&filter=%22%3E%3Cb%3E"]
    {
        let page = broker.admin_get(path).expect("an answer");
        assert!(page.starts_with("HTTP/1.1 200") && page.len() < 50_000 && !page.contains("\"><b>"), "{path}: {page}");
    }
    let browser = Browser::start();
    browser.open(&url(&broker));
    browser.await_text("#topics h2", &["1 to 10 of 101"]);
    browser.act_on("#topics h2 a", "click", "");
    browser.await_text("#topics h2", &["1 to 50 of 101"]);
    browser.act_on("input", "value", "WID");
    eventually(LIMIT, "one topic is left", || (browser.texts("#topics .name") == ["wide"]).then_some(()));
    browser.act_on("#topics .name a", "click", "");
    browser.await_text("#partitions h2", &["1 to 50 of 9,900"]);
    browser.act_on("#partitions h2 a", "click", "");
    browser.await_text("#partitions tbody tr:first-child", &["wide-50", "\t0\t3\t"]);

    let mut wire = Wire::to_coordinator(&format!("127.0.0.1:{}", broker.port()), "large");
    assert_eq!(wire.commit(&commit("large", "wide", 0..9_900, 0, "")), 0);
    for member in 0..60 {
        assert_eq!(wire.ask(&heartbeats::join("large", &format!("m{member:02}"), &["t00"]), 1).error_code, 0);
    }
    browser.act_on("#groups a", "click", "");
    browser.await_text("#lag tbody tr:first-child", &["wide-50\t0\t3\t3"]);
    assert!(broker.admin_get("/?group=large").expect("an answer").len() < 50_000);
    browser.act_on("#members h2 a", "click", "");
    browser.await_text("#members", &["51 to 60 of 60", "m59"]);
    browser.act_on("#lag h2 a", "click", "");
    browser.await_text("main", &["51 to 60 of 60", "51 to 100 of 9,901"]);
    assert_eq!(browser.complaints(), serde_json::json!([]));
}

#[test]
fn the_tab_of_groups_has_those_that_the_overview_leaves_out() {
    let broker = Broker::start_with(Options::with(&["offsets.topic.num.partitions=1"]));
    broker.connect().create_topic_on("orders", &[1], &[]);
    let mut wire = Wire::to_coordinator(&format!("127.0.0.1:{}", broker.port()), "g00");
    (0..60).for_each(|number| assert_eq!(wire.commit(&commit(&format!("g{number:02}"), "orders", 0..1, 0, "")), 0));
    for (path, parts) in [
        ("/", ["1 to 10 of 60", ">all<"]),
        ("/?view=groups", ["1 to 50 of 60", ">next<"]),
        ("/?view=groups&page=4000000000", ["51 to 60 of 60", ">g59<"]),
    ] {
        eventually(LIMIT, path, || broker.admin_get(path).filter(|page| parts.iter().all(|part| page.contains(part))));
    }
}

#[test]
fn refused_connections_are_a_trouble() {
    let broker = Broker::start_with(Options::with(&["max.connections=2"]));
    let _open = [broker.connect(), broker.connect()];
    eventually(LIMIT, "the page shows it", || {
        drop(broker.connect());
        broker.admin_get("/").filter(|page| page.contains("Broker 1 refuses connections"))
    });
}
