//! Decisions as text: the files `testdata/controller/*.txt` have requests (`> ...`) and, below each, the answer and the
//! changes.
//!
//! `UPDATE_TRANSCRIPTS=1 cargo test transcripts` rewrites the files with the current answers; review the diff before
//! you commit it.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use model::injected::InjectedFaults;
use model::{
    BrokerEpoch, BrokerId, IsrMember, IsrProposal, LeaderEpoch, LostReplica, PartitionEpoch, PartitionId, StepDown,
    TopicId,
};
use uuid::Uuid;

use crate::change::{ConfigOwner, CreateTopics, PartitionChange, PartitionRecord, TopicRecord};
use crate::controller::*;
use crate::image::{Delta, Image};

#[test]
fn controller_decisions_match_the_transcripts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testdata/controller");
    let stage = || Stage { image: Image::empty("cluster", []), next_id: 1, barred: None, memory_bytes: u64::MAX };
    ::transcripts::check(&folder, 4, stage, Stage::perform);
}

struct Stage {
    image: Image,
    next_id: u64,
    barred: Option<(BrokerId, Admission)>,
    memory_bytes: u64,
}

impl Stage {
    fn perform(&mut self, request: &str) -> String {
        let (verb, rest) = request.split_once(' ').unwrap_or((request, ""));
        let items: Vec<&str> = rest.split(" ; ").filter(|item| !item.is_empty()).collect();
        match verb {
            "broker" => {
                let (broker, directory) = rest.split_once(" disk ").unwrap_or((rest, rest));
                let (broker, rack) = broker.split_once(" rack ").map_or((broker, None), |(id, rack)| (id, Some(rack)));
                let directory = directory.split(' ').next().unwrap().parse().unwrap();
                let registration = super::registration(broker.parse().unwrap(), directory);
                let registration = BrokerRegistration { rack: rack.map(str::to_owned), ..registration };
                let decision = register_broker(&self.image, &registration, &rules());
                self.conclude(
                    decision.map(|result| lines(vec![(format!("broker {broker}"), result)], |()| "registered".into())),
                )
            }
            // Starts again with a new cluster of this many voters.
            "voters" => {
                self.image = super::image_of(rest.parse().unwrap());
                String::new()
            }
            "beat" => self.beat(rest),
            "fence" => {
                let brokers: Vec<BrokerId> = rest.split(' ').map(|id| BrokerId(id.parse().unwrap())).collect();
                let changes = fence_brokers(&self.image, &brokers, &rules().under(&self.image));
                self.conclude(Decision { outcome: String::new(), changes })
            }
            "memory_mib" => {
                self.memory_bytes = rest.parse::<u64>().unwrap() << 20;
                String::new()
            }
            "without_disk" | "cut_off" => {
                let admission = if verb == "cut_off" { Admission::IfNeeded } else { Admission::Refused };
                self.barred = rest.parse().ok().map(|broker| (BrokerId(broker), admission));
                String::new()
            }
            "isr" => self.alter_isr(&items),
            "failed" => self.report_logs(&items, report_failed_logs),
            "repaired" => self.report_logs(&items, report_repaired_logs),
            "damaged" => self.report_logs(&items, hand_over_damaged),
            "lost" => self.report_lost_replicas(&items),
            "step_down" => self.step_down(&items),
            "elect" => self.elect(&items),
            "reassign" => self.reassign(&items, true),
            "reassign_same_count" => self.reassign(&items, false),
            "advance" => {
                let changes = advance_reassignments(&self.image, &rules());
                self.conclude(Decision { outcome: String::new(), changes })
            }
            "balance" => {
                let changes = super::balance(&self.image, &rules());
                self.conclude(Decision { outcome: String::new(), changes })
            }
            "create" => self.create(&items),
            "create_offsets" => self.create_offsets(),
            "create_transactions" => self.create_transactions(),
            // Creates an ordinary topic of any name, as the first release did when a client named one.
            "named" => {
                let id = self.next_id().into();
                let partition =
                    PartitionRecord { replicas: vec![1], isr: vec![1], leader: 1, ..PartitionRecord::default() };
                let topic =
                    TopicRecord { id, name: rest.to_owned(), partitions: vec![partition], ..TopicRecord::default() };
                self.conclude(Decision::propose(
                    String::new(),
                    Action::CreateTopics(CreateTopics { topics: vec![topic] }),
                ))
            }
            "delete" => self.delete(&items),
            "grow" => self.grow(&items),
            "alter" => self.alter(&items),
            "ids" => {
                let (broker, epoch) = rest.split_once(' ').unwrap();
                let (broker, epoch) = (BrokerId(broker.parse().unwrap()), BrokerEpoch(epoch.parse().unwrap()));
                let decision = allocate_producer_ids(&self.image, broker, epoch);
                self.conclude(decision.map(|block| match block {
                    Ok(block) => format!("{} ids from {}\n", block.count, block.first.0),
                    Err(error) => format!("{error:?}: {error}\n"),
                }))
            }
            _ => panic!("what is {verb}?"),
        }
    }

