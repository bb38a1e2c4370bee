//! Share sessions on several shards and brokers: their start, epochs, limits, rotation and end.

use std::collections::BTreeSet;
use std::ops::Range;

use harness::requests;
use kafka_protocol::ResponseError::{
    InvalidRecordState, InvalidRequest, InvalidShareSessionEpoch, ShareSessionLimitReached, ShareSessionNotFound,
};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, ForgottenTopic};
use kafka_protocol::messages::{ApiVersionsRequest, ShareFetchRequest};
use uuid::Uuid;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::session::total;
use crate::support::share_sessions::{ACCEPT, ShareSession, delivered};
use crate::support::wire::{Wire, batch};

struct Consumer {
    wire: Wire,
    session: ShareSession,
}

impl Consumer {
    fn open(broker: &Broker, topic: Uuid, partitions: Range<i32>) -> Consumer {
        let (mut wire, mut session) = (broker.connect(), ShareSession::new("g", topic));
        assert_eq!(delivered(&wire.ask(&session.fetch(partitions, 0), 2)), []);
        Consumer { wire, session }
    }

    fn fetch(&mut self, change: impl FnOnce(ShareFetchRequest) -> ShareFetchRequest) -> Vec<(i32, i64, i16)> {
        delivered(&self.wire.ask(&change(self.session.fetch(0..0, 100).with_share_acquire_mode(1)), 2))
    }

    fn gather(&mut self, count: usize) -> Vec<(i32, i64, i16)> {
        let mut all = Vec::new();
        while all.len() < count {
            let more = self.fetch(|it| it);
            assert!(!more.is_empty(), "only {all:?}");
            all.extend(more);
        }
        all.sort_unstable();
        all
    }
}

#[test]
fn share_sessions_span_shards_and_release_their_records_when_they_end() {
    let settings = ["offsets.topic.num.partitions=1", "group.share.max.share.sessions=2", "log.retention.ms=-1"];
    let broker = Broker::start_with(Options::with(&settings).shards(2));
    let mut admin = Wire::to_coordinator(&broker.bootstrap(), "g");
    let [ends, limits] = ["ends", "limits"].map(|name| {
        let id = admin.create_topic(name, 4, 1).topic_id;
        let start_offsets = requests::alter_share_offsets("g", name, (0..4).map(|partition| (partition, 0)));
        assert_eq!(admin.ask(&start_offsets, 0).error_code, 0);
        assert_eq!(admin.produce_to_all(name, 4, &batch(&[b"job"])), Some(4));
        id
    });
    for (part, topic) in
        [(refusals_change_nothing as fn(&Broker, Uuid), ends), (each_end_releases, ends), (limits_span_shards, limits)]
    {
        part(&broker, topic);
        let left = ["chronik_share_sessions", "chronik_memory_used_bytes{budget=\"fetch_sessions\""];
        eventually(LIMIT, "nothing is left", || left.iter().all(|it| total(&broker, it) == 0.0).then_some(()));
    }
}

#[test]
fn a_fetch_without_room_for_records_decides_the_start_on_every_shard() {
    let settings = ["offsets.topic.num.partitions=1", "log.retention.ms=-1"];
    let broker = Broker::start_with(Options::with(&settings).shards(2));
    let mut admin = Wire::to_coordinator(&broker.bootstrap(), "g");
    let topic = admin.create_topic("t", 4, 1).topic_id;
    let start_offsets = requests::alter_share_offsets("g", "t", (0..4).map(|partition| (partition, -1)));
    assert_eq!(admin.ask(&start_offsets, 0).error_code, 0);
    assert_eq!(admin.produce_to_all("t", 4, &batch(&[b"before"])), Some(4));
    let mut consumer = Consumer::open(&broker, topic, 0..4);
    assert_eq!(admin.produce_to_all("t", 4, &batch(&[b"after"])), Some(4));
    assert_eq!(consumer.gather(4), [0, 1, 2, 3].map(|partition| (partition, 1, 1)));
}

#[test]
fn a_session_that_was_refused_decides_the_start_once_its_broker_leads() {
    let cluster = Cluster::start();
    cluster[1].connect().create_topic_on("t", &[2, 1], &[("retention.ms", "-1")]);
    cluster.produce(1, "t", 0, -1, b"before");
    let topic = cluster.metadata(1).topics.iter().find(|it| !it.is_internal).unwrap().topic_id;
    let find = requests::find_group_coordinators(&["g"]);
    eventually(LIMIT, "the group is created", || {
        let found = cluster[1].connect().ask(&find, 4).coordinators.pop().filter(|it| it.error_code == 0)?;
        let response = cluster[found.node_id.0].connect().ask(&requests::alter_share_offsets("g", "t", [(0, -1)]), 0);
        (response.error_code == 0 && response.responses[0].partitions[0].error_code == 0).then_some(())
    });
    let mut consumer = Consumer::open(&cluster[1], topic, 0..1);
    cluster.reassign(1, "t", 0, &[1, 3]);
    eventually(LIMIT, "broker 1 leads", || cluster.leader(1, "t", 0).filter(|leader| *leader == 1));
    cluster.produce(1, "t", 0, -1, b"still before");
    assert_eq!(consumer.fetch(|it| it.with_max_records(0)), []);
    cluster.produce(1, "t", 0, -1, b"after");
    assert_eq!(consumer.gather(1), [(0, 2, 1)]);
}

fn accepting(mut request: ShareFetchRequest) -> ShareFetchRequest {
    let first_record = AcknowledgementBatch::default().with_acknowledge_types(vec![ACCEPT]);
    request.topics[0].partitions[0].acknowledgement_batches = vec![first_record];
    request
}

fn renewing(request: ShareFetchRequest) -> ShareFetchRequest {
    request.with_is_renew_ack(true).with_max_records(0).with_max_bytes(0).with_min_bytes(0).with_max_wait_ms(0)
}

