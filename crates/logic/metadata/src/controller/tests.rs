//! Tests with brokers that start, stop and send wrong reports: whatever happens, every leader has all acknowledged
//! records.

pub(super) mod transcripts;

use std::collections::BTreeSet;

use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrMember, IsrProposal, LeaderEpoch, PartitionId, TopicId};
use proptest::prelude::*;
use uuid::Uuid;

pub(super) use self::transcripts::rules;
use super::*;
use crate::change::{Action, Change};
use crate::image::{Delta, Endpoint, Image, Member, Partition, PeerAddress};

/// The image of a group with `voters` voters and no brokers.
pub(crate) fn image_of(voters: i32) -> Image {
    let voter = |id: i32| Member { raft_id: id as u64 + 1, node_id: BrokerId(id), directory_id: None };
    Image::empty("cluster", (1..=voters).map(voter))
}

pub(crate) fn registration(broker: i32, directory: u64) -> BrokerRegistration {
    BrokerRegistration {
        broker: BrokerId(broker),
        directory_id: Uuid::from_u64_pair(0xd1, directory),
        endpoints: vec![Endpoint { listener: "PLAINTEXT".into(), host: "localhost".into(), port: 9092 }],
        rack: None,
        peer: Some(PeerAddress { host: "localhost".into(), port: 9192 }),
        shards: 1,
        is_copy: false,
    }
}

/// Adds brokers 1, 2, ..., registered and unfenced.
pub(crate) fn register_and_unfence(mut image: Image, brokers: i32) -> Image {
    for broker in 1..=brokers {
        image = after(&image, register_broker(&image, &registration(broker, broker as u64), &rules()).changes);
        image = after(&image, beat(&image, broker, false).changes);
        assert!(image.lives(BrokerId(broker)));
    }
    image
}

pub(super) fn after(image: &Image, changes: Vec<Change>) -> Image {
    let apply = |image: Image, change: &Change| image.apply(image.version() + 1, change).unwrap().0;
    changes.iter().fold(image.clone(), apply)
}

pub(super) fn beat(
    image: &Image,
    broker: i32,
    wants_to_leave: bool,
) -> Decision<Result<HeartbeatReply, IncarnationError>> {
    let broker = BrokerId(broker);
    let epoch = image.brokers().get(&broker).map_or(BrokerEpoch(0), |broker| broker.epoch);
    let beat = crate::request::Heartbeat {
        broker,
        epoch,
        wants_to_leave,
        applied: image.version(),
        stalled_followers: Vec::new(),
        sheds_leaders: false,
        disk: Default::default(),
    };
    heartbeat(image, &beat, image.version(), &rules())
}

#[test]
fn partitions_and_brokers_get_strides_only_once_no_earlier_build_is_left() {
    let strides = |image: &Image| {
        let placed = placement::Placer::new(image).place(TopicId(Uuid::nil()), 0, 1, 1).unwrap();
        let assigned = placement::assigned(image, 0, &[BrokerId(1)], None, None).unwrap();
        let restarted = after(image, register_broker(image, &registration(1, 1), &rules()).changes);
        [placed[0].stride, assigned.stride, restarted.brokers()[&BrokerId(1)].default_stride]
    };
    assert_eq!(strides(&register_and_unfence(image_of(3), 2)), [2, 2, 3], "two of the three voters are live");
}

/// The cluster, and for each partition the replicas that have every acknowledged record.
struct Cluster {
    image: Image,
    holders: std::collections::BTreeMap<PartitionId, BTreeSet<BrokerId>>,
    wipes: u64,
    next_id: u64,
    unclean: bool,
}

impl Cluster {
    fn new(brokers: i32) -> Cluster {
        let raise = crate::change::SetFeature { name: model::level::FEATURE.to_owned(), level: model::level::NEWEST };
        let image = register_and_unfence(image_of(brokers), brokers);
        let image = after(&image, vec![Change::new(Action::SetFeature(raise))]);
        Cluster { image, holders: Default::default(), wipes: 100, next_id: 1, unclean: false }
    }

