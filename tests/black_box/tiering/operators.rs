//! The manual's commands, the sizes that operators see, and the previews of commands that destroy remote records.

use super::*;
use crate::support::manual::Manual;
use crate::support::pump::audit;
use crate::support::store::Store;

#[test]
fn operators_see_the_remote_records_and_are_asked_before_they_are_destroyed() {
    let store = Store::directory();
    let broker = Broker::start_with(store.attach(prompt(&["remote.log.delete.delay.ms=1000"])));
    // All records are older than an hour, but the active segment is to stay.
    let manual = Manual::open(&broker.bootstrap()).replacing("local.retention.ms=1h", "local.retention.bytes=1");
    let chronik = |line: &str| manual.shell(&format!("chronik {line} -b $BROKERS"));
    load::create_topic(&broker.bootstrap(), "orders", 1, &[TIERED[1], TIERED[3]]);
    fill(&broker, "orders", 35);
    assert!(!broker.scrape().keys().any(|series| series.contains("_remote_")));
    manual.run("Tiering a topic");
    await_local_start(&broker, "orders", 30);

    let await_text = |what: &str, text: &dyn Fn() -> String, parts: &[&str]| {
        let look = || Ok(Some(text()).filter(|text| parts.iter().all(|part| text.contains(part))));
        harness::poll(LIMIT, 10 * harness::PAUSE, what, look).unwrap_or_else(|error| panic!("{error}\n{}", text()));
    };
    await_text("describe has both sizes", &|| chronik("topic describe orders").stdout, &["KiB  2.9 MiB"]);
    await_text("the page has both sizes", &|| broker.admin_get("/?topic=orders").unwrap(), &["Remote size", "2.9 MiB"]);
    await_text(
        "the metrics have the size",
        &|| broker.admin_get("/metrics").unwrap(),
        &["chronik_topic_remote_size_bytes{topic=\"orders\"} 300"],
    );

    let switch_off = "topic alter orders --set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    for line in [
        "topic delete orders",
        "topic trim orders --before 5",
        "topic alter orders --set retention.bytes=9",
        switch_off,
    ] {
        let preview = chronik(line).stderr;
        let parts = ["holds 2.9 MiB", "only copy of up to 30 records", "nothing was changed"];
        assert!(parts.iter().all(|part| preview.contains(part)), "{line}: {preview}");
    }
    assert!(chronik("topic trim orders --before 15 --yes").status.success());
    assert_eq!(offset(&broker, "orders", EARLIEST), 15);
    audit(&broker.bootstrap(), "orders", 0, 15, 35);

    manual.confirming("delete.on.disable=true").run("Switching tiering off");
    eventually(LIMIT, "the objects are removed", || store.objects().is_empty().then_some(()));
    assert_eq!(offset(&broker, "orders", EARLIEST), 30);
    audit(&broker.bootstrap(), "orders", 0, 30, 35);
}

#[test]
fn uploads_pause_for_producers() {
    let store = Store::directory();
    let broker = Broker::start_with(store.attach(prompt(&[])));
    load::create_topic(&broker.bootstrap(), "t", 1, &TIERED);
    eventually(LIMIT, "an upload has paused", || {
        fill(&broker, "t", 1);
        (broker.scrape()["chronik_background_paused_us_total{class=\"upload\"}"] > 0.0).then_some(())
    });
}