    /// `ID [leave] [at EPOCH] [applied VERSION] [known VERSION]`
    fn beat(&mut self, rest: &str) -> String {
        let mut words = rest.split(' ');
        let broker = BrokerId(words.next().unwrap().parse().unwrap());
        let epoch = self.image.brokers().get(&broker).map_or(BrokerEpoch(0), |broker| broker.epoch);
        let mut beat = crate::request::Heartbeat {
            broker,
            epoch,
            wants_to_leave: false,
            applied: self.image.version(),
            stalled_followers: Vec::new(),
            sheds_leaders: false,
            disk: Default::default(),
        };
        let mut known_everywhere = self.image.version();
        while let Some(word) = words.next() {
            let mut number = || words.next().unwrap().parse::<u64>().unwrap();
            match word {
                "leave" => beat.wants_to_leave = true,
                "at" => beat.epoch = BrokerEpoch(number() as i64),
                "applied" => beat.applied = number(),
                "known" => known_everywhere = number(),
                _ => panic!("what is {word}?"),
            }
        }
        let decision = heartbeat(&self.image, &beat, known_everywhere, &rules().under(&self.image));
        self.conclude(decision.map(|result| match result {
            Ok(HeartbeatReply { fenced, may_leave, .. }) => {
                format!("HeartbeatReply {{ fenced: {fenced}, may_leave: {may_leave} }}\n")
            }
            Err(error) => format!("{error:?}: {error}\n"),
        }))
    }

    /// `BROKER[@EPOCH] ; #TOPIC PARTITION LEADER_EPOCH ; ...`
    fn report_logs(
        &mut self,
        items: &[&str],
        decide: impl Fn(&Image, BrokerId, BrokerEpoch, &[FailedLog], &Rules) -> Decision<Result<(), IncarnationError>>,
    ) -> String {
        let (broker, epoch) = self.reporter(items[0]);
        let logs = items[1..].iter().map(|item| {
            let (partition, leader_epoch, _) = reported(item);
            FailedLog { partition, leader_epoch }
        });
        let decision = decide(&self.image, broker, epoch, &logs.collect::<Vec<_>>(), &rules());
        self.conclude(decision.map(heard))
    }

    /// `BROKER[@EPOCH] ; #TOPIC PARTITION LEADER_EPOCH REPLICA ; ...`
    fn report_lost_replicas(&mut self, items: &[&str]) -> String {
        let (broker, epoch) = self.reporter(items[0]);
        let replicas = items[1..].iter().map(|item| {
            let (partition, leader_epoch, replica) = reported(item);
            LostReplica { partition, leader_epoch, replica: BrokerId(replica.unwrap()) }
        });
        let decision = report_lost_replicas(&self.image, broker, epoch, &replicas.collect::<Vec<_>>(), &rules());
        self.conclude(decision.map(heard))
    }