    /// Applies the changes, and checks each step.
    fn conclude(&mut self, changes: &[Change]) {
        for change in changes {
            let bytes = change.to_bytes().expect("what is decided can be written");
            assert_eq!(Change::from_bytes(&bytes).as_ref(), Ok(change));
            let before = self.image.clone();
            let (image, delta) = before.apply(before.version() + 1, change).expect("what is decided applies");
            assert!(Delta::between(&before, &image).partitions.is_subset(&delta.partitions));
            self.image = image;
            for id in &delta.partitions {
                if let Some(old) = before.partition(*id) {
                    check_step(old, self.image.partition(*id).unwrap());
                }
            }
        }
        assert_eq!(recompute_leaders(&self.image, &rules()), [], "a second look changes nothing");
        let ids: Vec<PartitionId> = self.partitions();
        self.holders.retain(|id, _| ids.contains(id));
        ids.into_iter().for_each(|id| self.check(id));
    }

    fn partitions(&self) -> Vec<PartitionId> {
        let of = |topic: &std::sync::Arc<crate::image::Topic>| {
            let topic_id = topic.id;
            topic.partitions.iter().map(move |(partition, _)| PartitionId { topic_id, partition: *partition }).collect()
        };
        self.image.topics().flat_map(|topic| -> Vec<PartitionId> { of(topic) }).collect()
    }

    fn check(&mut self, id: PartitionId) {
        let topic = self.image.topic(id.topic_id).unwrap();
        let min = topic.configs.get("min.insync.replicas").map_or(1, |min| min.parse().unwrap());
        let partition = self.image.partition(id).unwrap().clone();
        let Partition { replicas, isr, elr, leader, offline, .. } = &partition;
        let lives = |id: &&BrokerId| self.image.lives(**id) && !offline.contains(*id);
        let live = |ids: &[BrokerId]| ids.iter().filter(lives).count();
        assert!(isr.iter().chain(elr).chain(offline).all(|id| replicas.contains(id)), "{partition:?}");
        assert!(!elr.iter().any(|id| isr.contains(id)), "{partition:?}");
        match leader {
            Some(leader) => assert!(isr.contains(leader) && live(isr) == isr.len(), "{partition:?}"),
            None => assert_eq!(live(isr) + live(elr), 0, "nobody that may lead is left leaderless: {partition:?}"),
        }
        // The leader acknowledges records once all in-sync replicas have them, if enough are in sync. So other replicas
        // may lack them.
        let holders = self.holders.entry(id).or_insert_with(|| replicas.iter().copied().collect());
        holders.retain(|id| replicas.contains(id));
        if self.unclean {
            holders.extend(isr);
        }
        assert!(leader.is_none_or(|leader| holders.contains(&leader)), "{partition:?} is held by {holders:?}");
        if leader.is_some() && isr.len() >= partition.established().len().min(min) {
            *holders = isr.iter().copied().collect();
        }
    }

    /// All replicas report equal logs.
    fn hold_configured_elections(&mut self) {
        let mut reports = Vec::new();
        for id in self.partitions() {
            let partition = self.image.partition(id).unwrap();
            reports.extend(partition.replicas.iter().map(|broker| ReplicaReport {
                partition: id,
                leader_epoch: partition.leader_epoch,
                broker: *broker,
                broker_epoch: self.image.brokers()[broker].epoch,
                log: ReplicaLog::Open(LogEnd { last_epoch: None, end_offset: 0 }),
            }));
        }
        self.conclude(&elect_leaders(&self.image, None, Election::Configured, &reports, &rules()).changes);
    }

    /// The leader has seen that `members` have all its records.
    fn caught_up(&mut self, id: PartitionId, members: impl Iterator<Item = BrokerId>) {
        self.holders.entry(id).or_default().extend(members);
    }