fn refusals_change_nothing(broker: &Broker, topic: Uuid) {
    let [mut first, _second] = [(); 2].map(|()| Consumer::open(broker, topic, 0..4));
    let next = first.session.fetch(0..1, 0);
    let with_epoch = |epoch| next.clone().with_share_session_epoch(epoch);
    for (request, error) in [
        (with_epoch(2), InvalidShareSessionEpoch),
        (with_epoch(-2), InvalidShareSessionEpoch),
        (accepting(with_epoch(0)), InvalidRequest),
        (next.clone().with_share_acquire_mode(2), InvalidRequest),
        (renewing(next.clone()).with_max_records(1), InvalidRequest),
        (renewing(next.clone()).with_max_bytes(1), InvalidRequest),
        (renewing(next.clone()).with_min_bytes(1), InvalidRequest),
        (renewing(next.clone()).with_max_wait_ms(1), InvalidRequest),
        (next.clone().with_group_id(None), InvalidRequest),
        (next.clone().with_member_id(Some("m".repeat(20_000).into())), InvalidRequest),
        (next.clone().with_member_id(Some("other".into())), ShareSessionNotFound),
    ] {
        assert_eq!(first.wire.ask(&request, 2).error_code, error.code(), "{request:?}");
    }
    assert_eq!(broker.connect().ask(&next, 2).error_code, ShareSessionNotFound.code());
    assert_eq!(broker.connect().ask(&with_epoch(0), 2).error_code, ShareSessionLimitReached.code());
    assert_eq!(first.wire.ask(&next, 2).error_code, 0);
}

fn each_end_releases(broker: &Broker, topic: Uuid) {
    let records = |partitions: Range<i32>, count: i16| Vec::from_iter(partitions.map(|index| (index, 0_i64, count)));
    let [mut first, mut second] = [(); 2].map(|()| Consumer::open(broker, topic, 0..4));
    assert_eq!(first.gather(4), records(0..4, 1));
    // An unread response makes the kernel reset the connection.
    first.wire.send(&ApiVersionsRequest::default(), 0);
    first.wire.send(&first.session.fetch(0..0, 1).with_max_wait_ms(60_000), 2);
    assert_eq!(second.fetch(|it| it.with_max_wait_ms(1)), []);
    drop(first);
    assert_eq!(second.gather(4), records(0..4, 2));

    let last = accepting(second.session.fetch(0..1, 1)).with_share_session_epoch(-1);
    assert_eq!(delivered(&second.wire.ask(&last, 2)), []);
    assert_eq!(second.wire.ask(&last, 2).error_code, ShareSessionNotFound.code());
    for count in [3, 4] {
        second.session.next_epoch = 0;
        assert_eq!(delivered(&second.wire.ask(&second.session.fetch(0..4, 0), 2)), []);
        assert_eq!(second.gather(3), records(1..4, count));
    }
}

fn limits_span_shards(broker: &Broker, topic: Uuid) {
    let (mut consumer, mut producer) = (Consumer::open(broker, topic, 0..4), broker.connect());
    consumer.gather(4);
    (0..5).for_each(|_| assert_eq!(producer.produce_to_all("limits", 4, &batch(&[b"job"])), Some(4)));
    assert_eq!(consumer.fetch(renewing), []);
    assert_eq!(consumer.fetch(|it| it.with_max_bytes(0).with_max_wait_ms(1)), []);
    for limit in [ShareFetchRequest::with_max_records, ShareFetchRequest::with_max_bytes] {
        let turns = Vec::from_iter((0..4).flat_map(|_| consumer.fetch(|it| limit(it, 1))));
        assert_eq!((turns.len(), BTreeSet::from_iter(turns.iter().map(|it| it.0)).len()), (4, 4), "{turns:?}");
    }
    let forgotten = vec![ForgottenTopic::default().with_topic_id(topic).with_partitions(vec![3])];
    assert_eq!(consumer.fetch(|it| it.with_max_records(7).with_forgotten_topics_data(forgotten.clone())).len(), 7);
    assert_eq!(consumer.fetch(|it| it).len(), 2);
    let of_forgotten = consumer.wire.ask(&consumer.session.acknowledge(3, &[(0, ACCEPT)]), 2);
    assert_eq!(of_forgotten.responses[0].partitions[0].error_code, 0);
    // Kafka confirms any acknowledgement below the start offset, even if another member finished the record.
    let of_finished = consumer.wire.ask(&consumer.session.acknowledge(3, &[(0, ACCEPT)]), 2);
    assert_eq!(of_finished.responses[0].partitions[0].error_code, InvalidRecordState.code());

    // These batches need more memory than a fetch of one byte takes at first.
    for partition in 0..2 {
        let waiting = consumer.wire.send(&consumer.session.fetch(0..0, 1).with_max_bytes(1), 2);
        assert_eq!(producer.produce("limits", partition, -1, batch(&[&[7; 200_000]])).error_code, 0);
        assert_eq!(delivered(&consumer.wire.receive::<ShareFetchRequest>(2, waiting)), [(partition, 6, 1)]);
    }

    // A partition that a request both lists and forgets stays in the session, unless the request lists it to
    // acknowledge records.
    let both = consumer.session.fetch(3..4, 1).with_forgotten_topics_data(forgotten.clone());
    assert_eq!(delivered(&consumer.wire.ask(&both, 2)), [(3, 3, 1)]);
    let last = accepting(consumer.session.fetch(3..4, 0)).with_forgotten_topics_data(forgotten);
    assert_eq!(consumer.wire.ask(&last, 2).error_code, 0);
    assert_eq!(consumer.fetch(|it| it.with_max_wait_ms(1)), []);
}