    fn step_down(&mut self, items: &[&str]) -> String {
        let (broker, epoch) = self.reporter(items[0]);
        let steps = items[1..].iter().map(|item| {
            let (partition, leader_epoch, successor) = reported(item);
            StepDown { partition, leader_epoch, successor: BrokerId(successor.unwrap()) }
        });
        let decision = step_down(&self.image, broker, epoch, &steps.collect::<Vec<_>>(), &rules());
        self.conclude(decision.map(heard))
    }

    fn reporter(&self, text: &str) -> (BrokerId, BrokerEpoch) {
        let (broker, epoch) = text.split_once('@').map_or((text, None), |(id, epoch)| (id, Some(epoch)));
        let broker = BrokerId(broker.parse().unwrap());
        let registered = self.image.brokers().get(&broker).map(|broker| broker.epoch);
        let named = epoch.map(|epoch| BrokerEpoch(epoch.parse().unwrap()));
        (broker, named.or(registered).unwrap_or(BrokerEpoch(0)))
    }

    /// `BROKER ; #TOPIC PARTITION LEADER_EPOCH PARTITION_EPOCH MEMBER[@EPOCH],... ; ...`
    fn alter_isr(&mut self, items: &[&str]) -> String {
        let epoch_of = |broker: &BrokerId| self.image.brokers().get(broker).map(|broker| broker.epoch);
        let member = |text: &str| {
            let (id, epoch) = text.split_once('@').map_or((text, None), |(id, epoch)| (id, Some(epoch)));
            let broker = BrokerId(id.parse().unwrap());
            let named = epoch.map(|epoch| BrokerEpoch(epoch.parse().unwrap()));
            IsrMember { broker, broker_epoch: named.or_else(|| epoch_of(&broker)) }
        };
        let proposal = |item: &&str| {
            let mut words = item.split(' ');
            let topic_id = TopicId(Uuid::from_u64_pair(0, words.next().unwrap()[1..].parse().unwrap()));
            let mut number = || words.next().unwrap().parse().unwrap();
            IsrProposal {
                partition: PartitionId { topic_id, partition: number() },
                leader_epoch: LeaderEpoch(number()),
                partition_epoch: PartitionEpoch(number()),
                isr: words.next().unwrap().split(',').map(member).collect(),
            }
        };
        let leader = member(items[0]);
        let proposals: Vec<IsrProposal> = items[1..].iter().map(proposal).collect();
        let epoch = leader.broker_epoch.unwrap_or(BrokerEpoch(0));
        let admission = |broker, _| self.barred.filter(|it| it.0 == broker).map_or(Admission::Granted, |it| it.1);
        let decision = alter_isr(&self.image, leader.broker, epoch, &proposals, admission, &rules());
        self.conclude(decision.map(|result| match result {
            Ok(answers) => answers.iter().map(|answer| format!("{answer:?}\n")).collect(),
            Err(error) => format!("{error:?}: {error}\n"),
        }))
    }

    /// `BROKER[@EPOCH] #TOPIC PARTITION LEADER_EPOCH: END@LAST_EPOCH|END|Unknown|Failed|Lost`
    fn replica_report(&self, item: &str) -> ReplicaReport {
        let ((broker, replica), log) =
            item.split_once(": ").map(|(of, log)| (of.split_once(' ').unwrap(), log)).unwrap();
        let ((broker, broker_epoch), (partition, leader_epoch, _)) = (self.reporter(broker), reported(replica));
        let (end, last_epoch) = log.split_once('@').map_or((log, None), |(end, epoch)| (end, epoch.parse().ok()));
        let log = match log {
            "Unknown" => ReplicaLog::Unknown,
            "Failed" => ReplicaLog::Failed,
            "Lost" => ReplicaLog::Lost,
            _ => ReplicaLog::Open(LogEnd { last_epoch: last_epoch.map(LeaderEpoch), end_offset: end.parse().unwrap() }),
        };
        ReplicaReport { partition, leader_epoch, broker, broker_epoch, log }
    }

