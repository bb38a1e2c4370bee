//! A controller with its balancer, and brokers that report their load and copy a replica within one tick.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::change::{Action, Change, SetFeature};
use metadata::controller::balancer::*;
use metadata::controller::*;
use metadata::image::{Endpoint, Image, Member, Partition, PeerAddress};
use metadata::request::{AlterConfigs, CreateTopics, Heartbeat, ReassignPartitions, Reply, Request};
use model::{BrokerId, IsrAnswer, IsrMember, IsrProposal, Monotonic, PartitionId, TopicId, level};
use uuid::Uuid;

const TICK: Duration = Duration::from_millis(100);
const INTERVAL: Duration = Duration::from_secs(10);
pub(super) const ABSENCE: Duration = Duration::from_secs(60);

pub(super) struct Rig {
    pub(super) image: Image,
    pub(super) rules: Rules,
    /// Size and bytes per second from producers, of the partitions that have any.
    pub(super) loads: BTreeMap<PartitionId, (u64, u64)>,
    /// The size of each broker's disk, where it is known.
    pub(super) disks: BTreeMap<i32, u64>,
    /// For the brokers that report each of their disks: its size, and whether it gets new replicas.
    pub(super) several_disks: BTreeMap<i32, Vec<(u64, bool)>>,
    /// The disk of each replica on those brokers. A new replica goes to the one with the most free space.
    pub(super) places: BTreeMap<(i32, PartitionId), usize>,
    /// The replicas that were copied, and the leaders that were moved.
    pub(super) copied: usize,
    pub(super) elected: usize,
    balancer: Balancer,
    rounds: ElectionRounds,
    now: Monotonic,
}

impl Rig {
    /// Brokers 1, 2, ... in these racks; the first three are the voters. An empty name is no rack.
    pub(super) fn new(racks: &[&str]) -> Rig {
        let balancer = BalancerSettings {
            mode: None,
            interval: INTERVAL,
            absence: Some(ABSENCE),
            copies_per_broker: 2,
            ..BalancerSettings::OFF
        };
        let rules = Rules {
            balancer,
            balance_interval: Some(INTERVAL),
            check_broker_config: |_, _| Ok(()),
            group_bounds: Default::default(),
            partitions_default: 2,
            replication_factor_default: 1,
            min_insync_replicas_default: 1,
            changed: Default::default(),
            session: Duration::from_secs(2),
            memory_bytes: u64::MAX,
            check_topic_config: |_, _| Ok(()),
            check_topic_configs: |_| Ok(()),
            list_default: |_| None,
            injected: Default::default(),
        };
        let (loads, disks, now) = (BTreeMap::new(), BTreeMap::new(), Monotonic(0));
        let balancer = Balancer::new(now);
        let voter = |id: i32| Member { raft_id: id as u64 + 1, node_id: BrokerId(id), directory_id: None };
        let image = Image::empty("cluster", (1..=3).map(voter));
        let mut rig = Rig {
            image,
            rules,
            loads,
            disks,
            several_disks: BTreeMap::new(),
            places: BTreeMap::new(),
            copied: 0,
            elected: 0,
            balancer,
            rounds: ElectionRounds::new(now),
            now,
        };
        let raise = SetFeature { name: level::FEATURE.to_owned(), level: level::NEWEST };
        rig.apply(&[Change::new(Action::SetFeature(raise))]);
        (1..).zip(racks).for_each(|(broker, rack)| rig.start(broker, rack));
        rig
    }

