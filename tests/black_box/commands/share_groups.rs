//! What an operator sees of a share group, and does to it.

use std::io::{BufRead, BufReader};

use serde_json::Value;

use super::pipes::{broker, command, ends, long_line, run, says, start};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::load::LIMIT;

/// The share group `q` has five records of one batch to read.
fn with_backlog() -> Broker {
    let broker = broker();
    run(&broker, "produce t", "a\nb\nc\nd\ne\n");
    run(&broker, "group seek q --share -t t --to start --yes", "");
    broker
}

fn describe(broker: &Broker) -> Value {
    serde_json::from_str(&run(broker, "group describe q --json", "")).expect("it is JSON")
}

#[test]
fn a_member_takes_only_what_it_prints_and_the_commands_manage_its_group() {
    let broker = with_backlog();
    // A record that was delivered in vain twice would be given up.
    run(&broker, "group config q --set share.delivery.count.limit=2", "");
    for line in ["a\n", "b\n", "c\n"] {
        assert_eq!(run(&broker, "consume t -g q --share -n 1", ""), line);
    }
    let described = describe(&broker);
    assert!(described["protocol"] == "share" && described["lag"] == 2, "{described}");
    assert!(run(&broker, "group list", "").contains(" share "));
    assert_eq!(run(&broker, "consume t -g q --share -e", ""), "d\ne\n");
    says(&broker, "consume t -g q -e", "", 1, "add --share");

    run(&broker, "group seek q --by -1 --yes", "");
    assert_eq!(run(&broker, "consume t -g q --share -e", ""), "e\n");
    let member = start(&broker, "consume t -g q --share -n 1");
    eventually(LIMIT, "it joins", || (describe(&broker)["partitions"][0]["members"] == 1).then_some(()));
    let id = describe(&broker)["members"][0]["id"].take();
    assert!(run(&broker, "group describe q", "").trim_end().ends_with(id.as_str().unwrap()));
    says(&broker, "topic delete t", "", 1, "The group q is reading t.");
    says(&broker, "group delete-offsets q -t t --yes", "", 1, "stop those consumers");
    run(&broker, "produce t", "f\n");
    ends(member, 0, "");

    says(&broker, "group delete-offsets q -t t -p 0 --yes", "", 1, "only whole topics");
    run(&broker, "group delete-offsets q -t t --yes", "");
    assert_eq!(says(&broker, "consume t -g q --share -e", "", 0, "begins at the end of t"), "");
    run(&broker, "group delete q --yes", "");
    says(&broker, "group describe q", "", 1, "there is no group q");
    run(&broker, "group seek q -t t --to end --yes", "");
    says(&broker, "consume t -g q --share -e", "", 1, "leave out --share");
}

#[test]
fn a_first_run_on_an_empty_topic_decides_where_the_group_begins() {
    let broker = broker();
    assert_eq!(run(&broker, "consume t -g q --share -e", ""), "");
    run(&broker, "produce t", "a\n");
    assert_eq!(run(&broker, "consume t -g q --share -e", ""), "a\n");
}

#[test]
fn a_run_until_the_end_ends_although_every_fetch_brings_a_record() {
    let broker = broker();
    run(&broker, "group seek q --share -t t --to start --yes", "");
    run(&broker, "produce t", &long_line());
    let mut member = start(&broker, "consume t -g q --share -e");
    let mut output = BufReader::new(member.stdout.take().expect("a pipe"));
    eventually(LIMIT, "the member ends", || {
        output.fill_buf().unwrap();
        // The member waits on its full pipe until the next record is there.
        run(&broker, "produce t", &long_line());
        (output.skip_until(b'\n').unwrap() == 0).then_some(())
    });
    ends(member, 0, "");
}

#[test]
fn the_lag_of_an_empty_group_includes_added_partitions() {
    let broker = with_backlog();
    run(&broker, "topic alter t -p 2 --yes", "");
    run(&broker, "produce t -p 1", "f\ng\n");
    eventually(LIMIT, "the metrics show it", || (sum(&broker, "chronik_group_lag{") == 7.0).then_some(()));
    assert_eq!(describe(&broker)["lag"], 7);
    assert!(broker.admin_get("/?group=q").unwrap().contains(">t-1<"));
}

#[test]
fn a_record_that_cannot_be_printed_is_given_up_and_the_page_and_the_metrics_show_it() {
    let broker = with_backlog();
    run(&broker, "group config q --set share.delivery.count.limit=2", "");
    for _ in 0..2 {
        let full = std::fs::File::create("/dev/full").unwrap();
        let output = command(&broker, "consume t -g q --share").stdout(full).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write the output"), "{output:?}");
        eventually(LIMIT, "the record is released", || (sum(&broker, "chronik_share_locks{") == 0.0).then_some(()));
    }
    run(&broker, "group seek <i> --share -t t --to start --yes", "");
    run(&broker, "consume t -g <i> --share -n 1", "");
    let counted = [
        "chronik_share_records_given_up_total",
        "chronik_group_records_given_up_total{group=\"q\",topic=\"t\"",
        "chronik_group_records_accepted_total{group=\"<i>\",topic=\"t\"",
    ];
    let lag = || sum(&broker, "chronik_group_lag{group=\"q\",topic=\"t\"}");
    eventually(LIMIT, "the metrics show it", || {
        (lag() == 4.0 && counted.iter().all(|series| sum(&broker, series) == 1.0)).then_some(())
    });
    let page = broker.admin_get("/?group=q").unwrap();
    assert!(["Start offset", "t-0", "Given up"].iter().all(|it| page.contains(it)), "{page}");
    for (path, has_other) in [("/?group=q", false), ("/?topic=t", true), ("/?view=groups", true)] {
        let page = broker.admin_get(path).unwrap();
        let (_, rows) = page.split_once("Given up</th></tr>").unwrap();
        let (worst, rest) = rows.split_once("</tr>").unwrap();
        assert!(worst.contains(">q<") && worst.contains(">t<") && worst.ends_with(">1</td>"), "{worst}");
        assert_eq!(rest.contains(">&lt;i&gt;<"), has_other, "{rest}");
    }
    assert_eq!(run(&broker, "consume t -g q --share -e", ""), "b\nc\nd\ne\n");
}

fn sum(broker: &Broker, prefix: &str) -> f64 {
    broker.scrape().iter().filter(|(series, _)| series.starts_with(prefix)).map(|(_, value)| value).sum()
}
