//! A broker that overwrites its deleted segments is killed, and left idle.

use crate::support::broker::{Broker, Options};
use crate::support::load::{LIMIT, create_topic, offsets};
use crate::support::pump::{Pump, audit};
use crate::support::{eventually, reused};

/// Deletes all but the newest records until the broker overwrites them.
fn trim_until_reused(broker: &Broker, pump: &Pump) {
    eventually(LIMIT, "segments are reused, which a nearly full disk prevents", || {
        assert_eq!(broker.connect().delete_records("t", &pump.acknowledged_each()), 0);
        (broker.scrape()["chronik_flush_reused_bytes_total"] > 0.0).then_some(())
    });
}

#[test]
#[ignore = "needs ext4 or XFS"]
fn deleted_records_in_a_reused_segment_never_return_and_go_when_it_is_idle() {
    let mut broker = Broker::start_with(Options::default().shards(2));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 2, &[("internal.segment.bytes", "524288")]);
    let pump = Pump::start(&bootstrap, "t", 2, 1);
    eventually(3 * LIMIT, "a kill meets a reused segment", || {
        trim_until_reused(&broker, &pump);
        broker.kill();
        let imitated = reused::imitate_next_batches(&broker.data_dir());
        broker.launch();
        pump.advance_each(10);
        for (partition, end) in (0..).zip(pump.acknowledged_each()) {
            audit(&bootstrap, "t", partition, offsets(&bootstrap, "t", partition).0, end);
        }
        (imitated > 0).then_some(())
    });
    trim_until_reused(&broker, &pump);
    pump.finish_from(&[0, 1].map(|partition| offsets(&bootstrap, "t", partition).0));
    eventually(LIMIT, "idle logs keep no deleted records", || {
        reused::files(&broker.data_dir()).is_empty().then_some(())
    });
}
