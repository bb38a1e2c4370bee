//! Tests of images, deltas and snapshots.

use model::Id;
use proptest::prelude::*;

use super::*;
use crate::change::*;

fn step(image: &Image, action: Action) -> (Image, Delta) {
    image.apply(image.version() + 1, &Change::new(action)).unwrap()
}

fn partition(partition: i32) -> PartitionRecord {
    PartitionRecord { partition, replicas: vec![1], isr: vec![1], leader: 1, stride: 3, ..PartitionRecord::default() }
}

fn topic(low: u64, name: &str, partitions: i32) -> TopicRecord {
    let partitions = (0..partitions).map(partition).collect();
    TopicRecord {
        id: Id { high: 1, low },
        name: name.into(),
        partitions,
        configs: Configs::new(),
        ..Default::default()
    }
}

fn create(topics: Vec<TopicRecord>) -> Action {
    Action::CreateTopics(CreateTopics { topics })
}

fn voter() -> Member {
    Member { raft_id: 1, node_id: BrokerId(0), directory_id: Some(Uuid::from_u64_pair(3, 4)) }
}

/// Turns the random values of a property test into a change that is valid for the image.
fn fit(image: &Image, kind: u8, pick: usize, value: u8) -> Option<Action> {
    let topics: Vec<_> = image.topics().collect();
    let picked = (!topics.is_empty()).then(|| topics[pick % topics.len()]);
    let low = image.version() + 1;
    Some(match kind % 10 {
        0 | 1 => create((0..u64::from(value % 3) + 1).map(|n| topic(low * 8 + n, &format!("t{low}.{n}"), 3)).collect()),
        2 => Action::DeleteTopics(DeleteTopics { ids: vec![picked?.id.into()], at_ms: 0 }),
        8 => Action::RenameTopic(RenameTopic { id: picked?.id.into(), name: format!("r{low}") }),
        3 => {
            let first = picked?.partition_count();
            let new = NewPartitions { topic_id: picked?.id.into(), partitions: vec![partition(first)], pins: false };
            Action::CreatePartitions(CreatePartitions { topics: vec![new] })
        }
        4 => {
            let mut record = PartitionRecord::of(0, picked?.partition(0)?);
            record.partition_epoch += 1;
            record.leader_epoch += i32::from(value % 2);
            (record.leader, record.offline) = if value % 4 == 3 { (NO_LEADER, vec![1]) } else { (1, vec![]) };
            let change = PartitionChange { topic_id: picked?.id.into(), partition: record };
            Action::ChangePartitions(ChangePartitions { partitions: vec![change], reason: 0 })
        }
        5 => {
            let owner = match (value % 3, picked) {
                (0, Some(topic)) => ConfigOwner::Topic(topic.id.into()),
                (1, _) => ConfigOwner::Broker(i32::from(value)),
                _ => ConfigOwner::AllBrokers(true),
            };
            let config = ConfigRecord { name: "c".into(), value: Some(format!("{low}")) };
            let configs = vec![config, ConfigRecord { name: format!("d{value}"), value: None }];
            Action::SetConfigs(SetConfigs { changes: vec![ConfigChange { owner: Some(owner), configs }] })
        }
        6 => Action::RegisterBroker(RegisterBroker {
            broker: i32::from(value % 4),
            created_level: 0,
            directory_id: Id { high: 9, low },
            endpoints: vec![EndpointRecord { listener: "PLAINTEXT".into(), host: "h".into(), port: 9092 }],
            rack: value.is_multiple_of(2).then(|| "r".into()),
            fenced: value.is_multiple_of(3),
            peer: value.is_multiple_of(2).then(|| EndpointRecord { listener: "".into(), host: "h".into(), port: 9192 }),
            shards: u32::from(value),
            default_stride: u32::from(value / 2),
            partitions: vec![],
        }),
        7 if value.is_multiple_of(2) => {
            let broker = image.brokers().keys().next()?;
            Action::BeginLeaving(BeginLeaving { broker: broker.0, partitions: vec![] })
        }
        7 => Action::AllocateProducerIds(AllocateProducerIds {
            broker: 1,
            first: image.next_producer_id().0,
            count: 1000,
        }),
        _ => Action::SetFeature(SetFeature { name: format!("f{}", value % 3), level: u32::from(value % 4) }),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn snapshots_restore_every_image_and_deltas_list_all_changes(
        choices in proptest::collection::vec((any::<u8>(), any::<usize>(), any::<u8>()), 1..80),
        start in any::<prop::sample::Index>(),
    ) {
        let mut image = Image::empty("cluster", [voter()]);
        let mut history = vec![(image.clone(), Delta::default())];
        for (kind, pick, value) in choices {
            if let Some(action) = fit(&image, kind, pick, value) {
                let (next, delta) = step(&image, action);
                prop_assert!(Delta::between(&image, &next).is_within(&delta));
                image = next.clone();
                history.push((next, delta));
            }
        }
        prop_assert_eq!(&Image::from_bytes(&image.to_bytes()).unwrap(), &image);
        // From any starting version, the joined deltas must include every difference between the two images.
        let start = start.index(history.len());
        let mut joined = Delta::default();
        for (_, delta) in &history[start + 1..] {
            joined.join(delta.clone());
        }
        prop_assert!(Delta::between(&history[start].0, &image).is_within(&joined));
        prop_assert_eq!(Delta::between(&Image::empty("cluster", [voter()]), &image).topics_created.len(), image.topic_count());
        let counted: usize = image.topics().map(|topic| topic.partitions.len()).sum();
        prop_assert_eq!(counted, image.partition_count());
        let mut leaders = BTreeMap::new();
        for leader in image.topics().flat_map(|topic| topic.partitions.values()).filter_map(|partition| partition.leader) {
            *leaders.entry(leader).or_insert(0usize) += 1;
        }
        prop_assert_eq!(&leaders, image.leader_counts());
        let mut replicas = BTreeMap::new();
        for broker in image.topics().flat_map(|topic| topic.partitions.values()).flat_map(|partition| &partition.replicas) {
            *replicas.entry(*broker).or_insert(0usize) += 1;
        }
        prop_assert_eq!(&replicas, image.replica_counts());
        let recounted = super::PartitionCountsByBroker::default().with_topics(image.listed_topics(), 1);
        prop_assert_eq!(&recounted, image.counts_by_broker());
        let recounted =
            super::PartitionCountsByShard::new(image.brokers().values()).with_topics(image.listed_topics(), 1);
        prop_assert_eq!(&recounted, image.counts_by_shard());
        prop_assert_eq!(image.directories.len(), image.topics().count());
        for topic in image.topics() {
            prop_assert!(image.has_directory(&topic.directory));
            prop_assert_eq!(image.topic_by_name(&topic.name).unwrap().id, topic.id);
            prop_assert!((0..).zip(topic.partitions.iter()).all(|(expected, (partition, _))| expected == *partition));
        }
    }
}

impl Delta {
    /// Whether `other` has the same created and deleted topics as this delta, and includes all its other changes.
    fn is_within(&self, other: &Delta) -> bool {
        let deleted = |delta: &Delta| delta.topics_deleted.keys().copied().collect::<Vec<_>>();
        self.topics_created == other.topics_created
            && deleted(self) == deleted(other)
            && self.partitions.is_subset(&other.partitions)
            && self.topics_changed.is_subset(&other.topics_changed)
            && self.brokers.is_subset(&other.brokers)
            && self.broker_configs.is_subset(&other.broker_configs)
            && self.features.is_subset(&other.features)
    }
}

#[test]
fn a_change_among_ten_thousand_topics_leaves_the_others_shared() {
    let topics = (0..10_000).map(|n| topic(n + 1, &format!("topic-{n}"), 1)).collect();
    let (image, _) = step(&Image::empty("c", []), create(topics));
    let (next, delta) = step(&image, create(vec![topic(20_000, "one-more", 1)]));
    assert_eq!((next.topic_count(), delta.topics_created.len()), (10_001, 1));
    let shared = image.topics().filter(|topic| Arc::ptr_eq(topic, next.topic(topic.id).unwrap())).count();
    assert_eq!(shared, 10_000);
}

#[test]
fn a_command_that_contradicts_the_image_is_refused() {
    let (image, _) = step(&Image::empty("c", []), create(vec![topic(1, "a.b", 2)]));
    let mut epoch_gap = partition(0);
    epoch_gap.partition_epoch = 2;
    let topic_id = Id { high: 1, low: 1 };
    for misfit in [
        create(vec![topic(2, "new", 1), topic(3, "a_b", 1)]),
        create(vec![topic(1, "other", 1)]),
        Action::RenameTopic(RenameTopic { id: Id { high: 1, low: 3 }, name: "new".into() }),
        Action::DeleteTopics(DeleteTopics { ids: vec![topic_id, topic_id], at_ms: 0 }),
        Action::CreatePartitions(CreatePartitions {
            topics: vec![NewPartitions { topic_id, partitions: vec![partition(3)], pins: false }],
        }),
        Action::ChangePartitions(ChangePartitions {
            partitions: vec![PartitionChange { topic_id, partition: epoch_gap }],
            reason: 0,
        }),
        Action::AllocateProducerIds(AllocateProducerIds { broker: 1, first: 1000, count: 1000 }),
        Action::FenceBrokers(FenceBrokers { brokers: vec![4], fenced: true, partitions: vec![] }),
    ] {
        assert!(image.apply(image.version() + 1, &Change::new(misfit)).is_err());
    }
    assert_eq!((image.topic_count(), image.partition_count()), (1, 2));
    assert!(image.apply(image.version(), &Change::new(create(vec![]))).is_err(), "an entry is applied once");
}

#[test]
fn a_name_that_differs_only_in_dots_and_underscores_is_found() {
    let (image, _) =
        step(&Image::empty("c", []), create(vec![topic(1, "a.b", 1), topic(2, "a-b", 1), topic(3, "ab", 1)]));
    assert_eq!(image.topic_by_name("a.b").map(|topic| topic.id), Some(Id { high: 1, low: 1 }.into()));
    assert!(image.topic_by_name("a_b").is_none());
    assert_eq!(image.topic_like("a_b").map(|topic| &*topic.name), Some("a.b"));
    assert!(image.topic_like("a+b").is_none());
}

#[test]
fn a_renamed_topic_leaves_its_name_to_another_and_keeps_its_directories() {
    let (image, _) = step(&Image::empty("c", []), create(vec![topic(1, "a", 1)]));
    let renamed = Id { high: 1, low: 1 };
    let (image, delta) = step(&image, Action::RenameTopic(RenameTopic { id: renamed, name: "b".into() }));
    assert_eq!(delta.topics_changed, [renamed.into()].into());
    let (image, _) = step(&image, create(vec![TopicRecord { directory: Some("a+2".into()), ..topic(2, "a", 1) }]));
    for image in [&image, &Image::from_bytes(&image.to_bytes()).unwrap()] {
        let found = ["a", "b"].map(|name| image.topic_by_name(name).unwrap());
        assert_eq!(found.map(|topic| topic.id.0.as_u64_pair().1), [2, 1]);
        assert_eq!(found.map(|topic| &*topic.directory), ["a+2", "a"]);
    }
}

#[test]
fn damaged_snapshots_are_errors() {
    let (image, _) = step(&Image::empty("cluster", [voter()]), create(vec![topic(1, "a", 3)]));
    let bytes = image.to_bytes();
    for cut in 0..bytes.len() {
        assert!(Image::from_bytes(&bytes[..cut]).is_err(), "cut at {cut}");
    }
    for position in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[position] ^= 0x10;
        // zstd has no checksum here (the snapshot file has one): any result but a panic is accepted.
        let _ = Image::from_bytes(&damaged);
    }
}

#[test]
fn metadata_above_the_level_of_this_build_is_refused() {
    let level = model::level::NEWEST + 1;
    let raise = Action::SetFeature(SetFeature { name: model::level::FEATURE.to_owned(), level });
    let as_change = Change::new(raise.clone()).to_bytes().unwrap_err().to_string();
    let as_snapshot =
        Image::from_bytes(&step(&Image::empty("c", [voter()]), raise).0.to_bytes()).unwrap_err().to_string();
    for refusal in [as_change, as_snapshot] {
        assert!(refusal.contains("start a later build"), "{refusal}");
    }
}