    pub(super) fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            let change = Change::from_bytes(&change.to_bytes().unwrap()).unwrap();
            let (after, delta) = self.image.apply(self.image.version() + 1, &change).unwrap();
            let pairs = delta.partitions.iter().filter_map(|id| self.image.partition(*id).zip(after.partition(*id)));
            for (old, new) in pairs {
                self.copied += new.replicas.iter().filter(|broker| !old.replicas.contains(broker)).count();
                self.elected += usize::from(old.leader != new.leader);
            }
            self.image = after;
        }
    }

    pub(super) fn start(&mut self, broker: i32, rack: &str) {
        let request = BrokerRegistration {
            broker: BrokerId(broker),
            directory_id: Uuid::from_u64_pair(0xd1, broker as u64),
            endpoints: vec![Endpoint { listener: "PLAINTEXT".into(), host: "localhost".into(), port: 9092 }],
            rack: Some(rack.to_owned()).filter(|rack| !rack.is_empty()),
            peer: Some(PeerAddress { host: "localhost".into(), port: 9192 }),
            shards: 1,
            is_copy: false,
        };
        self.apply(&register_broker(&self.image, &request, &self.rules).changes);
        let (broker, applied) = (BrokerId(broker), self.image.version());
        let beat = Heartbeat {
            broker,
            epoch: self.image.brokers()[&broker].epoch,
            wants_to_leave: false,
            applied,
            stalled_followers: Vec::new(),
            sheds_leaders: false,
            disk: Default::default(),
        };
        self.apply(&heartbeat(&self.image, &beat, applied, &self.rules).changes);
        self.balancer.on_load(broker, &LoadReport::default(), self.now);
    }

    pub(super) fn kill(&mut self, broker: i32) {
        self.apply(&fence_brokers(&self.image, &[BrokerId(broker)], &self.rules));
    }

    /// Another controller takes over.
    pub(super) fn fail_over(&mut self) {
        self.image = Image::from_bytes(&self.image.to_bytes()).unwrap();
        self.balancer = Balancer::new(self.now);
        self.report(Duration::ZERO);
    }

    pub(super) fn create(&mut self, names: &[impl AsRef<str>], partitions: i32, replication_factor: i16) {
        let (mut topics, mut ids) = (Vec::new(), Vec::new());
        for name in names.iter().map(|name| name.as_ref().to_owned()) {
            ids.push(TopicId(Uuid::from_u64_pair(1, (self.image.topic_count() + ids.len()) as u64)));
            topics.push(NewTopic {
                name,
                partitions,
                replication_factor,
                assignments: Vec::new(),
                restored: None,
                configs: Vec::new(),
            });
        }
        let decision = match &topics[0] {
            NewTopic { name, .. } if name == CONSUMER_OFFSETS => {
                let topic = OffsetsTopic { partitions, replication_factor, segment_bytes: 1 << 20 };
                create_offsets_topic(&self.image, &topic, ids[0], &self.rules).map(|result| result.is_ok())
            }
            _ => create_topics(&self.image, &topics, &ids, &self.rules).map(|all| all.iter().all(|it| it.1.is_ok())),
        };
        assert!(decision.outcome);
        self.apply(&decision.changes);
    }

    /// Creates a topic whose partitions all have these replicas.
    pub(super) fn pin(&mut self, name: &str, partitions: i32, replicas: &[i32]) {
        let brokers = Vec::from_iter(replicas.iter().copied().map(BrokerId));
        let assignments = (0..partitions).map(|partition| ManualAssignment { partition, brokers: brokers.clone() });
        let (name, assignments) = (name.to_owned(), assignments.collect());
        let topic =
            NewTopic { name, partitions: -1, replication_factor: -1, assignments, restored: None, configs: vec![] };
        let id = TopicId(Uuid::from_u64_pair(1, self.image.topic_count() as u64));
        let decision = create_topics(&self.image, std::slice::from_ref(&topic), &[id], &self.rules);
        assert!(decision.outcome[0].1.is_ok());
        self.conclude(
            CreateTopics { topics: vec![topic], validate_only: false }.into(),
            decision.map(Reply::CreateTopics),
        );
    }

    pub(super) fn grow(&mut self, name: &str, count: i32) {
        let increase = PartitionIncrease { name: name.to_owned(), count, assignments: None };
        let decision = create_partitions(&self.image, &[increase], &self.rules);
        assert!(decision.outcome[0].1.is_ok());
        self.apply(&decision.changes);
    }

    /// Sets a config of one broker, or of all.
    pub(super) fn set(&mut self, broker: Option<i32>, name: &str, value: &str) -> Result<(), String> {
        let operation = ConfigOperation { name: name.to_owned(), verb: ConfigVerb::Set, value: Some(value.to_owned()) };
        let target = broker.map_or(ConfigTarget::AllBrokers, |id| ConfigTarget::Broker(BrokerId(id)));
        let resources = vec![ConfigAlteration { target, operations: vec![operation] }];
        let decision = alter_configs(&self.image, &resources, &self.rules);
        let result = decision.outcome[0].1.clone().map_err(|error| error.to_string());
        self.conclude(AlterConfigs { resources, validate_only: false }.into(), decision.map(Reply::AlterConfigs));
        result
    }

    pub(super) fn unpin(&mut self, topic: &str) {
        let operations = vec![ConfigOperation { name: PINNED.to_owned(), verb: ConfigVerb::Delete, value: None }];
        let resources = vec![ConfigAlteration { target: ConfigTarget::Topic(topic.to_owned()), operations }];
        let decision = alter_configs(&self.image, &resources, &self.rules);
        self.conclude(AlterConfigs { resources, validate_only: false }.into(), decision.map(Reply::AlterConfigs));
    }

    /// The broker says that it is about to stop.
    pub(super) fn shed(&mut self, broker: i32) {
        self.rounds.on_shedding(BrokerId(broker), self.now);
    }

    pub(super) fn reassign(&mut self, topic: &str, partition: i32, target: &[i32]) -> Result<(), ReassignError> {
        let target = Some(target.iter().copied().map(BrokerId).collect());
        let partitions = vec![Reassignment { partition: (topic.to_owned(), partition), target }];
        let decision = reassign_partitions(&self.image, &partitions, true, &self.rules);
        let (result, request) =
            (decision.outcome[0].clone(), ReassignPartitions { partitions, may_change_count: true });
        self.conclude(request.into(), decision.map(Reply::ReassignPartitions));
        result
    }

    fn conclude(&mut self, request: Request, decision: Decision<Reply>) {
        self.apply(hold_balancer(&self.image, &request, &decision).as_slice());
        self.apply(&decision.changes);
    }

    pub(super) fn run(&mut self, seconds: u64) {
        (0..seconds * 10).for_each(|_| self.tick());
    }

    /// Runs until nothing has changed for two plans.
    pub(super) fn settle(&mut self) {
        for _ in 0..100 {
            let version = self.image.version();
            self.run(2 * INTERVAL.as_secs());
            if version == self.image.version() {
                return;
            }
        }
        panic!("the balancer does not come to rest");
    }

    fn tick(&mut self) {
        self.now = self.now.after(TICK);
        let (standings, rules) = (self.standings(), self.rules);
        if Duration::from_nanos(self.now.0).as_millis().is_multiple_of(INTERVAL.as_millis()) {
            self.report(INTERVAL);
            self.catch_up(self.partitions().map(|(id, _)| id).collect());
        }
        let elections = self.rounds.next(&self.image, (&rules, &standings), self.image.version(), self.now);
        self.apply(&elections);
        if let Some(situation) = self.balancer.situation(&self.image, &rules, &standings, self.now) {
            self.balancer.on_plan(plan(&situation));
        }
        self.apply(&advance_reassignments(&self.image, &rules));
        let moves = self.balancer.begin_moves(&self.image, &rules, &standings, self.now);
        self.apply(&moves);
        assert!(copies(&self.image).values().all(|count| *count <= rules.balancer.copies_per_broker));
        let moving = self.image.moving().map(|(topic, partition, _)| PartitionId { topic_id: topic.id, partition });
        self.catch_up(moving.collect());
    }

    /// The leaders of these partitions propose every live replica for the ISR.
    fn catch_up(&mut self, partitions: Vec<PartitionId>) {
        let (image, mut proposals) = (self.image.clone(), BTreeMap::<_, Vec<_>>::new());
        let epoch_of = |broker: BrokerId| image.brokers()[&broker].epoch;
        for partition in partitions {
            let &Partition { leader, leader_epoch, partition_epoch, ref replicas, ref isr, .. } =
                image.partition(partition).unwrap();
            let live = replicas.iter().copied().filter(|broker| image.lives(*broker));
            if let Some(leader) = leader.filter(|_| live.clone().count() > isr.len()) {
                let isr = live.map(|broker| IsrMember { broker, broker_epoch: Some(epoch_of(broker)) }).collect();
                proposals.entry(leader).or_default().push(IsrProposal {
                    partition,
                    leader_epoch,
                    partition_epoch,
                    isr,
                });
            }
        }
        for (leader, proposals) in proposals {
            let decision =
                alter_isr(&self.image, leader, epoch_of(leader), &proposals, |_, _| Admission::Granted, &self.rules);
            assert!(decision.outcome.unwrap().iter().all(|answer| matches!(answer, IsrAnswer::Committed(_))));
            self.apply(&decision.changes);
        }
    }

    fn report(&mut self, time: Duration) {
        for broker in self.image.live_brokers().map(|broker| broker.id).collect::<Vec<_>>() {
            let disks = self.disks_of(broker.0);
            let is_led = |id: &PartitionId| self.image.partition(*id).unwrap().leader == Some(broker);
            let partitions = self.loads.iter().filter(|(id, _)| is_led(id)).map(|(id, (bytes, rate))| PartitionLoad {
                partition: *id,
                stored_bytes: *bytes,
                written_bytes: rate * time.as_secs(),
                read_bytes: 0,
            });
            let space = self.disks.get(&broker.0).map(|total| DiskSpace {
                total_bytes: *total,
                free_bytes: total.saturating_sub(self.stored(broker.0)),
            });
            self.balancer.on_load(broker, &LoadReport { space, partitions: partitions.collect(), disks }, self.now);
        }
    }

    pub(super) fn disks_of(&mut self, broker: i32) -> Vec<DiskLoad> {
        let Some(sizes) = self.several_disks.get(&broker) else { return Vec::new() };
        let empty = |&(total_bytes, is_open): &(u64, bool)| DiskLoad {
            space: DiskSpace { total_bytes, free_bytes: total_bytes },
            is_open,
            replicas: Vec::new(),
        };
        let mut disks = Vec::from_iter(sizes.iter().map(empty));
        let is_here = |id: PartitionId| self.image.partition(id).unwrap().replicas.contains(&BrokerId(broker));
        self.places.retain(|(holder, id), _| *holder != broker || is_here(*id));
        let mut held = Vec::from_iter(self.loads.iter().filter(|(id, _)| is_here(**id)));
        held.sort_by_key(|(id, _)| !self.places.contains_key(&(broker, **id)));
        for (id, (bytes, _)) in held {
            let emptiest = (0..disks.len()).max_by_key(|index| (disks[*index].is_open, disks[*index].space.free_bytes));
            let disk = &mut disks[*self.places.entry((broker, *id)).or_insert(emptiest.unwrap())];
            disk.space.free_bytes = disk.space.free_bytes.checked_sub(*bytes).expect("a disk overflows");
            disk.replicas.push((*id, *bytes));
        }
        disks
    }

    fn standings(&self) -> Standings {
        Standings::new(&self.rules)
    }

    pub(super) fn describe(&self) -> BalanceReport {
        self.balancer.describe(&self.image, &self.rules, &self.standings(), self.now)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.image.topics().flat_map(|topic| {
            topic.partitions.iter().map(|(index, it)| (PartitionId { topic_id: topic.id, partition: *index }, &**it))
        })
    }

    pub(super) fn stored(&self, broker: i32) -> u64 {
        let is_here = |id: &PartitionId| self.image.partition(*id).unwrap().replicas.contains(&BrokerId(broker));
        self.loads.iter().filter(|(id, _)| is_here(id)).map(|(_, (bytes, _))| bytes).sum()
    }

    /// For each broker, its replicas in the topics whose names begin with `prefix`.
    pub(super) fn replicas(&self, prefix: &str) -> Vec<usize> {
        self.counts(prefix, |partition| &partition.replicas)
    }

    pub(super) fn leaders(&self, prefix: &str) -> Vec<usize> {
        self.counts(prefix, |partition| partition.leader.as_slice())
    }

    fn counts(&self, prefix: &str, brokers: impl Fn(&Partition) -> &[BrokerId]) -> Vec<usize> {
        let mut counts = vec![0; self.image.brokers().len()];
        for topic in self.image.topics().filter(|topic| topic.name.starts_with(prefix)) {
            topic.partitions.values().flat_map(|it| brokers(it)).for_each(|broker| counts[broker.0 as usize - 1] += 1);
        }
        counts
    }
}