    /// `preferred|unclean|configured [TOPIC-PARTITION ...] ; REPORT ; ...`
    fn elect(&mut self, items: &[&str]) -> String {
        let (rest, reports) = (items[0], Vec::from_iter(items[1..].iter().map(|item| self.replica_report(item))));
        let (election, named) = rest.split_once(' ').map_or((rest, None), |(kind, named)| (kind, Some(named)));
        let election = match election {
            "preferred" => Election::Preferred,
            "configured" => Election::Configured,
            _ => Election::Unclean,
        };
        let name = |text: &str| {
            let (topic, partition) = text.rsplit_once('-').unwrap();
            (topic.to_owned(), partition.parse().unwrap())
        };
        let partitions: Option<Vec<PartitionName>> = named.map(|named| named.split(' ').map(name).collect());
        let decision =
            elect_leaders(&self.image, partitions.as_deref(), election, &reports, &rules().under(&self.image));
        self.conclude(decision.map(|outcome| {
            let named =
                outcome.into_iter().map(|((topic, partition), result)| (format!("{topic}-{partition}"), result));
            lines(named.collect(), |()| "elected".to_owned())
        }))
    }

    /// `TOPIC PARTITION BROKER,...|cancel ; ...`
    fn reassign(&mut self, items: &[&str], may_change_count: bool) -> String {
        let request = |item: &&str| {
            let [topic, partition, target] = item.split(' ').collect::<Vec<_>>()[..] else { panic!("{item}") };
            let target = (target != "cancel").then(|| brokers(target));
            Reassignment { partition: (topic.to_owned(), partition.parse().unwrap()), target }
        };
        let requests: Vec<Reassignment> = items.iter().map(request).collect();
        let rules = Rules { memory_bytes: self.memory_bytes, ..rules() };
        let decision = reassign_partitions(&self.image, &requests, may_change_count, &rules);
        let names = items.iter().map(|item| (*item).to_owned());
        self.conclude(decision.map(|outcome| lines(names.zip(outcome).collect(), |()| "accepted".to_owned())))
    }

    fn create(&mut self, items: &[&str]) -> String {
        let requests: Vec<NewTopic> = items.iter().map(|item| new_topic(item)).collect();
        let ids: Vec<TopicId> =
            (self.next_id..).take(requests.len()).map(|low| TopicId(Uuid::from_u64_pair(0, low))).collect();
        self.next_id += requests.len() as u64;
        let decision =
            create_topics(&self.image, &requests, &ids, &Rules { memory_bytes: self.memory_bytes, ..rules() });
        self.conclude(decision.map(|outcome| {
            lines(outcome, |created| {
                let CreatedTopic { partitions, replication_factor, configs, .. } = created;
                format!("created, {partitions} partition(s) x {replication_factor} {configs:?}")
            })
        }))
    }

    fn create_offsets(&mut self) -> String {
        let request = OffsetsTopic { partitions: 2, replication_factor: 1, segment_bytes: 1 << 20 };
        let id = self.next_id();
        self.created(create_offsets_topic(&self.image, &request, id, &rules()))
    }

    fn create_transactions(&mut self) -> String {
        let request = TransactionsTopic {
            partitions: 2,
            replication_factor: 1,
            segment_bytes: 1 << 20,
            min_insync_replicas: None,
        };
        let id = self.next_id();
        self.created(create_transactions_topic(&self.image, &request, id, &rules()))
    }

    fn created(&mut self, decision: Decision<Result<(), CreateTopicError>>) -> String {
        self.conclude(decision.map(|result| match result {
            Ok(()) => "there is one\n".to_owned(),
            Err(error) => format!("{error:?}\n"),
        }))
    }

    fn next_id(&mut self) -> TopicId {
        self.next_id += 1;
        TopicId(Uuid::from_u64_pair(0, self.next_id - 1))
    }

