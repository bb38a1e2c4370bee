//! Tests of a tiered topic's life in the metadata: its configs, commits, purge and restore.

use model::level;
use uuid::Uuid;

use super::*;
use crate::change::SetFeature;
use crate::controller::tests::{image_of, register_and_unfence};
use crate::controller::*;
use crate::image::{Configs, DELETE_INHERITED, Delta, PurgedTier, Stored, TIERED};

const NOW_MS: i64 = 777;
const ON: &str = "remote.storage.enable=true";

fn id(number: u64) -> TopicId {
    TopicId(Uuid::from_u64_pair(0, number))
}

fn first_of(number: u64) -> PartitionId {
    PartitionId { topic_id: id(number), partition: 0 }
}

fn tier(number: u64, [start_offset, local_start_offset, end_offset]: [i64; 3]) -> Tier {
    let stored =
        (start_offset < end_offset).then(|| Stored { manifest: "m".into(), last_epoch: 6, ..Stored::default() });
    Tier { number, start_offset, local_start_offset, end_offset, stored, ..Tier::default() }
}

fn rules() -> Rules {
    Rules {
        check_topic_config: |_, _| Ok(()),
        check_topic_configs: |_| Ok(()),
        check_broker_config: |_, _| Ok(()),
        ..crate::controller::tests::rules()
    }
}

/// Reads `NAME=VALUE NAME ...`.
fn pairs(text: &str) -> impl Iterator<Item = (String, Option<String>)> {
    text.split_whitespace()
        .map(|word| word.split_once('=').map_or((word.into(), None), |(name, it)| (name.into(), Some(it.into()))))
}

#[track_caller]
fn assert_refused(result: Result<(), String>, says: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(says)), "{result:?}");
}

struct Cluster(Image);

impl Cluster {
    /// Two brokers with the same store, and the tiered topic `t1`.
    fn new() -> Cluster {
        let mut cluster = Cluster(register_and_unfence(image_of(2), 2));
        let feature = SetFeature { name: level::FEATURE.to_owned(), level: level::OLDEST };
        cluster.decide(|_| Decision::propose((), Action::SetFeature(feature)));
        cluster.declare(1, "remote-storage=file:///a log.retention.ms=100");
        assert_refused(cluster.create(1, ON, None), "broker 2 has not reported");
        cluster.declare(2, "remote-storage=file:///a log.retention.ms=50");
        cluster.create(1, ON, None).unwrap();
        cluster
    }

    /// Also checks each change's encoding, delta and snapshot.
    fn decide<T>(&mut self, decide: impl FnOnce(&Image) -> Decision<T>) -> T {
        let (mut decision, empty) = (decide(&self.0), image_of(0));
        date_purges(&self.0, &mut decision.changes, NOW_MS);
        for change in &decision.changes {
            let change = Change::from_bytes(&change.to_bytes().unwrap()).unwrap();
            let (after, delta) = self.0.apply(self.0.version() + 1, &change).unwrap();
            assert_eq!(Image::from_bytes(&after.to_bytes()).as_ref(), Ok(&after));
            assert_eq!(delta, Delta::between(&self.0, &after));
            let mut joined = Delta::between(&empty, &self.0);
            joined.join(delta);
            assert!(joined.tiers.into_iter().eq(after.tiers().map(|(id, _)| id)));
            self.0 = after;
        }
        decision.outcome
    }

    fn declare(&mut self, broker: i32, settings: &str) {
        let (broker, settings) =
            (BrokerId(broker), Configs::from_iter(pairs(settings).map(|it| (it.0, it.1.unwrap()))));
        self.decide(|image| declare_settings(image, broker, image.brokers()[&broker].epoch, &settings)).unwrap();
    }

    fn create(&mut self, number: u64, configs: &str, restored: Option<Restored>) -> Result<(), String> {
        let assignments = (0..2).map(|partition| ManualAssignment { partition, brokers: vec![BrokerId(1)] }).collect();
        let (name, configs) = (format!("t{number}"), pairs(configs).collect());
        let topic = NewTopic { name, partitions: -1, replication_factor: -1, assignments, configs, restored };
        let mut results = self.decide(|image| create_topics(image, &[topic], &[id(number)], &rules()));
        results.remove(0).1.map(drop).map_err(|error| error.to_string())
    }

