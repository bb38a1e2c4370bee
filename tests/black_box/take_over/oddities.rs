//! Take-overs from a source with an odd topic or group, which must be named, and must hold up nothing else.

use serde_json::json;

use super::*;
use crate::support::commits::commit;
use crate::support::store::{Store, await_reported};
use crate::support::wire::Wire;

#[test]
fn a_hidden_topic_is_waited_for_and_an_unreadable_one_holds_up_no_other() {
    let source = Broker::start_with(Options::with(&[SETTINGS[0], "allow.everyone.if.no.acl.found=true"]));
    let here = broker();
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t u");
    ["produce t", "produce u"].iter().for_each(|line| _ = it.from.feed(line, "a"));
    it.ends(COPY, 0, "all records are copied");

    it.from.run("acl add --user eve --operation read --topic t");
    let (copier, _folder) = it.start("copy --yes --no-access --topics t");
    eventually(LIMIT, "the copier waits", || {
        copier.log().contains("t is not copied: Kafka does not list").then_some(())
    });
    it.from.run("acl delete --user eve --operation read --topic t --yes");
    it.from.feed("produce t", "b");
    eventually(LIMIT, "the copy goes on", || (it.here.offsets("t") == (0, 2)).then_some(()));

    it.from.run("acl add --user * --operation describe,describe-configs --topic t");
    it.ends("copy --dry-run --no-access", 3, "topic t: Kafka: partition t-0: the user there lacks an ACL");
    let topics = verified(&it);
    assert_eq!([&topics[0]["not_compared"], &topics[1]["equal"]], [2, 1], "{topics}");
    it.from.feed("produce u", "b");
    it.ends(&format!("{COPY} --no-access"), 1, "lacks an ACL");
    assert_eq!(it.here.offsets("u"), (0, 2));

    it.ends("promote --force --yes --no-access --topics u", 0, "promoted 1 topic");
    it.from.feed("produce u", "late");
    assert_eq!(verified(&it)[1]["first_differences"], json!([{"partition": 0, "offset": 2}]));
    it.from.run("topic delete u --yes");
    it.ends("verify --topics u", 3, "Nothing was compared");
}

fn verified(it: &TakeOver) -> Value {
    let Output { stdout, stderr, .. } = clients::run(&mut it.command("verify --json"), b"", LIMIT);
    serde_json::from_str::<Value>(&stdout).expect(&stderr)["topics"].take()
}

#[test]
fn a_large_group_moves_without_its_excluded_topic_and_again_if_it_has_gone_on() {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t -p 100");
    it.from.run("topic create __own");
    it.from.feed("produce t -p 0", "a");
    let (mut wire, note) = (Wire::to_coordinator(&it.from.0, "g"), "€".repeat(4000));
    for (topic, partitions) in [("t", 0..50), ("t", 50..100), ("__own", 0..1)] {
        assert_eq!(wire.commit(&commit("g", topic, partitions, 0, &note)), 0);
    }
    it.ends(COPY, 0, "topic __own: left out");
    it.ends("group --all", 0, "moved with 100 offsets; its offsets in topic __own stay in Kafka; Kafka cannot tell");
    assert_eq!(wire.commit(&commit("g", "t", 0..1, 1, "")), 0);
    it.ends("group --all", 1, "move it by name");
    it.ends("group g", 0, "moved with 100 offsets");
    assert_eq!(Wire::to_coordinator(&it.here.0, "g").committed("g", "t"), Ok(1));
}

#[test]
fn a_second_move_undoes_no_rewind() {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.from.feed("produce t", "a");
    it.from.run("consume t -g g -e");
    it.ends(COPY, 0, "all records are copied");
    it.ends("group g", 0, "moved with 1 offset");
    assert_eq!(Wire::to_coordinator(&it.here.0, "g").commit(&commit("g", "t", 0..1, 0, "")), 0);
    it.ends("group g", 1, "it has lower offsets in Chronik, which stay");
}

#[test]
fn a_copy_with_two_underscores_is_not_forgotten() {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t __own __other");
    it.ends(&format!("{COPY} --topics t,__own"), 0, "all records are copied");
    it.from.feed("produce __own", "a");
    it.ends("status", 3, "topic __own: partition 0: the copy ends at offset 0");
    it.ends("status --exclude-topics __own", 0, "1 topic can be promoted");
    it.ends(COPY, 0, "topic __other: left out");
    assert_eq!(it.here.offsets("__own"), (0, 1));
}

#[test]
fn the_plan_names_an_idle_transaction_and_a_topic_that_cannot_be_tiered() {
    let store = Store::directory();
    let (source, here) = (broker(), Broker::start_with(store.attach(Options::with(&SETTINGS))));
    await_reported(&here);
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.from.run("topic create keys --set cleanup.policy=compact");
    let open = it.from.begin("open", "t");
    open.send(BaseRecord::to("t").partition(0).key("old").payload("old").timestamp(1)).unwrap();
    open.flush(LIMIT).unwrap();
    let hanging = "a transaction may hang in partition t-0 (from offset 0";
    it.ends("copy --dry-run", 0, hanging);
    it.ends(&format!("{COPY} --set remote.storage.enable=true"), 0, "topic keys: not tiered");
    it.ends("status", 3, hanging);
    assert!(it.here.run("topic describe t").contains("remote.storage.enable"));
}

#[test]
fn groups_whose_coordinator_is_down_do_not_pass_for_moved() {
    let (mut source, here) = (crate::support::cluster::Cluster::with(&SETTINGS), broker());
    let it = TakeOver::new(source[1].bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.from.feed("produce t", "a");
    it.from.run("consume t -g g -e");
    it.ends(COPY, 0, "all records are copied");
    source.reassign(1, "__consumer_offsets", 0, &[3]);
    source.await_reassigned(1);
    source.kill(&[3]);
    eventually(LIMIT, "the broker is fenced", || (source.metadata(1).brokers.len() == 2).then_some(()));
    it.ends("group --all", 1, "not all groups can be listed");
}