    fn delete(&mut self, items: &[&str]) -> String {
        let reference = |item: &&str| match item.strip_prefix('#') {
            Some(id) => TopicRef::Id(TopicId(Uuid::from_u64_pair(0, id.parse().unwrap()))),
            None => TopicRef::Name((*item).to_owned()),
        };
        let requests: Vec<TopicRef> = items.iter().map(reference).collect();
        let decision = delete_topics(&self.image, &requests);
        self.conclude(decision.map(|outcome| {
            let named = outcome.into_iter().map(|(topic, result)| match topic {
                TopicRef::Name(name) => (name, result),
                TopicRef::Id(id) => (format!("#{}", id.0.as_u64_pair().1), result),
            });
            lines(named.collect(), |deleted| format!("deleted {}", deleted.name))
        }))
    }

    fn grow(&mut self, items: &[&str]) -> String {
        let request = |item: &&str| {
            let mut words = item.split(' ');
            PartitionIncrease {
                name: words.next().unwrap().to_owned(),
                count: words.next().unwrap().parse().unwrap(),
                assignments: words.next().map(|text| text.split('/').map(brokers).collect()),
            }
        };
        let requests: Vec<PartitionIncrease> = items.iter().map(request).collect();
        let decision = create_partitions(&self.image, &requests, &Rules { memory_bytes: self.memory_bytes, ..rules() });
        self.conclude(decision.map(|outcome| lines(outcome, |()| "grown".to_owned())))
    }

    fn alter(&mut self, items: &[&str]) -> String {
        let request = |item: &&str| {
            let mut words = item.split(' ');
            let target = match words.next().unwrap() {
                "brokers" => ConfigTarget::AllBrokers,
                broker if broker.starts_with("broker:") => ConfigTarget::Broker(BrokerId(broker[7..].parse().unwrap())),
                topic => ConfigTarget::Topic(topic.to_owned()),
            };
            ConfigAlteration { target, operations: words.map(operation).collect() }
        };
        let requests: Vec<ConfigAlteration> = items.iter().map(request).collect();
        let decision = alter_configs(&self.image, &requests, &rules());
        self.conclude(decision.map(|outcome| {
            let named = outcome.into_iter().map(|(target, result)| (format!("{target:?}"), result));
            lines(named.collect(), |()| "altered".to_owned())
        }))
    }

    /// Applies the decision; returns the answers and the changes.
    fn conclude(&mut self, decision: Decision<String>) -> String {
        let mut text = decision.outcome;
        if decision.changes.is_empty() {
            return text + "= nothing changes\n";
        }
        for change in &decision.changes {
            let bytes = change.to_bytes().expect("what is decided can be written");
            assert_eq!(Change::from_bytes(&bytes).as_ref(), Ok(change));
            let (image, delta) = self.image.apply(self.image.version() + 1, change).expect("what is decided applies");
            let between = Delta { topics_absent: Default::default(), ..Delta::between(&self.image, &image) };
            assert_eq!(delta, between, "the step lists exactly what changed");
            self.image = image;
            describe(change, &mut text);
        }
        text
    }
}

/// `#TOPIC PARTITION LEADER_EPOCH [NUMBER]`
fn reported(item: &str) -> (PartitionId, LeaderEpoch, Option<i32>) {
    let (topic, rest) = item[1..].split_once(' ').unwrap();
    let numbers: Vec<i32> = rest.split(' ').map(|number| number.parse().unwrap()).collect();
    let topic_id = TopicId(Uuid::from_u64_pair(0, topic.parse().unwrap()));
    (PartitionId { topic_id, partition: numbers[0] }, LeaderEpoch(numbers[1]), numbers.get(2).copied())
}

fn heard(result: Result<(), IncarnationError>) -> String {
    result.map_or_else(|error| format!("{error:?}: {error}\n"), |()| "heard\n".to_owned())
}