    /// Without a topic, it alters the defaults of all brokers.
    fn alter(&mut self, topic: &str, configs: &str) -> Result<(), String> {
        let target = if topic.is_empty() { ConfigTarget::AllBrokers } else { ConfigTarget::Topic(topic.into()) };
        let operations = pairs(configs).map(|(name, value)| ConfigOperation {
            name,
            verb: if value.is_some() { ConfigVerb::Set } else { ConfigVerb::Delete },
            value,
        });
        let request = ConfigAlteration { target, operations: operations.collect() };
        self.decide(|image| alter_configs(image, &[request], &rules())).remove(0).1.map_err(|error| error.to_string())
    }

    fn commit_as(&mut self, broker: i32, commits: &[TierCommit]) -> Vec<bool> {
        let broker = BrokerId(broker);
        self.decide(|image| commit_tiers(image, broker, image.brokers()[&broker].epoch, commits)).unwrap()
    }

    fn commit(&mut self, previous: u64, tier: Tier) -> bool {
        let leader_epoch = self.0.partition(first_of(1)).unwrap().leader_epoch;
        self.commit_as(1, &[TierCommit { partition: first_of(1), leader_epoch, previous, tier }])[0]
    }
}

#[test]
fn only_the_current_leader_commits_and_only_once() {
    let mut cluster = Cluster::new();
    cluster.create(2, "", None).unwrap();
    let before = cluster.0.clone();
    let good =
        || TierCommit { partition: first_of(1), leader_epoch: LeaderEpoch(0), previous: 0, tier: tier(1, [0; 3]) };
    assert!(commit_tiers(&before, BrokerId(1), BrokerEpoch(0), &[good()]).outcome.is_err());
    assert_eq!(cluster.commit_as(2, &[good()]), [false]);
    let commits = [
        TierCommit { leader_epoch: LeaderEpoch(1), ..good() },
        TierCommit { partition: first_of(2), ..good() },
        TierCommit { partition: first_of(3), ..good() },
        good(),
        good(),
    ];
    assert_eq!(cluster.commit_as(1, &commits), [false, false, false, true, false]);
    assert_eq!(Delta::between(&before, &cluster.0), Delta { tiers: [first_of(1)].into(), ..Delta::default() });
    assert_eq!(cluster.0.version_without_tiers(), before.version());
    cluster.create(3, "", None).unwrap();
    assert_eq!(cluster.0.version_without_tiers(), cluster.0.version());
}

#[test]
fn a_tier_is_consistent_and_never_goes_back() {
    let mut cluster = Cluster::new();
    assert!(cluster.commit(0, tier(3, [2, 4, 6])));
    for offsets in [[1, 4, 6], [2, 3, 6], [2, 4, 5], [5, 4, 6], [2, 7, 6]] {
        assert!(!cluster.commit(3, tier(4, offsets)), "{offsets:?}");
    }
    let next = tier(4, [2, 4, 9]);
    for stored in [None, Some(Stored { manifest: "m".repeat(129), ..Stored::default() })] {
        assert!(!cluster.commit(3, Tier { stored, ..next.clone() }));
    }
    assert!(!cluster.commit(3, Tier { stored: next.stored.clone(), ..tier(4, [9; 3]) }));
    assert!(!cluster.commit(2, next.clone()) && !cluster.commit(3, tier(3, [2, 4, 9])));
    assert!(cluster.commit(3, next));
}

#[test]
fn switching_off_needs_consent_and_ends_the_uploads() {
    let mut cluster = Cluster::new();
    assert!(cluster.commit(0, tier(1, [2, 4, 6])));
    assert_refused(cluster.alter("t1", "remote.storage.enable=false"), DELETE_ON_DISABLE);
    assert_refused(cluster.alter("t1", TIERED), DELETE_ON_DISABLE);
    cluster.alter("t1", "remote.log.delete.on.disable=true").unwrap();
    assert_refused(cluster.alter("t1", "remote.storage.enable remote.log.delete.on.disable"), DELETE_ON_DISABLE);
    cluster.alter("t1", TIERED).unwrap();
    assert_eq!(**cluster.0.tier(first_of(1)).unwrap(), tier(2, [4; 3]));
    assert!(!cluster.commit(2, tier(3, [4, 4, 9])) && cluster.commit(2, tier(3, [4; 3])));
    cluster.decide(|image| delete_topics(image, &[TopicRef::Id(id(1))]));
    assert_eq!(cluster.0.purged_tier(id(1)).unwrap().at_ms, NOW_MS);
}