    fn perform(&mut self, (kind, broker, pick, bits): Step) {
        let rules = rules();
        let brokers = self.image.brokers().len() as i32;
        let broker = i32::from(broker) % brokers + 1;
        let ids = self.partitions();
        let picked = (!ids.is_empty()).then(|| ids[pick % ids.len()]);
        match kind % 22 {
            18 | 19 => picked.into_iter().for_each(|id| self.reassign(id, broker, bits)),
            20 | 21 => self.conclude(&advance_reassignments(&self.image, &rules)),
            16 | 17 => picked.into_iter().for_each(|id| self.fail(id, broker, bits)),
            0 | 1 => {
                if kind % 22 == 1 && bits % 2 == 0 {
                    self.wipes += 1;
                    self.holders.values_mut().for_each(|holders| _ = holders.remove(&BrokerId(broker)));
                }
                let known = self.image.brokers()[&BrokerId(broker)].directory_id.as_u64_pair().1;
                let directory = if kind % 22 == 1 && bits % 2 == 0 { self.wipes } else { known };
                let decision = register_broker(&self.image, &registration(broker, directory), &rules);
                assert_eq!(decision.outcome, Ok(()));
                self.conclude(&decision.changes);
                let offline = ids.iter().flat_map(|id| &self.image.partition(*id).unwrap().offline);
                assert!(!offline.into_iter().any(|id| id.0 == broker), "a new incarnation has failed nowhere yet");
            }
            2..=4 => self.beat(broker, false),
            5 => self.beat(broker, true),
            6 => {
                let silent: Vec<BrokerId> = (1..=brokers)
                    .filter(|id| bits >> id & 1 == 1)
                    .map(BrokerId)
                    .filter(|id| !self.image.brokers()[id].fenced)
                    .collect();
                if !silent.is_empty() {
                    self.conclude(&fence_brokers(&self.image, &silent, &rules));
                    assert!(silent.iter().all(|id| !self.image.lives(*id)));
                }
            }
            7..=10 => picked.into_iter().for_each(|id| self.propose(id, bits)),
            11 => {
                let election = if self.unclean && bits % 2 == 0 { Election::Unclean } else { Election::Preferred };
                let decision = elect_leaders(&self.image, None, election, &[], &rules);
                self.conclude(&decision.changes);
            }
            12 | 13 => self.create(bits),
            14 if bits % 4 == 0 => {
                let Some(id) = picked else { return };
                self.conclude(&delete_topics(&self.image, &[TopicRef::Id(id.topic_id)]).changes);
            }
            14 => {
                let Some(id) = picked else { return };
                let name = self.image.topic(id.topic_id).unwrap().name.to_string();
                let value = Some((bits % 4).max(1).to_string());
                let operation = ConfigOperation { name: "min.insync.replicas".into(), verb: ConfigVerb::Set, value };
                let request = ConfigAlteration { target: ConfigTarget::Topic(name), operations: vec![operation] };
                self.conclude(&alter_configs(&self.image, &[request], &rules).changes);
            }
            _ => self.conclude(&balance(&self.image, &rules)),
        }
    }

    /// Sets a target that begins with `first`, or cancels.
    fn reassign(&mut self, id: PartitionId, first: i32, bits: u8) {
        let others = self.image.brokers().keys().copied().filter(|id| id.0 != first && bits >> id.0 & 1 == 1);
        let target = (bits >> 6 != 0).then(|| std::iter::once(BrokerId(first)).chain(others).collect());
        let partition = (self.image.topic(id.topic_id).unwrap().name.to_string(), id.partition);
        let request = Reassignment { partition, target: target.clone() };
        let decision = reassign_partitions(&self.image, &[request], true, &rules());
        self.conclude(&decision.changes);
        assert!(target.is_none_or(|target| self.image.partition(id).unwrap().target() == target));
        assert!(Image::from_bytes(&self.image.to_bytes()).as_ref() == Ok(&self.image));
    }