fn describe(change: &Change, text: &mut String) {
    match change.action.as_ref().unwrap() {
        Action::CreateTopics(create) => {
            for topic in &create.topics {
                let place = topic.directory.as_ref().map_or(String::new(), |directory| format!(" in {directory}"));
                let name = format!("{} #{}{place}", short(&topic.name), topic.id.low);
                describe_partitions(&name, &topic.partitions, text);
            }
        }
        Action::CreatePartitions(create) => {
            for topic in &create.topics {
                describe_partitions(&format!("#{}", topic.topic_id.low), &topic.partitions, text);
            }
        }
        Action::SetConfigs(set) => {
            for change in &set.changes {
                let owner = match change.owner.as_ref().unwrap() {
                    ConfigOwner::Topic(id) => format!("#{}", id.low),
                    ConfigOwner::Broker(id) => format!("broker {id}"),
                    ConfigOwner::Group(id) => format!("group {id}"),
                    ConfigOwner::AllBrokers(_) => "brokers".to_owned(),
                };
                for config in &change.configs {
                    writeln!(text, "= {owner} {} := {:?}", config.name, config.value).unwrap();
                }
            }
        }
        Action::ChangePartitions(changes) => describe_changes(&changes.partitions, text),
        Action::RegisterBroker(register) => {
            let state = if register.fenced { "fenced" } else { "unfenced" };
            writeln!(text, "= broker {} on disk {}, {state}", register.broker, register.directory_id.low).unwrap();
            describe_changes(&register.partitions, text);
        }
        Action::FenceBrokers(fence) => {
            let what = if fence.fenced { "fenced" } else { "unfenced" };
            writeln!(text, "= brokers {:?} {what}", fence.brokers).unwrap();
            describe_changes(&fence.partitions, text);
        }
        Action::BeginLeaving(leave) => {
            writeln!(text, "= broker {} leaves", leave.broker).unwrap();
            describe_changes(&leave.partitions, text);
        }
        other => writeln!(text, "= {other:?}").unwrap(),
    }
}

fn describe_changes(changes: &[PartitionChange], text: &mut String) {
    for change in changes {
        describe_partitions(&format!("#{}", change.topic_id.low), std::slice::from_ref(&change.partition), text);
    }
}

fn describe_partitions(topic: &str, partitions: &[PartitionRecord], text: &mut String) {
    for record in partitions.iter().take(8) {
        let PartitionRecord { partition, replicas, isr, leader, leader_epoch, partition_epoch, elr, offline, .. } =
            record;
        let eligible = if elr.is_empty() { String::new() } else { format!(" eligible {elr:?}") };
        let offline = if offline.is_empty() { String::new() } else { format!(" offline {offline:?}") };
        let unclean =
            if record.unclean_epoch == 0 { String::new() } else { format!(" unclean in {}", record.unclean_epoch) };
        let moving = match &record.original[..] {
            [] => String::new(),
            original => format!(" from {original:?} removing {:?}", record.removing),
        };
        let roles = match &record.asynchronous[..] {
            [] => String::new(),
            asynchronous => format!(" asynchronous {asynchronous:?} copying {:?}", record.copying),
        };
        writeln!(
            text,
            "= {topic} partition {partition}: replicas {replicas:?}{moving}{roles} isr {isr:?} leader {leader}{eligible}{offline} epochs {leader_epoch} {partition_epoch}{unclean}"
        )
        .unwrap();
    }
    if partitions.len() > 8 {
        writeln!(text, "= {topic} ... {} partitions in all", partitions.len()).unwrap();
    }
}

fn short(name: &str) -> String {
    if name.len() > 40 { format!("({} bytes)", name.len()) } else { name.to_owned() }
}