#[test]
fn a_folder_is_restored_only_when_no_topic_uses_it() {
    let mut cluster = Cluster::new();
    let restored = |offsets| Some(Restored { folder: id(1), tiers: vec![Some(tier(5, offsets)), None] });
    assert_refused(cluster.create(2, ON, restored([0, 9, 9])), "the topic 't1'");
    cluster.decide(|image| hide_topics(image, &[TopicRef::Id(id(1))], 5));
    assert!(cluster.commit(0, tier(1, [0, 0, 9])));
    assert_refused(cluster.create(2, ON, restored([0, 9, 9])), "undelete t1");
    cluster.decide(|image| purge_topics(image, &[id(1)]));
    let purged = PurgedTier { topic_id: id(1), folder: id(1), partitions: 2, at_ms: NOW_MS, deletes_inherited: false };
    assert!(cluster.0.purged_tiers().eq([&purged]) && cluster.0.tiers().next().is_none());

    assert_refused(cluster.create(2, "", restored([0, 9, 9])), ON);
    assert_refused(cluster.create(2, ON, restored([0, 9, 8])), "partition 0");
    cluster.create(2, &format!("{ON} {DELETE_INHERITED}=true"), restored([0, 9, 9])).unwrap();
    assert_eq!(**cluster.0.tier(first_of(2)).unwrap(), tier(5, [0, 9, 9]));
    assert_eq!(cluster.0.partition(first_of(2)).unwrap().leader_epoch, LeaderEpoch(7));
    assert_refused(cluster.create(3, ON, restored([0, 9, 9])), "the topic 't2'");

    cluster.decide(|image| delete_topics(image, &[TopicRef::Id(id(2))]));
    assert!(cluster.0.purged_tiers().eq([&PurgedTier { topic_id: id(2), deletes_inherited: true, ..purged }]));
    for _ in 0..2 {
        cluster.decide(|image| forget_tier(image, id(2)));
        assert_eq!(cluster.0.purged_tiers().count(), 0);
    }
}

#[test]
fn switching_on_needs_an_ordinary_topic_and_the_same_store_everywhere() {
    let mut cluster = Cluster::new();
    let offsets = OffsetsTopic { partitions: 1, replication_factor: 1, segment_bytes: 1 << 20 };
    cluster.decide(|image| create_offsets_topic(image, &offsets, id(9), &rules())).unwrap();
    assert_refused(cluster.alter(CONSUMER_OFFSETS, ON), "internal");
    cluster.declare(2, "remote-storage=file:///b");
    assert_refused(cluster.create(2, ON, None), "broker 2 uses file:///b, but broker 1 uses file:///a");
    cluster.declare(2, "");
    assert_refused(cluster.create(2, ON, None), "broker 2 has no store");
    cluster.alter("t1", "retention.ms=5").unwrap();
}

#[test]
fn compaction_and_tiering_exclude_each_other_in_any_order() {
    let mut cluster = Cluster::new();
    cluster.create(2, "cleanup.policy=compact", None).unwrap();
    assert_refused(cluster.alter("t2", ON), "compacted");
    assert_refused(cluster.alter("t1", "cleanup.policy=delete,compact"), "compacted");
    assert_refused(cluster.alter("", "log.cleanup.policy=compact"), "'t1'");
    cluster.alter("t1", "cleanup.policy=delete").unwrap();
    cluster.alter("", "log.cleanup.policy=compact").unwrap();
    assert_refused(cluster.alter("t1", "cleanup.policy"), "compacted");
    assert_refused(cluster.create(3, ON, None), "compacted");
    cluster.alter("t2", &format!("{ON} cleanup.policy=")).unwrap();
}

#[test]
fn local_retention_must_fit_only_in_tiered_topics() {
    let mut cluster = Cluster::new();
    for (number, (configs, says)) in (2..).zip([
        ("local.retention.ms=101", "more than retention.ms=100"),
        ("local.retention.ms=-1", "more than"),
        ("local.retention.bytes=6 retention.bytes=5", "more than"),
        ("local.retention.ms=99 remote.log.copy.disable=true", COPY_DISABLE),
    ]) {
        assert_refused(cluster.alter("t1", configs), says);
        cluster.create(number, configs, None).unwrap();
        assert_refused(cluster.alter(&format!("t{number}"), ON), says);
    }
    cluster.alter("t1", "local.retention.ms=100 local.retention.bytes=-2 remote.log.copy.disable=true").unwrap();
    cluster.alter("", "log.retention.ms=10").unwrap();
    cluster.alter("t1", "segment.ms=5").unwrap();
}
