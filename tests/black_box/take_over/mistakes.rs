//! Sources that lose records or vanish, and operators who slip.

use super::*;

/// Both have a topic `t`. Its copy has the record `a`.
fn copied() -> (TakeOver, Broker, Broker) {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.from.feed("produce t", "a");
    it.ends(COPY, 0, "all records are copied");
    (it, source, here)
}

#[test]
fn a_source_that_has_lost_copied_records_stops_the_topic_for_good() {
    let (it, mut source, _here) = copied();
    let backup = temporary_folder("backup-");
    source.stop(LIMIT);
    clients::copy_folder(&source.data_dir(), &backup.path().join("data"), "always");
    source.launch();
    it.from.feed("produce t", "lost");
    it.ends(COPY, 0, "all records are copied");
    source.stop(LIMIT);
    std::fs::remove_dir_all(source.data_dir()).unwrap();
    clients::copy_folder(&backup.path().join("data"), &source.data_dir(), "always");
    source.launch();
    it.ends("status", 3, "Kafka ends at offset 1, before the copy's 2");
    it.from.feed("produce t", "other");

    let why = "the copy has other records than Kafka at offset 1";
    it.ends(&format!("{PROMOTE} --timeout 2"), 1, why);
    it.ends("verify", 3, "at offset 1, the records differ");
    it.ends(COPY, 3, why);
    it.from.run("topic trim t --before end --yes");
    it.ends(PROMOTE, 1, why);
    assert_eq!(it.here.run("consume t -e"), "a\nlost\n");
}

#[test]
fn no_topic_is_deleted_or_taken_for_another() {
    let (it, _source, _here) = copied();
    it.from.run("topic delete t --yes");
    it.from.run("topic create t ours other");
    it.from.feed("produce t", "x\ny");
    it.here.run("topic create ours");
    it.ends("copy --dry-run", 3, "topic ours: this cluster has another topic of that name");
    it.ends(COPY, 3, "Kafka has deleted the topic that this is a copy of");
    assert_eq!(it.here.run("consume t -e"), "a\n");
    it.ends(PROMOTE, 1, "nothing was promoted");
    it.ends(&format!("{PROMOTE} --topics oth.*"), 0, "promoted 1 topic");

    TakeOver::new(it.here.0.clone(), it.here.0.clone()).ends(COPY, 1, "both lead to cluster");
    it.ends("status --topics missing", 1, "no topic that matches");
    let Output { stderr, .. } = clients::run(&mut it.here.command("topic alter t --unset import.source"), b"", LIMIT);
    assert!(stderr.contains("take-over promote"), "{stderr}");
}

#[test]
fn a_group_waits_for_its_records_and_a_promotion_for_the_configs() {
    let (it, _source, _here) = copied();
    it.from.feed("produce t", "b");
    it.from.run("consume t -g readers -e");
    it.from.run("topic alter t --set retention.ms=-1");
    it.ends("group readers --timeout 2", 1, "the copy of t-0 ends at 1, before offset 2");
    it.ends("status", 3, "the copy may delete more than Kafka, which has retention.ms=-1");
    it.ends(COPY, 0, "topic t gets Kafka's retention.ms=-1");
    it.ends("group readers", 0, "moved with 1 offset");
    it.ends("group readers", 0, "moved already");
    it.from.feed("produce t", "c");
    it.ends(COPY, 0, "all records are copied");
    assert_eq!(it.here.run("consume t -g readers -e"), "c\n");
}

#[test]
fn a_forced_promotion_aborts_what_a_lost_source_has_left_open() {
    let (it, mut source, _here) = copied();
    let _open = it.from.begin("open", "t");
    it.ends(COPY, 0, "all records are copied");
    source.kill();
    it.ends(PROMOTE, 1, "Kafka: no broker answers");
    it.ends("promote --force", 1, "in t-0, from offset 1 on is aborted");
    it.ends("promote --force --yes", 0, "promoted 1 topic, and aborted 1 transaction");
    it.here.feed("produce t", "b");
    assert_eq!(it.here.run("consume t -e"), "a\nb\n");
}