fn lines<T, E: std::error::Error>(outcome: Vec<(String, Result<T, E>)>, good: impl Fn(T) -> String) -> String {
    let mut text = String::new();
    for (name, result) in outcome {
        let name = short(&name);
        match result {
            Ok(value) => writeln!(text, "{name}: {}", good(value)),
            Err(error) => {
                let kind = format!("{error:?}");
                let kind = kind.split(['(', ' ']).next().unwrap();
                let message: String = error.to_string().chars().take(160).collect();
                writeln!(text, "{name}: {kind}: {message}")
            }
        }
        .unwrap();
    }
    text
}

/// `name [partitions=N] [rf=N] [0:1,2]... [config=value|config!]...`
fn new_topic(item: &str) -> NewTopic {
    let mut words = item.split(' ');
    let name = match words.next().unwrap() {
        "''" => String::new(),
        name => name.strip_prefix("long:").map_or(name.to_owned(), |bytes| "n".repeat(bytes.parse().unwrap())),
    };
    let mut topic = NewTopic { name, partitions: -1, replication_factor: -1, ..NewTopic::default() };
    for word in words {
        if let Some(partitions) = word.strip_prefix("partitions=") {
            topic.partitions = partitions.parse().unwrap();
        } else if let Some(factor) = word.strip_prefix("rf=") {
            topic.replication_factor = factor.parse().unwrap();
        } else if let Some(name) = word.strip_suffix('!') {
            topic.configs.push((name.to_owned(), None));
        } else if let Some((name, value)) = word.split_once('=') {
            topic.configs.push((name.to_owned(), Some(value.to_owned())));
        } else {
            let (partition, list) = word.split_once(':').unwrap();
            topic.assignments.push(ManualAssignment { partition: partition.parse().unwrap(), brokers: brokers(list) });
        }
    }
    topic
}

fn brokers(list: &str) -> Vec<BrokerId> {
    list.split(',').filter(|id| !id.is_empty()).map(|id| BrokerId(id.parse().unwrap())).collect()
}

/// `name=value`, `name-` (delete), `name+=value`, `name-=value`, `name=null`.
fn operation(word: &str) -> ConfigOperation {
    let (name, verb, value) = if let Some((name, value)) = word.split_once("+=") {
        (name, ConfigVerb::Append, Some(value))
    } else if let Some((name, value)) = word.split_once("-=") {
        (name, ConfigVerb::Subtract, Some(value))
    } else if let Some((name, value)) = word.split_once('=') {
        (name, ConfigVerb::Set, Some(value).filter(|value| *value != "null"))
    } else {
        (word.strip_suffix('-').unwrap(), ConfigVerb::Delete, None)
    };
    ConfigOperation { name: name.to_owned(), verb, value: value.map(str::to_owned) }
}

pub(crate) fn rules() -> Rules {
    fn check(name: &str, value: &str) -> Result<(), String> {
        match name {
            "retention.ms" if value.parse::<i64>().is_err() => {
                Err(format!("Invalid value {value} for configuration {name}: Not a number of type LONG"))
            }
            "retention.ms" | "cleanup.policy" | "segment.ms" | "segment.bytes" => Ok(()),
            "min.insync.replicas" | "unclean.leader.election.enable" => Ok(()),
            "replica.placement" | "active.site" => Ok(()),
            _ => Err(format!("Unknown config name: {name}")),
        }
    }
    Rules {
        partitions_default: 2,
        replication_factor_default: 1,
        min_insync_replicas_default: 1,
        changed: Default::default(),
        session: Duration::from_secs(2),
        balance_interval: None,
        balancer: balancer::BalancerSettings::OFF,
        memory_bytes: u64::MAX,
        check_topic_config: check,
        check_topic_configs: |configs| match configs.len() {
            3.. if !configs.contains_key("segment.bytes")
                || !configs.contains_key("unclean.leader.election.enable") =>
            {
                Err("more configs than a topic in a transcript may have".to_owned())
            }
            _ => Ok(()),
        },
        check_broker_config: check,
        group_bounds: Default::default(),
        list_default: |name| (name == "cleanup.policy").then_some("delete"),
        injected: InjectedFaults::default(),
    }
}
