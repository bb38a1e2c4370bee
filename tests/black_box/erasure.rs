//! A purged topic leaves no record in any file.

use std::process::Command;
use std::time::Duration;

use crate::support::broker::{Broker, cli};
use crate::support::eventually;
use crate::support::wire::batch;

const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn a_purge_erases_the_journal_also_if_the_broker_stops_or_is_killed() {
    let mut broker = Broker::start();
    for (topic, signal) in [("patients", None), ("nurses", Some(libc::SIGKILL)), ("doctors", Some(libc::SIGTERM))] {
        let (mut wire, value) = (broker.connect(), format!("a secret about {topic}"));
        assert_eq!(wire.create_topic(topic, 1, 1).error_code, 0);
        let journalled = |broker: &Broker| broker.files_with(&value).iter().any(|path| path.contains("/journal/"));
        eventually(LIMIT, "the journal has a record", || {
            (0..50).for_each(|_| assert_eq!(wire.produce(topic, 0, -1, batch(&[value.as_bytes()])).error_code, 0));
            journalled(&broker).then_some(())
        });
        for verb in ["delete", "purge"] {
            let done = Command::new(cli()).args(["topic", verb, topic, "--yes", "-b", &broker.bootstrap()]).output();
            assert!(done.expect("it starts").status.success());
        }
        if let Some(signal) = signal {
            let has_segment = || broker.files_with(&value).iter().any(|path| !path.contains("/journal/"));
            eventually(LIMIT, "the segment is gone", || (!has_segment()).then_some(()));
            broker.signal(signal);
            broker.wait(LIMIT);
            broker.launch();
        }
        eventually(LIMIT, "no file has a record", || broker.files_with(&value).is_empty().then_some(()));
    }
}