    fn beat(&mut self, broker: i32, wants_to_leave: bool) {
        let decision = beat(&self.image, broker, wants_to_leave);
        self.conclude(&decision.changes);
        let (registered, heard) = (&self.image.brokers()[&BrokerId(broker)], decision.outcome.unwrap());
        assert_eq!(heard.fenced, registered.fenced);
        if heard.may_leave {
            assert!(!self.image.leader_counts().contains_key(&BrokerId(broker)), "who leads may not leave");
        }
    }

    /// A broker reports a failed log. The replica still has its records. Some reports have an old broker epoch or
    /// leader epoch.
    fn fail(&mut self, id: PartitionId, broker: i32, bits: u8) {
        let (broker, before) = (BrokerId(broker), self.image.partition(id).unwrap().clone());
        let epoch = BrokerEpoch(self.image.brokers()[&broker].epoch.0 - i64::from(bits >> 5 == 7));
        let leader_epoch = LeaderEpoch(before.leader_epoch.0 - i32::from(bits >> 5 == 6));
        let log = FailedLog { partition: id, leader_epoch };
        let decision = report_failed_logs(&self.image, broker, epoch, &[log, log], &rules());
        assert_eq!(decision.outcome.is_ok(), bits >> 5 != 7);
        self.conclude(&decision.changes);
        let after = self.image.partition(id).unwrap();
        let is_heard = bits >> 5 < 6 && before.replicas.contains(&broker);
        assert_eq!(after.offline.contains(&broker), before.offline.contains(&broker) || is_heard);
    }

    /// A leader proposes in-sync replicas; some proposals are outdated or wrong.
    fn propose(&mut self, id: PartitionId, bits: u8) {
        let before = self.image.partition(id).unwrap().clone();
        let Some(leader) = before.leader else { return };
        let stale = bits >> 5 == 7;
        let members = before.replicas.iter().filter(|id| **id == leader || bits >> (id.0 % 5) & 1 == 1);
        let epoch_of = |id: &BrokerId| self.image.brokers()[id].epoch;
        let member = |id: &BrokerId| {
            let broker_epoch = if bits >> 5 == 6 { BrokerEpoch(1) } else { epoch_of(id) };
            IsrMember { broker: *id, broker_epoch: Some(broker_epoch) }
        };
        let proposal = IsrProposal {
            partition: id,
            leader_epoch: LeaderEpoch(before.leader_epoch.0),
            partition_epoch: model::PartitionEpoch(before.partition_epoch.0 - i32::from(stale)),
            isr: members.map(member).collect(),
        };
        let decision = alter_isr(
            &self.image,
            leader,
            epoch_of(&leader),
            &[proposal.clone(), proposal.clone()],
            |_, _| Admission::Granted,
            &rules(),
        );
        let answers = decision.outcome.clone().unwrap();
        let joins = |member: &IsrMember| {
            let lives = self.image.lives(member.broker) && !before.offline.contains(&member.broker);
            lives && member.broker_epoch == Some(epoch_of(&member.broker))
        };
        let is_good = !stale && proposal.isr.iter().all(joins);
        match answers[0] {
            IsrAnswer::Committed(epoch) => {
                assert!(is_good && epoch.0 == before.partition_epoch.0 + 1);
                assert_eq!(answers[1], IsrAnswer::Superseded, "the same again comes too late");
                self.caught_up(id, proposal.isr.iter().map(|member| member.broker));
            }
            IsrAnswer::Superseded => assert!(stale),
            IsrAnswer::Refused => assert!(!is_good && !stale),
            IsrAnswer::Unknown => panic!("it is known"),
        }
        self.conclude(&decision.changes);
    }

