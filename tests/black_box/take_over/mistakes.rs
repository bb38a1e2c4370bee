//! Take-overs in which the source loses records or vanishes, or the operator makes a mistake.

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
fn a_producer_learns_that_a_copy_has_stored_nothing() {
    let (it, _source, _here) = copied();
    let Output { stderr, .. } = clients::run(&mut it.here.command("produce t --timeout 1"), b"early", LIMIT);
    assert!(stderr.contains("take-over promote") && stderr.ends_with("produced 0 records to t\n"), "{stderr}");
}

/// The copy has the records `a` and `lost`, and the source has lost the second one.
fn ahead_of_the_source() -> (TakeOver, Broker, Broker) {
    let (it, mut source, here) = copied();
    let backup = temporary_folder("backup-");
    source.stop(LIMIT);
    clients::copy_folder(&source.data_dir(), &backup.path().join("data"), "always");
    source.launch();
    it.from.feed("produce t", "lost");
    it.ends(COPY, 0, "all records are copied");
    source.stop(LIMIT);
    std::fs::remove_dir_all(source.data_dir()).expect("it exists");
    clients::copy_folder(&backup.path().join("data"), &source.data_dir(), "always");
    source.launch();
    (it, source, here)
}

#[test]
fn a_source_that_has_lost_copied_records_stops_the_topic_for_good() {
    let (it, _source, _here) = ahead_of_the_source();
    it.ends("status", 3, "Kafka ends at offset 1, before the copy's 2");
    it.ends(COPY, 3, "t-0 is not copied: Kafka ends at offset 1");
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
fn lost_records_do_not_hide_late_ones_after_a_forced_promotion() {
    let (it, _source, _here) = ahead_of_the_source();
    it.ends("promote --force --yes --topics t", 0, "promoted 1 topic");
    it.ends("status", 0, "All topics are promoted");
    it.from.feed("produce t", "late");
    it.ends("status", 3, "Kafka has 1 record that came too late");
}

#[test]
fn a_promotion_notices_late_records_in_a_new_partition() {
    let (it, _source, _here) = copied();
    let (mut promotion, _folder) = it.start("promote --yes --quiet 1 --watch 600");
    eventually(LIMIT, "the topic is promoted", || promotion.log().contains("watching Kafka").then_some(()));
    it.from.run("topic alter t -p 2");
    it.from.feed("produce t -p 1", "late");
    assert_eq!(promotion.wait(LIMIT).unwrap().code(), Some(3));
    for line in ["Kafka has 1 record that came too late", "topic t has 2 partitions in Kafka, but only 1 here"] {
        assert!(promotion.log().contains(line), "{}", promotion.log());
    }
}

#[test]
fn a_refused_promotion_tells_a_running_producer_from_a_stopped_copier() {
    let (it, _source, _here) = copied();
    let (mut promotion, _folder) = it.start("promote --yes --quiet 6 --timeout 2");
    eventually(LIMIT, "the promotion has ended", || {
        it.from.feed("produce t", "more");
        (!promotion.is_running()).then_some(())
    });
    let log = promotion.log();
    assert!(log.contains("topic t: Kafka still gets records") && log.ends_with("nothing was promoted\n"), "{log}");
    it.ends(&format!("{PROMOTE} --timeout 2"), 1, "is `chronik take-over copy` running?");
}

#[test]
fn a_topic_that_appears_after_the_question_is_not_promoted() {
    let (it, _source, _here) = copied();
    it.from.feed("produce t", "b");
    let (mut promotion, _folder) = it.start(&format!("{PROMOTE} --timeout 600"));
    eventually(LIMIT, "the promotion waits for the copy", || promotion.log().contains("waiting").then_some(()));
    it.from.run("topic create new");
    assert_eq!(promotion.wait(LIMIT).unwrap().code(), Some(1));
    assert!(promotion.log().contains("topic new has appeared meanwhile"), "{}", promotion.log());
    it.shows("/topics/1/state", "copying");
}

#[test]
fn no_topic_is_deleted_or_taken_for_another() {
    let (it, _source, _here) = copied();
    it.from.run("topic delete t --yes");
    it.from.run("topic create t ours other");
    it.from.feed("produce t", "x\ny");
    it.here.run("topic create ours");
    it.ends("copy --dry-run", 3, "topic ours: Chronik has another topic of that name");
    it.ends(COPY, 3, "Kafka has deleted the topic");
    assert_eq!(it.here.run("consume t -e"), "a\n");
    it.ends(PROMOTE, 1, "nothing was promoted");
    it.ends(&format!("{PROMOTE} --topics oth.*"), 0, "promoted 1 topic");

    TakeOver::new(it.here.0.clone(), it.here.0.clone()).ends(COPY, 1, "both lead to cluster");
    it.ends("status --topics missing", 1, "no topic that matches");
    it.ends("status --topics other,typo", 0, "--topics typo matches no topic");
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
    it.ends("promote --force --yes", 1, "Kafka answers");
    source.kill();
    it.ends(PROMOTE, 1, "Kafka: no broker answers");
    it.ends("promote --force", 1, "in t-0, from offset 1 on would be aborted");
    it.ends("promote --force --yes", 0, "promoted 1 topic, and aborted 1 transaction");
    it.here.feed("produce t", "b");
    assert_eq!(it.here.run("consume t -e"), "a\nb\n");
}

#[test]
fn kafkas_rules_follow_only_for_the_topics_that_are_not_promoted() {
    let (it, _source, _here) = copied();
    it.ends(PROMOTE, 0, "promoted 1 topic");
    it.from.run("acl add --user * --deny --operation write --topic t");
    it.from.run("topic create first");
    let _copier = it.start("copy --yes");
    it.shows("/topics/0/state", "copying");
    it.from.run("acl add --user eve --deny --operation read --topic secret");
    it.from.run("topic create secret");
    it.shows("/topics/1/state", "copying");
    let acls = it.here.run("acl list");
    assert!(acls.contains("secret") && !acls.contains("Write"), "{acls}");

    // A promoted topic that is deleted does not come back, and nor do its rules.
    it.here.run("topic delete t --yes");
    it.from.run("topic create top");
    it.shows("/topics/3/state", "copying");
    assert_eq!(it.here.run("acl list"), acls);
    it.here.run("topic undelete t");
}

#[test]
fn a_permission_for_an_address_that_kafka_never_matches_lets_nobody_in() {
    let settings = [SETTINGS[0], "allow.everyone.if.no.acl.found=true"];
    let (source, here) = (broker(), Broker::start_with(Options::with(&settings)));
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.ends(COPY, 0, "all records are copied");
    it.from.run("acl add --user * --operation describe-configs,alter-configs,write,describe --topic t");
    it.from.run("acl add --user * --operation read --topic t --host ::ffff:127.0.0.1");
    it.ends(COPY, 0, "added 5 ACLs");
    it.ends("status", 0, "spells that address 127.0.0.1, and it has no effect here either");
    assert!(it.here.run("health").contains("1 ACL that no client can match"));
    let mut read = Command::new(cli());
    let refusal = clients::run(read.args(["consume", "t", "-n1", "-b", &here.bootstrap()]), b"", LIMIT).stderr;
    assert!(refusal.contains("lacks an ACL"), "{refusal}");

    // A topic whose configs the copier may not read is no obstacle.
    it.here.run("topic create own");
    it.here.run("acl add --user * --operation read --topic own");
    it.ends(&format!("{COPY} --topics t"), 0, "all records are copied");
}

#[test]
fn an_acl_that_also_covers_a_promoted_topic_protects_the_other_copies() {
    let (it, _source, _here) = copied();
    it.from.run("topic create tree trunk");
    it.ends(COPY, 0, "all records are copied");
    it.ends(&format!("{PROMOTE} --topics t"), 0, "promoted 1 topic");
    it.from.run("acl add --user * --operation read --topic t --prefixed");
    it.from.run("acl add --user bob --deny --operation read --topic *");
    it.from.run("topic create tail");
    it.ends(&format!("{PROMOTE} --topics tree --timeout 2"), 1, "has yet to add 4 ACLs");

    // The copy of trunk has records to protect, although it is not selected.
    it.ends(&format!("{COPY} --topics tree,tail"), 0, "added 6 ACLs");
    let listed: Value = serde_json::from_str(&it.here.run("acl list --json")).unwrap();
    let fields = ["pattern", "name", "permission", "principal"];
    let line = |acl: &Value| fields.map(|field| acl[field].as_str().unwrap()).join(" ");
    let acls = Vec::from_iter(listed["acls"].as_array().unwrap().iter().map(line));
    let expected = ["tail", "tree", "trunk"]
        .map(|topic| [format!("Literal {topic} Allow User:*"), format!("Literal {topic} Deny User:bob")]);
    assert_eq!(acls, expected.concat());

    it.ends("promote --topics tree", 1, "not taken: ACL (Deny \"User:bob\"");
    let status = clients::succeed_with_input(&mut it.command("status"), b"");
    assert!(status.contains("not taken: ") && !status.contains("revoked"), "{status}");
    it.from.run("acl delete --user bob --deny --operation read --topic * --yes");
    it.ends("status", 0, "Kafka lacks or has revoked");
}

#[test]
fn no_record_is_copied_while_its_acls_cannot_be() {
    let source = broker();
    let settings = [SETTINGS[0], "allow.everyone.if.no.acl.found=true"];
    let here = Broker::start_with(Options::with(&settings));
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    let (copier, _folder) = it.start("copy --yes");
    it.shows("/topics/0/state", "copying");
    // The copier's user keeps the right to list ACLs, but may no longer add any.
    it.here.run("acl add --user * --operation describe,describe-configs --cluster");
    it.from.run("acl add --user eve --deny --operation read --topic t");
    let is_held = || copier.log().contains("topic t is not copied: its ACLs cannot be copied").then_some(());
    eventually(LIMIT, "the topic is held back", is_held);
}

#[test]
fn imports_shrink_until_they_fit_into_a_request() {
    let (source, here) = (broker(), Broker::start_with(Options::with(&["socket.request.max.bytes=2097152"])));
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create large small");
    it.from.feed("produce large", &format!("{}\n", "x".repeat(100_000)).repeat(60));
    it.from.feed("produce small", "a");
    it.ends(&format!("{COPY} --no-access"), 0, "all records are copied");
    assert_eq!(["large", "small"].map(|topic| it.here.offsets(topic)), [(0, 60), (0, 1)]);
}

#[test]
fn late_records_keep_a_group_from_moving_and_a_new_topic_in_kafka_blocks_nothing() {
    let (it, _source, _here) = copied();
    it.from.run("acl add --user eve --deny --operation read --topic t");
    it.ends("promote --force --yes --topics t", 0, "promoted 1 topic");
    assert!(it.here.run("acl list").contains("eve"));
    it.from.feed("produce t", "late");
    it.from.run("consume t -g readers -e");
    it.here.feed("produce t", "new");
    it.ends("status", 3, "Kafka has 1 record that came too late");
    it.ends("group readers", 1, "has late records in Kafka");
    it.from.run("topic delete t --yes");
    it.from.run("topic create t u");
    it.ends(COPY, 0, "all records are copied");
    it.here.run("topic alter u -p 2");
    it.ends("status", 3, "the copy has 2 partitions and Kafka 1");
    it.shows("/topics/0/state", "promoted");
}

#[test]
fn no_record_is_copied_into_a_cluster_that_would_show_it_to_everybody() {
    let (source, here) = (broker(), Broker::start());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t");
    it.from.run("acl add --user shop --producer --topic t");
    it.ends(COPY, 1, "Chronik has no authorizer.class.name");
    it.ends(&format!("{COPY} --no-access"), 0, "all records are copied");
    it.ends(&format!("{PROMOTE} --timeout 2"), 1, "Chronik has no authorizer.class.name");
    it.ends("promote --force --yes --topics t", 1, "Chronik has no authorizer.class.name");
    it.ends("promote --force --yes --topics t --no-access", 0, "promoted 1 topic");
    it.ends("status", 0, "Chronik has no authorizer.class.name");
}
