//! The pages of a topic and of its consumer groups.

use std::collections::BTreeSet;

use super::{Browser, MARKUP, commit_offset, url};
use crate::support::cluster::Cluster;
use crate::support::members::Group;

#[test]
#[ignore = "needs cargo xtask tools"]
fn any_broker_leads_from_a_topic_to_groups_of_any_name_and_to_their_members() {
    let cluster = Cluster::with(&["offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"]);
    cluster[1].connect().create_topic_on("orders", &[1], &[("retention.ms", "-1")]);
    assert_eq!(cluster.create_topic(1, "other"), 0);
    (0..10).for_each(|_| cluster.produce(1, "orders", 0, -1, b"private"));
    let long = ["a", "b"].map(|end| "ü".repeat(7000) + end);
    let names = [MARKUP, "a/b?c=%2F&topic=d#e+f", ".", "..", " 注文 🦀 ", &long[0], &long[1]];
    let coordinators = names.iter().zip(1..).map(|(name, offset)| commit_offset(&cluster, name, "orders", offset));
    assert!(BTreeSet::from_iter(coordinators).len() > 1);
    commit_offset(&cluster, "elsewhere", "other", 0);
    let groups = ["classic", "consumer"].map(|it| (it, Group::new(&cluster.bootstrap(), "other", 3, "range")));
    let _members =
        groups.each_ref().map(|(it, group)| group.join_with(&[("group.protocol", it), ("client.id", MARKUP)]));

    let (browser, url) = (Browser::start(), url(&cluster[2]));
    browser.open(&format!("{url}?topic=orders"));
    browser.await_text("#configs tbody tr:first-child", &["retention.ms\tunlimited\tthis topic"]);
    browser.act_on("#defaults summary", "click", "");
    browser.await_text("#configs tr", &["cleanup.policy\tdelete\tdefault"]);
    for (name, offset) in names.iter().zip(1..) {
        browser.await_text("#groups", &["\t9\t", "\t8\t", "\t7\t", "\t6\t", "\t5\t", "\t4\t", "\t3\t"]);
        assert_eq!(browser.texts("#groups tbody tr").len(), names.len());
        browser.act_on(&format!("#groups tr:nth-child({offset}) a"), "click", "");
        browser.await_text("#lag tr", &[&format!("orders-0\t{offset}\t10\t{}\t", 10 - offset)]);
        browser.await_text("nav bdi", &[&String::from_iter(name.chars().take(100))]);
        assert!(browser.texts("main img, main script").is_empty());
        browser.act_on("#lag td a", "click", "");
    }
    let page = cluster[2].admin_get("/?topic=orders").expect("an answer");
    assert!(page.len() < 30_000 && !page.contains("private"), "{page}");

    for (_, group) in &groups {
        browser.open(&format!("{url}?group={}", group.name()));
        browser.await_text("#charts", &["Lag", "Behind"]);
        browser.await_text("#members tr", &[MARKUP, "\t3\t", "other: 0–2"]);
        browser.await_text("#lag tr", &["other-2", &browser.texts("#members td")[0]]);
        assert!(browser.texts("main img, main script").is_empty());
    }
    browser.open(&format!("{url}?group=unknown"));
    browser.await_text("#missing", &["There is no such group."]);
    assert_eq!(browser.complaints(), serde_json::json!([]));
}