    fn create(&mut self, bits: u8) {
        self.next_id += 1;
        let min = ("min.insync.replicas".to_owned(), Some((bits >> 2 & 3).max(1).to_string()));
        let unclean = ("unclean.leader.election.enable".to_owned(), Some(self.unclean.to_string()));
        let request = NewTopic {
            name: format!("t{}", self.next_id),
            partitions: i32::from(bits & 3) + 1,
            replication_factor: i16::from(bits >> 4 & 3),
            configs: vec![min, unclean],
            ..NewTopic::default()
        };
        let id = TopicId(Uuid::from_u64_pair(0, self.next_id));
        let decision = create_topics(&self.image, &[request], &[id], &rules());
        self.conclude(&decision.changes);
    }
}

/// The partition epoch grows by one; the leader epoch grows exactly when the leader changes.
fn check_step(old: &Partition, new: &Partition) {
    assert_eq!(new.partition_epoch.0, old.partition_epoch.0 + 1);
    assert_eq!(new.leader_epoch.0 - old.leader_epoch.0, i32::from(new.leader != old.leader), "{old:?} -> {new:?}");
    assert!(!new.is_moving() || new.original[..] == *old.established(), "{old:?} -> {new:?}");
    assert!(old.leader.is_none_or(|leader| new.replicas.contains(&leader)), "{old:?} -> {new:?}");
}

type Step = (u8, u8, usize, u8);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    proptest::collection::vec((any::<u8>(), any::<u8>(), any::<usize>(), any::<u8>()), 1..120)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Covers restarts, wiped disks, silent brokers, departures, proposals that are late or from earlier incarnations,
    /// elections, reassignments, and changes of `min.insync.replicas`. A replica that lacks acknowledged records must
    /// never lead.
    #[test]
    fn every_leader_has_all_acknowledged_records(brokers in 3i32..6, steps in steps()) {
        let mut cluster = Cluster::new(brokers);
        cluster.create(0b1011_1011);
        steps.into_iter().for_each(|step| cluster.perform(step));
    }

    #[test]
    fn with_unclean_elections_a_partition_has_a_leader_while_a_replica_lives(brokers in 3i32..6, steps in steps()) {
        let mut cluster = Cluster { unclean: true, ..Cluster::new(brokers) };
        cluster.create(0b1011_1011);
        for step in steps {
            cluster.perform(step);
            cluster.hold_configured_elections();
            for id in cluster.partitions() {
                let partition = cluster.image.partition(id).unwrap();
                let lives = |id: &BrokerId| cluster.image.lives(*id) && !partition.offline.contains(id);
                let is_anybody_there = partition.established().iter().chain(&partition.isr).any(lives);
                prop_assert_eq!(partition.leader.is_some(), is_anybody_there);
            }
        }
    }
}

#[test]
fn a_broker_that_leads_thousands_of_partitions_is_fenced_by_one_command() {
    let mut image = register_and_unfence(image_of(3), 3);
    let requests: Vec<NewTopic> = (0..10)
        .map(|n| NewTopic { name: format!("t{n}"), partitions: 1000, replication_factor: 3, ..NewTopic::default() })
        .collect();
    let ids: Vec<TopicId> = (1..=10).map(|low| TopicId(Uuid::from_u64_pair(0, low))).collect();
    image = after(&image, create_topics(&image, &requests, &ids, &rules()).changes);
    let changes = fence_brokers(&image, &[BrokerId(2)], &rules());
    assert!(changes.iter().all(|change| change.to_bytes().is_ok()));
    let fenced = after(&image, changes.clone());
    assert_eq!(changes.len(), 1);
    assert_eq!(fenced.leader_counts().values().sum::<usize>(), 10_000);
    assert_eq!(fenced.leader_counts().get(&BrokerId(2)), None);
}

