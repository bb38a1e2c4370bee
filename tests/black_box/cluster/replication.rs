//! Replication across three brokers: records are acknowledged once all in-sync replicas have flushed them.

use harness::requests::{self, LATEST};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};

use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::replicas::log_files;
use crate::support::trimmer::Trimmer;
use crate::support::wire::{batch, fetch_request};

/// Produces one record to partition 0 through one broker.
fn produce(cluster: &Cluster, node: i32, topic: &str, acks: i16) -> PartitionProduceResponse {
    cluster[node].connect().produce(topic, 0, acks, batch(&[b"value"]))
}

/// Waits until the leader of partition 0 knows that it is the leader, and returns its node id. Brokers learn of a new
/// topic one after the other.
fn leader(cluster: &Cluster, node: i32, topic: &str) -> i32 {
    eventually(LIMIT, "the leader of a partition leads it", || {
        let leads = cluster.leader(node, topic, 0)?;
        let request = requests::list_offsets(topic, 0, LATEST).with_replica_id(0.into());
        let response = cluster[leads].connect().ask::<ListOffsetsRequest>(&request, 7);
        (response.topics[0].partitions[0].error_code == 0).then_some(leads)
    })
}

/// The first produce request for a new topic goes to its leader. A later request goes to a different broker, whose
/// error response names the leader (KIP-951).
#[test]
fn a_new_topic_accepts_acks_all_at_once_and_other_brokers_name_its_leader() {
    let cluster = Cluster::start();
    assert_eq!(cluster.create_topic_of(1, "t", 3), 0);
    let leads = leader(&cluster, 1, "t");
    for offset in 0..20 {
        let response = produce(&cluster, leads, "t", -1);
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
    assert!(cluster[leads].scrape()["chronik_replication_out_bytes_total"] > 0.0);
    let is_send_window = |series: &str| series.starts_with("chronik_replication_window_bytes{role=\"leader\"");
    assert!(cluster[leads].scrape().iter().any(|(series, bytes)| is_send_window(series) && *bytes > 0.0));
    let other = 1 + leads % 3;
    eventually(LIMIT, "it got something", || {
        (cluster[other].scrape()["chronik_replication_in_bytes_total"] > 0.0).then_some(())
    });
    eventually(LIMIT, "it knows the topic", || cluster.topics(other).contains(&"t".to_owned()).then_some(()));
    let not_leader = ResponseError::NotLeaderOrFollower.code();
    let request = requests::produce("t", 0, -1, batch(&[b"value"]));
    let response = cluster[other].connect().ask::<ProduceRequest>(&request, 10);
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!((partition.error_code, partition.current_leader.leader_id.0), (not_leader, leads));
    assert_eq!(response.node_endpoints.iter().map(|node| node.node_id.0).collect::<Vec<_>>(), [leads]);
    assert_eq!(produce(&cluster, other, "t", -1).error_code, not_leader, "an older version has no place for it");

    let mut fetch = fetch_request("", [0], 0, 1 << 20);
    fetch.topics[0].topic_id = cluster.metadata(leads).topics[0].topic_id;
    let response = cluster[other].connect().ask::<FetchRequest>(&fetch, 16);
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.current_leader.leader_id.0), (not_leader, leads));
    assert_eq!(response.node_endpoints.len(), 1);
    let response = cluster[leads].connect().ask::<FetchRequest>(&fetch, 16);
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.high_watermark), (0, 20));
}

/// Clients can produce to a new topic at once, whichever broker they created it through. No request has to be repeated.
#[test]
fn the_first_produce_to_a_new_topic_succeeds_through_every_broker() {
    let cluster = Cluster::start();
    for round in 0..10 {
        for node in 1..=3 {
            let topic = format!("t-{round}-{node}");
            assert_eq!(cluster.create_topic_of(node, &topic, 3), 0);
            for partition in 0..3 {
                let leads = cluster.leader(node, &topic, partition).expect("whoever creates it knows who leads");
                let answer = cluster[leads].connect().produce(&topic, partition, -1, batch(&[b"value"]));
                assert_eq!((answer.error_code, answer.base_offset), (0, 0), "{topic}-{partition}, led by {leads}");
            }
        }
    }
}

/// Without a majority no controller can shrink the ISR, but the leader still notices that its followers are gone.
#[test]
fn a_leader_that_lost_its_followers_refuses_acks_all_and_accepts_acks_1() {
    let mut cluster = Cluster::with(&["replica.lag.time.max.ms=1000", "min.insync.replicas=2"]);
    assert_eq!(cluster.create_topic_of(1, "t", 3), 0);
    let leads = leader(&cluster, 1, "t");
    assert_eq!(produce(&cluster, leads, "t", -1).error_code, 0);
    let others: Vec<i32> = (1..=3).filter(|node| *node != leads).collect();
    cluster.kill(&others);
    let after_append = ResponseError::NotEnoughReplicasAfterAppend.code();
    assert_eq!(produce(&cluster, leads, "t", -1).error_code, after_append);
    assert_eq!(produce(&cluster, leads, "t", -1).error_code, ResponseError::NotEnoughReplicas.code());
    assert_eq!(produce(&cluster, leads, "t", 1).error_code, 0);
    cluster.launch(&others[..1]);
    eventually(LIMIT, "acks=-1 is taken again", || (produce(&cluster, leads, "t", -1).error_code == 0).then_some(()));
}

/// The records that the follower missed are no longer in the leader's memory.
#[test]
fn a_follower_that_missed_many_segments_rejoins_the_isr_with_the_same_bytes() {
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "t", 1, &[("segment.bytes", "1048576")]);
    let pump = Pump::start(&bootstrap, "t", 1, 1);
    pump.advance(100);
    cluster.await_in_sync(&[1, 2, 3]);
    let leads = leader(&cluster, 1, "t");
    let away = 1 + leads % 3;
    cluster.kill(&[away]);
    let segments = |node: i32| log_files(&cluster[node].partition_dir("t", 0)).len();
    let before = segments(leads);
    eventually(LIMIT * 2, "the leader has rolled ten segments", || (segments(leads) >= before + 10).then_some(()));
    cluster.launch(&[away]);
    cluster.finish_alike(&[("t", pump.finish())]);
}

#[test]
fn deleting_the_records_below_offset_0_succeeds() {
    let cluster = Cluster::start();
    create_topic(&cluster.bootstrap(), "t", 1, &[]);
    assert_eq!(Trimmer::start(&cluster.bootstrap(), "t", || vec![0]).finish(), [0]);
}
