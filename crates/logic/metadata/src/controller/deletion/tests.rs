//! Tests of hiding, undeleting and purging topics.

use uuid::Uuid;

use super::*;
use crate::controller::tests::{image_of, register_and_unfence, rules};
use crate::controller::{CONSUMER_OFFSETS, NewTopic, OffsetsTopic, create_offsets_topic, create_topics, fence_brokers};
use crate::limits;

struct Cluster(Image);

fn id(number: u64) -> TopicId {
    TopicId(Uuid::from_u64_pair(0, number))
}

impl Cluster {
    fn of(brokers: i32) -> Cluster {
        let mut cluster = Cluster(register_and_unfence(image_of(brokers), brokers));
        cluster.raise();
        cluster
    }

    fn raise(&mut self) {
        self.decide(|image| Decision { outcome: (), changes: crate::controller::raise_old_metadata(image) });
    }

    fn decide<T>(&mut self, decide: impl FnOnce(&Image) -> Decision<T>) -> T {
        let decision = decide(&self.0);
        for change in &decision.changes {
            let change = Change::from_bytes(&change.to_bytes().unwrap()).unwrap();
            self.0 = self.0.apply(self.0.version() + 1, &change).unwrap().0;
        }
        assert_eq!(Image::from_bytes(&self.0.to_bytes()).as_ref(), Ok(&self.0));
        decision.outcome
    }

    fn create_within(&mut self, rules: &Rules, name: &str, number: u64, partitions: i32) {
        let configs = vec![("retention.ms".to_owned(), Some(number.to_string()))];
        let topic = NewTopic { name: name.into(), partitions, replication_factor: 1, configs, ..NewTopic::default() };
        let created =
            self.decide(|image| make_room(image, rules, create_topics(image, &[topic], &[id(number)], rules)));
        assert!(created[0].1.is_ok(), "{created:?}");
    }

    fn create(&mut self, name: &str, number: u64) {
        self.create_within(&rules(), name, number, 2);
    }

    fn hide(&mut self, name: &str) {
        let at_ms = self.0.version().cast_signed();
        assert!(self.decide(|image| hide_topics(image, &[TopicRef::Name(name.into())], at_ms))[0].1.is_ok());
    }

    /// With another name, the topic gets the id `number + 100`.
    fn undelete(&mut self, number: u64, name: &str) -> Result<(), CreateTopicError> {
        self.decide(|image| undelete_topic(image, (id(number), name), id(number + 100), &rules()))
    }

    fn epoch(&self, name: &str, partition: i32) -> model::LeaderEpoch {
        self.0.topic_by_name(name).unwrap().partition(partition).unwrap().leader_epoch
    }

    fn hidden(&self) -> Vec<TopicId> {
        self.0.hidden_topics().map(|topic| topic.id).collect()
    }
}

#[test]
fn a_hidden_topic_is_gone_for_clients_and_returns_as_it_was() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1);
    let before = cluster.0.topic(id(1)).unwrap().clone();
    cluster.hide("t");
    assert!(cluster.0.topic_by_name("t").is_none() && cluster.0.listed_topic(id(1)).is_none());
    assert_eq!((cluster.0.topic_count(), cluster.0.partition_count(), cluster.0.leader_counts().len()), (0, 0, 0));
    let again = cluster.decide(|image| hide_topics(image, &[TopicRef::Id(id(1))], 0));
    assert_eq!(
        (&again[0].1, cluster.hidden()),
        (&Err(DeleteTopicError::UnknownId), vec![id(1)]),
        "a retry purges nothing"
    );

    for _ in 0..2 {
        assert_eq!(cluster.undelete(1, "t"), Ok(()));
    }
    let after = cluster.0.topic_by_name("t").unwrap().clone();
    assert_eq!((after.id, &after.configs, &after.directory), (before.id, &before.configs, &before.directory));
    assert!(after.partition(0).unwrap().leader_epoch > before.partition(0).unwrap().leader_epoch);
    assert_eq!(cluster.decide(|image| purge_topics(image, &[id(1)]))[0].1, Err(DeleteTopicError::UnknownId));
    assert_eq!(cluster.0.partition_count(), 2, "a late purge leaves the topic alone");
}

#[test]
fn the_leader_epochs_of_a_name_never_fall() {
    use crate::controller::{PartitionIncrease, create_partitions};
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1);
    let first = cluster.epoch("t", 0);
    cluster.hide("t");
    cluster.create_within(&rules(), "t", 2, 3);
    let second = cluster.epoch("t", 2);
    assert!(cluster.0.topic(id(2)).unwrap().begins_with(second));
    cluster.decide(|image| delete_topics(image, &[TopicRef::Id(id(2))]));
    cluster.undelete(1, "t").unwrap();
    let increase = PartitionIncrease { name: "t".into(), count: 3, assignments: None };
    cluster.decide(|image| create_partitions(image, &[increase], &rules()));
    let (third, topic) = (cluster.epoch("t", 0), cluster.0.topic(id(1)).unwrap());
    assert!(first < second && second < third && cluster.epoch("t", 2) == third);
    assert_eq!([first, second, third].map(|epoch| topic.has_skipped(epoch)), [false, true, false]);
    assert!(!topic.begins_with(third) && topic.public_id() == id(1));
    cluster.create("u", 3);
    assert_eq!(cluster.epoch("u", 0).0, 0);
    cluster.hide("u");
    cluster.undelete(3, "u").unwrap();
    assert!(!cluster.0.topic(id(3)).unwrap().has_skipped(model::LeaderEpoch(5)), "it had no successor");
}

