//! The shards of a broker share the rate and the memory of compaction.

use crate::compaction::topic::{Topic, compacted_to, segments};
use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, produce};

const KEYS: usize = 3_000;

/// The budget holds 3,584 keys. With a share of it, each log would be rewritten 14 times, which takes over a minute at
/// a share of this rate.
#[test]
fn each_compaction_of_a_broker_with_many_shards_gets_the_whole_budgets() {
    let settings = [
        "log.cleaner.backoff.ms=100",
        "log.cleaner.dedupe.buffer.size=110000",
        "log.cleaner.io.max.bytes.per.second=1000000",
    ];
    let broker = Broker::start_with(Options::with(&settings).shards(16));
    let names = ["a", "b", "c"];
    for name in names {
        let mut topic = Topic::create(&broker.bootstrap(), name, &[]);
        let records: Vec<Record> = (0..KEYS).map(|key| topic.record(&key.to_string(), Some(50))).collect();
        produce(&broker.bootstrap(), name, 0, &[("compression.type", "none")], &records);
        eventually(LIMIT, "the log rolls", || {
            topic.write_segment(&[("other", Some(1))]);
            (segments(&broker.partition_dir(name, 0)).len() > 1).then_some(())
        });
    }
    for name in names {
        let end = eventually(LIMIT, "the log is compacted", || {
            Some(compacted_to(&broker.partition_dir(name, 0))).filter(|end| *end > 0)
        });
        assert!(end >= KEYS as i64, "the first pass over {name} ended at {end}");
    }
}
