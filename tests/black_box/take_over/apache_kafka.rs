//! A whole take-over from Apache Kafka.

use super::*;
use crate::support::broker::free_port;

#[test]
#[ignore = "needs cargo xtask tools"]
fn records_groups_and_rights_arrive_with_their_offsets() {
    let (folder, port, controller) = (temporary_folder("kafka-"), free_port(), free_port());
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{controller}");
    let settings =
        [&SETTINGS[..], &[&listeners, &voters, "log.retention.hours=999", "log.cleaner.backoff.ms=100"]].concat();
    let kafka = harness::kafka::start(|_| Ok(clients::java()), folder.path(), port, 1, &settings).unwrap();
    let here = broker();
    let it = TakeOver::new(kafka.bootstrap(), here.bootstrap());
    let open = fill(&it.from);

    it.ends("copy --dry-run", 0, "Chronik gets 3 ACLs and 1 quota from Kafka.");
    it.ends("copy", 1, "nothing was changed");
    it.ends("group readers", 1, "which is not being copied");
    let (mut copier, _folder) = it.start("copy --yes");
    let blocker = "partition 0: a transaction is open in Kafka from offset 4 on";
    it.shows("/topics/4/blockers/0", blocker);
    it.ends(&format!("{PROMOTE} --timeout 2"), 1, blocker);
    open.commit_transaction(LIMIT).unwrap();

    // The copier is idle when Kafka's log start moves into a batch, and when the topic grows.
    it.from.run("topic trim plain -p 0 --before 2 --yes");
    it.from.run("topic alter plain -p 2 --set retention.ms=-1");
    it.from.feed("produce plain -p 1", "added");
    it.ends("group --all", 0, "moved with");
    assert_eq!(it.here.run("consume plain -p 0 --from 3 -e"), "3\n4\n");
    it.ends(PROMOTE, 0, "promoted 5 topics");
    assert!(copier.wait(LIMIT).unwrap().success(), "{}", copier.log());

    it.ends("verify", 0, "Every offset is equal.");
    for topic in ["empty", "plain", "stamped", "transactions"] {
        assert_eq!((it.here.records(topic), it.here.offsets(topic)), (it.from.records(topic), it.from.offsets(topic)));
    }
    // Each cluster compacts on its own.
    let ends = |side: &Side| (side.records("keys").swap_remove(0), side.offsets("keys"));
    assert_eq!(ends(&it.here), ends(&it.from));
    assert_eq!((it.here.offsets("empty"), it.here.records("transactions").len()), ((3, 3), 2));
    assert!(
        it.here.run("topic describe stamped --json").contains("3596400000"),
        "the broker's default retention is taken"
    );
    ["acl list", "quota list"].iter().for_each(|line| assert_eq!(it.here.run(line), it.from.run(line)));

    it.here.feed("produce empty", "new");
    assert_eq!(it.here.run("consume empty -g readers -e --format {offset}"), "3\n");
    it.ends("group readers", 1, "it has other offsets in Chronik, which stay");
    it.from.feed("produce plain", "late");
    it.ends("status", 3, "Kafka has 1 record that came too late");
    TakeOver::new(here.bootstrap(), kafka.bootstrap()).ends("status", 1, "is not Chronik");
}

/// Returns a producer whose transaction is open.
fn fill(kafka: &Side) -> BaseProducer {
    kafka.run("topic create empty plain transactions");
    kafka.run("topic create stamped --set message.timestamp.type=LogAppendTime --set max.message.bytes=4000000");
    kafka.run("topic create keys --set cleanup.policy=compact --set segment.ms=1 --set min.cleanable.dirty.ratio=0");
    kafka.feed("produce plain -H a=b", "0\n1\n2\n3\n4");
    kafka.feed("produce stamped", &"x".repeat(3_000_000));
    kafka.feed("produce empty", "0\n1\n2");
    kafka.run("consume empty -g readers -e");
    kafka.run("topic trim empty --before end --yes");
    kafka.begin("committed", "transactions").commit_transaction(LIMIT).expect("it commits");
    kafka.begin("aborted", "transactions").abort_transaction(LIMIT).expect("it aborts");
    eventually(LIMIT, "the markers are written", || (kafka.offsets("transactions") == (0, 4)).then_some(()));
    kafka.feed("produce keys --key-separator :", "kept:1\nbusy:1");
    eventually(LIMIT, "compaction leaves a gap", || {
        kafka.feed("produce keys -k busy", "2");
        (kafka.records("keys").len() as i64 + 2 <= kafka.offsets("keys").1).then_some(())
    });
    kafka.run("acl add --user shop --producer --topic plain");
    kafka.run("quota set producer_byte_rate=1000 --user shop");
    kafka.begin("open", "transactions")
}