#[test]
fn an_adopted_log_begins_above_the_leader_epochs_of_its_name() {
    use crate::controller::{AdoptedLog, adopt_log};
    let mut cluster = Cluster::of(1);
    for number in [1, 2] {
        cluster.create("t", number);
        cluster.hide("t");
    }
    let log = AdoptedLog { broker: BrokerId(1), topic_id: id(3), name: "t".into(), last_epoch: model::LeaderEpoch(0) };
    cluster.decide(|image| adopt_log(image, &log, &rules())).unwrap();
    assert!(cluster.epoch("t", 0).0 >= cluster.0.topic(id(2)).unwrap().unused_epoch());
}

#[test]
fn an_id_never_stands_for_another_name() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1);
    for (number, [before, after]) in [(1, ["t", "u"]), (101, ["u", "t"])] {
        cluster.hide(before);
        assert_eq!([(); 2].map(|()| cluster.undelete(number, after)), [Ok(()), Ok(())]);
        assert!(cluster.0.topic_by_public_id(id(number)).is_none());
        assert_eq!(&*cluster.0.topic_by_public_id(id(number + 100)).unwrap().name, after);
        assert!(cluster.decide(|image| hide_topics(image, &[TopicRef::Id(id(number))], 0))[0].1.is_err());
    }
    cluster.hide("t");
    cluster.decide(|image| purge_topics(image, &[id(201)]));
    assert_eq!(cluster.0.topics().count(), 0);
}

#[test]
fn a_topic_that_was_hidden_at_an_old_level_gets_its_floor_with_the_raise() {
    let mut cluster = Cluster(register_and_unfence(image_of(1), 1));
    cluster.create("t", 1);
    cluster.hide("t");
    assert_eq!(cluster.0.epoch_floor("t"), 0);
    cluster.raise();
    assert!(cluster.0.epoch_floor("t") > 1);
}

#[test]
fn topics_of_the_same_name_share_nothing() {
    let mut cluster = Cluster::of(1);
    let long = "x".repeat(249);
    for (name, first) in [("t", 1), (long.as_str(), 4)] {
        for number in first..first + 3 {
            cluster.create(name, number);
            cluster.hide(name);
        }
    }
    let directories: Vec<&str> = cluster.0.topics().map(|topic| &*topic.directory).collect();
    assert_eq!(directories[..3], ["t", "t+2", "t+3"]);
    assert!(BTreeSet::from_iter(&directories).len() == 6 && directories.iter().all(|it| it.len() <= 249));

    cluster.create("t", 7);
    assert_eq!(cluster.undelete(1, "t"), Err(CreateTopicError::AlreadyExists("t".into())));
    assert!(cluster.undelete(1, CONSUMER_OFFSETS).is_err());
    assert_eq!(cluster.undelete(1, "old"), Ok(()));
    cluster.decide(|image| purge_topics(image, &[id(2), id(2)]));
    assert_eq!(["t", "old"].map(|name| cluster.0.topic_by_name(name).unwrap().id), [id(7), id(1)]);
    assert!(cluster.undelete(2, "older").is_err());
}

#[test]
fn internal_topics_are_not_hidden() {
    let mut cluster = Cluster::of(1);
    let offsets = OffsetsTopic { partitions: 1, replication_factor: 1, segment_bytes: 1 << 20 };
    assert_eq!(cluster.decide(|image| create_offsets_topic(image, &offsets, id(1), &rules())), Ok(()));
    cluster.hide(CONSUMER_OFFSETS);
    assert_eq!(cluster.0.topics().count(), 0);
}

#[test]
fn the_oldest_hidden_topics_give_way_to_new_partitions() {
    let rules = Rules { memory_bytes: 64 << 20, ..rules() };
    let third = i32::try_from(limits::partitions_bytes(rules.memory_bytes) / limits::REPLICA_BYTES / 3).unwrap();
    let mut cluster = Cluster::of(1);
    for number in 1..=4 {
        cluster.create_within(&rules, "t", number, third);
        cluster.hide("t");
    }
    assert_eq!(cluster.hidden(), [id(2), id(3), id(4)]);
}

#[test]
fn a_broker_is_removed_with_the_hidden_topics_that_only_it_has_or_not_at_all() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1);
    cluster.hide("t");
    _ = cluster.decide(|image| without_hidden_replicas(image, BrokerId(1), &rules(), |_| Decision::nothing(Ok(()))));
    assert_eq!(removal_of(&cluster.0, 2).changes.len(), 1);
    assert_eq!(cluster.hidden(), [id(1)]);
    assert_eq!(cluster.decide(|image| removal_of(image, 1)), Ok(()));
    assert_eq!(cluster.hidden(), []);
}

#[test]
fn a_removal_waits_for_the_other_replica_of_a_hidden_topic() {
    let mut cluster = Cluster::of(2);
    let topic = NewTopic { name: "t".into(), partitions: 1, replication_factor: 2, ..NewTopic::default() };
    cluster.decide(|image| create_topics(image, &[topic], &[id(1)], &rules()));
    cluster.hide("t");
    let mut short = Cluster(cluster.0.clone());
    short.decide(|image| Decision { outcome: (), changes: fence_brokers(image, &[BrokerId(2)], &rules()) });
    let refusal = short.decide(|image| removal_of(image, 1));
    std::assert_matches!(refusal, Err(MembersError::Later(text)) if text.contains("deleted topic 't'"));
    assert_eq!(short.hidden(), [id(1)]);

    assert_eq!(cluster.decide(|image| removal_of(image, 1)), Ok(()));
    assert_eq!(cluster.0.topic(id(1)).unwrap().partition(0).unwrap().replicas[..], [BrokerId(2)]);
}

fn removal_of(image: &Image, broker: i32) -> Decision<Result<(), MembersError>> {
    let remove = |_: &Image| Decision::propose(Ok(()), Action::UnregisterBroker(broker));
    without_hidden_replicas(image, BrokerId(broker), &rules(), remove)
}
