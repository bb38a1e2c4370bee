//! The ends of leader epochs whose records have left the disks.

use kafka_protocol::ResponseError::KafkaStorageError;
use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};

use super::{restart, set_store_down};
use crate::client::requests::topic_name;
use crate::script::{ALL, Cluster, TOPIC};

fn end_of(cluster: &mut Cluster, broker: i32, epoch: i32) -> Result<(i32, i64), i16> {
    let wanted = OffsetForLeaderPartition::default().with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default().with_topic(topic_name(TOPIC)).with_partitions(vec![wanted]);
    let answer = cluster.ask(broker, OffsetForLeaderEpochRequest::default().with_topics(vec![topic]), 3);
    let end = &answer.topics[0].partitions[0];
    if end.error_code == 0 { Ok((end.leader_epoch, end.end_offset)) } else { Err(end.error_code) }
}

#[test]
fn leader_epochs_end_where_they_did_also_for_a_leader_that_never_had_their_records() {
    let mut cluster = Cluster::tiered(3, 1, &[1], &[("local.retention.bytes", "-2")]);
    // The first leader epoch ends within a block, and the third has no records.
    for (offsets, bytes) in [(0..1, 1), (1..2, 1), (2..2, 1), (2..6, 1000)] {
        for offset in offsets {
            assert_eq!(cluster.produce(1, 0, format!("{offset:<bytes$}").as_bytes(), ALL), Ok(offset));
        }
        restart(&mut cluster, 1);
    }
    cluster.fill(1, 6..16);
    let latest = end_of(&mut cluster, 1, i32::MAX).unwrap().0;
    let ends = |cluster: &mut Cluster, broker| Vec::from_iter((0..=latest).map(|it| end_of(cluster, broker, it)));
    let before = ends(&mut cluster, 1);
    cluster.configure(&[("local.retention.bytes", "1")]);
    cluster.until_evicted(12);
    assert_eq!(ends(&mut cluster, 1), before);

    set_store_down(&cluster, true);
    cluster.move_to(2);
    assert_eq!(end_of(&mut cluster, 2, latest), Ok((latest, 16)));
    assert_eq!(end_of(&mut cluster, 2, latest - 1), Err(KafkaStorageError.code()));
    set_store_down(&cluster, false);
    cluster.until("the broker tries the store again", |it| end_of(it, 2, latest - 1).is_ok());
    assert_eq!(ends(&mut cluster, 2), before);

    assert_eq!(cluster.delete_records(2, 0, 4), Ok(4));
    assert_eq!(end_of(&mut cluster, 2, 0), Ok((0, 4)));
}
