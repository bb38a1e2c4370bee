//! Where the partitions of new topics end up, by the map that the brokers use.

use model::{BrokerId, PartitionId, TopicId, level};
use uuid::Builder;

use crate::change::{Action, Change, SetFeature};
use crate::controller::tests::{after, beat, image_of, registration, rules};
use crate::controller::{
    BrokerRegistration, ManualAssignment, NewTopic, PartitionIncrease, create_partitions, create_topics,
    register_broker,
};
use crate::image::{Image, ShardMap};

struct Cluster(Image);

impl Cluster {
    /// Creates a cluster of the brokers 1, 2, ... with these numbers of shards.
    fn new(shards: &[u32]) -> Cluster {
        let level = SetFeature { name: level::FEATURE.to_owned(), level: level::NEWEST as _ };
        let mut cluster = Cluster(after(&image_of(shards.len() as i32), vec![Change::new(Action::SetFeature(level))]));
        (1..).zip(shards).for_each(|(broker, shards)| cluster.start(broker, *shards));
        cluster
    }

    fn start(&mut self, broker: i32, shards: u32) {
        let registration = BrokerRegistration { shards, ..registration(broker, broker as u64) };
        self.0 = after(&self.0, register_broker(&self.0, &registration, &rules()).changes);
        self.0 = after(&self.0, beat(&self.0, broker, false).changes);
    }

    /// Creates topics with these numbers of partitions, in one request.
    fn create(&mut self, sizes: &[i32]) {
        let replication_factor = self.0.brokers().len().min(3) as i16;
        self.request(sizes.iter().map(|&partitions| NewTopic {
            partitions,
            replication_factor,
            ..NewTopic::default()
        }));
    }

    fn request(&mut self, topics: impl IntoIterator<Item = NewTopic>) {
        let named = topics.into_iter().zip(self.0.topic_count() as u128..).map(|(topic, number)| {
            let random = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_be_bytes();
            (NewTopic { name: format!("t{number}"), ..topic }, TopicId(Builder::from_random_bytes(random).into_uuid()))
        });
        let (topics, ids): (Vec<_>, Vec<_>) = named.unzip();
        let decision = create_topics(&self.0, &topics, &ids, &rules());
        self.0 = after(&self.0, decision.changes);
        for (name, created) in decision.outcome {
            assert_eq!(created.unwrap().id, self.0.topic_by_name(&name).unwrap().id);
        }
    }

    /// The fewest and the most replicas on any shard. Only the first `places` replicas of each partition count, so 1
    /// counts the leaders.
    fn range(&self, places: usize) -> [usize; 2] {
        let counts = Vec::from_iter(self.0.brokers().values().flat_map(|broker| {
            let mut counts = vec![0; broker.shards as usize];
            for topic in self.0.topics() {
                for (index, partition) in
                    topic.partitions.iter().filter(|(_, it)| it.replicas[..places].contains(&broker.id))
                {
                    let id = PartitionId { topic_id: topic.id, partition: *index };
                    counts[ShardMap::of(broker).shard_of(id, Some(partition)).0] += 1;
                }
            }
            counts
        }));
        [*counts.iter().min().unwrap(), *counts.iter().max().unwrap()]
    }
}

#[test]
fn topics_fill_a_broker_evenly_in_one_request_or_in_many() {
    for (shards, sizes) in [(32, &[2; 16][..]), (8, &[1; 8]), (15, &[1, 7, 20, 3, 12, 2]), (126, &[50, 100, 6, 96])] {
        for per_request in [1, sizes.len()] {
            let mut cluster = Cluster::new(&[shards]);
            sizes.chunks(per_request).for_each(|some| cluster.create(some));
            let [fewest, most] = cluster.range(1);
            assert_eq!(fewest, most, "{sizes:?} on {shards} shards");
        }
    }
}

#[test]
fn the_leaders_of_a_cluster_get_a_shard_each() {
    for (shards, sizes) in
        [(&[8; 3][..], &[1; 24][..]), (&[15; 3], &[3; 15]), (&[32; 6], &[12; 16]), (&[7, 8, 15], &[3; 7])]
    {
        let mut cluster = Cluster::new(shards);
        sizes.chunks(1).for_each(|one| cluster.create(one));
        assert_eq!(cluster.range(1)[1], 1, "{sizes:?} on {shards:?} shards");
    }
}

#[test]
fn assigned_replicas_keep_their_brokers_and_followers_spread_too() {
    let mut cluster = Cluster::new(&[8; 2]);
    let assigned = |partition, brokers: [i32; 2]| ManualAssignment { partition, brokers: brokers.map(BrokerId).into() };
    let assignments = vec![assigned(0, [1, 2]), assigned(1, [2, 1])];
    cluster.request(vec![NewTopic { assignments, partitions: -1, replication_factor: -1, ..NewTopic::default() }; 4]);
    assert!(cluster.0.topics().all(|topic| topic.partition(0).unwrap().leader == Some(BrokerId(1))));
    assert_eq!(cluster.range(2), [1, 1]);
}

#[test]
fn added_partitions_avoid_other_leaders_and_count_for_later_topics() {
    let mut cluster = Cluster::new(&[4; 3]);
    cluster.create(&[3]);
    for count in [6, 9] {
        let increase = PartitionIncrease { name: "t0".into(), count, assignments: None };
        cluster.0 = after(&cluster.0, create_partitions(&cluster.0, &[increase], &rules()).changes);
    }
    cluster.create(&[1; 3]);
    assert_eq!(cluster.range(1), [1, 1]);
}

#[test]
fn a_broker_that_restarts_with_more_shards_is_counted_again() {
    let mut cluster = Cluster::new(&[4]);
    cluster.create(&[6]);
    cluster.start(1, 15);
    cluster.create(&[3; 3]);
    assert_eq!(cluster.range(1), [1, 1]);
}