#[test]
fn fencing_moves_leaderships_first_if_one_command_cannot_hold_them() {
    let mut image = register_and_unfence(image_of(3), 3);
    for n in 0..12u64 {
        let request =
            NewTopic { name: format!("t{n}"), partitions: 10_000, replication_factor: 3, ..NewTopic::default() };
        let ids = [TopicId(Uuid::from_u64_pair(7, n + 1))];
        image = after(&image, create_topics(&image, &[request], &ids, &rules()).changes);
    }
    let changes = fence_brokers(&image, &[BrokerId(2)], &rules());
    assert!(changes.len() > 1 && changes.iter().all(|change| change.to_bytes().is_ok()));
    std::assert_matches!(changes.last().unwrap().action, Some(Action::FenceBrokers(_)));
    let fenced = after(&image, changes);
    assert_eq!(fenced.leader_counts().values().sum::<usize>(), 120_000);
    assert!(!fenced.lives(BrokerId(2)) && recompute_leaders(&fenced, &rules()).is_empty());
}

/// A single broker with 10,000 partitions must not rewrite their records at every start.
#[test]
fn a_single_broker_registers_again_without_partition_changes() {
    let mut image = image_of(1);
    image = after(&image, register_broker(&image, &registration(1, 1), &rules()).changes);
    let request = NewTopic { name: "t".into(), partitions: 10, replication_factor: 1, ..NewTopic::default() };
    image = after(&image, create_topics(&image, &[request], &[TopicId(Uuid::from_u64_pair(0, 1))], &rules()).changes);
    let decision = register_broker(&image, &registration(1, 1), &rules());
    let [Change { action: Some(Action::RegisterBroker(register)), .. }] = &decision.changes[..] else { panic!() };
    assert!(!register.fenced && register.partitions.is_empty());
    assert_eq!(after(&image, decision.changes).leader_counts()[&BrokerId(1)], 10);
}

/// The disk may recover at any moment, so only in-sync replicas take over. A partition with no other in-sync replica
/// keeps its leader.
#[test]
fn a_broker_with_a_failed_disk_leads_only_where_no_other_replica_is_in_sync() {
    let mut image = register_and_unfence(image_of(3), 3);
    let assigned = |name: &str, replicas: &[i32]| NewTopic {
        restored: None,
        name: name.into(),
        assignments: vec![ManualAssignment {
            partition: 0,
            brokers: replicas.iter().map(|id| BrokerId(*id)).collect(),
        }],
        configs: vec![("unclean.leader.election.enable".into(), Some("true".into()))],
        partitions: -1,
        replication_factor: -1,
    };
    let requests = [assigned("alone", &[1]), assigned("shared", &[1, 2, 3]), assigned("elsewhere", &[2, 1])];
    let ids: Vec<TopicId> = (1..=3).map(|low| TopicId(Uuid::from_u64_pair(0, low))).collect();
    image = after(&image, create_topics(&image, &requests, &ids, &rules()).changes);
    let epoch = image.brokers()[&BrokerId(1)].epoch;
    let sound = (&Standings::new(&rules()), model::Monotonic(0));
    let decision = hand_over(&image, BrokerId(1), epoch, sound, &rules());
    assert_eq!(decision.outcome, Ok(()));
    image = after(&image, decision.changes);
    let stands = |topic: usize| {
        let partition = image.partition(PartitionId { topic_id: ids[topic], partition: 0 }).unwrap();
        (partition.leader.unwrap().0, partition.isr.iter().map(|broker| broker.0).collect::<Vec<_>>())
    };
    assert_eq!([stands(0), stands(1), stands(2)], [(1, vec![1]), (2, vec![2, 3]), (2, vec![2])]);
    assert!(
        hand_over(&image, BrokerId(1), epoch, sound, &rules()).changes.is_empty(),
        "said again, it changes nothing"
    );
    let stale = BrokerEpoch(epoch.0 - 1);
    assert!(hand_over(&image, BrokerId(1), stale, sound, &rules()).outcome.is_err());
}

/// One round of the return to preferred leaders.
fn balance(image: &Image, rules: &Rules) -> Vec<Change> {
    succession::changes(elections::returning(image, &Default::default(), rules), crate::change::Reason::Balanced)
}
