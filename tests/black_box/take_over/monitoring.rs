//! How a broker shows a take-over.

use super::*;

#[test]
fn a_copy_shows_until_its_promotion_and_its_copier_is_heard_without_new_records() {
    let (source, here) = (broker(), broker());
    let it = TakeOver::new(source.bootstrap(), here.bootstrap());
    it.from.run("topic create t -p 2");
    it.from.feed("produce t -p 0", "a");
    let _copier = it.start("copy --yes");
    it.shows("/topics/0/lag", 0);
    let silence = || here.metric("chronik_topic_import_silence_seconds{topic=\"t\"}");
    let mut last = 0.0;
    eventually(LIMIT, "a heartbeat ends the silence", || {
        (std::mem::replace(&mut last, silence()?) > last).then_some(())
    });
    assert_eq!(here.metric("chronik_topic_importing_partitions{topic=\"t\"}"), Some(2.0));
    let shown = || {
        [
            it.here.run("topic describe t").contains("refuses producers until it is promoted"),
            it.here.run("health").contains("is taking over 1 topic"),
            here.admin_get("/?topic=t").unwrap().contains(">copying<"),
            silence().is_some(),
        ]
    };
    assert_eq!(shown(), [true; 4]);
    it.ends(PROMOTE, 0, "promoted 1 topic");
    eventually(LIMIT, "the topic is an ordinary one", || (shown() == [false; 4]).then_some(()));
}
