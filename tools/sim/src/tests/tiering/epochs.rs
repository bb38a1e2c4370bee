//! The ends of leader epochs whose records have left the disks.

use kafka_client::requests;
use kafka_protocol::ResponseError::KafkaStorageError;

use super::{restart, set_store_down};
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::SECOND;

fn end_of(cluster: &mut Cluster, broker: i32, epoch: i32) -> Result<(i32, i64), i16> {
    let answer = cluster.ask(broker, requests::offset_for_leader_epoch(TOPIC, 0, -1, epoch), 3);
    let end = &answer.topics[0].partitions[0];
    if end.error_code == 0 { Ok((end.leader_epoch, end.end_offset)) } else { Err(end.error_code) }
}

/// Fetches from `offset` with `last_epoch` as the last fetched epoch. Returns the diverging epoch and its end offset
/// from the response, or `None` if the response has records.
fn divergence(cluster: &mut Cluster, broker: i32, last_epoch: i32, offset: i64) -> Result<Option<(i32, i64)>, i16> {
    let mut request = requests::fetch(TOPIC, 0, offset, 1 << 20).with_min_bytes(1).with_max_wait_ms(10_000);
    request.topics[0].partitions[0].last_fetched_epoch = last_epoch;
    let asked_ns = cluster.now_ns();
    let part = cluster.ask(broker, request, 12).responses.remove(0).partitions.remove(0);
    assert!(cluster.now_ns() - asked_ns < 9 * SECOND, "nothing has woken the fetch");
    let end = (part.diverging_epoch.epoch, part.diverging_epoch.end_offset);
    match part.error_code {
        0 => Ok(part.records.unwrap_or_default().is_empty().then_some(end)),
        code => Err(code),
    }
}

/// Returns a cluster whose broker 1 has 16 records of several leader epochs on its disk, and the latest of these
/// epochs.
fn with_several_epochs() -> (Cluster, i32) {
    let mut cluster = Cluster::tiered(3, 1, &[1], &[("local.retention.bytes", "-2")]);
    // The first leader epoch ends within a block, and the third has no records.
    for (offsets, bytes) in [(0..1, 1), (1..2, 1), (2..2, 1), (2..6, 1000)] {
        for offset in offsets {
            assert_eq!(cluster.produce(1, 0, format!("{offset:<bytes$}").as_bytes(), ALL), Ok(offset));
        }
        restart(&mut cluster, 1);
    }
    cluster.fill(1, 6..16);
    let latest = end_of(&mut cluster, 1, i32::MAX).expect("the broker leads").0;
    (cluster, latest)
}

#[test]
fn a_fetch_learns_of_the_same_divergences_after_the_records_have_left_the_disk() {
    let (mut cluster, latest) = with_several_epochs();
    let all = |cluster: &mut Cluster, broker| {
        let positions = (0..=latest).flat_map(|epoch| (1..16).rev().map(move |offset| (epoch, offset)));
        Vec::from_iter(positions.map(|(epoch, offset)| (epoch, offset, divergence(cluster, broker, epoch, offset))))
    };
    let before = all(&mut cluster, 1);
    cluster.configure(&[("local.retention.bytes", "1")]);
    cluster.until_evicted(12);
    let local_start = cluster.tier().local_start_offset;
    assert_eq!(divergence(&mut cluster, 1, 0, local_start), Ok(Some((0, 1))));
    assert_eq!(all(&mut cluster, 1), before);

    set_store_down(&cluster, true);
    cluster.move_to(2);
    assert_eq!(divergence(&mut cluster, 2, latest, local_start), Ok(None));
    assert_eq!(divergence(&mut cluster, 2, 0, local_start), Err(KafkaStorageError.code()));
    set_store_down(&cluster, false);
    cluster.until("the broker tries the store again", |it| divergence(it, 2, 0, 3) == Ok(Some((0, 1))));
}

#[test]
fn leader_epochs_end_where_they_did_also_for_a_leader_that_never_had_their_records() {
    let (mut cluster, latest) = with_several_epochs();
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
